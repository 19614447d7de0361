"""A program that mypy checks along with the package, to test the types of derived methods.

Each `type: ignore` marks a mistake that mypy must detect, since an unused ignore is an error.
"""

from collections.abc import Sequence
from typing import Protocol, Unpack, assert_type

import distinv.sync
from distinv import (
    ClusterStatus,
    ImportReport,
    InventoryClient,
    InventoryStore,
    LedgerEntry,
    Level,
    Line,
    Lines,
    OrderStatus,
    Page,
    PartitionedClient,
    Receipt,
    Reservation,
    calls,
)
from distinv.api.calls import CommandOptions


class Seller(Protocol):
    async def ship(self, lines: Lines) -> Receipt: ...


class Subclass(InventoryClient):
    async def ship(
        self,
        lines: Lines,
        *,
        location: str = "main",
        locations: Sequence[str] | None = None,
        split: bool = True,
        keep: int = 0,
        happened: bool = False,
        **options: Unpack[CommandOptions],
    ) -> Receipt:
        return await super().ship(
            lines,
            location=location,
            locations=locations,
            split=split,
            keep=keep,
            happened=happened,
            **options,
        )


async def asynchronous(client: InventoryClient, partitioned: PartitionedClient) -> Seller:
    assert_type(await client.ship({"MUG": 1}, idempotency_key="a", timeout=1.0), Receipt)
    assert_type(await partitioned.reserve({"MUG": 1}, ttl=60), Reservation)
    assert_type(await client.level("MUG", read="local"), Level)
    assert_type(await client.ledger(after=3), Page[LedgerEntry])
    await client.ship({"MUG": 1}, locaton="main")  # type: ignore[call-arg]
    await client.ship({"MUG": 1}, "main")  # type: ignore[call-arg]
    await client.ship("MUG")  # type: ignore[arg-type]
    await client.level("MUG", read="fast")  # type: ignore[arg-type]
    client.ship({"MUG": 1})  # type: ignore[unused-coroutine]
    return client


def blocking(client: distinv.sync.InventoryClient, store: InventoryStore) -> None:
    assert_type(client.ship({"MUG": 1}, timeout=1.0), Receipt)
    assert_type(client.cluster(digest=True), ClusterStatus)
    assert_type(store.available("MUG"), int)
    assert_type(next(store.iter_levels("M")), Level)
    assert_type(store.import_file("stock.csv", kind="set"), ImportReport)
    with store.hold({"MUG": 1}, timeout=1.0) as held:
        assert_type(held, Reservation)
    store.ship({"MUG": 1}, idempotency="a")  # type: ignore[call-arg]
    store.apply_count(1, on_shortage="ignore")  # type: ignore[arg-type]
    store.watch(prefx="M")  # type: ignore[call-arg]
    client.cluster(True)  # type: ignore[call-arg]


def builders() -> None:
    assert_type(calls.reserve({"MUG": 1}), calls.Call[Reservation])
    calls.transfer({"MUG": 1}, "main")  # type: ignore[call-arg]
    calls.shipp({"MUG": 1})  # type: ignore[attr-defined]


def forms_of_lines(store: InventoryStore, rows: list[tuple[str, int]]) -> OrderStatus:
    saved = [{"sku": "MUG", "quantity": 1}]
    store.ship(rows)
    store.ship(saved)
    store.ship({"MUG": 1}.items())
    store.ship([Line("MUG", 1), ("MUG", 1, "york")])
    store.ship([("MUG", 1.5)])  # type: ignore[list-item]
    return OrderStatus("placed", rows, shipped=saved)
