"""SQLite filters the levels for `below`, with the results of a scan."""

from itertools import product

import pytest
from support.inventory.till_log import TillLog
from support.inventory.work_meter import counted_work

from distinv import Line, StoreDamaged, calls
from distinv.api import query_builders as queries
from distinv.inventory.state import listing

SKUS = [f"{letter}{number:03}" for letter in "AB" for number in range(150)]


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.setattr(listing, "STEP_ROWS", 20)
    monkeypatch.setattr(listing, "_FILTER_FROM", 20)
    with TillLog(tmp_path / "store") as log:
        log.run(calls.execute([calls.put_location("back"), *map(calls.put_item, SKUS)]))
        log.run(calls.receive([Line(sku, 100, at) for sku in SKUS for at in ("back", "main")]))
        log.run(calls.ship({"A050": 100, "B149": 97}))
        log.run(calls.reserve({"A070": 96}))
        log.run(calls.commit(log.run(calls.reserve({"B010": 95})).id))
        yield log


def pages_of(log, **filters):
    pages = [log.read(queries.list_levels(**filters))]
    while pages[-1].next is not None:
        pages.append(log.read(queries.list_levels(**filters, after=pages[-1].next)))
    return pages


@pytest.mark.slow
@pytest.mark.parametrize("waiting", [0, 150])
def test_pages_are_those_of_a_scan(log, monkeypatch, waiting):
    if waiting:
        log.run(calls.backorder({"B100": waiting}))
    log.reopen(page_scan_rows=130)
    bounds = -(2**63), 0, 1, 5, 6, 101, 2**63 - 1
    cases = [
        {"below": below, "prefix": prefix, "limit": limit}
        for below, prefix, limit in product(bounds, ["", "A", "B1"], [7, 1000])
    ]
    filtered = [pages_of(log, **case) for case in cases]
    monkeypatch.setattr(listing.LevelPager, "_low_candidates", lambda *_: [])
    assert filtered == [pages_of(log, **case) for case in cases]


def test_levels_with_enough_stock_stay_in_the_database(log):
    log.machine.flush()
    with counted_work(log.machine._database) as work:
        page = log.read(queries.list_levels(below=5))
    assert [level.sku for level in page] == ["A050", "A070", "B149"]
    assert work["rows"] < len(SKUS) / 2


def test_damaged_level_is_not_listed_as_low(log):
    log.reopen("UPDATE levels SET on_hand = 1 WHERE sku = 'B020' AND location = 'main'")
    with pytest.raises(StoreDamaged, match="B020"):
        log.read(queries.list_levels(below=5))


def test_store_with_known_damage_checks_every_level(log):
    log.reopen("UPDATE levels SET on_hand = 99 WHERE sku = 'A050' AND location = 'main'")
    with pytest.raises(StoreDamaged, match="A050"):
        log.read(queries.level("A050"))
    with pytest.raises(StoreDamaged, match="A050"):
        log.read(queries.list_levels(below=5))
