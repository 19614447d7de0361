"""The work of each operation and query grows only with what it touches or returns.

Every case runs on two freshly opened stores. Both have the same MUG items, but the second has ten
times the other items, locations, reservations, stocktakes and history.
"""

import shutil
from collections import Counter
from pathlib import Path

import pytest
from attrs import define, evolve
from msgspec.structs import replace
from support.inventory.inventory_kit import DAY_US, START_US, Clock
from support.inventory.work_meter import counted_work

from distinv import InventoryStore, calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import together
from distinv.config import Limits
from distinv.inventory.protocol import commands as c
from distinv.inventory.protocol import queries as q
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.declarations import QUERIES, BaseOperation, BaseQuery
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.incoming import IncomingState
from distinv.inventory.protocol.operations.reservations import hash_of_lines
from distinv.inventory.protocol.outcomes import State

PROBING = ("close location", "reopen bin", "uncounted")
"""SQLite looks up one level per item, and returns only those that the call needs."""
SKIPPING = ("levels by location", "past levels by location")
"""These calls check about two levels per item, however many locations have the item."""
FILTERING = ("ledger by location", "expired reservations", "reservations by item")
"""These calls scan the history, one bounded page at a time."""
GROWING: dict[str, str] = {
    "digest": "The digest is defined as a hash of all stock.",
    "locations": "The result lists every location.",
    "delete location": "It searches the reorder rules and the open records, but is rare.",
    "reorders by location": "It skips the rules of other locations, one bounded page at a time.",
    "records by item": "It skips the records without the item, one bounded page at a time.",
    "levels below": "An index of the available units would have to change with every sale.",
    "apply count and release": (
        "It searches the open reservations in memory, of which there are at most "
        "`reservations_max`. An index by level would slow down every reservation."
    ),
    **dict.fromkeys(
        PROBING,
        "SQLite builds an index by location in one statement, which would stall an upgrade.",
    ),
    **dict.fromkeys(
        SKIPPING,
        "Only the links between rows prove that no empty level is missing. An index has none.",
    ),
    **dict.fromkeys(
        FILTERING,
        "An index would add writes to orders or expiries, and an upgrade would have to build it "
        "from the whole history.",
    ),
}
"""The cases that may grow, each with its reason. An avoidable scan is a bug, and not a reason."""

FACTOR = 1.25
SLACK = {"rows": 10, "bytes": 8_000, "steps": 100, "lines": 100}
"""The growth that longer binary searches and other block boundaries can cause."""
LIMITS = Limits(ledger_block_rows=8, keys_kept_us=DAY_US)
"""With small blocks, a short history is enough to show a scan."""
TTL_US = 3_600 * 10**6
PAGE = 5


@define
class PreparedStore:
    """A prepared store, and the ids and seqs that the cases refer to."""

    path: Path = Path()
    now_us: int = START_US
    early_us: int = START_US
    """A time after the delivery of the mugs and before their count."""
    first_fingerprint: int = 0
    sale_seq: int = 0
    count_seq: int = 0
    held: int = 0
    waiting: int = 0
    fulfilled: int = 0
    open_count: int = 0
    open_count_version: int = 0
    short_count: int = 0
    """An open stocktake that has found fewer units than are reserved."""


