"""The causes that a reason gives to a movement, and to the reversals of that movement."""

from collections import Counter
from pathlib import Path
from random import Random

import pytest
from support.inventory.history_kit import overwrite, receive, reverse, sell
from support.inventory.ledger_breakdowns import booked, ledger, stocked, total, watched

from distinv import InvalidLocation, InventoryStore, calls, to_json
from distinv.api.history.entries import ledger_as_booked
from distinv.inventory.ledger import ledger_outlines
from distinv.inventory.protocol import reasons
from distinv.inventory.protocol.outcomes import Accepted
from distinv.runtime.maintenance.ledger_archive import read_ledger

SHIPPED = {
    "Damaged": "adjusted",
    "EXPIRED": "adjusted",
    "shrinkage": "adjusted",
    "Own Use": "adjusted",
    "correction": "adjusted",
    "Count": "adjusted",
    "Returned": "received",
    "transfer": "transferred",
    "Sold": "sold",
    "damaged box, half price": "sold",
    "shrin\N{KELVIN SIGN}age": "sold",
}
MOVEMENTS = [
    *[(sell(4, reason=reason, reference="R"), cause) for reason, cause in SHIPPED.items()],
    (receive(4, reason="RETURNED"), "returned"),
    (receive(4, reason="Cancelled"), "sold"),
    (receive(4, reason="Transfer"), "transferred"),
    (receive(4, reason="count"), "adjusted"),
    (receive(4, reason="correction"), "received"),
    (receive(4, reason="damaged"), "received"),
    (calls.adjust("MUG", -4, reason="Returned"), "received"),
    (calls.adjust("MUG", 4, reason="returned"), "returned"),
    (calls.adjust("MUG", -4, reason="dropped", reference="R"), "adjusted"),
    (overwrite(990, reason="Count"), "counted"),
    (overwrite(990, reason="returned"), "adjusted"),
]


def check_listings_agree(history):
    entries = to_json(ledger(history))
    assert to_json(ledger(history, sku="MUG", limit=5)) == entries
    assert to_json(watched(history)) == entries


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 5, 6])
@pytest.mark.parametrize(("call", "cause"), MOVEMENTS)
def test_movement_and_its_undos_have_the_cause_of_its_reason(protocol, call, cause):
    history = stocked(protocol)
    first = history.run(call)
    history.run(reverse(history.run(reverse(first))))
    for entry in ledger(history, since=first):
        assert entry.breakdown == {cause: entry.delta}
    check_listings_agree(history)


def test_entry_without_facts_has_the_cause_of_release_0_5():
    history = stocked(5)
    seq = history.run(*[call for call, _ in MOVEMENTS[:-1]])  # The last would change nothing.
    by_kind = {"ship": "sold", "receive": "received"}
    for entry in history.read(ledger_as_booked(since=seq)):
        cause = "adjusted" if entry.reason == "shrinkage" else by_kind.get(entry.kind, "adjusted")
        assert entry.breakdown == {cause: entry.delta}


def test_ordinary_movements_are_read_without_an_outline(monkeypatch):
    history = stocked(6)
    history.run(sell(1), sell(1, reason="sold"), receive(1, reason="returned"))
    monkeypatch.delattr(ledger_outlines, "_outline")
    check_listings_agree(history)


def test_read_ledger_of_a_file_has_the_causes_of_reasons(tmp_path):
    with InventoryStore(tmp_path / "shop.db") as store:
        store.execute([calls.put_item("MUG"), receive(9), sell(4, reason="Damaged")])
    assert total(read_ledger(tmp_path / "shop.db", 10)) == {"received": 9, "adjusted": -4}


def test_adjust_with_returns_in_both_directions():
    history = stocked(6)
    history.run(calls.put_item("CUP"))
    both = calls.adjust({"MUG": -5, "CUP": 3}, reason="returned", reference="R")
    seq, breakdown = booked(history, both)
    assert breakdown == {"received": -5, "returned": 3}
    assert total(ledger(history, reference="R")) == breakdown
    assert booked(history, reverse(seq))[1] == {"received": 5, "returned": -3}
    assert to_json(watched(history)) == to_json(ledger(history))


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [4, 6])
@pytest.mark.parametrize("reason", ["returned", "Returned", "correction", "cancelled"])
@pytest.mark.parametrize("is_reversal", [True, False])
def test_shipment_in_an_exchange_or_rebooking_is_a_sale(protocol, reason, is_reversal):
    history = stocked(protocol)
    sale = history.run(sell(2))
    back = reverse(sale, 1, reason=reason) if is_reversal else receive(1, reason=reason)
    exchange = history.run(back, sell(3, reason=reason))
    assert ledger(history)[-1].breakdown == {"sold": -3}
    seq, breakdown = booked(history, reverse(exchange, 1, reason="returned"))
    assert breakdown == {"returned": 1}
    history.run(reverse(seq))
    history.run(reverse(exchange, reason="correction"))
    assert total(ledger(history, since=exchange)) == {}
    check_listings_agree(history)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("other", "cause"),
    [
        (calls.adjust("MUG", 1, reason="returned"), "sold"),
        (calls.adjust("MUG", -1, reason="returned"), "received"),
        (receive(1), "received"),
        (receive(1, reason="correction"), "received"),
    ],
)
def test_only_goods_that_come_back_with_the_same_reason_make_an_exchange(other, cause):
    history = stocked(6)
    seq = history.run(sell(3, reason="returned"), other)
    assert ledger(history, since=seq)[0].breakdown == {cause: -3}


