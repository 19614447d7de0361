"""Lose a cluster after a busy day, and follow the recovery page on real servers.

The commands come from the page, in its order. Only their ids, dates and addresses are replaced.
"""

import json
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stdout, suppress
from datetime import UTC, date, datetime, timedelta
from io import StringIO
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from attrs import frozen
from documents import DOCS, blocks, sections
from support.polling import eventually_blocking

from distinv import InsufficientStock, OrderStatus
from distinv.cli.main import main
from distinv.sync import Checkout, InventoryClient, Till
from distinv.testing.ports import ReservedPorts

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs GNU mv")]

PAGE = sections(DOCS / "run/recovery.md")
DAY = (date.today() - timedelta(days=2)).isoformat()
OLD_SERVERS = ("node-1", "node-2", "node-3")
NEW_OFFICE = ("office-1", "office-2", "office-3")
ADDRESSES = {
    **dict(zip(("10.0.0.5", "10.0.0.6", "10.0.0.7"), OLD_SERVERS)),
    **dict(zip(("10.0.0.15", "10.0.0.16", "10.0.0.17"), NEW_OFFICE)),
    "10.1.0.5": "branch-1",
}
PATIENCE_S = 90
JOINED = ("learner", "follower", "leader")
"""The roles of a server that the leader knows. A `blank` server is listed before it has joined."""


def at(time: str) -> datetime:
    return datetime.fromisoformat(f"{DAY}T{time}").astimezone()


WEB_ORDERS = {
    "1001": OrderStatus("shipped", {"MUG": 3}, occurred_at=at("11:00")),
    "1002": OrderStatus("shipped", {"MUG": 2, "PLATE": 2}, occurred_at=at("11:30")),
    "1003": OrderStatus("placed", {"TEA": 11}),
}


def catch_up_steps() -> dict[str, str]:
    """Return the text of each step of "Catching up" by its title, in the page's order."""
    page = (DOCS / "run/recovery.md").read_text("utf-8")
    section = page.split("\n## Catching up\n")[1].split("\n## ")[0]
    _, *parts = re.split(r"(?m)^\d+\. \*\*(.+?)\.\*\*", section)
    return dict(zip(parts[::2], parts[1::2], strict=True))


STEPS = catch_up_steps()


class CommandFailed(Exception):
    """A command of the page was refused."""


