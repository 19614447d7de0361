"""Fixture for the HTTP interface of a three-server in-memory cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

import pytest
from asgi_caller import Caller

from distinv.web import make_app

if TYPE_CHECKING:
    from distinv.testing.cluster import MemoryCluster


@pytest.fixture
async def call(distinv_cluster: MemoryCluster) -> AsyncIterator[Caller]:
    """Test client for an application that has all rights and some initial stock."""
    async with distinv_cluster.client("web") as client:
        call = Caller(make_app(client, hosts=("localhost",)))
        await call("PUT", "/items/MUG", {"name": "Mug"})
        await call("PUT", "/items/PLATE", {})
        await call("POST", "/receive", {"lines": {"MUG": 5, "PLATE": 1}})
        yield call
