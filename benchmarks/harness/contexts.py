"""A helper for entering several async context managers together."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from typing import TypeVar

Entered = TypeVar("Entered")


@asynccontextmanager
async def entered(
    contexts: Iterable[AbstractAsyncContextManager[Entered]],
) -> AsyncIterator[list[Entered]]:
    """Enter the contexts in order, and exit all of them even if one fails."""
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(context) for context in contexts]
