"""Wait for the events that stop a server: a signal, or the end of standard input.

On Windows, asyncio can wait for neither of them, so both are polled.
"""

import signal
import sys
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

import anyio

from distinv._util import platforms

_POLL_S = 0.1


def stop_signals() -> AbstractContextManager[AsyncIterator[signal.Signals]]:
    """Queue the signals that stop the server, omitting SIGHUP if `nohup` has disabled it."""
    numbers = [signal.SIGTERM, signal.SIGINT]
    if signal.getsignal(platforms.HANGUP) is not signal.SIG_IGN:
        numbers.append(platforms.HANGUP)
    if not platforms.CAN_AWAIT_SIGNALS_AND_INPUT:
        return _with_handlers(numbers)
    return anyio.open_signal_receiver(*numbers)


@contextmanager
def _with_handlers(numbers: list[signal.Signals]) -> Iterator[AsyncIterator[signal.Signals]]:
    queue = _SignalQueue()
    with ExitStack() as stack:
        for number in numbers:
            previous = signal.signal(number, queue.handle)
            stack.callback(signal.signal, number, previous)
        yield queue


class _SignalQueue(AsyncIterator[signal.Signals]):
    def __init__(self) -> None:
        self._received: deque[int] = deque()

    def handle(self, number: int, frame: object) -> None:
        self._received.append(number)

    async def __anext__(self) -> signal.Signals:
        while not self._received:
            await anyio.sleep(_POLL_S)
        return signal.Signals(self._received.popleft())


async def wait_for_end_of_input() -> None:
    """Discard standard input until it ends."""
    while True:
        if platforms.CAN_AWAIT_SIGNALS_AND_INPUT:
            await anyio.wait_readable(sys.stdin.fileno())
        else:
            await anyio.sleep(_POLL_S)
        if platforms.poll_input() == b"":
            return
