"""Tests of the orders benchmark, which excludes systems that break their guarantees."""

import os
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from typing import Any
from uuid import UUID

import anyio
import pytest
from attrs import define, field

from benchmarks.__main__ import read_options
from benchmarks.harness import report, sync_delay
from benchmarks.harness.history import History, Order, past_order
from benchmarks.harness.workload import PLENTY, SKUS
from benchmarks.peers import STOCK_SYSTEMS
from benchmarks.peers.api import PeerFailed, Promises, Ship
from benchmarks.throughput import orders

pytestmark = pytest.mark.slow


@define(eq=False)
class Fake:
    """An in-process stock system with an optional bug, named by `flaw`."""

    name: str
    flaw: str = ""
    title: str = "a dict"
    promises: Promises = field(factory=lambda: Promises("no", "no", "no"))
    pids: Sequence[int] = (os.getpid(),)
    stock: dict[str, int] = field(factory=dict)
    keys: set[str | None] = field(factory=set)
    sent: list[Order] = field(factory=list)

    def missing(self) -> str:
        return "apt-get install it" if self.flaw == "absent" else ""

    def version(self) -> str:
        return "1.2"

    async def prepare(self, history: History) -> None:
        pass

    @asynccontextmanager
    async def start(self, directory: Path, history: History) -> AsyncIterator[Fake]:
        self.stock = dict.fromkeys(SKUS, PLENTY)
        self.keys.clear()
        for order in map(past_order, range(0 if self.flaw == "empty" else history.orders)):
            self.keys.add(None if self.flaw == "expired" else order.key)
            for sku in order.skus:
                self.stock[sku] -= 1
        yield self

    @asynccontextmanager
    async def shipping(self, callers: int) -> AsyncIterator[Ship]:
        async def ship(caller: int, order: Order) -> bool:
            await anyio.sleep(0.003)
            self.sent.append(order)
            if order.key in self.keys and not (
                self.flaw == "repeats" and orders.LAST in order.skus
            ):
                return True
            if self.flaw != "oversells" and not all(self.stock[sku] for sku in order.skus):
                return False
            self.keys.add(order.key)
            for sku in order.skus:
                if self.flaw != "forgets" or sku == orders.LAST:
                    self.stock[sku] -= 1
            return True

        yield ship

    async def receive(self, stock: Mapping[str, int]) -> None:
        self.stock |= stock

    async def on_hand(self) -> Mapping[str, int]:
        return self.stock


@pytest.fixture
def run(monkeypatch, run_in_virtual_time, tmp_path):
    def run(*systems: Fake, sync_ms: float = 0) -> dict[str, Any]:
        monkeypatch.setattr(orders, "STOCK_SYSTEMS", {system.name: system for system in systems})
        options = read_options(
            [
                "orders",
                "--rounds",
                "2",
                "--seconds",
                "0.01",
                "--orders",
                "5",
                "--cache",
                str(tmp_path),
                *("--wait", "0", "--sync-ms", str(sync_ms)),
            ]
        )
        return run_in_virtual_time(orders.measure, options)

    return run


def test_every_workload_reports_rates_and_ratios(run, capsys: pytest.CaptureFixture[str]) -> None:
    found = run(Fake("distinv"), Fake("postgresql"))
    assert orders.succeeded(found)
    rows = found["orders"]["rows"]
    assert [(row["what"], row["peer"]) for row in rows] == [
        (workload.name, name) for workload in orders.WORKLOADS for name in ("distinv", "postgresql")
    ]
    assert all(row["per_s"]["median"] > 0 and row["times_per_s"]["median"] > 0 for row in rows)
    heading, _, *lines = orders.markdown(found)
    assert heading == "| Orders per second | distinv | postgresql | distinv / postgresql |"
    assert len(lines) == len(orders.WORKLOADS)
    promised = list(report.promises(found | {"compare": found["orders"]}))
    assert [line[:6] for line in promised if line.startswith("| `")] == ["| `dis", "| `pos"]
    orders.show(found)
    assert "64 callers, one hot item" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("flaw", "reason"),
    [
        ("absent", "apt-get install it"),
        ("repeats", "a repeated order returned a different result"),
        ("oversells", "64 orders were shipped from 30 units"),
        ("forgets", f"of {SKUS[0]} are on hand"),
        ("empty", "the stock does not reflect 5 past orders"),
        ("expired", "a past order was shipped again"),
    ],
)
def test_system_that_fails_the_order_check_is_excluded_from_the_comparison(
    flaw: str, reason: str, run
) -> None:
    found = run(Fake("distinv"), Fake("other", flaw))
    assert reason in found["orders"]["absent"]["other"]
    assert {row["peer"] for row in found["orders"]["rows"]} == {"distinv"}
    assert not orders.succeeded(found)


def test_simulated_disk_is_stated_and_must_slow_the_orders(run, monkeypatch, capsys) -> None:
    monkeypatch.setattr(sync_delay, "on_every_server", lambda *_: nullcontext())
    found = run(Fake("distinv"), sync_ms=2)
    note = "Simulated disk: each sync of every system is delayed by 2 ms."
    assert note in orders.markdown(found)
    orders.show(found)
    assert note in capsys.readouterr().out
    with pytest.raises(PeerFailed, match="but a sync takes 8 ms"):
        run(Fake("distinv"), sync_ms=8)


def test_orders_have_random_keys_and_a_reference(run) -> None:
    run(system := Fake("distinv"))
    new = [order for order in system.sent if order.reference > past_order(4).reference]
    assert {UUID(order.key).version for order in new} == {4}
    assert {order.checkout for order in new} == {False, True}
    assert all(order.reference for order in system.sent)


def test_baskets_are_deterministic_and_have_distinct_skus() -> None:
    for workload in orders.WORKLOADS:
        baskets = workload.baskets()
        assert baskets == workload.baskets()
        assert {len(set(basket)) for basket in baskets} == {workload.lines}
        assert len({sku for basket in baskets for sku in basket}) <= workload.skus


@pytest.fixture(scope="module")
def history(tmp_path_factory: pytest.TempPathFactory) -> History:
    return History(100, tmp_path_factory.mktemp("cache"))


@pytest.mark.extended
@pytest.mark.parametrize("name", STOCK_SYSTEMS)
def test_systems_have_the_same_history_and_ship_atomically(name: str, history: History) -> None:
    system = STOCK_SYSTEMS[name]
    if system.missing():
        pytest.skip(system.missing())
    past = [past_order(number) for number in range(history.orders)]
    sold = Counter(sku for order in past for sku in order.skus)

    async def use() -> None:
        await system.prepare(history)
        async with (
            anyio.TemporaryDirectory(prefix="peer-") as directory,
            system.start(Path(directory), history) as servers,
            servers.shipping(2) as ship,
        ):
            assert [await ship(0, past[0]), await ship(0, past[-1])] == [True, True]
            assert await servers.on_hand() == {sku: PLENTY - sold[sku] for sku in SKUS}
            await servers.receive({"LAST": 2})
            first = Order("first", ("LAST", SKUS[0]))
            assert [await ship(0, first), await ship(1, first)] == [True, True]
            assert await ship(0, Order("cart", ("LAST", SKUS[0]), checkout=True))
            assert not await ship(0, Order("second", (SKUS[0], "LAST")))
            assert not await ship(0, Order("second cart", (SKUS[0], "LAST"), checkout=True))
            stock = await servers.on_hand()
            assert (stock["LAST"], stock[SKUS[0]]) == (0, PLENTY - sold[SKUS[0]] - 2)

    anyio.run(use)
