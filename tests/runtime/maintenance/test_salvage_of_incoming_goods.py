"""`verify` and `salvage` with purchase orders, goods in transit and reorder rules."""

import pytest
from msgspec.structs import replace
from support.runtime.stopped_server_kit import Log, opened, rows_of, tamper

from distinv import calls
from distinv.inventory.database import schema
from distinv.inventory.state.incoming import record_of, stored_record
from distinv.model import TRANSIT
from distinv.runtime.maintenance.derived_rows import write_totals
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.stores import first_problem, read_with

HISTORY = (
    calls.execute([calls.put_item("MUG"), calls.put_item("CUP"), calls.put_location("hamburg")]),
    calls.receive({"MUG": 20, "CUP": 20}),
    calls.dispatch({"MUG": 12}, "main", "hamburg", reference="truck-1"),
    calls.receive({"MUG": 5}, against="truck-1"),  # Seq 4.
    calls.dispatch({"MUG": 3}, "main", "hamburg", reference="truck-2"),
    calls.expect({"CUP": 50}, reference="PO-1"),
    calls.set_reorder_point("CUP", 5, location="hamburg"),
    calls.ship({"CUP": 1}),  # Seq 8.
)
TABLES = ("distinv_incoming", "distinv_reorder_rules")


@pytest.fixture
def old(tmp_path):
    return Log(*HISTORY).store(tmp_path / "old")


@pytest.fixture
def new(tmp_path):
    return tmp_path / "new"


def lose(seq):
    return f"DELETE FROM ledger WHERE seq = {seq}"


def rewrite_record(path, reference, **changes):
    """Change a record as a bug would, so that all checksums are right."""
    database = schema.open_private(path)
    with database:
        database.execute("BEGIN")
        row = replace(record_of(database.incoming.get(reference)), **changes)
        database.incoming.put([stored_record(row)])
        write_totals(database, database.state)
    database.close()


def test_verify_finds_an_order_that_disagrees_with_its_ledger(old):
    assert not read_with(old, first_problem)
    rewrite_record(old, "PO-1", supplier="Clay Works")
    assert "PO-1" in read_with(old, first_problem)


def test_verify_finds_a_shipment_that_disagrees_with_the_stock_in_transit(old):
    rewrite_record(old, "truck-2", lines={})
    assert "'MUG' in transit does not match" in read_with(old, first_problem)


def test_whole_history_gives_the_records_and_rules(old, new):
    right = rows_of(old, *TABLES)
    tamper(old, *[f"DELETE FROM {table}" for table in TABLES])
    assert salvage(old, new).rebuilt == TABLES
    assert rows_of(new, *TABLES) == right


def test_totals_prove_guessed_records_and_rules_despite_a_gap(old, new):
    right = rows_of(old, *TABLES)
    tamper(old, lose(8), *[f"DELETE FROM {table}" for table in TABLES])
    found = salvage(old, new)
    assert (found.rebuilt, found.incomplete, found.recount) == (TABLES, (), ())
    assert rows_of(new, *TABLES) == right


def test_shipment_whose_arrival_may_be_lost_is_dropped_with_its_stock_in_transit(old, new):
    tamper(old, lose(4), "DELETE FROM distinv_incoming")
    found = salvage(old, new)
    assert (found.incomplete, found.recount) == (("distinv_incoming",), ())
    with opened(new) as store:
        assert [each.reference for each in store.list_incoming()] == ["PO-1", "truck-2"]
        assert store.level("MUG", TRANSIT).on_hand == 3
        store.receive({"MUG": 3}, against="truck-2")
        assert store.available("MUG", location="hamburg") == 8


def test_lost_stock_in_transit_follows_from_the_shipments_and_needs_no_recount(old, new):
    tamper(old, lose(5), lose(6), f"DELETE FROM levels WHERE location = '{TRANSIT}'")
    assert salvage(old, new).recount == ()
    with opened(new) as store:
        assert store.level("MUG", TRANSIT).on_hand == 10
        assert store.level("MUG", "hamburg").in_transit == 10


def test_order_gets_back_its_lost_item_and_level(tmp_path, new):
    order = calls.execute([calls.put_item("JUG"), calls.expect({"JUG": 9}, reference="PO-2")])
    old = Log(*HISTORY, order, calls.ship({"CUP": 1})).store(tmp_path / "old")
    tamper(old, lose(9), *[f"DELETE FROM {name} WHERE sku = 'JUG'" for name in ("items", "levels")])
    salvage(old, new)
    with opened(new) as store:
        assert store.receive({"JUG": 4}, against="PO-2").levels[0].incoming == 5