def operation_cases(shop: PreparedStore) -> dict[str, BaseOperation]:
    mug = (c.LineRow("MUG", 1),)
    counted = (c.LineRow("MUG-COUNTED", 1),)
    sourcing = c.Sourcing(("outlet", "main"), split=True, keep=1)
    late = c.Metadata("", "", "", shop.early_us)
    late_count = replace(late, reason="count")
    count = shop.open_count
    return {
        "create item": c.PutItem("MUG-NEW"),
        "rename item": c.PutItem("MUG", name="Mug"),
        "change unit": c.PutItem("MUG-UNUSED", unit="kg"),
        "set barcodes": c.PutItemWithBarcodes("MUG", *[None] * 6, barcodes=("new-code",)),
        "define kit": c.SetComponents("MUG-UNUSED", {"MUG": 6}),
        "delete item": c.DeleteItem("MUG-UNUSED"),
        "set reorder point": c.SetThresholds("MUG", 500),
        "create location": c.PutLocation("new"),
        "close location": c.PutLocation("outlet", sellable=False),
        "reopen location": c.PutLocation("quarantine", sellable=True),
        "reopen bin": c.PutLocation("returns", sellable=True),
        "ensure location": c.EnsureLocation("new"),
        "delete location": c.DeleteLocation("unused"),
        "reserve": c.Reserve(mug, "main", TTL_US),
        "reserve from": c.ReserveFrom(mug, "", sourcing, TTL_US),
        "backorder": c.Backorder((c.LineRow("MUG-AWAITED", 1),), "main"),
        "amend": c.Amend(shop.held, mug),
        "amend if unchanged": c.AmendIfUnchanged(
            shop.held, mug, hash_of_lines([("MUG", "main", 2)])
        ),
        "set memo": c.SetMemo(shop.waiting, b"memo"),
        "extend": c.Extend(shop.held, TTL_US),
        "commit": c.Commit(shop.held),
        "release": c.Release(shop.held),
        "release lines": c.ReleaseLines(shop.held, mug),
        "release if held": c.ReleaseIfHeld(shop.held),
        "fulfill": c.Fulfill(shop.held),
        "fulfill lines": c.FulfillLines(shop.held, mug),
        "receive": c.Receive(mug, "main").without_record(),
        "receive with reorder point": c.Receive((c.LineRow("MUG-LOW", 500),), "main"),
        "receive for backorder": c.Receive((c.LineRow("MUG-AWAITED", 1),), "main"),
        "ship": c.Ship(mug, "main"),
        "ship late": c.Ship(counted, "main", late),
        "ship from": c.ShipFrom(mug, "", sourcing),
        "adjust": c.Adjust(mug, "main"),
        "set": c.SetOnHand("MUG", 50, "main", force=True),
        "count late": c.SetOnHand("MUG", 50, "main", force=True, about=late_count),
        "transfer": c.Transfer(mug, "main", "outlet"),
        "reverse sale": c.Reverse(shop.sale_seq, c.Metadata("correction")),
        "reverse stocktake": c.Reverse(shop.count_seq),
        "reverse lines": c.ReverseLines(shop.sale_seq, mug),
        "take back": c.TakeBack("order", ()),
        "take back lines": c.TakeBack("order", mug, "quarantine"),
        "archive": c.Archive(1, shop.first_fingerprint, 0),
        "open count": c.OpenCount("main"),
        "record count": c.RecordCount(count, counted),
        "record count late": c.RecordCount(count, counted, late),
        "add to count": c.AddToCount(count, mug),
        "remove from count": c.RemoveFromCount(count, ("MUG",)),
        "subtract from count": c.SubtractFromCount(count, ("MUG",), 1),
        "apply count": c.ApplyCount(count),
        "apply count and release": c.ApplyCount(shop.short_count, release_held=True),
        "apply count with sides": c.ApplyCountWithSides(count, True, None, ("MUG",), ()),
        "apply unchanged count": c.ApplyCountIfUnchanged(count, True, shop.open_count_version),
        "discard count": c.DiscardCount(count),
        "expect": c.Expect(mug, "main", None, None, False, c.Metadata(reference="PO-NEW")),
        "update order": c.Expect(mug, None, None, None, True, c.Metadata(reference="PO-MUG")),
        "dispatch": c.Dispatch(mug, "main", "outlet", None, c.Metadata(reference="truck-new")),
        "expect if version": c.ExpectIfVersion(
            mug, None, None, None, 0, c.Metadata(reference="PO-NEW")
        ),
        "receive order": c.ReceiveAgainst(mug, None, "PO-MUG"),
        "receive by reference": c.Receive(mug, "main", c.Metadata(reference="PO-MUG")),
        "receive shipment": c.ReceiveAgainst(mug, None, "truck-MUG"),
        "close order": c.CloseOrder("PO-MUG"),
        "close as lost": c.CloseAsLost("truck-MUG"),
        "close as returned": c.CloseAsReturned("truck-MUG"),
        "backorder incoming": c.BackorderIncoming(mug, "main"),
        "set reorder rule": c.SetReorderRule("MUG", "outlet", 5, 20, 6),
    }


