"""Partitions as real server processes, with killed callers, the CLI and the blocking client."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal
from partitioned_shop import ORDER, A, B

from distinv import Change, FinishReport, sync
from distinv.cli.main import main
from distinv.testing import ServerProcesses

pytestmark = pytest.mark.slow

NAME = "shop,north"
DECISION = 6
"""The step that decides the order.

It follows three reservations and two commits, out of 8 steps.
"""


@pytest.fixture(scope="module")
def addresses(quick_program: tuple[str, str]) -> Iterator[list[str]]:
    with start_blocking_portal() as portal, ExitStack() as stack:
        found = []
        for name in (f"{NAME}-{number}" for number in (1, 2, 3)):
            servers = ServerProcesses(1, arguments=("--cluster", name), program=quick_program)
            servers.cluster = name
            stack.enter_context(portal.wrap_async_context_manager(servers))
            found.append("{}:{}".format(*servers.servers[0].address))
        yield found


@pytest.fixture(scope="module")
def shop(addresses: list[str]) -> Iterator[sync.PartitionedClient]:
    names = [f"{NAME}-{number}" for number in (1, 2, 3)]
    with sync.PartitionedClient(names, servers=iter(addresses), timeout=60) as client:
        for sku in ORDER:
            client.put_item(sku)
        yield client


@pytest.fixture
def options(addresses: list[str]) -> list[str]:
    return ["--cluster", NAME, "--servers", ",".join(addresses), "--timeout", "60", "--json"]


def kill_after(step: int, key: str, shop: sync.PartitionedClient, options: list[str]) -> None:
    """Run an order in a process that is killed after `step` commands.

    The stock covers exactly one order, so any units left blocked make the next order fail.
    """
    for sku, quantity in ORDER.items():
        shop.set_on_hand(sku, quantity, force=True)
    program = [sys.executable, str(Path(__file__).with_name("killed_caller.py")), str(step)]
    order = ["ship", *(f"{sku}={quantity}" for sku, quantity in ORDER.items())]
    about = ["--idempotency-key", key, "--reference", key, "--partitions", "3"]
    ended = subprocess.run([*program, *order, *about, *options], timeout=120)
    assert ended.returncode == -signal.SIGKILL


@pytest.mark.parametrize(
    "step",
    [
        DECISION - 1,
        DECISION,
        *(pytest.param(n, marks=pytest.mark.slow) for n in (1, 2, 3, 4, 7, 8)),
    ],
)
@pytest.mark.sampled
def test_order_of_killed_process_is_finished_by_another_process(
    step: int, shop: sync.PartitionedClient, options: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    key, sold = f"order-{step}", step >= DECISION
    kill_after(step, key, shop, options)
    assert main(["resolve", "--all", "--partitions", "3", *options]) == 0
    assert json.loads(capsys.readouterr().out) == {"sold": sold and step < 8, "released": not sold}
    for level in shop.levels(ORDER):
        assert level.on_hand == level.available == (0 if sold else ORDER[level.sku])
    assert shop.ship(ORDER, reference=key, idempotency_key=key).replayed == sold
    lines = [(each.sku, -each.delta) for each in shop.ledger(reference=key)]
    assert sorted(lines) == sorted(ORDER.items())


def test_retry_continues_the_order_of_a_killed_process(
    shop: sync.PartitionedClient, options: list[str]
) -> None:
    kill_after(DECISION - 1, "retried", shop, options)
    receipt = shop.ship(ORDER, reference="retried", idempotency_key="retried")
    assert [level.on_hand for level in receipt.levels] == [0, 0, 0]
    assert shop.finish_orders() == FinishReport(0, 0)


def test_cli_rejects_wrong_number_of_partitions(
    shop: sync.PartitionedClient, options: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["levels", "--partitions", "3", *options]) == 0
    assert main(["level", A, "--partitions", "2", *options]) == 2
    assert "of 3, not partition" in capsys.readouterr().err
    assert main(["resolve", "--all", *options]) == 2


def test_blocking_partitioned_client_watches_exports_and_imports(
    shop: sync.PartitionedClient, tmp_path: Path
) -> None:
    watch = shop.watch()
    receipt = shop.receive({B: 1})
    assert next(each for each in watch if isinstance(each, Change)).seq == receipt.seq
    shop.partition(B).reverse(receipt.seq)
    assert len(shop.partitions) == len(shop.split(ORDER)) == 3
    assert shop.export(tmp_path / "items.csv", what="items").rows == 3
    assert shop.import_file(tmp_path / "items.csv", kind="items").applied == 3
    shop.receive(dict.fromkeys(ORDER, 1))
    assert shop.export(tmp_path / "report.csv", what="report").rows == 3


def test_blocking_client_recognizes_the_orders_that_it_has_imported(
    shop: sync.PartitionedClient, tmp_path: Path
) -> None:
    shop.receive({A: 2, B: 2})
    before = shop.available(A)
    path = tmp_path / "orders.csv"
    text = "reference,sku,quantity\n"
    for reference in ("web-1", "web-2"):
        text += f"{reference},{A},1\n{reference},{B},1\n"
        path.write_text(text)
        assert not shop.import_file(path, kind="orders", occurred_at="now").errors
    assert shop.available(A) == before - 2
