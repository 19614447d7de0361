"""`take_back` reverses the shipments of an order."""

from pathlib import Path
from typing import Any

import pytest
from support.checked_store import CheckedStore
from support.inventory.till_log import TillLog

from distinv import Line, calls
from distinv.api import query_builders as queries
from distinv.credentials import make_claims
from distinv.errors import (
    IdempotencyKeyReused,
    InvalidRequest,
    NotFound,
    QuantityExceeded,
    Rejected,
    TooManyLines,
    UnknownLocation,
)
from distinv.inventory.apply import returns, timeline
from distinv.inventory.protocol.commands import Command


def stock(shop: CheckedStore) -> dict[tuple[str, str], int]:
    return {key: level.on_hand for key, level in shop.stock().items() if level.on_hand}


def last_entries(shop: CheckedStore) -> list[Any]:
    return [entry for entry in shop.iter_ledger() if entry.seq == shop.seq]


def taken(shop: CheckedStore, order: str) -> int:
    """Take back all that is left of an order, and return the number of units."""
    shop.take_back(order)
    return sum(entry.delta for entry in last_entries(shop))


@pytest.fixture
def parcels(shop: CheckedStore) -> list[int]:
    """Order 1001 has got 3 A and 1 B from `main`, and then 2 A from `back`."""
    shop.receive({"A": 2}, location="back")
    first = shop.ship({"A": 3, "B": 1}, reference="1001")
    second = shop.ship({"A": 2}, location="back", reference="1001")
    return [first.seq, second.seq]


# --- quantities and locations -----------------------------------------------------------------


def test_whole_order_returns_to_where_it_left(shop: CheckedStore, parcels: list[int]) -> None:
    shop.ship({"B": 2}, reference="1002")
    shop.take_back("1001")
    assert stock(shop) == {("A", "main"): 10, ("A", "back"): 2, ("B", "main"): 3}
    entries = last_entries(shop)
    assert {(e.kind, e.reason, e.reference) for e in entries} == {("reverse", "returned", "1001")}
    assert {entry.reverses for entry in entries} == set(parcels)
    with pytest.raises(QuantityExceeded, match="'1001' has fewer units left"):
        shop.take_back("1001")


@pytest.mark.usefixtures("parcels")
@pytest.mark.parametrize(
    ("lines", "options", "changes"),
    [
        ({"A": 1}, {}, {"back": 1}),
        ({"A": 3}, {}, {"back": 2, "main": 1}),
        ([Line("A", 1, "main")], {}, {"main": 1}),
        ([Line("A", 1), Line("A", 2, "back")], {}, {"back": 2, "main": 1}),
        ({"A": 1}, {"location": "quarantine"}, {"quarantine": 1}),
        ({"A": 1}, {"restock": False}, {"back": 0}),
    ],
)
def test_part_returns_to_the_newest_parcel_first(
    shop: CheckedStore, lines: Any, options: Any, changes: dict[str, int]
) -> None:
    shop.take_back("1001", lines, **options)
    assert {entry.location: entry.delta for entry in last_entries(shop)} == changes


@pytest.mark.usefixtures("parcels")
def test_broken_and_sound_goods_return_in_one_command(shop: CheckedStore) -> None:
    broken = calls.take_back("1001", {"A": 1}, location="quarantine")
    shop.execute([broken, calls.take_back("1001")])
    assert [shop.level("A", location=at).on_hand for at in ("main", "back")] == [10, 1]
    assert shop.level("A", location="quarantine").on_hand == 1


@pytest.mark.usefixtures("parcels")
def test_excess_lists_every_line(shop: CheckedStore) -> None:
    with pytest.raises(QuantityExceeded) as error:
        shop.take_back("1001", {"A": 1, "B": 2, "C": 1})
    assert [(short.sku, short.available) for short in error.value.shortages] == [("B", 1), ("C", 0)]


def test_no_parcel_returns_if_an_older_one_cannot(shop: CheckedStore) -> None:
    shop.receive({"A": 2}, location="back")
    shop.ship({"A": 2}, location="back", reference="1001")
    shop.ship({"B": 1}, reference="1001")
    shop.delete_location("back")
    with pytest.raises(UnknownLocation, match=r"'back', which has been deleted\. Pass location="):
        shop.take_back("1001")
    assert shop.take_back("1001", location="main").levels[0].on_hand == 5


