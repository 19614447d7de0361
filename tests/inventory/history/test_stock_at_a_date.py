"""Levels, exports and the ledger at an earlier seq or time."""

from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from support.inventory.past_stock import SMALL, PastStockStore

from distinv import DistinvError, InvalidRequest, Level, Line, UnknownItem, UnknownLocation, calls
from distinv.api import query_builders
from distinv.api.calls import Call
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_second
from distinv.inventory.database.scrub import renew_checksums
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.ledger.ledger_index import next_sampled
from distinv.inventory.protocol import queries
from distinv.model import datetime_of
from distinv.runtime.maintenance.ledger_archive import read_ledger

Stock = dict[tuple[str, str], Level]

SKUS, LOCATIONS = ["A", "A", "A", "B", "C"], ["main", "main", "north"]


@pytest.fixture
def shop() -> Iterator[PastStockStore]:
    with PastStockStore() as opened:
        yield opened


def all_rows(listing: Any, **options: Any) -> list[Any]:
    rows, after = [], None
    while True:
        page = listing(after=after, **options)
        rows += page
        if (after := page.next) is None:
            return rows


# --- random histories -----------------------------------------------------------------------------


class History:
    """Sends random commands, and keeps a snapshot of the stock at every seq and time."""

    def __init__(self, shop: PastStockStore, seed: int) -> None:
        self.shop, self.random = shop, Random(seed)
        self.by_seq: dict[int, Stock] = {0: {}, shop.seq: {}}
        self.by_time: dict[datetime, Stock] = {}
        self.ids = [1]

    def run(self, commands: int) -> None:
        shop, random = self.shop, self.random
        for _ in range(commands):
            now = shop.wait(random.choice([0, 0, 1, 4]))
            self.by_time[now] = shop.stock()  # This runs the expiries that are due.
            steps = [self.step() for _ in range(random.choice([1, 1, 1, 3]))]
            with suppress(DistinvError):
                self.ids += [each.id for each in shop.execute(steps).reservations]
            self.by_time[now] = self.by_seq[shop.seq] = shop.stock()

    def step(self) -> Call[Any]:
        random, choice = self.random, self.random.choice
        lines = [Line(choice(SKUS), choice([1, 2, 3]), choice(LOCATIONS)) for _ in range(2)]
        lines, number = lines[: choice([1, 1, 2])], choice(self.ids[-6:])
        steps = [
            *[calls.receive(lines), calls.ship(lines)] * 2,
            *[calls.reserve(lines, ttl=choice([2, 5, 12]))] * 4,
            *[calls.commit(number), calls.fulfill(number), calls.release(number)],
            calls.transfer({choice(SKUS): 1}, source="main", destination="north"),
            calls.set_on_hand(choice(SKUS), random.randrange(15), force=True),
            calls.reverse(random.randint(1, self.shop.seq)),
        ]
        if self.shop.machine.cluster_settings.protocol >= 3:
            steps += [calls.backorder(lines), calls.amend(number, lines)]
        return choice(steps)

    def check(self, first: int = 0, share: float = 1) -> None:
        """Compare the stock at the seqs from `first` on, and at their times, with the snapshots."""
        shop, random = self.shop, self.random
        record = shop.machine.last_record(first)
        start = datetime_of(max(record.time_us if record else 0, shop.machine.horizon.time_us))
        later = timedelta(milliseconds=300)
        moments = [(seq, stock) for seq, stock in self.by_seq.items() if seq >= first] + [
            (at + later * random.randrange(2), stock)
            for at, stock in self.by_time.items()
            if at >= start
        ]
        for at, stock in random.sample(moments, round(share * len(moments))):
            assert all_rows(shop.list_levels, at=at, limit=random.choice([2, 100])) == [
                *stock.values()
            ], at
            key = random.choice(SKUS), random.choice(LOCATIONS)
            assert shop.level(*key, at=at) == stock.get(key, Level(*key, 0)), at


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "scan_rows"), [(1, 20_000), (2, 20_000), (8, 150)])
def test_levels_match_the_snapshots_of_a_random_history(seed: int, scan_rows: int) -> None:
    with PastStockStore(page_scan_rows=scan_rows) as shop:
        history = History(shop, seed)
        history.run(130)
        levels = [level for stock in history.by_seq.values() for level in stock.values()]
        assert all(any(getattr(each, name) for each in levels) for name in ("waiting", "committed"))
        assert shop.list_reservations("expired").items
        history.check(share=0.5)
        for _ in shop.archive(60):
            horizon = shop.machine.horizon.seq
            assert shop.stock(at=horizon) == history.by_seq[horizon]
            history.check(horizon, share=0.05)
        assert shop.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "scan_rows"), [(4, 20_000), (5, 150)])