class Shop:
    """The servers, the programs and the terminal of a shop, in the current directory."""

    def __init__(self, stack: ExitStack, patch: pytest.MonkeyPatch, program: Sequence[str]) -> None:
        self._stack = stack
        self._patch = patch
        self._program = program
        ports = ReservedPorts()
        stack.callback(ports.release)
        self._beacon_port = ports.take()
        self._addresses = {name: f"127.0.0.1:{ports.take()}" for name in ADDRESSES.values()}
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        self._till: Till | None = None
        patch.setenv("DISTINV_SERVERS", ",".join(self._addresses.values()))

    def follow(self, *texts: str) -> None:
        """Do what these parts of the page say."""
        for text in texts:
            if "Restart all programs" in text:
                self._till = self.open_till()
                self._till.sync()  # Otherwise, the till would race with the following steps.
            if "`till.sync()`" in text and self._till and not self._till.sync():
                raise CommandFailed(f"the till has not booked {self._till.unbooked()}")
            if "`reconcile_after_restore`" in text:
                self._reconcile()
            for line in re.findall(r"(?m)^ *\$ (.+)", text):
                self.type(line)

    def type(self, line: str) -> None:
        line = re.sub(r"10\.\d\.0\.\d+", lambda ip: self._addresses[ADDRESSES[ip[0]]], line)
        match shlex.split(line.replace("2027-01-03", DAY), comments=True):
            case ["export", *variables]:
                for variable in variables:
                    self._patch.setenv(*variable.split("="))
            case ["distinv", "serve", "--data", name, *options]:
                self.serve(name, *options)
                if len(self._servers) > 1:
                    self.wait_for(lambda servers: servers.get(name, {}).get("role") in JOINED)
            case ["distinv", "status"]:
                self.wait_for(bool)
            case ["distinv", "recover", "--data", name]:
                self.run("recover", "--data", name, expected=2)
            case ["distinv", "remove", name]:
                self.wait_for(lambda _: len(self.voters()) == 3)
                self.run("remove", name)
                self.wait_for(lambda _: self.voters() == set(NEW_OFFICE))
            case ["distinv", "fulfill" | "release" as verb, example, *rest]:
                self.run(verb, self._real_id(example), *rest)
            case ["distinv", "count", "record" | "apply" as verb, example, *rest]:
                self.run("count", verb, self._real_id(example), *rest)
            case ["distinv", *arguments]:
                self.run(*arguments)
            case words:
                subprocess.run(words, check=True)

    def _real_id(self, example: str) -> str:
        """Look up the id for which a number on the page stands."""
        with self.client() as inventory:
            if example == "7":
                ids = [count.id for count in inventory.iter_counts()]
            else:
                reference = {"31": "order-11", "32": "order-12"}[example]
                ids = [each.id for each in inventory.iter_reservations(reference=reference)]
        if not ids:
            raise CommandFailed(f"the inventory has nothing that corresponds to {example}")
        return str(ids[-1])

    def _reconcile(self) -> None:
        page = blocks(DOCS / "reference/checkout.md")
        (block,) = [each for each in page if "_after_restore(" in each.text]
        model = Mock()
        model.objects.filter().values_list.return_value = list(WEB_ORDERS)
        imported = {"Checkout": Checkout, "datetime": datetime, "UTC": UTC, "Order": model}
        with self.client() as inventory:
            names = block.execute(imported | {"inventory": inventory, "status_of": WEB_ORDERS.get})
            try:
                names["reconcile_after_restore"](at("08:00"))
            except* InsufficientStock:
                pass  # The page says to continue. The final comparison finds what stays missing.

    def run(self, *arguments: str, expected: int = 0) -> None:
        if (status := main(arguments)) != expected:
            raise CommandFailed(f"distinv {shlex.join(arguments)} exited with status {status}")

    def serve(self, name: str, *options: str) -> None:
        """Start or restart a server, on loopback."""
        self.kill(name)
        network = ["--bind", self._addresses[name], "--beacon-port", str(self._beacon_port)]
        arguments = ["serve", "--data", name, *options, *network, "--until-stdin-closes"]
        with Path(f"{name}.log").open("a") as log:
            process = subprocess.Popen(
                [sys.executable, *self._program, *arguments],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )
        self._servers[name] = self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def kill(self, *names: str) -> None:
        for name in names:
            if process := self._servers.pop(name, None):
                process.kill()
                process.wait()

    def _listed(self) -> dict[str, Any]:
        """Return the servers in `distinv status` by name, or none while there is no leader."""
        with redirect_stdout(StringIO()) as output:
            main(["status", "--json"])
        status = json.loads(output.getvalue() or "{}")
        return {each["name"]: each for each in status["servers"]} if status.get("leader") else {}

    def voters(self) -> set[str]:
        return {name for name, server in self._listed().items() if server["votes"]}

    def wait_for(self, holds: Callable[[dict[str, Any]], object]) -> None:
        eventually_blocking(lambda: holds(self._listed()), PATIENCE_S)

    def client(self) -> InventoryClient:
        servers = [self._addresses[name] for name in self._servers]
        return InventoryClient("shop", key="shop.key", servers=servers, timeout=PATIENCE_S)

    def open_till(self) -> Till:
        inventory = self._stack.enter_context(self.client())
        return self._stack.enter_context(Till(inventory, "till-7", journal="till-7.db"))

    def state(self) -> dict[str, Any]:
        """Return the stock and the open reservations, without their ids and versions."""
        with self.client() as inventory:
            return {
                "stock": {
                    each.sku: (each.on_hand, each.committed, each.waiting, each.shortfall)
                    for each in inventory.iter_levels()
                },
                "reservations": sorted(
                    (each.reference, state, [(line.sku, line.quantity) for line in each.lines])
                    for state in ("held", "committed", "waiting")
                    for each in inventory.iter_reservations(state)
                ),
            }


