"""Run the programs of the quick start and the frameworks page against a real server."""

import ast
import sys
from collections.abc import Iterator
from itertools import count
from typing import Any
from unittest.mock import Mock

import anyio
import pytest
from anyio.from_thread import start_blocking_portal
from documents import Block, documented_blocks

from distinv.sync import InventoryClient
from distinv.testing.processes import ServerProcesses

ORDERS_BEFORE_THE_KILL = 20


@pytest.fixture(scope="module")
def servers(quick_program: tuple[str, str]) -> Iterator[ServerProcesses]:
    """One server without a key, which has one item in stock."""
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


@pytest.mark.slow
def test_quickstart_programs_sell_through_a_killed_leader(
    quick_program: tuple[str, str],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The programs must work without a key, because the reader has not created one yet."""
    first_sale, keep_selling = documented_blocks("program")
    page = first_sale.path.read_text("utf-8")
    processes = ServerProcesses(3, cluster="sample", program=quick_program)
    pauses = count(1)

    def run(block: Block) -> str:
        program = block.text.replace('"sample"', repr(processes.cluster))
        exec(program.replace("time.sleep(", "pause("), {"pause": pause})
        return capsys.readouterr().out

    def pause(seconds: float) -> None:
        if next(pauses) == ORDERS_BEFORE_THE_KILL:
            portal.call(portal.call(processes.leader).kill)

    with start_blocking_portal() as portal, portal.wrap_async_context_manager(processes):
        monkeypatch.setattr("distinv.client.client.lan", lambda: processes.config)
        for _ in range(2):
            assert f"$ python first_sale.py\n{run(first_sale)}```" in page
        *_, last_order, stock = run(keep_selling).splitlines()
        assert f"...\n{last_order}\n{stock}\n```" in page
        assert len(processes.running) == 2


def test_celery_task_sells_a_redelivered_order_once(
    servers: ServerProcesses, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Celery is not a test dependency, so a stub leaves the task as a plain function."""
    celery = Mock()
    celery.Celery().task.return_value = lambda function: function
    monkeypatch.setitem(sys.modules, "celery", celery)
    monkeypatch.setattr("distinv.client.client.lan", lambda: servers.config)
    (block,) = documented_blocks("celery")
    names: dict[str, Any] = {}
    exec(block.text.replace('"shop"', repr(servers.cluster)), names)
    with names["inventory"] as inventory:
        before = inventory.available("85123A")
        assert names["sell"]("7", {"85123A": 1}) == names["sell"]("7", {"85123A": 1})
        assert inventory.available("85123A") == before - 1


@pytest.mark.slow
def test_notebook_cells_print_the_stock(
    servers: ServerProcesses, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("distinv.client.client.lan", lambda: servers.config)
    (block,) = documented_blocks("notebook")
    cells = block.text.replace('"shop"', repr(servers.cluster))
    anyio.run(eval, compile(cells, str(block), "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), {})
    assert capsys.readouterr().out.strip().isdecimal()
