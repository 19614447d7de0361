"""The programs of the quick start work as they are, beside the servers that it has started."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from anyio.from_thread import start_blocking_portal
from documents import Block, documented_blocks

from distinv.sync import InventoryClient
from distinv.testing.processes import ServerProcesses


@pytest.fixture(scope="module")
def servers(quick_program: tuple[str, str]) -> Iterator[ServerProcesses]:
    """One without a key, as after the page's first commands, with the goods of the page."""
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(
            ServerProcesses(1, cluster="shop", program=quick_program)
        ) as servers,
    ):
        with InventoryClient(servers.cluster, config=servers.config) as inventory:
            inventory.put_item("85123A")
            inventory.receive({"85123A": 94})
        yield servers


@pytest.mark.parametrize("block", documented_blocks("program"), ids=str)
def test_it_is_typed_and_sells(
    block: Block,
    servers: ServerProcesses,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The first of them wanted a key that nobody had made."""
    monkeypatch.setattr("distinv.client.client.lan", lambda: servers.config)
    program = block.text.replace('"shop"', repr(servers.cluster))
    exec(compile(program, str(block), "exec"), {"__name__": "__main__"})
    assert any(part.isdecimal() for part in capsys.readouterr().out.split())