@contextmanager
def open_shop(folder: Path, program: Sequence[str]) -> Iterator[Shop]:
    with pytest.MonkeyPatch.context() as patch, ExitStack() as stack:
        patch.chdir(folder)
        patch.setenv("XDG_CONFIG_HOME", str(folder))
        # A module's fixture would otherwise find the clusters of other modules' fixtures.
        patch.setenv("XDG_STATE_HOME", str(folder / "state"))
        shop = Shop(stack, patch, program)
        shop.follow(PAGE["stopping-the-shop"])
        yield shop


def trade(shop: Shop) -> None:
    """Run the day of which the backup, node-1 and the standby have only the beginning.

    The mugs are counted, so a movement without its time changes their stock. The plates and bowls
    are not counted, so no count hides a missing movement.
    """
    till = shop.open_till()
    with shop.client() as inventory:
        checkout = Checkout(inventory, "web")
        for sku in "MUG", "PLATE", "TEA", "LAMP":
            inventory.put_item(sku)
        inventory.receive({"MUG": 10, "PLATE": 10, "TEA": 10}, occurred_at=at("07:00"))
        shipped = inventory.reserve({"MUG": 4}, commit=True, reference="order-11")
        cancelled = inventory.reserve({"TEA": 2}, commit=True, reference="order-12")
        inventory.reserve({"PLATE": 1}, commit=True, reference="order-13")
        checkout.reserve("1001", {"MUG": 3})
        shop.run("backup", "shop.backup")

        till.sell("1", {"MUG": 1, "PLATE": 1}, occurred_at=at("09:00"))
        assert till.sync()
        seq = max(entry.seq for entry in inventory.iter_ledger())
        shop.wait_for(lambda servers: sum(each["seq"] >= seq for each in servers.values()) == 4)
        shop.kill("node-1", "branch-1")

        inventory.put_item("BOWL", name="Bowl")
        inventory.receive({"MUG": 12, "PLATE": 6}, reference="PO-7", occurred_at=at("09:30"))
        Path("delivery.csv").write_text("sku,quantity\nMUG,1\nBOWL,6\n")
        inventory.import_file("delivery.csv", kind="receive", occurred_at=at("09:45"))
        inventory.fulfill(shipped, occurred_at=at("10:00"))
        inventory.release(cancelled)
        order = inventory.reserve({"MUG": 2, "PLATE": 1}, commit=True, reference="order-17")
        inventory.fulfill(order, idempotency_key="order-17", occurred_at=at("10:30"))
        checkout.reserve("1002", {"MUG": 2, "PLATE": 2})
        checkout.reconcile(WEB_ORDERS.get, grace=0)
        returned = {"MUG": 1, "PLATE": 1}
        inventory.take_back(checkout.reference("1002"), returned, occurred_at=at("12:00"))
        sale = till.sell("2", {"MUG": 9, "BOWL": 2}, occurred_at=at("12:30"))
        till.take_back("3", {"BOWL": 1}, sale=sale, occurred_at=at("13:00"))
        assert till.sync()

        # The count finds fewer mugs than the backup has reserved, and tea that later orders need.
        count = inventory.open_count()
        inventory.record_count(count, {"MUG": 2, "TEA": 25}, occurred_at=at("14:00"))
        inventory.apply_count(count)
        checkout.reserve("1003", {"TEA": 11})
        inventory.reserve({"TEA": 12}, commit=True, reference="order-18")
        inventory.backorder({"LAMP": 2}, reference="order-19")
        till.sell("4", {"MUG": 1}, occurred_at=at("15:00"))
        assert till.sync()


@frozen
class LostCluster:
    folder: Path
    state: dict[str, Any]