def test_history_from_protocol_2_has_exact_on_hand_quantities(seed: int, scan_rows: int) -> None:
    def check_old_history() -> None:
        entries = all_rows(shop.ledger)
        for seq in range(1, upgrade + 1):
            found = shop.stock(at=seq)
            assert found.keys() == history.by_seq[seq].keys()
            for key, level in history.by_seq[seq].items():
                moved = max(e.seq for e in entries if (e.sku, e.location) == key and e.seq <= seq)
                assert found[key].on_hand == level.on_hand
                if history.by_seq[upgrade][key].version < seq:
                    assert found[key] == level
                else:
                    assert found[key].version in (moved, level.version)

    with PastStockStore(protocol=2, page_scan_rows=scan_rows) as shop:
        history = History(shop, seed)
        history.run(50)
        upgrade = shop.seq
        check_old_history()
        shop.use_protocol(3)
        shop.put_item("D")
        history.run(70)
        check_old_history()
        history.check(upgrade + 1, share=0.4)
        assert shop.machine.problems() == []


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "scan_rows"), [(3, 20_000), (3, 30), (2, 30)])
def test_ledger_until_is_a_prefix_of_the_ledger(protocol: int, scan_rows: int) -> None:
    with PastStockStore(protocol=protocol, page_scan_rows=scan_rows) as shop:
        history = History(shop, 6)
        history.run(120)
        entries, random = all_rows(shop.ledger), history.random
        for until in random.sample([*history.by_seq, *history.by_time], 25):
            sku, location = random.choice([(None, None), ("A", None), ("A", "main"), ("B", None)])
            expected = [
                each
                for each in entries
                if (each.seq if isinstance(until, int) else each.at) <= until
                and sku in (None, each.sku)
                and location in (None, each.location)
            ]
            listing = partial(shop.ledger, sku=sku, location=location, until=until, limit=7)
            assert all_rows(listing) == expected
            assert all_rows(listing, newest_first=True) == expected[::-1]


# --- positions ------------------------------------------------------------------------------------


def test_seq_excludes_later_expiries_and_time_includes_them(shop: PastStockStore) -> None:
    shop.receive({"A": 5})
    held = shop.reserve({"A": 2}, ttl=10)
    expired_at = shop.wait(10)
    assert shop.level("A").reserved == 0
    assert shop.level("A", at=held.version).reserved == 2
    assert shop.level("A", at=expired_at - timedelta(microseconds=1)).reserved == 2
    assert shop.level("A", at=expired_at).reserved == 0


def test_time_goes_by_booking_and_not_by_occurrence(shop: PastStockStore) -> None:
    shop.receive({"A": 5})
    closing_time = shop.wait(60)
    shop.wait(3_600)
    shop.ship({"A": 2}, occurred_at=closing_time - timedelta(seconds=30))
    assert shop.level("A", at=closing_time).on_hand == 5
    assert shop.level("A", at=closing_time - timedelta(days=9_999)) == Level("A", "main", 0)


def test_cursor_pins_a_time_that_has_not_passed(shop: PastStockStore) -> None:
    seq = shop.receive({"A": 5, "B": 5}).seq
    tomorrow = shop.wait(0) + timedelta(days=1)
    first = shop.list_levels(at=tomorrow, limit=1)
    shop.receive({"B": 1, "C": 1})
    second = shop.list_levels(at=tomorrow, after=first.next)
    assert [(each.sku, each.on_hand, each.as_of) for each in second] == [("B", 5, seq)]
    with pytest.raises(InvalidRequest, match="Pass `at` for every page"):
        shop.list_levels(after=first.next)


def test_filters_apply_to_the_earlier_stock(shop: PastStockStore) -> None:
    seq = shop.receive([Line("A", 1), Line("B", 9), Line("B", 1, "north")]).seq
    shop.execute([calls.receive({"A": 20}), calls.ship({"B": 9})])
    assert [*shop.stock(at=seq, below=2)] == [("A", "main"), ("B", "north")]
    assert [*shop.stock(at=seq, prefix="B", location="main")] == [("B", "main")]
    assert [each.sku for each in shop.list_levels(at=seq, after="A")] == ["B", "B"]


def readers(shop: PastStockStore, folder: Path) -> list[Callable[[Any], Any]]:
    return [
        lambda at: shop.level("A", at=at),
        lambda at: shop.list_levels(at=at),
        lambda at: shop.ledger(until=at),
        lambda at: shop.export(folder / "stock.csv", at=at),
    ]