def test_lowering_a_shipped_write_off_after_a_count_moves_goods_unless_it_is_a_correction():
    history = stocked(6)
    seq = history.run(sell(9, reason="damaged"))
    history.run(overwrite(990, reason="count"))
    assert booked(history, reverse(seq, 4))[1] == {"adjusted": 4}
    _, corrected = booked(history, reverse(seq, 2, reason="correction"))
    assert corrected == {"adjusted": 2, "counted": -2}


def test_fulfill_has_the_causes_of_ship():
    history = stocked(6)
    for reason, cause in SHIPPED.items():
        (order,) = history.attempt(calls.reserve({"MUG": 2}, commit=True)).reservations
        assert booked(history, calls.fulfill(order.id, reason=reason))[1] == {cause: -2}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 6])
@pytest.mark.parametrize(("call", "cause"), [pair for pair in MOVEMENTS if pair[1] != "sold"])
def test_lowering_anything_but_a_sale_keeps_its_cause(protocol, call, cause):
    history = stocked(protocol)
    seq = history.run(call)
    for reason in (None, "returned", "cancelled", "found again"):
        assert list(booked(history, reverse(seq, 1, reason=reason))[1]) == [cause]
    check_listings_agree(history)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [3, 5, 6])
@pytest.mark.parametrize("reason", ["cancelled", "Canceled", "correction", "Correction"])
def test_cancelled_sale_lowers_sold(protocol, reason):
    history = stocked(protocol)
    sale = history.run(sell(9, reference="R"))
    assert booked(history, reverse(sale, 1, reason=reason))[1] == {"sold": 1}
    assert booked(history, reverse(sale, 2, reason=reason, location="attic"))[1] == {"sold": 2}
    assert booked(history, reverse(sale, reason=reason))[1] == {"sold": 6}
    check_listings_agree(history)


def test_cancellation_without_restocking_is_undone_in_parts():
    history = stocked(6)
    sale = history.run(sell(9))
    seq, breakdown = booked(history, reverse(sale, 3, reason="cancelled", restock=False))
    assert breakdown == {"sold": 3, "not_restocked": -3}
    assert booked(history, reverse(seq, 1))[1] == {"sold": -1, "not_restocked": 1}


def test_return_of_a_restored_sale_is_a_return():
    history = stocked(6)
    restored = history.run(reverse(history.run(reverse(history.run(sell(3))))))
    assert booked(history, reverse(restored, reason="returned"))[1] == {"returned": 3}


@pytest.mark.parametrize("seed", range(30))
def test_parts_of_a_mixed_shipment_add_up_to_its_opposite(seed):
    random = Random(seed)
    history = stocked(6)
    history.run(receive(100, location="back"))
    shipments = []
    for reason in random.choices(list(SHIPPED), k=random.randint(1, 4)):
        location = random.choice(["main", "back"])
        shipments.append(sell(random.randint(1, 4), reason=reason, location=location))
    seq, shipped = booked(history, *shipments)
    left = -sum(shipped.values())
    while left:
        units = random.randint(1, left)
        reason = random.choice([None, "correction", "Cancelled", "too small"])
        where = random.choice([{}, {"location": "attic"}, {"location": "back"}, {"restock": False}])
        part = history.run(reverse(seq, units, reason=reason, **where))
        if random.random() < 0.3 and isinstance(history.attempt(reverse(part)), Accepted):
            assert total(ledger(history, since=part)) == {}
        else:
            left -= units
    units = Counter(total(ledger(history, since=seq)))
    assert set(units) <= {"sold", "returned", "not_restocked"}
    assert units["sold"] + units["returned"] == 0
    check_listings_agree(history)


def test_manual_lists_exactly_the_reasons_with_a_meaning():
    manual = (Path(__file__).parents[3] / "docs/reference/ledger.md").read_text(encoding="utf-8")
    section = manual.split("## Reasons\n")[1].split("\n#")[0]
    cells = [line.split("|")[1] for line in section.splitlines() if line.startswith("| `")]
    assert set("".join(cells).split("`")[1::2]) == set(reasons.MEANINGS)


def test_write_off_in_a_quarantine_is_advised_to_adjust(shop):
    shop.transfer({"A": 2}, "main", "quarantine")
    with pytest.raises(InvalidLocation, match="use adjust") as raised:
        shop.ship({"A": 2}, location="quarantine", reason="damaged")
    assert "transfer" not in str(raised.value).lower()
    shop.adjust({"A": -2}, location="quarantine", reason="damaged")