@pytest.fixture(scope="module")
def lost(tmp_path_factory: pytest.TempPathFactory, quick_program: Sequence[str]) -> LostCluster:
    folder = tmp_path_factory.mktemp("lost")
    with open_shop(folder, quick_program) as shop:
        shop.run("keygen", "shop.key")
        for name in OLD_SERVERS:
            shop.serve(name, "--expect", "3")
        shop.serve("branch-1", "--never-vote")
        shop.wait_for(lambda servers: len(servers) == 4 and len(shop.voters()) == 3)
        trade(shop)
        return LostCluster(folder, shop.state())


@pytest.fixture
def shop(lost: LostCluster, tmp_path: Path, quick_program: Sequence[str]) -> Iterator[Shop]:
    shutil.copytree(lost.folder, tmp_path, dirs_exist_ok=True)
    with open_shop(tmp_path, quick_program) as shop:
        yield shop


def test_lost_cluster_has_the_stock_of_the_whole_day(lost: LostCluster) -> None:
    assert lost.state["stock"] == {
        "MUG": (1, 0, 0, 0),
        "PLATE": (13, 1, 0, 0),
        "BOWL": (5, 0, 0, 0),
        "TEA": (25, 23, 0, 0),
        "LAMP": (0, 0, 2, 0),
    }
    assert len(lost.state["reservations"]) == 4


@pytest.mark.parametrize("source", ["restoring-a-backup", "losing-a-majority"])
def test_recovery_rebuilds_the_lost_cluster(shop: Shop, lost: LostCluster, source: str) -> None:
    shop.follow(PAGE["bringing-the-inventory-back"], PAGE[source], PAGE["starting-the-servers"])
    shop.follow(*STEPS.values())
    assert shop.state() == lost.state
    shop.wait_for(lambda _: shop.voters() == set(OLD_SERVERS))


def test_recovery_from_a_standby_rebuilds_the_lost_cluster(shop: Shop, lost: LostCluster) -> None:
    shop.follow(PAGE["the-office-is-lost"], *STEPS.values())
    assert shop.state() == lost.state
    shop.follow(PAGE["handing-back-to-a-new-office"])
    assert shop.state() == lost.state


def catches_up(shop: Shop, lost: LostCluster, steps: Sequence[str]) -> bool:
    """Restore the backup on one server, and return whether these steps complete the recovery."""
    shop.follow(PAGE["restoring-a-backup"], "$ distinv serve --data node-1\n$ distinv status")
    with suppress(CommandFailed):
        shop.follow(*steps)
        return shop.state() == lost.state
    return False


def test_catching_up_succeeds_on_one_server(shop: Shop, lost: LostCluster) -> None:
    assert catches_up(shop, lost, list(STEPS.values()))


# The last two steps only check the result, and back it up.
@pytest.mark.parametrize("dropped", [title for title in STEPS if title not in ("Tills", "Backup")])
def test_catching_up_fails_without_a_step(shop: Shop, lost: LostCluster, dropped: str) -> None:
    assert not catches_up(shop, lost, [text for title, text in STEPS.items() if title != dropped])


@pytest.mark.parametrize(
    ("moved", "before"),
    [
        ("Returns", "Web orders"),
        ("Counts", "Old reservations"),
        ("Open web orders", "Counts"),
        ("Other open orders", "Counts"),
    ],
)
def test_catching_up_fails_in_another_order(
    shop: Shop, lost: LostCluster, moved: str, before: str
) -> None:
    titles = [title for title in STEPS if title != moved]
    titles.insert(titles.index(before), moved)
    assert not catches_up(shop, lost, [STEPS[title] for title in titles])


@pytest.mark.parametrize("undated", [title for title in STEPS if "--occurred-at" in STEPS[title]])
def test_catching_up_fails_without_the_original_times(
    shop: Shop, lost: LostCluster, undated: str
) -> None:
    steps = STEPS | {undated: re.sub(r"--occurred-at \S+", "", STEPS[undated])}
    assert not catches_up(shop, lost, list(steps.values()))
