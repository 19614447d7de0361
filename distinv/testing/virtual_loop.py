"""An asyncio event loop whose clock jumps to the next deadline when all tasks are blocked."""

import asyncio
import selectors


class JumpingSelector(selectors.DefaultSelector):
    """A selector that advances virtual time instead of waiting for a timeout."""

    def __init__(self) -> None:
        super().__init__()
        self.now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout <= 0:
            return super().select(timeout)  # Without a deadline, only real I/O can wake the loop.
        ready = super().select(0)
        if not ready:
            self.now_s += timeout
        return ready


class JumpingLoop(asyncio.SelectorEventLoop):
    """An event loop that takes its time from a `JumpingSelector`."""

    _clock_resolution: float

    def __init__(self, selector: JumpingSelector) -> None:
        self._jumping = selector
        super().__init__(selector)

    def time(self) -> float:
        return self._jumping.now_s


def jumping_loop() -> asyncio.AbstractEventLoop:
    """Create an asyncio event loop whose clock jumps ahead when all tasks are blocked.

    Pass this function as a `loop_factory`, for example to `asyncio.Runner` or through
    pytest-asyncio's `pytest_asyncio_loop_factories` hook. The clock behaves as described for
    `jumping_clock`.
    """
    return JumpingLoop(JumpingSelector())
