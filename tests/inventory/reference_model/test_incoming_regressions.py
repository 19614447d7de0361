"""Faults in the rules for incoming goods that the reference model has found."""

import pytest
from support.inventory.inventory_kit import DAY_US, CheckedStore, Log, outcome

from distinv import QuantityExceeded, Rejected, UnknownIncoming
from distinv.api import calls, query_builders
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import TRANSIT, Line
from distinv.wire.batch import ClusterSettings
from distinv.wire.versions import NEWEST_PROTOCOL


def test_keyed_delivery_may_give_only_some_lines_of_an_item_a_location(shop: CheckedStore) -> None:
    """Hashing the command for its key compared a location with None, which stopped the server."""
    shop.put_location("yard")
    shop.expect({"A": 5}, reference="PO-1")
    lines = [Line("A", 2), Line("A", 1, "yard")]
    shop.receive(lines, against="PO-1", idempotency_key="note-1")
    assert shop.receive(lines[::-1], against="PO-1", idempotency_key="note-1").replayed
    assert shop.level("A").incoming == 2


def test_archived_record_is_gone_before_the_removal_reaches_it() -> None:
    log = Log()
    log.set_voters()
    log.append(ClusterSettings(NEWEST_PROTOCOL, ()))
    order = calls.expect({"A": 5}, reference="PO-1")
    finished = calls.execute([calls.put_item("A"), order, calls.close_incoming("PO-1")])
    log.send(log.open(), 1, finished)
    record = log.machine._tables.ledger.record(1)
    log.now_us += 400 * DAY_US
    session = log.open()
    log.send(session, 1, calls.together([Archive(1, fingerprint(record), 0, 10)], None))

    def answer(query):
        return query.value(log.machine.query(query.encode()))

    assert list(answer(query_builders.list_incoming(None))) == []
    with pytest.raises(UnknownIncoming):
        answer(query_builders.get_incoming("PO-1"))
    assert isinstance(outcome(log.send(session, 2, order)), Accepted)
    log.now_us += DAY_US
    log.append()  # The removal must spare the new record.
    assert answer(query_builders.get_incoming("PO-1")).state == "open"
    assert log.machine.problems() == []


def test_watch_reports_a_reorder_point_with_terms_like_any_other(shop: CheckedStore) -> None:
    changes = shop.watch(after=shop.seq)
    shop.set_reorder_point("A", 1, up_to=20)
    shop.set_reorder_point("A", None)
    assert [next(changes).kind, next(changes).kind] == ["set_thresholds", "set_thresholds"]


def test_removing_a_reorder_point_of_a_kit_is_accepted_at_a_location(shop: CheckedStore) -> None:
    shop.put_item("SET", components={"A": 2})
    shop.set_reorder_point("SET", None, location="main")
    assert list(shop.list_reorders(location="main")) == []


def test_shortages_in_transit_are_listed_in_the_order_of_their_lines(shop: CheckedStore) -> None:
    """The model ordered them by an item's first line, even if that was no end of the shipment."""
    shop.put_location("yard")
    shop.receive({"A": 2, "B": 2})
    dispatch = shop.dispatch({"A": 2, "B": 2}, "main", "yard", reference="truck-1")
    shop.reverse(dispatch, {"A": 1, "B": 1})
    lines = [Line("A", 1, "yard"), Line("B", 2, "main"), Line("A", 2, "main")]
    with pytest.raises(QuantityExceeded) as caught:
        shop.reverse(dispatch, lines)
    assert [each.sku for each in caught.value.shortages if each.location == TRANSIT] == ["B", "A"]


def test_received_line_continues_only_in_its_own_unit(shop: CheckedStore) -> None:
    shop.put_item("ROPE")
    shop.expect({"ROPE": 5}, reference="PO-1")
    shop.receive({"ROPE": 5}, against="PO-1")
    shop.ship({"ROPE": 5})
    shop.put_item("ROPE", unit="m")
    with pytest.raises(Rejected, match="unit or scale"):
        shop.expect({"ROPE": 8}, reference="PO-1", update=True)
    with pytest.raises(Rejected, match="unit or scale"):
        shop.receive({"ROPE": 1}, against="PO-1", happened=True)
    shop.put_item("ROPE", unit="each")
    shop.expect({"ROPE": 8}, reference="PO-1", update=True)
    assert shop.level("ROPE").incoming == 3
