"""Wait for a condition, without assuming how long it takes to become true."""

import time
from collections.abc import Callable
from inspect import isawaitable

import anyio

DEADLINE_S = 30
"""Generous timeout for a loaded machine; on an idle one, nothing here takes a second."""
_POLL_S = 0.005


async def eventually(
    condition: Callable[[], object], within_s: float = DEADLINE_S, every_s: float = _POLL_S
) -> None:
    """Poll a function, which may be asynchronous, until its result is true. Raises TimeoutError."""
    with anyio.fail_after(within_s):
        while True:
            result = condition()
            if isawaitable(result):
                result = await result
            if result:
                return
            await anyio.sleep(every_s)


def eventually_blocking(condition: Callable[[], object], within_s: float = DEADLINE_S) -> None:
    """Like `eventually`, for a test that has no event loop."""
    deadline = time.monotonic() + within_s
    while not condition():
        if time.monotonic() >= deadline:
            raise TimeoutError(f"the condition did not hold within {within_s} s")
        time.sleep(_POLL_S)
