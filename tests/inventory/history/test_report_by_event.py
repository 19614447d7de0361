"""The stock report by event date: as if everything had been entered on time, without mistakes."""

import json
import tracemalloc
from collections import Counter
from datetime import timedelta
from itertools import pairwise
from random import Random

import pytest
from attrs import define, evolve
from support.inventory.history_kit import History
from support.inventory.past_stock import PastStockStore
from support.overwrites import send_overwrite

from distinv import InvalidRequest, InventoryStore, Line, StorageError, calls
from distinv.api import paging
from distinv.api.history.events import table
from distinv.wire.versions import NEWEST_PROTOCOL

TICK = timedelta(microseconds=1)
HOUR = timedelta(hours=1)
DAY_S = 86_400
AMPLE = 1_000


@pytest.fixture
def shop():
    with PastStockStore(protocol=NEWEST_PROTOCOL) as opened:
        yield opened


@pytest.fixture
def report(tmp_path):
    """A function that returns the rows of a shop's report, without zeros and the default unit."""

    def read(shop, dated_by="event", **options):
        path = tmp_path / "report.jsonl"
        shop.export(path, what="report", format="jsonl", dated_by=dated_by, **options)
        rows = map(json.loads, path.read_text().splitlines())
        return [{key: cell for key, cell in row.items() if cell not in (0, "each")} for row in rows]

    return read


def row(**figures):
    return [{"sku": "A", **figures}]


def count(shop, quantity, at=None):
    return shop.set_on_hand("A", quantity, reason="count", force=True, occurred_at=at)


# --- random histories -----------------------------------------------------------------------------

MOVEMENTS = ["receive", "sell", "sell", "fulfill", "transfer", "write off", "adjust"]
COUNTS = ["count", "stocktake"]
RETURNS = {"return": {}, "return north": {"location": "north"}, "refund": {"restock": False}}


@define(eq=False)
class Event:
    kind: str
    at: object
    lines: dict[str, int]
    location: str
    sale: Event | None = None


def random_event(random, at, kinds=MOVEMENTS + COUNTS):
    kind = random.choice(kinds)
    base = AMPLE if kind in COUNTS else 0
    lines = {sku: base + random.randint(1, 9) for sku in random.sample("AB", random.randint(1, 2))}
    return Event(kind, at, lines, random.choice(["main", "north"]))


def random_events(random, start, hours):
    events = []
    returnable = []
    for hour in range(1, hours):
        event = random_event(random, start + hour * HOUR)
        if returnable and random.random() < 0.2:
            sale = returnable.pop(random.randrange(len(returnable)))
            lines = {sku: random.randint(1, units) for sku, units in sale.lines.items()}
            event = Event(random.choice(list(RETURNS)), event.at, lines, sale.location, sale)
        elif event.kind == "sell":
            returnable.append(event)
        events.append(event)
    return events


