"""Tests that the examples' checker, `Books`, detects every kind of wrong result."""

import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest

from distinv import InventoryClient, InventoryStore, calls
from distinv.entry import NodeId
from distinv.errors import InsufficientStock, OutcomeUnknown
from distinv.model import (
    LedgerEntry,
    Level,
    Line,
    Receipt,
    Reservation,
    Shortage,
    datetime_of,
)
from distinv.testing.processes import ServerStatus

sys.path.insert(0, str(Path(__file__).parents[2] / "examples" / "scenarios"))

from books import OPENING, Books, OrderResult, digest_of
from order_desk import Settled
from retail_data import Movement

STOCK = {"MUG": 5, "CUP": 5}
ORDERS = {
    item.reference: item
    for item in (
        Movement("purchase", "first", {"MUG": 3, "CUP": 1}, {"reference": "first"}),
        Movement("adjust", "count", {"MUG": -1, "CUP": 2}, {"reference": "count"}),
        Movement("receive", "back", {"MUG": 1}, {"reference": "back"}),
        Movement("purchase", "late", {"MUG": 9}, {"reference": "late"}),
    )
}


def sold(seq: int, **on_hand: int) -> Settled:
    levels = tuple(Level(sku, "main", left) for sku, left in on_hand.items())
    return Settled(Receipt(seq, datetime_of(0), levels), 0)


def rejected(seq: int, **available: int) -> Settled:
    shortages = tuple(Shortage(sku, "main", 9, left) for sku, left in available.items())
    return Settled(InsufficientStock(shortages=shortages, seq=seq), 1)


def make_books(**changes: Settled) -> Books:
    """Return the books of a correct run, with the given results replaced."""
    settled = {
        "first": sold(3, MUG=2, CUP=4),
        "count": sold(4, MUG=1, CUP=6),
        "back": sold(5, MUG=2),
        "late": rejected(6, MUG=2),
    }
    books = Books(STOCK, ORDERS)
    for reference, outcome in (settled | changes).items():
        books.results.append(OrderResult(outcome.seq, reference, outcome))
    return books


class StoreAsClient:
    """A real store that stands in for a client."""

    def __init__(self) -> None:
        self._store = InventoryStore()
        self._store.execute([calls.put_item(sku) for sku in STOCK])
        self._store.receive(STOCK, reference=OPENING)

    def take(self, *references: str) -> StoreAsClient:
        for reference in references:
            item = ORDERS[reference]
            getattr(self._store, item.kind)(item.lines, **item.options)
        return self

    def receive(self, reference: str, **lines: int) -> None:
        self._store.receive(lines, reference=reference)

    async def iter_ledger(self) -> AsyncIterator[LedgerEntry]:
        for entry in self._store.iter_ledger():
            yield entry


def test_correct_run_has_no_problems() -> None:
    books = make_books()
    assert books.replay() == {"MUG": 2, "CUP": 6}
    assert books.problems == []
    assert books.accepted() == {"purchase": 1, "adjust": 1, "receive": 1}
    assert (books.rejected, books.unknown_resolved) == (1, 1)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"late": sold(6)}, "order late was wrongly accepted"),
        ({"first": rejected(3)}, "order first was wrongly rejected"),
        ({"back": sold(4, MUG=3)}, "seq 4 was assigned 2 times"),
        ({"count": sold(4, MUG=2, CUP=6)}, "order count returned wrong quantities"),
        ({"late": rejected(6, MUG=3)}, "order late returned wrong quantities"),
    ],
)
def test_replay_detects_wrong_result(changes: dict[str, Settled], problem: str) -> None:
    books = make_books(**changes)
    books.replay()
    assert any(problem in text for text in books.problems)


def test_replay_detects_missing_and_duplicate_results() -> None:
    books = make_books()
    books.results[0] = books.results[1]
    books.replay()
    assert "order first has 0 results" in books.problems
    assert "order count has 2 results" in books.problems


def held(seq: int, **lines: int) -> Settled:
    """Return the result of a successful `reserve`."""
    made = tuple(Line(sku, quantity, "main") for sku, quantity in lines.items())
    return Settled(Reservation(1, "held", made, None, datetime_of(0), as_of=seq), 0)