def test_deleted_location_is_to_be_created_only_if_no_goods_go_there(shop: CheckedStore) -> None:
    shop.receive({"A": 2}, location="back")
    sale = shop.ship({"A": 2}, location="back", reference="1001")
    shop.delete_location("back")
    with pytest.raises(UnknownLocation, match="Pass location="):
        shop.reverse(sale, {"A": 1})
    for options in {"reason": "correction"}, {"restock": False}:
        with pytest.raises(UnknownLocation, match="put_location"):
            shop.take_back("1001", **options)


def test_reversal_under_any_reference_counts(shop: CheckedStore, parcels: list[int]) -> None:
    shop.reverse(parcels[0], {"A": 2}, reference="RMA-7")
    shop.take_back("1001", {"B": 1}, restock=False, reference="RMA-8")
    assert last_entries(shop)[0].reference == "RMA-8"
    assert taken(shop, "1001") == 3


@pytest.mark.usefixtures("parcels")
def test_undone_return_can_be_repeated(shop: CheckedStore) -> None:
    shop.reverse(shop.take_back("1001"))
    assert taken(shop, "1001") == 6


def test_exchange_returns_only_what_it_shipped(shop: CheckedStore) -> None:
    shop.ship({"A": 2}, reference="1001")
    shop.execute([calls.take_back("1001", {"A": 1}), calls.ship({"B": 1}, reference="1001")])
    shop.take_back("1001")
    assert stock(shop) == {("A", "main"): 10, ("B", "main"): 5}


@pytest.mark.parametrize("reason", ["damaged", "Own Use", "transfer", "returned"])
def test_goods_that_left_for_no_customer_are_no_shipment(shop: CheckedStore, reason: str) -> None:
    shop.ship({"A": 2}, reference="1001", reason=reason)
    with pytest.raises(NotFound, match="no shipment with the reference '1001'"):
        shop.take_back("1001")
    shop.ship({"A": 1}, reference="1001")
    assert taken(shop, "1001") == 1


# --- reasons and retries ----------------------------------------------------------------------


@pytest.mark.parametrize(("reason", "units"), [(None, 10), ("too small", 10), ("Correction", 8)])
def test_only_a_correction_moves_no_goods(shop: CheckedStore, reason: str, units: int) -> None:
    shop.ship({"A": 2}, reference="1001")
    shop.set_on_hand("A", 8, force=True)
    shop.take_back("1001", reason=reason)
    assert shop.available("A") == units


def test_correction_that_names_its_location_moves_no_goods(shop: CheckedStore) -> None:
    """A credential for some locations has to name one."""
    shop.ship({"A": 2}, reference="1001")
    shop.set_on_hand("A", 8, force=True)
    shop.take_back("1001", location="main", reason="Correction")
    assert shop.available("A") == 8


@pytest.mark.usefixtures("parcels")
def test_correction_cannot_put_goods_at_another_location(shop: CheckedStore) -> None:
    with pytest.raises(Rejected, match="'A' was shipped from 'back'"):
        shop.take_back("1001", location="main", reason="correction")
    shop.take_back("1001", [Line("A", 3, "main")], location="main", reason="correction")
    assert taken(shop, "1001") == 3


@pytest.mark.usefixtures("parcels")
def test_retry_with_a_key_returns_the_goods_once(shop: CheckedStore) -> None:
    lines = [Line("A", 1), Line("A", 1, "main")]
    shop.take_back("1001", lines, idempotency_key="RMA-7")
    assert shop.take_back("1001", lines[::-1], idempotency_key="RMA-7").replayed
    with pytest.raises(IdempotencyKeyReused):
        shop.take_back("1002", lines, idempotency_key="RMA-7")
    assert taken(shop, "1001") == 4


# --- one command with several orders ----------------------------------------------------------


@pytest.fixture
def batch(shop: CheckedStore) -> int:
    """One command has shipped 1 A for order 1001, and 3 A and 1 B for order 1002."""
    first = calls.ship({"A": 1}, reference="1001")
    return shop.execute([first, calls.ship({"A": 3, "B": 1}, reference="1002")]).seq


@pytest.mark.usefixtures("batch")
def test_each_order_of_a_command_gets_its_own_units(shop: CheckedStore) -> None:
    assert [taken(shop, "1001"), taken(shop, "1002")] == [1, 4]


def test_reversal_that_names_no_order_counts_against_each(shop: CheckedStore, batch: int) -> None:
    shop.reverse(batch, {"A": 1})
    with pytest.raises(QuantityExceeded):
        shop.take_back("1001")
    assert taken(shop, "1002") == 3