def query_cases(shop: PreparedStore) -> dict[str, BaseQuery]:
    levels = q.LevelListQuery("", None, None, None, PAGE)
    mugs = replace(levels, prefix="MUG")
    outlet = replace(levels, location="outlet")
    ledger = q.LedgerQuery(None, None, None, None, None, None, PAGE, newest_first=False)
    early = q.Moment(shop.early_us, is_time=True)
    reservations = q.ReservationsQuery(limit=PAGE)
    return {
        "level": q.LevelsQuery((("MUG", "main"),)),
        "latest counts": q.LatestCountsQuery((("MUG-COUNTED", "main"),)),
        "available": q.AvailableQuery("MUG", None),
        "available at location": q.AvailableQuery("MUG", ("main",)),
        "surplus": q.SurplusQuery("MUG", None, 1),
        "reversals": q.ReversalsQuery("order"),
        "last reversals": q.LastReversalsQuery((shop.sale_seq,)),
        "sellable": q.SellableQuery(("MUG", "MUG-LOW"), None, 1),
        "sellable at location": q.SellableQuery(("MUG", "MUG-LOW"), ("main",), 0),
        "item": q.ItemQuery("MUG"),
        "barcode": q.BarcodeQuery("code-MUG"),
        "unknown names": q.UnknownNamesQuery(("MUG", "JUG"), ("main", "attic")),
        "items": q.ItemListQuery("", "MUG", PAGE),
        "named items": q.ItemsQuery(("MUG", "NONE")),
        "items by prefix": q.ItemListQuery("MUG-L", None, PAGE),
        "locations": q.LocationsQuery(),
        "levels": replace(levels, after=("MUG", "main")),
        "levels by prefix": mugs,
        "levels by location": outlet,
        "levels below": replace(levels, below=0),
        "shortfalls": q.ShortfallsQuery("", None, None, None, PAGE),
        "shortfalls by location": q.ShortfallsQuery("", "outlet", None, None, PAGE),
        "low stock": q.LowStockQuery("", None, PAGE),
        "reorder points": q.ReorderPointsQuery("", "MUG", PAGE),
        "thresholds": q.ThresholdsQuery("MUG", PAGE),
        "reorders": q.ReordersQuery("", None, "MUG", PAGE),
        "reorders by prefix and location": q.ReordersQuery("MUG", "outlet", None, PAGE),
        "reorders by location": q.ReordersQuery("", "outlet", None, PAGE),
        "delivery": q.DeliveryQuery(
            c.ReceiveAgainst((c.LineRow("MUG", 1),), None, "PO-MUG"), "", 0
        ),
        "record": q.IncomingQuery("PO-MUG"),
        "open records": q.IncomingQuery(state=IncomingState.OPEN, limit=PAGE),
        "records": q.IncomingQuery(limit=PAGE),
        "records by item": q.IncomingQuery(sku="MUG", limit=PAGE),
        "digest": q.DigestQuery(),
        "past level": q.PastLevelQuery("MUG", "main", early),
        "past levels": q.PastLevelListQuery(mugs, early, with_items=True),
        "past levels by location": q.PastLevelListQuery(outlet, early),
        "ledger": ledger,
        "ledger newest first": replace(ledger, newest_first=True),
        "ledger since": replace(ledger, since_us=shop.early_us),
        "ledger by item": replace(ledger, sku="MUG"),
        "ledger by level": replace(ledger, sku="MUG", location="main", newest_first=True),
        "ledger by location": replace(ledger, location="outlet"),
        "ledger by reference": replace(ledger, reference="order"),
        "ledger until": q.LedgerUntilQuery(None, None, None, None, None, None, PAGE, True, early),
        "former units": q.FormerUnitsQuery((q.EntryKey(shop.sale_seq, "MUG", "main", -1, 0),)),
        "history": q.HistoryQuery((shop.sale_seq, 0), PAGE),
        "resolve": q.ResolveQuery("order"),
        "reservation": q.ReservationsQuery(shop.fulfilled),
        "reservations": reservations,
        "held reservations": replace(reservations, state=State.HELD),
        "expired reservations": replace(reservations, state=State.EXPIRED),
        "reservations by item": replace(reservations, sku="MUG"),
        "reservations by reference": replace(reservations, reference="cart"),
        "count": q.CountsQuery(shop.open_count),
        "counts": q.CountsQuery(limit=PAGE),
        "uncounted": q.UncountedQuery(shop.open_count, "", None, PAGE),
        "uncounted since": q.UncountedSinceQuery(shop.open_count, "MUG", None, PAGE, shop.early_us),
    }


