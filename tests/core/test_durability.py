"""Write ids, held effects and the durable index, checked against a model of the disk."""

from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from support.core.core_harness import log_of

from distinv.core.durability import Durability
from distinv.core.events import LogMessage, Write
from distinv.entry import NO_BALLOT, Ballot, EntryKind, NodeId, make_entry
from distinv.storage.api import EntryRecord, PromiseRecord, Record, TruncateRecord

A_PROMISE = PromiseRecord(Ballot(1, NodeId(1)))


def an_effect(number: int) -> LogMessage:
    return LogMessage("info", str(number))


class Bench:
    """An in-memory log, its `Durability`, and a model of the disk's contents."""

    def __init__(self) -> None:
        self.log = log_of([1])
        self.disk = list(self.log)
        self.durability = Durability(1, 10_000_000)
        self.writes: list[Write] = []
        self.recorded = self.on_disk = 0
        """Number of records created, and number of records that are durable."""
        self.held: list[tuple[int, LogMessage]] = []
        self.term = 0

    def do(self, kind: str, number: int) -> None:
        getattr(self, kind)(number)
        common = 0
        for mine, theirs in zip(self.log, self.disk, strict=False):
            if mine != theirs:
                break
            common += 1
        assert self.durability.durable_index <= common, (
            "the durable index includes an entry that is not on disk"
        )
        if not self.writes and self.recorded == self.on_disk:
            assert self.durability.durable_index == len(self.log), (
                "the durable index must cover a fully synced log"
            )

    def _record(self, record: Record) -> None:
        self.recorded += 1
        self.durability.record(record)

    def append(self, number: int) -> None:
        self.term += 1
        ballot = Ballot(self.term, NodeId(1))
        entry = make_entry(self.log[-1].position, ballot, 0, EntryKind.NOOP, b"")
        self.log.append(entry)
        self._record(EntryRecord(entry))

    def promise(self, number: int) -> None:
        self._record(A_PROMISE)

    def truncate(self, number: int) -> None:
        index = max(1, len(self.log) - number)
        del self.log[index:]
        self.durability.truncated(index)
        self._record(TruncateRecord(index))

    def hold(self, number: int) -> None:
        effect = an_effect(len(self.held))
        given_back = self.durability.hold(effect)
        assert (given_back is effect) == (self.recorded == self.on_disk)
        if given_back is None:
            self.held.append((self.recorded, effect))

    def write(self, number: int) -> None:
        write = self.durability.take_write(len(self.log), now=0)
        if write is not None:
            self.writes.append(write)

    def sync(self, number: int) -> None:
        """Complete several writes with one sync."""
        done = self.writes[: number + 1]
        if not done:
            return
        self.writes = self.writes[number + 1 :]
        for write in done:
            for record in write.records:
                self.on_disk += 1
                if isinstance(record, EntryRecord):
                    self.disk.append(record.entry)
                elif isinstance(record, TruncateRecord):
                    del self.disk[record.index :]
        released = self.durability.persisted(done[-1].write_id, now=0)
        due = [effect for records, effect in self.held if records <= self.on_disk]
        assert released == due, "released too early, too late, or out of order"
        self.held = [each for each in self.held if each[0] > self.on_disk]


kinds = st.sampled_from(["append", "promise", "truncate", "hold", "write", "write", "sync"])


@given(st.lists(st.tuples(kinds, st.integers(0, 3)), max_size=60))
def test_nothing_is_reported_durable_or_released_before_the_sync(
    script: list[tuple[str, int]],
) -> None:
    bench = Bench()
    for kind, number in script:
        bench.do(kind, number)
    for _ in range(2):
        bench.do("write", 0)
        bench.do("sync", len(bench.writes))
    assert not bench.held


def test_sync_from_before_a_truncation_does_not_make_new_entries_durable() -> None:
    durability = Durability(1, 10_000_000)
    durability.record(A_PROMISE)
    first = durability.take_write(5, now=0)
    durability.truncated(2)
    durability.record(A_PROMISE)
    second = durability.take_write(5, now=0)
    assert first is not None
    assert second is not None
    durability.persisted(first.write_id, now=0)
    assert durability.durable_index == 2
    durability.persisted(second.write_id, now=0)
    assert durability.durable_index == 5


def test_write_duration_excludes_time_spent_in_the_queue() -> None:
    """Counting the wait for earlier writes would make a slow disk look dead."""
    durability = Durability(0, 10_000_000)
    assert durability.oldest_write_us(1_000) == 0
    request_ids: list[Any] = []
    for now in (1_000, 2_000):
        durability.record(A_PROMISE)
        request_ids.append(durability.take_write(0, now))
    assert durability.writing == 2
    assert durability.oldest_write_us(5_000) == 4_000
    durability.persisted(request_ids[0].write_id, now=4_500)
    assert durability.oldest_write_us(5_000) == 500
    durability.discount_pause(300, 5_000)
    assert durability.oldest_write_us(5_000) == 200, (
        "a pause of the process does not count against the disk"
    )
    durability.discount_pause(300, 5_000)
    assert durability.oldest_write_us(5_000) == 0
    durability.persisted(request_ids[1].write_id, now=5_000)
    assert durability.oldest_write_us(6_000) == 0
    assert durability.take_write(0, 5_000) is None, "nothing to write"
    assert A_PROMISE.ballot > NO_BALLOT


def test_effect_is_not_held_if_every_record_is_durable() -> None:
    """No further sync would release the effect."""
    durability = Durability(0, 10_000_000)
    durability.record(A_PROMISE)
    write = durability.take_write(0, now=0)
    assert write is not None
    durability.persisted(write.write_id, now=0)
    assert durability.hold(an_effect(1)) == an_effect(1)