@pytest.mark.usefixtures("batch")
def test_two_orders_of_a_command_return_in_one_command(shop: CheckedStore) -> None:
    shop.execute([calls.take_back("1001"), calls.take_back("1002")])
    assert shop.available("A") == 10


@pytest.mark.usefixtures("batch")
def test_return_beside_an_unrelated_one_counts_only_for_its_order(shop: CheckedStore) -> None:
    shop.ship({"B": 1}, reference="1003")
    shop.execute([calls.take_back("1001"), calls.take_back("1003")])
    assert taken(shop, "1002") == 4


def test_order_gets_the_rest_if_another_has_taken_too_much(shop: CheckedStore, batch: int) -> None:
    shop.reverse(batch, {"A": 2}, reference="1001")
    assert taken(shop, "1002") == 3


@pytest.mark.usefixtures("batch")
@pytest.mark.parametrize("mistaken", ["1001", "1002"])
def test_undo_of_a_return_restores_only_its_order(shop: CheckedStore, mistaken: str) -> None:
    receipts = {order: shop.take_back(order) for order in ("1001", "1002")}
    shop.reverse(receipts.pop(mistaken))
    with pytest.raises(QuantityExceeded):
        shop.take_back(*receipts)
    shop.take_back(mistaken)
    assert shop.available("A") == 10


@pytest.mark.usefixtures("batch")
def test_undone_return_of_another_order_frees_no_units(shop: CheckedStore) -> None:
    shop.reverse(shop.take_back("1002"))
    assert taken(shop, "1001") == 1
    with pytest.raises(QuantityExceeded):
        shop.take_back("1001")


# --- refusals ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "arguments",
    [
        {"order": ""},
        {"order": "1" * 10_000},
        {"order": 1001},
        {"order": "1001", "lines": {}},
        {"order": "1001", "lines": {"A": 0}},
        {"order": "1001", "location": "back", "restock": False},
    ],
)
def test_malformed_return_is_refused(arguments: Any) -> None:
    with TillLog() as log, pytest.raises(InvalidRequest):
        log.run(calls.take_back(**arguments))


def test_order_without_shipments_is_not_found(shop: CheckedStore) -> None:
    shop.reserve({"A": 1}, reference="1001", commit=True)
    with pytest.raises(NotFound, match=r"Checkout\.take_back"):
        shop.take_back("1001")


@pytest.mark.parametrize("method", ["receive", "adjust"])
def test_whole_order_is_refused_after_goods_were_put_back_for_it(
    shop: CheckedStore, parcels: list[int], method: str
) -> None:
    goods = ({"A": 2},) if method == "receive" else ("A", 2)
    getattr(shop, method)(*goods, reason="Returned", reference="1001")
    with pytest.raises(Rejected, match="'A' was received as a return of order '1001'"):
        shop.take_back("1001")
    shop.take_back("1001", {"A": 3, "B": 1})
    assert sum(stock(shop).values()) == 17


@pytest.mark.parametrize("reason", ["returned", "cancelled"])
def test_receipt_counts_before_a_late_sale_and_in_the_command_of_a_sale(
    shop: CheckedStore, reason: str
) -> None:
    shop.receive({"A": 3}, reason=reason, reference="1001")
    shop.ship({"A": 3}, reference="1001")
    with pytest.raises(Rejected, match="received as a return"):
        shop.take_back("1001")
    receipt = calls.receive({"A": 3}, reason=reason, reference="1002")
    shop.execute([calls.ship({"A": 3}, reference="1002"), receipt])
    with pytest.raises(Rejected, match="received as a return"):
        shop.take_back("1002")


def test_receipts_of_other_goods_leave_an_order_whole(shop: CheckedStore) -> None:
    shop.ship({"A": 3}, reference="1001")
    shop.receive({"A": 4}, reference="1001")  # A purchase order has the same number.
    shop.receive({"B": 1}, reason="returned", reference="1001")
    shop.adjust("A", -1, reason="returned", reference="1001")
    assert taken(shop, "1001") == 3


def test_archive_leaves_only_the_later_parcels() -> None:
    with TillLog(keys_kept_us=0) as log:
        log.stock(A=20)
        log.run(calls.ship({"A": 1}, reference="old"))
        order = log.run(calls.reserve({"A": 5}, reference="1001", commit=True))
        log.run(calls.fulfill(order, {"A": 2}))
        log.archive()
        log.run(calls.fulfill(order))
        assert type(log.rejection(calls.take_back("old"))) is NotFound
        assert log.rejection(calls.take_back("1001")).reason == "order_partly_archived"
        assert type(log.rejection(calls.take_back("1001", {"A": 4}))) is QuantityExceeded
        assert log.run(calls.take_back("1001", {"A": 3})).levels[0].on_hand == 17


