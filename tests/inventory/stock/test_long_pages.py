"""Pages that read many rows are built in steps, and still show one moment."""

from random import Random

import pytest
from support.inventory.till_log import TillLog

from distinv import Line, StoreDamaged, calls
from distinv.api import query_builders as queries
from distinv.errors import StorageError, UnknownLocation
from distinv.inventory.database import connection, frozen
from distinv.inventory.database.check import quick_problems
from distinv.inventory.protocol.hashes import digest_of
from distinv.inventory.state import digest, listing

SKUS = [f"S{number:02}" for number in range(12)]
LONG = {
    "levels": queries.list_levels(),
    "location": queries.list_levels(location="bin-1"),
    "below": queries.list_levels(below=6),
    "reorder points": queries.list_reorder_points(),
    "low stock": queries.list_low_stock(),
    "uncounted": queries.list_uncounted(1),
    "reservations": queries.list_reservations(),
}


def stock(log, bins, is_stocked=lambda sku: True):
    names = [f"bin-{number}" for number in range(bins)]
    log.run(calls.execute([*map(calls.put_location, names), *map(calls.put_item, SKUS)]))
    log.run(calls.receive([Line(sku, 5, at) for sku in SKUS for at in names if is_stocked(sku)]))
    return names


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.setattr(listing, "STEP_ROWS", 2)
    monkeypatch.setattr("distinv.inventory.state.stocked_levels.STEP_ITEMS", 2)
    with TillLog(tmp_path / "store") as log:
        stock(log, 3)
        log.run(calls.open_count(location="bin-1"))
        for sku in SKUS:
            log.run(calls.set_reorder_point(sku, reorder_point=100))
            log.run(calls.reserve({sku: 1}, location="bin-1"))
        yield log


def deferred(log, query):
    assert log.machine.query(query.encode(), may_defer=True) is None
    return log.machine.slow_query_reader(query.encode())


def change(log):
    log.run(calls.reserve({SKUS[0]: 1, SKUS[-1]: 1}, location="bin-1"))
    log.run(calls.backorder({SKUS[-1]: 50}, location="bin-1"))
    log.run(calls.release(1))
    log.run(calls.put_location("bin-2", sellable=False))


@pytest.mark.slow
@pytest.mark.parametrize("query", LONG.values(), ids=LONG)
def test_deferred_page_ignores_the_commands_between_its_steps(log, query):
    expected = log.read(query)
    read = deferred(log, query)
    change(log)
    log.machine.flush()
    assert query.value(read()) == expected
    assert len(expected) >= len(SKUS)
    assert log.can_reset_wal()


@pytest.mark.slow
@pytest.mark.parametrize("query", LONG.values(), ids=LONG)
def test_deferred_page_starts_over_after_a_command_before_its_job(log, query):
    assert log.machine.query(query.encode(), may_defer=True) is None
    change(log)
    read = log.machine.slow_query_reader(query.encode())
    assert query.value(read()) == log.read(query)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [1, 2, 3, 4])
def test_deferred_page_reads_the_schema_of_an_older_protocol(tmp_path, monkeypatch, protocol):
    monkeypatch.setattr(listing, "STEP_ROWS", 2)
    with TillLog(tmp_path / "store", protocol=protocol) as log:
        stock(log, 3)
        query = LONG["location"]
        expected = log.read(query)
        read = deferred(log, query)
        log.configure()  # The upgrade happens between the steps.
        log.run(calls.receive({SKUS[-1]: 1}, location="bin-1"))
        log.machine.flush()
        assert query.value(read()) == expected
        assert query.value(deferred(log, query)()) == log.read(query)


def test_short_page_is_not_deferred(log):
    query = queries.list_levels(limit=2).encode()
    assert log.machine.query(query, may_defer=True) == log.machine.query(query)


@pytest.mark.slow
def test_overlapping_pages_do_not_hold_back_checkpoints_forever(log, monkeypatch):
    monkeypatch.setattr(connection, "_WAL_BYTES_WITH_READERS", 600_000)
    running = [deferred(log, LONG["levels"])]
    for _ in range(50):
        running.append(deferred(log, LONG["levels"]))
        finish_oldest = running.pop(0)
        finish_oldest()
        log.run(calls.receive({SKUS[0]: 1}))
    checkpoint = log.machine.checkpointer()
    assert checkpoint() == log.machine.position


