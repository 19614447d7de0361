"""One PostgreSQL server and one NATS server, shared by all tests that inject no faults."""

from __future__ import annotations

from collections.abc import Iterator

import anyio
import pytest
from support.paused_loop import on_paused_loop

from distinv.testing.log_services import LogService, is_installed, log_service


def running(kind: str) -> Iterator[LogService]:
    if not is_installed(kind):
        pytest.skip(f"{kind} is not installed")
    with on_paused_loop(log_service(kind, nodes=1)) as service:
        yield service


@pytest.fixture(scope="session")
def postgresql() -> Iterator[LogService]:
    yield from running("postgresql")


@pytest.fixture(scope="session")
def nats() -> Iterator[LogService]:
    yield from running("nats")


@pytest.fixture
def dns(monkeypatch):
    """Replace DNS lookups with a dict from names to addresses, which the test fills in."""
    names = {}

    async def getaddrinfo(name, port, **_):
        if name not in names:
            raise OSError("unknown name")
        return [(0, 0, 0, "", (address, 0)) for address in names[name]]

    monkeypatch.setattr(anyio, "getaddrinfo", getaddrinfo)
    return names
