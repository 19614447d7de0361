"""Test helper that serves an application like `distinv web`, in the test's event loop."""

import re
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import anyio
import uvicorn
from anyio.abc import ByteStream

from distinv.web.protocol import HttpProtocol


@asynccontextmanager
async def served(app: Any, *, lifetime_s=60) -> AsyncIterator[int]:
    """Serve `app` on a loopback port, and yield the port."""
    config = uvicorn.Config(app, http=HttpProtocol, ws="none", log_config=None, proxy_headers=False)
    server = uvicorn.Server(config)
    with socket.create_server(("127.0.0.1", 0)) as listening, anyio.fail_after(lifetime_s):
        config.load()
        server.lifespan = config.lifespan_class(config)
        await server.startup([listening])
        try:
            yield listening.getsockname()[1]
        finally:
            await server.shutdown([listening])


async def read_to_end(stream: ByteStream) -> bytes:
    return b"".join([part async for part in stream])


def statuses(responses: bytes) -> list[int]:
    return [int(each) for each in re.findall(rb"HTTP/1.1 (\d{3}) ", responses)]
