"""A helper for entering several async context managers together."""

from collections.abc import AsyncIterator, Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager


@asynccontextmanager
async def entered[Entered](
    contexts: Iterable[AbstractAsyncContextManager[Entered]],
) -> AsyncIterator[list[Entered]]:
    """Enter the contexts in order, and exit all of them even if one fails."""
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(context) for context in contexts]