def make_carts(**changes: Settled) -> Books:
    """Return books that reserve four of five mugs, sell one, reject one, and fulfill the four."""
    settled = {
        "cart": held(3, MUG=4),
        "one": Settled(Receipt(4, datetime_of(0), (Level("MUG", "main", 4, 4),)), 0),
        "more": rejected(5, MUG=0),
        "paid": held(6, MUG=4),
    }
    orders = [
        Movement("reserve", "cart", {"MUG": 4}),
        Movement("purchase", "one", {"MUG": 1}),
        Movement("purchase", "more", {"MUG": 1}),
        Movement("fulfill", "paid", {"MUG": 4}),
    ]
    books = Books(STOCK, {order.reference: order for order in orders})
    for reference, outcome in (settled | changes).items():
        books.results.append(OrderResult(outcome.seq, reference, outcome))
    return books


def test_reserved_units_are_on_hand_but_not_available() -> None:
    books = make_carts()
    assert books.replay() == {"MUG": 0, "CUP": 5}
    assert books.problems == []


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"more": sold(5, MUG=3)}, "order more was wrongly accepted"),
        ({"cart": held(3, MUG=3)}, "order cart returned wrong quantities"),
        ({"one": sold(4, MUG=4)}, "order one returned wrong quantities"),
    ],
)
def test_replay_detects_partial_and_oversold_reservations(
    changes: dict[str, Settled], problem: str
) -> None:
    books = make_carts(**changes)
    books.replay()
    assert any(problem in text for text in books.problems)


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        ({"MUG": 2, "CUP": 1}, None),
        ({"MUG": 1, "CUP": 1}, "the ledger does not have each line of note exactly once"),
        ({"MUG": 2, "CUP": 1, "POT": 1}, "the ledger does not have each line of note exactly once"),
    ],
)
async def test_audit_requires_each_imported_line_exactly_once(
    lines: dict[str, int], problem: str | None
) -> None:
    shelf = StoreAsClient()
    shelf.receive("note", MUG=2)
    shelf.receive("note", CUP=1)
    books = Books(STOCK)
    await books.audit(cast(InventoryClient, shelf), {"note": lines})
    assert books.replay() == {"MUG": 7, "CUP": 6}
    assert books.problems == ([] if problem is None else [problem])


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("taken", "problem"),
    [
        (("first", "count", "back"), None),
        (("first", "count"), "the ledger has order back at []"),
        (("first", "count", "back", "back"), "the ledger has order back at [5, 6]"),
        (("first", "back", "count"), "the ledger has order count at [5]"),
    ],
)
async def test_audit_compares_ledger_with_results(
    taken: tuple[str, ...], problem: str | None
) -> None:
    books = make_books()
    references = await books.audit(cast(InventoryClient, StoreAsClient().take(*taken)))
    assert references == len(set(taken))
    if problem is None:
        assert books.problems == []
    else:
        assert any(problem in text for text in books.problems)


def status(name: str, digest: str, seq: int = 6) -> ServerStatus:
    return ServerStatus(name, NodeId(1), "follower", seq, digest, "state", 9, 1, ())


def test_compare_detects_diverged_servers() -> None:
    books = make_books()
    digest = digest_of(books.replay())
    books.compare([status("a", digest), status("b", digest)], digest)
    assert books.problems == []
    books.compare([status("a", digest), status("b", "0" * 16), status("c", digest, 5)], digest)
    assert books.problems == [
        f"b has digest {'0' * 16}, expected {digest}",
        "the servers are not in the same state",
    ]


@pytest.mark.anyio
async def test_unresolved_order_is_reported_instead_of_hanging() -> None:
    class Broken:
        async def purchase(self, *_: Any, **__: Any) -> Receipt:
            raise OutcomeUnknown("no response", idempotency_key="1:1")

        async def resolve(self, key: str) -> None:
            raise OutcomeUnknown(idempotency_key=key)

    books = Books(STOCK, ORDERS)
    broken = cast(InventoryClient, Broken())
    await books.order(broken, 1, ORDERS["first"], max_wait_s=-1.0)
    assert books.problems == ["order first failed with outcome_unknown: no response"]


@pytest.mark.anyio
async def test_stopwatch_counts_pending_calls() -> None:
    books = Books(STOCK, ORDERS)
    assert books.stopwatch.waiting == 0
    with books.stopwatch.call():
        assert books.stopwatch.waiting == 1
    assert books.stopwatch.waiting == 0
