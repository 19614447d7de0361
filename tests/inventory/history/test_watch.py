"""A watch reports every change once and in order, starting from any position."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.inventory.inventory_kit import VOTERS, CheckedStore, Log

from distinv.api import calls
from distinv.api.watching import Watch
from distinv.config import Limits
from distinv.entry import EntryKind, VoterSet, encode_voters
from distinv.errors import InsufficientStock, InvalidRequest, WatchCompacted
from distinv.inventory.apply.machine import StateMachine
from distinv.model import Change, Count, Item, Level, Line, Location, Progress, Reservation

Event = Change | Progress


def follow(machine: StateMachine, **options: Any) -> list[Event]:
    """Return all changes so far, followed by the final progress marker."""
    watch = Watch(**options)
    reported: list[Event] = []
    while True:
        ask = watch.query()
        reported += watch.read(ask.value(machine.query(ask.encode())))
        if isinstance(reported[-1], Progress):
            return reported


def changes(store: CheckedStore, **options: Any) -> list[Change]:
    reported = follow(store.machine, **{"after": 0, **options})
    return [change for change in reported if isinstance(change, Change)]


@pytest.fixture
def busy(shop: CheckedStore) -> CheckedStore:
    """A shop whose history contains changes of every kind."""
    shop.set_reorder_point("A", reorder_point=5)
    shop.execute([calls.ship({"A": 2}), calls.receive({"A": 1, "B": 1})], reference="swap")
    held = shop.reserve({"A": 6}, ttl=1, reference="cart")
    shop.now.now_us += 1_000_000
    shop.fulfill(shop.commit(shop.reserve({"A": 1, "B": 1})))
    with pytest.raises(InsufficientStock):
        shop.ship({"C": 1})
    count = shop.open_count(location="back")
    shop.record_count(count, {"C": 3})
    shop.apply_count(count)
    shop.reverse(shop.transfer({"A": 4}, "main", "back").seq)
    assert shop.get_reservation(held).state == "expired"
    shop.delete_location("quarantine")
    return shop


@pytest.mark.slow
def test_watch_reports_one_change_per_command_and_signal(busy: CheckedStore) -> None:
    reported = [(change.kind, change.reference) for change in changes(busy, after=6)]
    assert reported == [
        ("set_thresholds", None),
        ("execute", "swap"),
        ("reserve", "cart"),
        ("low_stock", None),
        ("expire", None),
        ("no_longer_low", None),
        ("reserve", None),
        ("commit", None),
        ("fulfill", None),
        ("open_count", None),
        ("record_count", None),
        ("apply_count", None),
        ("transfer", None),
        ("reverse", None),
        ("delete_location", None),
    ]


@pytest.mark.slow
def test_levels_can_be_rebuilt_from_watch_changes(busy: CheckedStore) -> None:
    levels = {}
    for change in changes(busy):
        for line in change.lines:
            levels[line.sku, line.location] = (line.on_hand, line.reserved, line.committed)
    assert levels == {
        key: (level.on_hand, level.reserved, level.committed) for key, level in busy.stock().items()
    }


@pytest.mark.slow
def test_watch_resumes_from_every_token(busy: CheckedStore) -> None:
    whole = changes(busy)
    for at, change in enumerate(whole, 1):
        assert changes(busy, after=change.token) == whole[at:]
    end = follow(busy.machine, after=0)[-1]
    assert changes(busy, after=end.token) == []
    busy.ship({"B": 1})
    assert [change.kind for change in changes(busy, after=end.token)] == ["ship"]


@pytest.mark.slow
def test_watch_reads_both_written_and_buffered_rows(busy: CheckedStore) -> None:
    whole = changes(busy)
    for write in (busy.machine.flush, busy.machine.state_digest):
        write()
        busy.receive({"C": 1})
        assert changes(busy)[: len(whole)] == whole
        assert changes(busy, after=whole[5].token)[: len(whole) - 6] == whole[6:]


@pytest.mark.slow
def test_watch_event_includes_the_record_that_changed(busy: CheckedStore) -> None:
    about = {change.kind: change.subject for change in changes(busy)}
    assert isinstance(about["put_item"], Item)
    assert isinstance(about["delete_location"], Location)
    assert isinstance(about["record_count"], Count)
    reservation = about["reserve"]
    assert isinstance(reservation, Reservation)
    assert (reservation.id, reservation.lines) == (2, (Line("A", 1, "main"), Line("B", 1, "main")))
    assert about["execute"] is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "passes"),
    [
        ({"prefix": "B"}, lambda line: line.sku == "B"),
        ({"location": "back"}, lambda line: line.location == "back"),
        (
            {"prefix": "A", "location": "back"},
            lambda line: (line.sku, line.location) == ("A", "back"),
        ),
    ],
)
def test_watch_filters_by_prefix_and_location(
    busy: CheckedStore, options: dict[str, str], passes: Callable[[Any], bool]
) -> None:
    found = [line for change in changes(busy, **options) for line in change.lines]
    assert found == [line for change in changes(busy) for line in change.lines if passes(line)]
    assert found


@pytest.mark.slow
def test_watch_filters_by_kind(busy: CheckedStore) -> None:
    assert {change.kind for change in changes(busy, kinds="transfer")} == {"transfer"}
    assert {change.kind for change in changes(busy, kinds=["ship", "expire"])} == {
        "execute",
        "expire",
    }
    reported = follow(busy.machine, after=0, kinds=["ship"])
    assert isinstance(reported[-1], Progress)
    assert reported[-1].seq == busy.seq


@pytest.mark.parametrize(
    "options",
    [
        {"kinds": ["sold"]},
        {"after": "yesterday"},
        {"after": "1.2"},
        {"after": "1.2.-3"},
        {"after": -1},
        {"after": True},
        {"after": 1.5},
        {"prefix": 7},
        {"location": ""},
    ],
)
def test_invalid_watch_options_are_rejected(options: Any) -> None:
    with pytest.raises(InvalidRequest):
        Watch(**options)


def test_watch_that_falls_too_far_behind_raises_with_the_oldest_token() -> None:
    with CheckedStore(limits=Limits(watch_commands=3)) as store:
        token = follow(store.machine)[-1].token
        for _ in range(4):
            store.put_location("back")
        with pytest.raises(WatchCompacted, match="4 commands behind") as caught:
            follow(store.machine, after=token)
        assert len(changes(store, after=caught.value.oldest_token)) == 3


@pytest.mark.slow
def test_watch_from_a_future_seq_is_rejected(busy: CheckedStore) -> None:
    """Otherwise the watch could wait silently forever."""
    with pytest.raises(InvalidRequest, match=f"{busy.seq + 1} does not exist.* is {busy.seq}"):
        next(iter(busy.watch(after=busy.seq + 1)))
    assert isinstance(next(iter(busy.watch(after=busy.seq))), Progress)


def test_watch_token_from_another_cluster_is_rejected() -> None:
    """After a restore, the same seqs may belong to different commands."""
    log = Log()
    log.set_voters()
    session = log.open()
    log.send(session, 1, calls.put_item("A"))
    token = follow(log.machine, after=0)[-1].token
    restored = VoterSet("shop", VOTERS.cluster_id + 1, VOTERS.voters)
    log.append_payload(encode_voters(restored), EntryKind.VOTERS)
    with pytest.raises(WatchCompacted, match="another cluster"):
        follow(log.machine, after=token)


@pytest.mark.slow
def test_watch_resumes_after_the_store_is_reopened(tmp_path: Path) -> None:
    with CheckedStore(str(tmp_path / "store.db")) as store:
        store.put_item("A")
        store.receive({"A": 2})
        store.reserve({"A": 1}, ttl=1)
        store.now.now_us += 1_000_000
        store.available("A")
        whole = changes(store)
    with CheckedStore(str(tmp_path / "store.db")) as store:
        assert changes(store) == whole
        assert changes(store, after=whole[-1].token) == []
        level = store.level("A")
        assert (level.on_hand, level.reserved) == (2, 0)
        assert isinstance(level, Level)


def test_change_entries_keep_the_reference_of_each_operation(shop: CheckedStore) -> None:
    start = shop.seq
    shop.execute(
        [
            calls.purchase({"A": 1}, reference="order-1"),
            calls.purchase({"A": 2, "B": 1}, reference="order-2"),
            calls.receive({"A": 4}, location="back", reference="PO-1"),
        ]
    )
    entries = shop.ledger(after=start).items

    def reported(**filters: Any) -> tuple[Any, ...]:
        (change,) = changes(shop, after=start, **filters)
        return change.reason, change.reference, change.entries

    assert [each.reference for each in entries] == ["order-1", "order-2", "order-2", "PO-1"]
    assert reported() == reported(kinds=["execute"]) == ("", None, entries)
    assert reported(kinds=["ship"]) == ("", None, entries[:3])
    assert reported(location="main") == ("sold", None, entries[:3])
    assert reported(prefix="B") == ("sold", "order-2", entries[2:3])
    assert reported(location="back") == ("received", "PO-1", entries[3:])