def cases(shop: PreparedStore) -> dict[str, BaseOperation | BaseQuery]:
    return dict(**operation_cases(shop), **query_cases(shop))


def add_unrelated(store: InventoryStore, prefix: str, size: int) -> None:
    """Add `size` locations, each with its own items and every kind of history."""
    for number in range(size):
        location = f"{prefix}-{number:03}"
        skus = [f"{location}-{letter}" for letter in "abc"]
        order = {skus[0]: 1}
        setup = [calls.put_location(location)]
        for sku in skus:
            setup.append(calls.put_item(sku, barcodes=[f"code-{sku}"]))
            setup.append(calls.receive({sku: 20}))
            setup.append(calls.receive({sku: 20}, location=location))
            setup.append(calls.set_reorder_point(sku, reorder_point=1))
        store.execute(setup)
        store.reverse(store.ship(order, reference=location, idempotency_key=location))
        store.fulfill(store.reserve(order, reference=location))
        store.reserve(order, reference=location, ttl=86_400)
        store.backorder({skus[1]: 50})
        store.expect(order, reference=f"{location}-order")
        store.dispatch(order, "main", location, reference=f"{location}-truck")
        store.set_reorder_point(skus[0], 5, location=location)
        count = store.open_count(location=location)
        store.record_count(count, {skus[2]: 19})
        store.apply_count(count)


def add_mugs(store: InventoryStore, clock: Clock, shop: PreparedStore) -> None:
    """Add everything that the cases touch."""
    for sku in ("MUG", "MUG-AWAITED", "MUG-COUNTED", "MUG-LOW", "MUG-UNUSED"):
        store.put_item(sku, barcodes=[f"code-{sku}"])
    store.put_location("outlet")
    store.put_location("quarantine", sellable=False)
    for location in ("main", "outlet", "quarantine"):
        store.receive({"MUG": 100, "MUG-COUNTED": 100, "MUG-LOW": 2}, location=location)
    store.put_location("returns", sellable=False)
    store.receive({"MUG-LOW": 1}, location="returns")  # Too little to start from the low items.
    store.set_reorder_point("MUG-LOW", reorder_point=5)
    store.set_reorder_point("MUG-LOW", 5, location="outlet", multiple=6)
    store.expect({"MUG": 50}, reference="PO-MUG")
    store.dispatch({"MUG": 12}, "main", "outlet", reference="truck-MUG")
    store.put_item("MUG-OVERSOLD")
    store.ship({"MUG-OVERSOLD": 3}, location="outlet", happened=True)
    shop.early_us = clock.now_us + TTL_US
    clock.now_us += 2 * TTL_US
    shop.sale_seq = store.ship({"MUG": 2}, reference="order", idempotency_key="order").seq
    shop.fulfilled = store.reserve({"MUG": 2}).id
    store.fulfill(shop.fulfilled)
    shop.held = store.reserve({"MUG": 2}, reference="cart").id
    shop.waiting = store.backorder({"MUG-AWAITED": 1}).id
    count = store.open_count(location="main")
    store.record_count(count, {"MUG-COUNTED": 90})
    store.apply_count(count)
    shop.count_seq = store.seq
    shop.short_count = store.open_count(location="main").id
    store.record_count(shop.short_count, {"MUG": 1})
    shop.open_count = store.open_count(location="outlet").id
    store.record_count(shop.open_count, {"MUG": 90})
    shop.open_count_version = store.get_count(shop.open_count).version


def build_shop(path: Path, size: int) -> PreparedStore:
    """Put the mugs in the middle, by name and by time, so that no scan finds them early."""
    shop = PreparedStore(path)
    clock = Clock()
    with InventoryStore(path, clock=clock, limits=LIMITS) as store:
        store.put_location("unused")
        shop.first_fingerprint = fingerprint(store.machine.last_record(1))
        clock.now_us += 2 * DAY_US
        add_unrelated(store, "A", size)
        add_mugs(store, clock, shop)
        add_unrelated(store, "z", size)
    shop.now_us = clock.now_us
    return shop


