"""Tests of the orders benchmark, which excludes systems that break their guarantees."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import anyio
import pytest
from attrs import define, field

from benchmarks import orders, report
from benchmarks.__main__ import read_options
from benchmarks.peers.api import Order, Promises, Ship
from benchmarks.peers.postgresql import POSTGRESQL, POSTGRESQL_EARLY, PostgreSql
from benchmarks.workload import PLENTY, SKUS


@define(eq=False)
class Fake:
    """An in-process stock system with an optional bug, named by `flaw`."""

    name: str
    flaw: str = ""
    title: str = "a dict"
    promises: Promises = field(factory=lambda: Promises("no", "no", "no"))
    pids: Sequence[int] = (os.getpid(),)
    stock: dict[str, int] = field(factory=dict)
    keys: set[str] = field(factory=set)

    def missing(self) -> str:
        return "apt-get install it" if self.flaw == "absent" else ""

    def version(self) -> str:
        return "1.2"

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Fake]:
        self.stock = dict.fromkeys(SKUS, PLENTY)
        self.keys.clear()
        yield self

    @asynccontextmanager
    async def shipping(self, callers: int) -> AsyncIterator[Ship]:
        async def ship(caller: int, order: Order) -> bool:
            await anyio.sleep(0.003)
            if order.key in self.keys and self.flaw != "repeats":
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
def run(monkeypatch, run_in_virtual_time):
    def run(*systems: Fake) -> dict[str, Any]:
        monkeypatch.setattr(orders, "STOCK_SYSTEMS", {system.name: system for system in systems})
        options = read_options(["orders", "--rounds", "2", "--seconds", "0.01"])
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
        ("forgets", f"{PLENTY} of {SKUS[0]} are on hand"),
    ],
)
def test_system_that_fails_the_order_check_is_excluded_from_the_comparison(
    flaw: str, reason: str, run
) -> None:
    found = run(Fake("distinv"), Fake("other", flaw))
    assert reason in found["orders"]["absent"]["other"]
    assert {row["peer"] for row in found["orders"]["rows"]} == {"distinv"}
    assert not orders.succeeded(found)


def test_baskets_are_deterministic_and_have_distinct_skus() -> None:
    for workload in orders.WORKLOADS:
        baskets = workload.baskets()
        assert baskets == workload.baskets()
        assert {len(set(basket)) for basket in baskets} == {workload.lines}
        assert len({sku for basket in baskets for sku in basket}) <= workload.skus


@pytest.mark.parametrize("system", [POSTGRESQL, POSTGRESQL_EARLY], ids=lambda each: each.name)
def test_postgresql_orders_are_atomic_and_idempotent(
    system: PostgreSql,
) -> None:
    if system.missing():
        pytest.skip(system.missing())

    async def use() -> None:
        async with (
            anyio.TemporaryDirectory(prefix="peer-") as directory,
            system.start(Path(directory)) as servers,
            servers.shipping(2) as ship,
        ):
            await servers.receive({"LAST": 1})
            first = Order("first", ("LAST", SKUS[0]))
            assert [await ship(0, first), await ship(1, first)] == [True, True]
            assert not await ship(0, Order("second", (SKUS[0], "LAST")))
            assert not await ship(0, Order("third", (SKUS[0], "UNKNOWN")))
            stock = await servers.on_hand()
            assert (stock["LAST"], stock[SKUS[0]]) == (0, PLENTY - 1)

    anyio.run(use)
