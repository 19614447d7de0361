"""`take_back` does not repeat a return that a receipt or an import of orders has booked."""

import pytest
from support.checked_store import CheckedStore
from support.inventory.till_log import TillLog

from distinv import Line, QuantityExceeded, Rejected, calls
from distinv.inventory.apply import returns, timeline
from distinv.inventory.protocol.history import ORDER_KEY
from distinv.wire.versions import Since

IMPORT = {"idempotency_key": f"{ORDER_KEY}1", "reason": "returned"}


@pytest.fixture
def sale(shop: CheckedStore) -> int:
    """Order 20 has got 3 of the 10 A, and 1 of the 5 B."""
    return shop.ship({"A": 3, "B": 1}, reference="20").seq


# --- receipts ---------------------------------------------------------------------------------


@pytest.mark.usefixtures("sale")
@pytest.mark.parametrize("reason", ["Returned", "cancelled"])
@pytest.mark.parametrize("location", ["main", "quarantine"])
def test_receipt_lowers_what_can_be_taken_back(shop, reason, location):
    shop.receive({"A": 2}, location=location, reason=reason, reference="20")
    with pytest.raises(QuantityExceeded, match="receive them") as error:
        shop.take_back("20", {"A": 2, "B": 1})
    assert [(each.sku, each.available) for each in error.value.shortages] == [("A", 1)]
    shop.take_back("20", {"A": 1, "B": 1})
    with pytest.raises(QuantityExceeded):
        shop.take_back("20", {"A": 1})


@pytest.mark.usefixtures("sale")
def test_receipt_counts_once_for_the_parcels_of_all_locations(shop):
    shop.receive({"A": 2}, location="back")
    shop.ship({"A": 2}, location="back", reference="20")
    shop.receive({"A": 2}, reason="returned", reference="20")
    with pytest.raises(QuantityExceeded):
        shop.take_back("20", [Line("A", 2, "main"), Line("A", 2, "back")])
    shop.take_back("20", {"A": 3})


@pytest.mark.usefixtures("sale")
def test_reversed_receipt_no_longer_counts(shop):
    receipt = shop.receive({"A": 3}, reason="returned", reference="20")
    shop.reverse(receipt, {"A": 1})
    with pytest.raises(QuantityExceeded):
        shop.take_back("20", {"A": 2})
    shop.reverse(receipt)
    shop.take_back("20")
    assert shop.available("A") == 10


def test_received_kit_counts_as_its_parts(shop):
    shop.put_item("SET", components={"A": 2, "B": 1})
    shop.ship({"SET": 1}, reference="20")
    shop.receive({"SET": 1}, reason="returned", reference="20")
    for lines in {"SET": 1}, {"A": 1}:
        with pytest.raises(QuantityExceeded):
            shop.take_back("20", lines)


def test_receipt_in_the_command_of_the_sale_counts(shop):
    receipt = calls.receive({"A": 1}, reason="returned", reference="20")
    shop.execute([calls.ship({"A": 2}, reference="20"), receipt])
    with pytest.raises(QuantityExceeded):
        shop.take_back("20", {"A": 2})


def test_receipt_may_have_the_goods_of_an_archived_parcel():
    with TillLog(keys_kept_us=0) as log:
        log.stock(A=20)
        order = log.run(calls.reserve({"A": 5}, reference="20", commit=True))
        log.run(calls.fulfill(order, {"A": 2}))
        log.archive()
        log.run(calls.fulfill(order))
        log.run(calls.receive({"A": 2}, reason="returned", reference="20"))
        assert log.run(calls.take_back("20", {"A": 3})).levels[0].on_hand == 20


# --- imports ----------------------------------------------------------------------------------


@pytest.mark.parametrize("lines", [{"A": 1}, {"A": 2}, {"A": 1, "B": 1}, None])
def test_imported_return_is_refused_under_its_reference(shop, sale, lines):
    shop.reverse(sale, {"A": 1}, reference="20-R", **IMPORT)
    with pytest.raises(Rejected, match=r"'A' under the reference '20-R'.*a reference of its own"):
        shop.take_back("20", lines, reference="20-R")
    shop.take_back("20", lines, reference="20-R2")