@pytest.mark.slow
def test_deferred_page_stops_pausing_once_the_wal_is_too_large(log, monkeypatch):
    query = LONG["levels"]
    read = deferred(log, query)
    next(read.steps)
    monkeypatch.setattr(connection, "_WAL_BYTES_WITH_READERS", 0)
    assert list(read.steps) == []
    assert query.value(read()) == log.read(query)


@pytest.mark.slow
def test_deferred_page_reports_a_location_that_was_deleted_meanwhile(log):
    log.run(calls.put_location("empty"))
    query = queries.list_levels(location="empty")
    assert log.machine.query(query.encode(), may_defer=True) is None
    log.run(calls.delete_location("empty"))
    with pytest.raises(UnknownLocation):
        query.value(log.machine.slow_query_reader(query.encode())())


@pytest.mark.slow
def test_deferred_page_is_read_at_once_without_a_second_connection(log, monkeypatch):
    def open_reader(path):
        raise StorageError("too many open files")

    monkeypatch.setattr(frozen, "open_reader", open_reader)
    query = LONG["levels"]
    assert query.value(deferred(log, query)()) == log.read(query)


@pytest.mark.slow
@pytest.mark.parametrize("query", [LONG["levels"], queries.digest()], ids=["page", "digest"])
def test_abandoned_query_releases_the_store(log, query):
    read = deferred(log, query)
    next(read.steps)
    read.steps.close()
    assert log.can_reset_wal()
    log.reopen()


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["DELETE FROM levels", "UPDATE levels SET on_hand = 9"])
@pytest.mark.parametrize("name", ["location", "below", "reorder points"])
def test_deferred_page_reports_damage(log, monkeypatch, name, damage):
    monkeypatch.setattr(listing, "_MANY_LEVELS", 1)
    log.machine.flush()
    log.tamper(f"{damage} WHERE sku = 'S10' AND location = 'bin-1'")
    read = deferred(log, LONG[name])
    list(read.steps)
    with pytest.raises(StoreDamaged):
        read()
    assert log.can_reset_wal()


@pytest.mark.slow
def test_digest_sums_an_item_whose_levels_span_steps(log, monkeypatch):
    monkeypatch.setattr(digest, "_STEP_ROWS", 2)
    read = log.machine.digest_reader()
    next(read.steps)
    log.run(calls.receive({SKUS[-1]: 1}))
    log.machine.flush()
    assert read().value == digest_of((sku, 15) for sku in SKUS)


@pytest.mark.slow
def test_list_of_a_location_misses_no_level_among_items_with_few_and_many(monkeypatch):
    monkeypatch.setattr(listing, "_LOOKUPS", 5)
    random = Random(1)
    shares = {sku: random.choice((0, 0.1, 0.6, 1)) for sku in SKUS}
    log = TillLog()
    names = stock(log, 20, lambda sku: random.random() < shares[sku])
    levels = log.read(queries.list_levels(limit=1_000))
    for name in [*names, "main"]:
        expected = [level for level in levels if level.location == name]
        assert list(log.read(queries.list_levels(location=name))) == expected


def instructions(bins, work):
    """Count the instructions that SQLite runs for some work on a store, in tens."""
    log = TillLog()
    stock(log, bins)
    log.machine.flush()
    counted = []
    log.machine._database.set_progress_handler(lambda: counted.append(1), 10)
    work(log)
    return len(counted)


@pytest.mark.slow
def test_list_of_a_location_does_not_read_the_other_locations():
    def work(log):
        log.read(LONG["location"])

    assert instructions(100, work) < 1.5 * instructions(10, work)


@pytest.mark.slow
def test_check_of_a_store_is_linear_in_the_locations():
    def work(log):
        assert not list(quick_problems(log.machine._database))

    assert instructions(100, work) < 10 * instructions(10, work)