def test_order_after_an_archive_returns_as_a_whole() -> None:
    with TillLog(keys_kept_us=0) as log:
        log.stock(A=20)
        log.archive()
        order = log.run(calls.reserve({"A": 5}, reference="1001", commit=True))
        log.run(calls.fulfill(order, {"A": 2}))
        log.run(calls.fulfill(order))
        log.run(calls.ship({"A": 1}, reference="1001"))
        assert log.run(calls.take_back("1001")).levels[0].on_hand == 20


def test_write_off_from_an_order_after_an_archive_is_no_archived_parcel() -> None:
    with TillLog(keys_kept_us=0) as log:
        log.stock(A=20)
        log.archive()
        log.wait(1)
        order = log.run(calls.reserve({"A": 5}, reference="1001", commit=True))
        log.run(calls.fulfill(order, {"A": 2}, reason="damaged"))
        log.run(calls.fulfill(order))
        assert log.run(calls.take_back("1001")).levels[0].on_hand == 18


def test_reference_of_more_than_500_commands_is_refused() -> None:
    with TillLog() as log:
        log.stock(A=1_000)
        for _ in range(500):
            log.run(calls.ship({"A": 1}, reference="walk-in"))
        assert log.run(calls.take_back("walk-in")).levels[0].on_hand == 1_000
        assert type(log.rejection(calls.take_back("walk-in"))) is TooManyLines


def test_parcels_are_limited_like_the_operations_of_a_command() -> None:
    with TillLog(lines_per_command=3) as log:
        log.stock(A=20)
        for _ in range(20):
            log.run(calls.ship({"A": 1}, reference="1001"))
        assert log.rejection(calls.take_back("1001")).reason == "too_much_work"
        assert log.run(calls.take_back("1001", {"A": 3})).levels[0].on_hand == 3


def test_each_search_for_shipments_is_charged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, one command could read each of an order's 500 commands 1,000 times."""
    monkeypatch.setattr(timeline, "BUDGET", 2_000)
    with TillLog() as log:
        log.stock(A=20)
        log.run(calls.ship({"A": 20}, reference="1001"))
        for _ in range(20):
            log.run(calls.receive({"A": 1}, reference="1001"))
        one = calls.take_back("1001", {"A": 1})
        log.run(one)
        error = log.rejection(calls.execute([one] * 10))
        assert (type(error), error.reason) == (Rejected, "history_too_long")


# --- replicas ---------------------------------------------------------------------------------


def test_false_candidates_of_the_index_count_for_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(returns, "_COMMANDS_MAX", 1)
    with TillLog() as log:
        log.stock(A=5)
        log.run(calls.ship({"A": 1}, reference="1001"))
        log.run(calls.ship({"A": 1}, reference="1002"))
        log.rejection(calls.ship({"A": 9}))
        ledger = log.machine._tables.ledger
        monkeypatch.setattr(ledger, "seqs_of_reference", lambda *_, **__: iter([4, 3, 2, 1]))
        assert log.run(calls.take_back("1001")).levels[0].on_hand == 4


def test_written_and_unwritten_parcels_return_alike(tmp_path: Path) -> None:
    with TillLog(tmp_path / "store") as log:
        log.stock(A=5)
        sale = calls.ship({"A": 1}, reference="1001")
        log.run(sale)
        log.reopen()
        log.append(log.numbered(sale), log.numbered(calls.take_back("1001")))
        assert log.read(queries.available("A")) == 5


# --- credentials ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("right", "locations", "options", "denial"),
    [
        ("sell", None, {}, None),
        ("count", None, {}, None),
        ("receive", None, {}, "needs the 'sell' right"),
        ("sell", ["main"], {}, "only at main; specify the location"),
        ("count", ["main"], {}, "only at main; specify the location"),
        ("sell", ["main"], {"location": "back"}, "not at back"),
        ("sell", ["back"], {"location": "back"}, None),
        ("sell", ["back"], {"restock": False}, None),
    ],
)
def test_credential_needs_a_right_and_the_destination(
    shop: CheckedStore, right: str, locations: Any, options: Any, denial: str | None
) -> None:
    claims = make_claims("desk", right, locations=locations or ())
    command = Command(calls.take_back("1001", **options).operations)
    answer = shop.machine.check_command_access(command, claims)
    if denial is None:
        assert answer == ""
    else:
        assert denial in answer