@pytest.fixture(scope="module")
def shops(tmp_path_factory: pytest.TempPathFactory) -> list[PreparedStore]:
    folder = tmp_path_factory.mktemp("shops")
    return [build_shop(folder / f"{size}.db", size) for size in (10, 100)]


def work_of(name: str, shop: PreparedStore, folder: Path, limits: Limits = LIMITS) -> Counter[str]:
    """Run a case on a copy of the shop. It must succeed, because a rejection would be cheap."""
    case = cases(shop)[name]
    path = shutil.copy(shop.path, folder)
    with InventoryStore(path, clock=lambda: shop.now_us, limits=limits) as store:
        store.put_item("FIRST")  # The first command also opens the session.
        with counted_work(store.machine._database) as work:
            if isinstance(case, BaseQuery):
                result = query_results.decode_query_result(
                    store.machine.query(q.encode_query(case))
                )
                assert not isinstance(result, query_results.Failure)
            else:
                run_now(backend_of(store).send(together([case], "new-key"), None))
    return work


def growth_of(
    name: str, shops: list[PreparedStore], folder: Path, limits: Limits = LIMITS
) -> dict[str, tuple[int, int]]:
    """Return the counters that grow, with their values in the small and the large shop."""
    small, large = [work_of(name, shop, folder, limits) for shop in shops]
    return {
        unit: (small[unit], large[unit])
        for unit, slack in SLACK.items()
        if large[unit] > FACTOR * small[unit] + slack
    }


def test_every_declaration_has_a_case() -> None:
    covered = {type(case) for case in cases(PreparedStore()).values()}
    assert covered == {*c.OPERATION_SINCE, *QUERIES}


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in cases(PreparedStore()) if name not in GROWING])
def test_work_does_not_grow(name: str, shops: list[PreparedStore], tmp_path: Path) -> None:
    growth = growth_of(name, shops, tmp_path)
    assert not growth, f"{name}: {growth}"


@pytest.mark.slow
@pytest.mark.parametrize("name", GROWING)
def test_exception_is_needed(name: str, shops: list[PreparedStore], tmp_path: Path) -> None:
    assert growth_of(name, shops, tmp_path), "remove the case from GROWING"


@pytest.mark.slow
@pytest.mark.parametrize("name", PROBING)
def test_probing_decodes_no_unrelated_rows(
    name: str, shops: list[PreparedStore], tmp_path: Path
) -> None:
    assert growth_of(name, shops, tmp_path).keys() <= {"steps"}


@pytest.fixture(scope="module")
def warehouses(
    shops: list[PreparedStore], tmp_path_factory: pytest.TempPathFactory
) -> list[PreparedStore]:
    """Return two copies of the small shop, with its first items in 10 and in 100 more bins."""
    copies = []
    for bins in (10, 100):
        path = Path(shutil.copy(shops[0].path, tmp_path_factory.mktemp("warehouse")))
        with InventoryStore(path, clock=lambda: shops[0].now_us, limits=LIMITS) as store:
            lines = {item.sku: 1 for item in store.list_items("A-")}
            setup = []
            for number in range(bins):
                name = f"bin-{number}"
                setup += [calls.put_location(name), calls.receive(lines, location=name)]
            store.execute(setup)  # Equal seqs make both ledgers fill a block at the same time.
        copies.append(evolve(shops[0], path=path))
    return copies


@pytest.mark.slow
@pytest.mark.parametrize("name", [*PROBING, *SKIPPING])
def test_reads_of_one_location_do_not_grow_with_the_others(
    name: str, warehouses: list[PreparedStore], tmp_path: Path
) -> None:
    assert not growth_of(name, warehouses, tmp_path).keys() & {"rows", "bytes", "steps"}


@pytest.mark.slow
@pytest.mark.parametrize("name", [*SKIPPING, *FILTERING, "levels below"])
def test_page_scan_rows_bounds_a_page(
    name: str, shops: list[PreparedStore], tmp_path: Path
) -> None:
    assert not growth_of(name, shops, tmp_path, evolve(LIMITS, page_scan_rows=20))


@pytest.mark.slow
def test_each_counter_detects_a_scan(shops: list[PreparedStore], tmp_path: Path) -> None:
    assert growth_of("digest", shops, tmp_path).keys() == SLACK.keys()
