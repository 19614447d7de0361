"""One PostgreSQL server and one NATS server, shared by all tests that inject no faults."""

from collections.abc import Iterator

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

    async def look_up(name):
        if name not in names:
            raise OSError("unknown name")
        return names[name]

    monkeypatch.setattr("distinv.transport.resolve._lookup", look_up)
    return names
