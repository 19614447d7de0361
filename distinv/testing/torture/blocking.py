"""An adapter that lets the workload's tasks call a blocking client."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import anyio.to_thread
from attrs import frozen

from distinv import sync


@frozen
class InThreads:
    """Has an async method for each method of `client`. A call that has begun is never cancelled."""

    client: sync.InventoryClient

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        method = getattr(self.client, name)
        return lambda *args, **kwargs: anyio.to_thread.run_sync(partial(method, *args, **kwargs))