@pytest.mark.parametrize(
    ("at", "message"),
    [
        (2, "Seq 2 does not exist yet"),
        (datetime(2026, 1, 31), "time zone"),
        *[(bad, "must be a seq or a datetime") for bad in (-1, True, 1.0, "1", 2**63)],
    ],
)
def test_invalid_moment_is_rejected(
    shop: PastStockStore, tmp_path: Path, at: Any, message: str
) -> None:
    for read in readers(shop, tmp_path):
        with pytest.raises(InvalidRequest, match=message):
            read(at)
    assert not list(tmp_path.iterdir())


def test_moment_before_the_horizon_is_rejected(shop: PastStockStore, tmp_path: Path) -> None:
    before, at = shop.wait(1), shop.wait(1)
    seq = shop.receive({"A": 5}).seq
    for _ in shop.archive(seq):
        assert shop.level("A", at=seq).on_hand == shop.level("A", at=at).on_hand == 5
        for read in readers(shop, tmp_path):
            for moment in (0, seq - 1, before):
                with pytest.raises(InvalidRequest, match=f"before seq {seq} .* archived"):
                    read(moment)


def test_expiry_right_after_the_horizon_leads_to_the_opening_balance(shop: PastStockStore) -> None:
    shop.receive({"A": 5})
    seq = shop.reserve({"A": 2}, ttl=10).version
    for _ in shop.archive(seq):
        assert shop.level("A", at=seq) == Level("A", "main", 5, 2, 0, seq)


@pytest.mark.slow
@pytest.mark.parametrize("others", range(1, 1 + 2 * SMALL.ledger_block_rows))
def test_removed_rows_are_not_read_from_a_cached_block(shop: PastStockStore, others: int) -> None:
    """The block has the reservation, but not its expiry. `others` shifts the block boundaries."""
    shop.receive({"A": 5})
    version = shop.reserve({"A": 2}, ttl=10).version
    shop.wait(11)
    for _ in range(others):
        seq = shop.receive({"B": 1}).seq
    shop.receive({"A": 1})
    for _ in shop.archive(seq):
        assert shop.level("A", at=seq) == Level("A", "main", 5, 0, 0, version)


@pytest.mark.slow
def test_seq_that_a_restore_lost_is_rejected(shop: PastStockStore, tmp_path: Path) -> None:
    seq = shop.receive({"A": 5}).seq
    shop.machine.skip_numbers(shop.now.now_us)
    for _ in range(70):
        last = shop.receive({"A": 1}).seq
    assert [shop.level("A", at=at).on_hand for at in (seq, last - 69)] == [5, 6]
    assert shop.machine.problems() == []
    for read in readers(shop, tmp_path):
        with pytest.raises(InvalidRequest, match="lost in a restore"):
            read(seq + 1)


@pytest.mark.parametrize(
    "pins", ["[", "[]x", "[[-1,0]]", "[[2,0],[2,0]]", '[[2,0,["A","main",4,0]]]']
)
def test_altered_cursor_is_rejected_and_leaves_the_store_usable(
    shop: PastStockStore, pins: str
) -> None:
    for sku in "AAB":
        shop.receive({sku: 1})
    with pytest.raises(InvalidRequest):
        shop.list_levels(at=2, after=("", f"\0{pins}"))
    assert shop.level("A", at=2).on_hand == 1


def test_queries_without_a_moment_are_those_of_earlier_releases() -> None:
    built = query_builders.level("A"), query_builders.list_levels(), query_builders.ledger()
    kinds = [queries.LevelsQuery, queries.LevelListQuery, queries.LedgerQuery]
    assert [type(each.query) for each in built] == kinds


def test_file_is_read_up_to_a_seq_or_time(tmp_path: Path) -> None:
    with PastStockStore(str(tmp_path / "store")) as shop:
        first = shop.receive({"A": 5})
        shop.wait(1)
        shop.ship({"A": 1})
    for until in (first.seq, first.at):
        assert [each.delta for each in read_ledger(tmp_path / "store", 0, until=until)] == [5]


# --- the catalog ----------------------------------------------------------------------------------


