"""Archives remove only finished records, and backups keep the others."""

from datetime import timedelta

import pytest
from support.inventory.archiving import archive_up_to
from support.inventory.incoming_shop import lines_of, on_hand, open_branches, send_truck

from distinv import InventoryStore, Rejected
from distinv.inventory.state.horizon import NEVER


def archive(shop, seq):
    shop.wait(timedelta(days=30).total_seconds())
    archive_up_to(shop, seq)
    while shop.machine.horizon.due_us != NEVER:
        shop.now.now_us = shop.machine.horizon.due_us
        shop.list_locations()  # Any call lets the store take its next step.
    assert shop.machine.problems() == []


def test_archive_removes_only_finished_records(shop):
    for reference in "open", "received", "closed":
        shop.expect({"POT": 10}, reference=reference)
    shop.receive({"POT": 4}, against="open")
    shop.receive({"POT": 10}, against="received")
    shop.close_incoming("closed")
    shop.set_reorder_point("MUG", 5, location="hamburg")
    archive(shop, send_truck(shop))
    assert [record.reference for record in shop.list_incoming(None).items] == ["open", "truck"]
    assert lines_of(shop, "open") == {"POT": (10, 4, 6)}
    assert shop.list_reorders(location="hamburg").items[0].projected == 12
    shop.receive({"MUG": 12}, against="truck")
    assert on_hand(shop) == {"main": 8, "hamburg": 12}


def test_finished_record_stays_whole_if_a_later_command_has_changed_it(shop):
    shop.expect({"POT": 10, "CUP": 2}, reference="PO-7")
    finished = shop.receive({"POT": 10, "CUP": 2}, against="PO-7")
    shop.receive({"POT": 1}, against="PO-7", happened=True)
    archive(shop, finished.seq)
    assert lines_of(shop, "PO-7") == {"POT": (10, 11, 0), "CUP": (2, 2, 0)}


def test_open_record_keeps_its_reference_through_an_archive(shop):
    archive(shop, send_truck(shop))
    with pytest.raises(Rejected, match="already the reference"):
        send_truck(shop, MUG=1)


def test_backup_keeps_records_and_reorder_points(tmp_path):
    shop = InventoryStore()
    open_branches(shop)
    shop.expect({"POT": 10}, reference="PO-7", supplier="Clay Works")
    shop.set_reorder_point("POT", 15, up_to=30, multiple=6)
    send_truck(shop)
    shop.backup(tmp_path / "backup")
    with shop, InventoryStore(tmp_path / "backup") as copy:
        assert copy.list_incoming().items == shop.list_incoming().items
        assert copy.list_reorders().items == shop.list_reorders().items
        assert list(copy.iter_levels()) == list(shop.iter_levels())