class Clerk:
    def __init__(self, shop, random):
        self.shop = shop
        self.random = random
        self.seqs = {}
        shop.receive([Line(sku, AMPLE, place) for sku in "AB" for place in ("main", "north")])

    def operations(self, event, **when):
        shop, lines = self.shop, event.lines
        where = {"location": event.location, **when}
        match event.kind:
            case "receive":
                return [calls.receive(lines, **where)]
            case "sell":
                return [calls.purchase(lines, **where)]
            case "fulfill":
                return [calls.fulfill(shop.reserve(lines, location=event.location), **when)]
            case "transfer":
                (other,) = {"main", "north"} - {event.location}
                return [calls.transfer(lines, event.location, other, **when)]
            case "write off":
                return [calls.ship(lines, reason="damaged", **where)]
            case "adjust":
                return [calls.adjust(lines, **where)]
            case "count":
                options = {"reason": "count", "force": True, **where}
                return [calls.set_on_hand(*line, **options) for line in lines.items()]
            case "stocktake":
                stocktake = shop.open_count(location=event.location)
                shop.record_count(stocktake, lines, **when)
                return [calls.apply_count(stocktake)]
        options = {"reason": "returned", **RETURNS[event.kind], **when}
        return [calls.reverse(self.seqs[event.sale], lines, **options)]

    def enter_on_time(self, events):
        for event in events:
            self.shop.wait((event.at - self.shop.wait(0)).total_seconds())
            self.seqs[event] = self.shop.execute(self.operations(event)).seq

    def enter_late(self, events):
        """Interleave the steps of all events, and those of bookings that never happened."""
        self.shop.wait((events[-1].at - self.shop.wait(0)).total_seconds())
        jobs = [self.job(event) for event in events]
        jobs += [self.phantom(events) for _ in range(len(events) // 4)]
        while jobs:
            self.shop.wait(600)
            job = self.random.choice(jobs)
            if next(job, "done") == "done":
                jobs.remove(job)

    def enter(self, *events):
        parts = [self.operations(event, occurred_at=event.at) for event in events]
        return self.shop.execute([operation for part in parts for operation in part]).seq

    def correct(self, seq, lines=None):
        return self.shop.reverse(seq, lines, reason="correction").seq

    def job(self, event):
        while event.sale is not None and event.sale not in self.seqs:
            yield
        mistake = self.random.choice([None, None, "too many", "wrong day", "wrongly undone"])
        if mistake == "too many" and event.kind in MOVEMENTS:
            seq = self.enter(evolve(event, lines={sku: n + 3 for sku, n in event.lines.items()}))
            for units in 1, 2:
                yield
                self.correct(seq, dict.fromkeys(event.lines, units))
        elif mistake == "wrong day":
            wrong = self.enter(evolve(event, at=event.at - 9.5 * HOUR))
            yield
            self.correct(wrong)
            seq = self.enter(event)
        else:
            seq = self.enter(event)
        if mistake == "wrongly undone":
            undo = self.correct(seq)
            yield
            self.correct(undo)
        self.seqs[event] = seq

    def phantom(self, events):
        times = [event.at - HOUR / 3 for event in self.random.sample(events, 2)]
        if self.random.random() < 0.5:
            seq = self.enter(random_event(self.random, times[0]))
        else:
            seq = self.enter(*[random_event(self.random, at, MOVEMENTS) for at in times])
        yield
        self.correct(seq)


def stock_in(rows, column):
    return Counter({(row["sku"], row["location"]): row.get(column, 0) for row in rows})


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_late_and_corrected_history_has_the_report_of_the_punctual_one(
    shop, report, seed, monkeypatch
):
    monkeypatch.setattr(paging, "PAGE_ROWS", 20)
    random = Random(seed)
    start = shop.wait(0) + 12 * HOUR
    events = random_events(random, start, hours=40)
    Clerk(shop, random).enter_late(events)
    cuts = sorted(event.at for event in random.sample(events, 4))
    closing = Counter()
    with PastStockStore(protocol=NEWEST_PROTOCOL) as punctual:
        Clerk(punctual, random).enter_on_time(events)
        for after, until in pairwise([None, *cuts, None]):
            period = {"since": after and after + TICK, "until": until, "by_location": True}
            rows = report(shop, **period)
            assert rows == report(punctual, **period) == report(punctual, "booking", **period)
            assert stock_in(rows, "opening") == closing
            closing = stock_in(rows, "closing")
    assert closing == {key: level.on_hand for key, level in shop.stock().items()}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_archiving_keeps_the_figures_or_refuses(shop, report, seed):
    random = Random(seed)
    clerk = Clerk(shop, random)
    clerk.enter_late(random_events(random, shop.wait(0) + 12 * HOUR, hours=8))
    last_archived = shop.seq
    since = shop.wait(1)
    events = random_events(random, since - 4 * HOUR, hours=12)
    clerk.enter_late(events)
    before = report(shop, since=since, by_location=True)
    after_all_counts = report(shop, since=events[-1].at + TICK)
    list(shop.archive(last_archived))
    assert report(shop, since=events[-1].at + TICK) == after_all_counts
    refusal = ""
    try:
        assert report(shop, since=since, by_location=True) == before
    except InvalidRequest as error:
        refusal = str(error)
    assert not refusal or "archived" in refusal


# --- single rules ---------------------------------------------------------------------------------


def test_count_that_is_typed_in_later_closes_its_year(shop, report):
    shop.receive({"A": 100})
    year_end = shop.wait(DAY_S)
    shop.wait(DAY_S)
    shop.purchase({"A": 5})
    count(shop, 90, year_end)
    assert report(shop, "booking", until=year_end) == row(received=100, closing=100)
    assert report(shop, until=year_end) == row(received=100, count_difference=-10, closing=90)
    assert report(shop, since=year_end + TICK) == row(opening=90, sold=5, closing=85)


@pytest.mark.slow
def test_count_closes_its_year_although_a_feed_has_overwritten_it(shop, report):
    shop.receive({"A": 100})
    year_end = shop.wait(DAY_S)
    shop.wait(DAY_S)
    send_overwrite(shop, "A", 80)
    count(shop, 90, year_end)
    assert report(shop, until=year_end)[0]["closing"] == 90
    assert report(shop, since=year_end + TICK) == row(opening=90, adjusted=-10, closing=80)


def test_sale_entered_after_a_feed_ends_at_the_real_stock(shop, report):
    shop.receive({"A": 100})
    sold_at = shop.wait(DAY_S)
    fed_at = shop.wait(DAY_S)
    send_overwrite(shop, "A", 95)
    shop.wait(DAY_S)
    shop.purchase({"A": 5}, occurred_at=sold_at)
    assert report(shop, until=fed_at) == row(received=100, sold=5, closing=95)
    assert report(shop, since=fed_at + TICK) == row(opening=95, adjusted=-5, closing=90)


@pytest.mark.slow
@pytest.mark.parametrize("paperwork", ["late sale", "correction", "dated set"])
def test_punctual_count_does_not_change_a_closed_period_with_a_feed(shop, report, paperwork):
    delivery = shop.receive({"A": 100})
    earlier = shop.wait(DAY_S)
    shop.wait(DAY_S)
    send_overwrite(shop, "A", 20)
    shop.wait(DAY_S)
    if paperwork == "late sale":
        shop.purchase({"A": 5}, occurred_at=earlier)
    elif paperwork == "correction":
        shop.reverse(delivery, {"A": 5})
    else:
        send_overwrite(shop, "A", 15, occurred_at=earlier)
    until = shop.wait(DAY_S)
    closed = report(shop, until=until)
    shop.wait(DAY_S)
    stock = 20 if paperwork == "correction" else 15  # The feed absorbs a correction.
    count(shop, stock)
    assert report(shop, until=until) == closed
    assert report(shop, since=until + TICK) == row(opening=stock, closing=stock)


@pytest.mark.slow
def test_count_is_corrected_in_parts(shop, report):
    shop.receive({"A": 10})
    sold_at = shop.wait(DAY_S)
    until = shop.wait(DAY_S)
    counted = count(shop, 7)
    shop.wait(DAY_S)
    shop.purchase({"A": 1}, occurred_at=sold_at)
    shop.reverse(counted, {"A": 1})
    as_if_eight = row(received=10, sold=1, count_difference=-1, closing=8)
    assert report(shop, until=until) == report(shop) == as_if_eight
    rest = shop.reverse(counted)
    assert report(shop, until=until) == report(shop) == row(received=10, sold=1, closing=9)
    shop.reverse(rest)
    assert report(shop, until=until) == report(shop) == as_if_eight


def test_command_with_a_count_is_corrected_whatever_the_reason(shop, report):
    shop.receive({"A": 10})
    counting = calls.set_on_hand("A", 7, reason="count", force=True)
    mistake = shop.execute([counting, calls.purchase({"A": 2})])
    shop.wait(DAY_S)
    shop.reverse(mistake, reason="returned")
    assert report(shop, until=mistake.at) == report(shop) == row(received=10, closing=10)


def test_parts_of_a_correction_use_up_the_days_of_a_batch(shop, report):
    days = [shop.wait(DAY_S), shop.wait(DAY_S)]
    shop.wait(DAY_S)
    batch = shop.execute([calls.receive({"A": 4}, occurred_at=day) for day in days])
    for units in 3, 3, 2:
        shop.reverse(batch, {"A": units})
    assert report(shop, until=days[0]) == report(shop, since=days[1]) == []


@pytest.mark.parametrize(("age_s", "late"), [(100, {}), (5_000, {"late": "apply"})])
def test_movement_that_a_count_cannot_contain_follows_it(shop, report, age_s, late):
    shop.receive({"A": 10})
    stated = shop.wait(DAY_S)
    shop.wait(age_s)
    count(shop, 10)
    shop.purchase({"A": 1}, occurred_at=stated, **late)
    until = shop.wait(DAY_S)
    shop.wait(1)
    count(shop, 9)
    assert report(shop, until=until) == row(received=10, sold=1, closing=9)


def test_movement_with_a_future_date_happens_when_it_is_entered(shop, report):
    now = shop.wait(1)
    shop.receive({"A": 10}, occurred_at=now + 100 * HOUR, happened=True)
    assert report(shop, until=now) == row(received=10, closing=10)


def test_late_movement_keeps_the_unit_of_its_booking(shop, report):
    until = shop.receive({"A": 250}).at
    shop.wait(DAY_S)
    shop.purchase({"A": 250})
    shop.put_item("A", unit="m", scale=2)
    shop.receive({"A": 150}, occurred_at=until)
    expected = row(received=250, closing=250) + row(unit="m", received=1.5, closing=1.5)
    assert report(shop, until=until) == expected


def test_count_contains_a_late_sale_in_another_scale(shop, report):
    sold_at = shop.receive({"A": 5}).at
    until = shop.wait(DAY_S)
    count(shop, 0)
    shop.wait(DAY_S)
    shop.put_item("A", scale=1)
    shop.purchase({"A": 50}, occurred_at=sold_at)
    assert report(shop, until=until) == row(received=5, sold=5)


@pytest.mark.slow
def test_paperwork_for_an_archived_year_changes_the_opening_stock(shop, report):
    delivery = shop.receive({"A": 100})
    sold_at = shop.wait(DAY_S)
    counted_at = shop.wait(DAY_S)
    shop.wait(100)
    last = shop.purchase({"A": 1})
    since = shop.wait(DAY_S)
    shop.reverse(delivery, {"A": 2})
    count(shop, 90, counted_at)
    shop.wait(DAY_S)
    count(shop, 80)
    shop.purchase({"A": 5}, occurred_at=sold_at)
    shop.purchase({"A": 3}, occurred_at=last.at)
    expected = row(opening=86, count_difference=-6, closing=80)
    assert report(shop, since=since) == expected
    list(shop.archive(last.seq))
    assert report(shop, since=since) == expected


@pytest.mark.slow
def test_stock_that_only_the_archive_can_tell_is_refused(shop, report):
    shop.receive({"A": 100})
    counted_at = shop.wait(DAY_S)
    shop.wait(100)
    last = shop.purchase({"A": 1})
    since = shop.wait(DAY_S)
    count(shop, 80)
    count(shop, 90, counted_at)
    list(shop.archive(last.seq))
    with pytest.raises(InvalidRequest, match="archived"):
        report(shop, since=since)
    assert report(shop, since=since + TICK) == row(opening=80, closing=80)


@pytest.mark.slow
def test_period_after_a_salvage_needs_no_earlier_history(report, tmp_path):
    history = History(path=tmp_path / "store")
    lost = history.run(calls.receive({"MUG": 5}))
    history.run(calls.purchase({"MUG": 1}))
    history.salvage(f"DELETE FROM ledger WHERE seq = {lost}")
    opening = history.mugs()
    since = history.moment(1)
    history.run(calls.purchase({"MUG": 2}))
    history.machine.close()
    with InventoryStore(history.machine.path) as store:
        rows = report(store, since=since)
    assert {"sku": "MUG", "opening": opening, "sold": 2, "closing": opening - 2} in rows


# --- cost -----------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("dated_by", ["booking", "event"])
def test_memory_does_not_grow_with_the_history(report, dated_by, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 100)
    peaks = []
    with InventoryStore() as store:
        store.execute([calls.put_item(sku) for sku in "ABC"])
        for commands in 1_000, 5_000:
            for _ in range(commands):
                store.receive(dict.fromkeys("ABC", 1))
            report(store, dated_by)  # This fills the store's caches.
            tracemalloc.start()
            report(store, dated_by)
            peaks.append(tracemalloc.get_traced_memory()[1])
            tracemalloc.stop()
    assert peaks[1] < 1.5 * peaks[0]


def test_full_temporary_disk_is_a_storage_error(shop, report, monkeypatch, tmp_path):
    monkeypatch.setattr(table, "_SCHEMA", "PRAGMA max_page_count = 5;" + table._SCHEMA)
    shop.execute([calls.receive({"A": 1})] * 500)
    with pytest.raises(StorageError, match="TMPDIR"):
        report(shop)
    assert not list(tmp_path.iterdir())