def test_deleted_items_and_locations_keep_their_earlier_stock(
    shop: PastStockStore, tmp_path: Path
) -> None:
    lines = [Line("A", 1), Line("B", 2, "north")]
    seq = shop.receive(lines).seq
    stock, report = shop.stock(), shop.export(tmp_path / "then.csv")
    emptied = shop.ship(lines).seq
    shop.execute([calls.delete_item("A"), calls.delete_location("north"), calls.receive({"C": 1})])
    assert (shop.stock(at=seq), shop.stock(at=emptied)) == (stock, {})
    assert shop.level("A", at=seq).on_hand == 1
    assert shop.level("A", "north", at=seq).on_hand == 0
    assert [*shop.stock(at=seq, location="north")] == [("B", "north")]
    later = shop.export(tmp_path / "later.csv", at=seq)
    assert (later.rows, later.seq, later.digest) == (2, seq, report.digest)
    assert (tmp_path / "later.csv").read_bytes() == (tmp_path / "then.csv").read_bytes()


def test_names_that_never_existed_are_rejected(shop: PastStockStore) -> None:
    with pytest.raises(UnknownItem):
        shop.level("typo", at=1)
    with pytest.raises(UnknownLocation):
        shop.level("A", "typo", at=1)
    with pytest.raises(UnknownLocation):
        shop.list_levels(location="typo", at=1)


def test_spreadsheet_export_uses_the_units_of_that_time(
    shop: PastStockStore, tmp_path: Path
) -> None:
    shop.execute([calls.put_item(sku, name=f"Tea {sku}", unit="kg", scale=2) for sku in "ABC"])
    stock = dict.fromkeys("ABC", 150)
    seq = shop.receive(stock).seq
    shop.export(tmp_path / "then.csv", for_excel=True)
    shop.ship(stock)
    shop.put_item("A", scale=0)
    shop.put_item("A", unit="box")
    shop.delete_item("B")
    shop.put_item("B", name="Another product")
    shop.execute([calls.put_item("C", unit="g"), calls.put_item("C", unit="bag")])
    shop.export(tmp_path / "later.csv", for_excel=True, at=seq)
    assert (tmp_path / "later.csv").read_bytes() == (tmp_path / "then.csv").read_bytes()


def test_items_cannot_be_exported_at_a_date(shop: PastStockStore, tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match="only levels"):
        shop.export(tmp_path / "items.csv", what="items", at=1)


# --- bounded work ---------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
def test_search_skips_to_a_sample_or_continues_in_further_requests(protocol: int) -> None:
    with PastStockStore(protocol=protocol, page_scan_rows=2_000) as shop:
        seq = shop.receive({"A": 1_000}).seq
        for _ in range(400):
            shop.ship({"A": 1})
        assert shop.level("A", at=seq).on_hand == 1_000
        assert (shop.requests == 1) == (protocol == 3)


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "scan_rows"), [(2, 100), (3, 20_000)])
@pytest.mark.parametrize("newest_first", [False, True])
def test_ledger_does_not_read_all_later_entries_of_a_sku(
    protocol: int, scan_rows: int, newest_first: bool
) -> None:
    with PastStockStore(protocol=protocol, page_scan_rows=scan_rows) as shop:
        seq = shop.receive([Line("A", 500), Line("A", 500, "north")]).seq
        for _ in range(200):
            shop.ship({"A": 1})
        row = LedgerReader.row
        with patch.object(LedgerReader, "row", autospec=True, side_effect=row) as read:
            assert len(shop.ledger(sku="A", until=seq, newest_first=newest_first)) == 2
        assert read.call_count < 70


@pytest.mark.slow
def test_one_seq_in_32_is_sampled_whatever_the_period_of_the_workload() -> None:
    for start in (1, 10**11):
        sampled = [seq for seq in range(start, start + 32_000) if next_sampled(seq) == seq]
        assert len(sampled) in (999, 1_000, 1_001)
        for period in (2, 7, 32, 33):
            assert {seq % period for seq in sampled} == set(range(period))


@pytest.mark.slow
def test_verify_finds_missing_samples(tmp_path: Path) -> None:
    with PastStockStore(str(tmp_path / "store")) as shop:
        for _ in range(70):
            shop.receive({"A": 1})
    with closing(open_second(str(tmp_path / "store"))) as database:
        database.execute("DELETE FROM reference_index")
        database.execute("UPDATE index_steps SET refs = x''")
        renew_checksums(database, read_state(database))
        found = list(problems(database, SMALL))
    assert f"seq {next_sampled(32)} is missing from the reference index" in found


def test_verify_finds_a_line_without_a_link_to_the_previous_change(shop: PastStockStore) -> None:
    shop.receive({"A": 5})
    shop.machine._tables._links_versions = False
    shop.reserve({"A": 1})
    assert shop.machine.problems() == [
        "seq 3: a line of 'A' at 'main' does not link to the previous change"
    ]