def test_other_goods_can_join_an_imported_return(shop, sale):
    shop.reverse(sale, {"A": 1}, reference="20-R", **IMPORT)
    shop.take_back("20", {"B": 1}, reference="20-R")
    with pytest.raises(Rejected, match="An import has already booked"):
        shop.take_back("20", {"A": 1}, reference="20-R")


@pytest.mark.parametrize(
    "options", [{"lines": {"A": 2}}, {}, {"lines": {"A": 1}, "reason": "correction"}]
)
def test_number_of_the_order_refuses_only_what_may_be_the_imported_return(shop, sale, options):
    shop.reverse(sale, {"A": 1}, **IMPORT)
    with pytest.raises(Rejected, match="under the reference '20'"):
        shop.take_back("20", {"A": 1})
    shop.take_back("20", **options)


def test_import_that_lacked_the_sale_has_booked_the_return_too(shop):
    shop.receive({"A": 1}, reference="20-R", **IMPORT)
    shop.ship({"A": 3}, reference="20")
    with pytest.raises(Rejected, match="An import has already booked"):
        shop.take_back("20", {"A": 1}, reference="20-R")


def test_reversed_import_leaves_its_reference_free(shop, sale):
    shop.reverse(shop.reverse(sale, {"A": 1}, reference="20-R", **IMPORT))
    shop.take_back("20", {"A": 1}, reference="20-R")
    assert shop.available("A") == 8


def test_credit_note_can_cover_another_order(shop, sale):
    shop.ship({"A": 1}, reference="21")
    shop.reverse(sale, {"A": 1}, reference="CN-1", **IMPORT)
    shop.take_back("21", {"A": 1}, reference="CN-1")


def test_imported_reduction_of_an_order_is_no_return(shop, sale):
    shop.reverse(sale, {"A": 1}, **IMPORT | {"reason": "correction"})
    shop.take_back("20", {"A": 1})


@pytest.mark.usefixtures("sale")
def test_equal_returns_by_hand_can_share_a_reference(shop):
    for key in "first", "second":
        shop.take_back("20", {"A": 1}, reference="desk", idempotency_key=key)
    assert shop.available("A") == 9


def test_retry_is_replayed_although_an_import_has_followed(shop, sale):
    first = shop.take_back("20", {"A": 1}, idempotency_key="first")
    shop.reverse(sale, {"A": 1}, **IMPORT)
    assert shop.take_back("20", {"A": 1}, idempotency_key="first").seq == first.seq


def test_label_of_many_returns_is_read_once_and_only_in_part(monkeypatch):
    monkeypatch.setattr(returns, "_RETURN_COMMANDS_READ", 2)
    monkeypatch.setattr(timeline, "BUDGET", 1_000)
    with TillLog() as log:
        log.stock(A=20)
        orders = [str(number) for number in range(10)]
        for order in orders:
            log.run(calls.ship({"A": 1}, reference=order))
        for _ in range(6):
            log.run(calls.execute([calls.receive({"A": 1}, reference="desk")] * 100))
        log.run(calls.execute([calls.take_back(order, reference="desk") for order in orders]))


def test_false_candidates_do_not_hide_an_imported_return(monkeypatch):
    monkeypatch.setattr(returns, "_RETURN_COMMANDS_READ", 1)
    with TillLog() as log:
        log.stock(A=5)
        sale = log.run(calls.ship({"A": 3}, reference="20"))
        log.run(calls.reverse(sale, {"A": 1}, reference="20-R", **IMPORT))
        log.run(calls.ship({"A": 1}, reference="21"))
        seqs = range(sale.seq + 2, 0, -1)
        monkeypatch.setattr(log.machine._tables.ledger, "seqs_of_reference", lambda *_, **__: seqs)
        error = log.rejection(calls.take_back("20", {"A": 1}, reference="20-R"))
        assert error.reason == "return_was_imported"


def test_protocol_11_keeps_its_rules():
    with TillLog(protocol=Since.BOOKED_ONCE - 1) as log:
        log.stock(A=10)
        sale = log.run(calls.ship({"A": 4}, reference="20"))
        log.run(calls.reverse(sale, {"A": 1}, **IMPORT))
        receipt = log.run(calls.receive({"A": 3}, reason="returned", reference="20"))
        log.run(calls.take_back("20", {"A": 1}))
        log.run(calls.reverse(receipt))
        assert log.rejection(calls.take_back("20")).reason == "order_partly_received"
