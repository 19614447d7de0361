"""Conformance suite for shared logs: the guarantees that can be tested without faults."""

import secrets
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import ClassVar, Self

import anyio
import pytest

from distinv._util.plugin_errors.missing_results import required_result
from distinv.errors import LogUnavailable
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogContext, LogFactory, LogRecord, SharedLog
from distinv.testing.conformance.loops import DEADLINE_S, LoopSuite

_DAY_US = 86_400_000_000


async def read_records(log: SharedLog, first: int, last: int) -> list[LogRecord]:
    """Follow the log from index `first` until record `last` arrives, and return the records."""
    found: list[LogRecord] = []

    async def deliver(records: Sequence[LogRecord]) -> None:
        found.extend(records)
        if found and found[-1].number >= last:
            scope.cancel()

    with anyio.CancelScope() as scope:
        await log.follow(first, deliver)
    assert scope.cancel_called, "follow() returned, but must run until it is cancelled"
    return found


class SharedLogSuite(LoopSuite):
    """Conformance tests for a shared log on a healthy service, run on both asyncio and trio.

    Each test creates logs with unique names and destroys them afterwards. If a fixture starts the
    service, override the `log_url` fixture in a subclass.
    """

    factory: ClassVar[LogFactory]
    url: ClassVar[str]

    @classmethod
    def of(cls, factory: LogFactory, url: str = "") -> type[Self]:
        """Return a test class for the logs that `factory` opens at `url`."""
        return cls._of(factory=staticmethod(factory), url=url)

    @pytest.fixture
    def log_url(self) -> str:
        """Return the URL of the log service."""
        return self.url

    # --- records ------------------------------------------------------------------------------

    async def test_methods_return_their_results(self, log_url: str) -> None:
        """No method with a result returns None, even if the log is empty."""
        async with self._open(log_url) as (log, _):
            required_result("log", "last_index", await log.last_index())
            required_result("log", "names", await log.names())
            required_result("log", "warnings", await log.warnings())
            required_result("log", "append", await log.append(b"one"))

    async def test_everybody_reads_one_order_without_gaps(self, log_url: str) -> None:
        """All readers see the same records in the same order, without gaps.

        Servers that applied different records, or different timestamps, would disagree on stock.
        """
        appended: dict[bytes, int] = {}
        readings: list[list[LogRecord]] = []

        async def write(log: SharedLog) -> None:
            for _ in range(10):
                payload = secrets.token_bytes(20)
                appended[payload] = await log.append(payload)

        async def read(log: SharedLog) -> None:
            readings.append(await read_records(log, 1, 20))

        async with self._open(log_url) as logs:
            async with anyio.create_task_group() as tasks:
                for log in logs:
                    tasks.start_soon(read, log)
                    tasks.start_soon(write, log)
            later = await read_records(logs[0], 1, max(appended.values()))
        numbers = [record.number for record in later]
        assert numbers == [*range(1, len(later) + 1)], f"indexes are not consecutive: {numbers}"
        assert all(each[:20] == later[:20] for each in readings), "readers saw different records"
        places = {(record.payload, record.number) for record in later}
        assert appended.items() <= places, (
            "append() returned an index that does not match the record's position in the log"
        )

    async def test_what_is_written_outlives_its_writer(self, log_url: str) -> None:
        """Records and blobs outlive the connection that wrote them.

        Servers are disposable, so a new server must be able to start from the log alone.
        """
        async with self._open(log_url) as (reader, writer):
            index = await writer.append(b"record")
            await writer.put("blob", b"data")
            await writer.aclose()
            assert await reader.get("blob") == b"data", "a blob was lost when its writer closed"
            assert (await read_records(reader, index, index))[0].payload == b"record"

    async def test_an_append_is_placed_behind_what_was_read(self, log_url: str) -> None:
        """A new record gets a higher index than every record that has been read so far.

        Linearizable reads depend on this guarantee.
        """
        async with self._open(log_url) as logs:
            read = 0
            for log in (*logs, *logs):
                index = await log.append(b"the same bytes")
                assert index > read, (
                    f"append() returned index {index}, but the log already had a record at index "
                    f"{read}"
                )
                read = (await read_records(log, index, index))[-1].number

    async def test_values_of_every_size_stay_intact(self, log_url: str) -> None:
        """Records and blobs of 0 to `VALUE_BYTES_MAX` bytes are returned unchanged."""
        async with self._open(log_url) as (one, two):
            wanted = {}
            for size in (0, 1, 5_900, 8_000, VALUE_BYTES_MAX):
                value, name = secrets.token_bytes(size), str(size).ljust(120, "-")
                wanted[await one.append(value)] = value
                await one.put(name, value)
                intact = await two.get(name) == value
                assert intact, f"a blob of {size} bytes was altered"
            found = {r.number: r.payload for r in await read_records(two, 1, max(wanted))}
            changed = [len(value) for index, value in wanted.items() if found.get(index) != value]
            assert not changed, f"records of these sizes were altered: {changed}"

    async def test_times_are_microseconds_since_1970(self, log_url: str) -> None:
        """Timestamps are in microseconds since the Unix epoch, as reservation expiry requires."""
        async with self._open(log_url) as (log, _):
            time_us = (await read_records(log, 1, await log.append(b"now")))[0].time_us
            assert abs(time_us - time.time_ns() // 1_000) < _DAY_US, (
                f"time_us {time_us} differs from the current time by a day or more"
            )

    async def test_follow_begins_at_first(self, log_url: str) -> None:
        """`follow()` starts at the requested index, so a server can resume after reconnecting."""
        async with self._open(log_url) as (log, _):
            _, first, last = [await log.append(b"x") for _ in range(3)]
            begins = (await read_records(log, first, last))[0].number
            assert begins == first, f"follow({first}) started at {begins}"

    async def test_calls_go_on_while_deliver_waits(self, log_url: str) -> None:
        """The `deliver` callback can call other methods of the log without blocking later records.

        Servers rely on this to load blobs while they follow the log.
        """
        async with self._open(log_url) as (log, _):
            seen: list[bytes] = []

            async def deliver(records: Sequence[LogRecord]) -> None:
                if not seen:
                    await log.get("header")
                    await log.append(b"second")
                seen.extend(record.payload for record in records)
                if b"second" in seen:
                    scope.cancel()

            await log.append(b"first")
            with anyio.CancelScope() as scope:
                await log.follow(1, deliver)
            assert b"second" in seen, "follow() returned before the next record arrived"

    async def test_what_deliver_raises_is_passed_on(self, log_url: str) -> None:
        """`follow()` propagates exceptions from `deliver` unchanged.

        Otherwise the server could mistake its own disk error for a lost connection.
        """
        failure = TimeoutError("raised by deliver")

        async def deliver(records: Sequence[LogRecord]) -> None:
            raise failure

        async with self._open(log_url) as (log, _):
            await log.append(b"x")
            raised = None
            try:
                await log.follow(1, deliver)
            except Exception as error:
                raised = error
            assert raised is failure, (
                f"follow() should propagate {failure!r} from the deliver callback, but it raised "
                f"{raised!r}"
            )

    async def test_last_index_reaches_the_last_record(self, log_url: str) -> None:
        """`last_index()` eventually reaches the last record, so servers can measure their lag."""
        async with self._open(log_url) as (one, two):
            assert await two.last_index() == 0, "last_index() of an empty log must be 0"
            index = await one.append(b"x")
            while await two.last_index() < index:
                await anyio.sleep(0.01)

    async def test_trim_removes_only_what_is_below(self, log_url: str) -> None:
        """`trim()` removes only the records below the given index. The others keep their
        indexes.
        """
        async with self._open(log_url) as (one, two):
            *_, kept, last = [await one.append(b"x") for _ in range(4)]
            for before in (1, kept, kept, 2):
                await one.trim(before)
            index = await two.append(b"y")
            assert index > last, f"index {index} was reused after trim()"
            while (records := await read_records(two, 1, index))[0].number < kept:
                await anyio.sleep(0.01)  # A replica may apply the trim slightly later.
            numbers = [record.number for record in records if record.number <= index]
            assert numbers == [*range(kept, index + 1)], (
                f"the wrong records remain after trim({kept}): {numbers}"
            )

    # --- blobs and logs -----------------------------------------------------------------------

    async def test_the_first_writer_of_a_blob_wins(self, log_url: str) -> None:
        """The first value stored under a name with `put()` is kept.

        Servers that start at the same time rely on this to agree on the log's header.
        """
        seen: list[bytes | None] = []

        async def put(log: SharedLog, data: bytes) -> None:
            while True:
                with suppress(LogUnavailable):  # The other writer may be creating the log.
                    await log.put("header", data)
                    return seen.append(await log.get("header"))
                await anyio.sleep(0.1)

        async with self._open(log_url, create=False) as (one, two):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(put, one, b"one")
                tasks.start_soon(put, two, b"two")
            await put(one, b"late")
        assert set(seen) in ({b"one"}, {b"two"}), (
            f"all writers must read the same value (the first one stored), but they read {seen}"
        )

    async def test_blobs_are_listed_and_deleted(self, log_url: str) -> None:
        """Blobs can be listed and deleted, which is how servers find and prune snapshots."""
        async with self._open(log_url) as (one, two):
            await one.put("piece-1", b"old")
            await one.put("piece-10", b"other")
            assert sorted(await two.names()) == ["header", "piece-1", "piece-10"]
            await one.delete("piece-1")
            await one.delete("piece-1")
            assert await two.get("piece-1") is None, "a deleted blob still exists"
            assert sorted(await two.names()) == ["header", "piece-10"]
            await two.put("piece-1", b"new")
            assert await one.get("piece-1") == b"new", (
                "the name of a deleted blob could not be reused"
            )

    async def test_logs_with_different_names_are_separate(self, log_url: str) -> None:
        """Logs with different names are independent, whatever characters the names contain."""
        stem = secrets.token_hex(32) + "'\"; --%s $1 \\/*>ä"
        async with AsyncExitStack() as stack:
            for end in ("a.b", "a b", "A.b"):
                log, _ = await stack.enter_async_context(self._open(log_url, stem + end))
                assert await log.get("mark") is None, (
                    f"a new log (name suffix {end!r}) contains a blob from another log"
                )
                assert await log.last_index() == 0, (
                    f"a new log (name suffix {end!r}) contains records from another log"
                )
                await log.put("mark", b"x")
                await log.append(b"x")

    async def test_a_destroyed_log_is_like_none(self, log_url: str) -> None:
        """`destroy()` removes all records and blobs, so the next demo starts with an empty log."""
        async with self._open(log_url) as (one, two):
            await one.append(b"old")
            await one.destroy()
            found = await two.get("header"), [*await two.names()], await two.last_index()
            assert found == (None, [], 0), f"the log still contains data after destroy(): {found}"
            await two.put("header", b"new")
            first = (await read_records(two, 1, await two.append(b"new")))[0]
            assert (first.number, first.payload) == (1, b"new"), (
                f"a recreated log must not contain old records, but its first record is {first}"
            )

    async def test_warnings_are_lines(self, log_url: str) -> None:
        """`warnings()` returns a sequence of non-empty, single-line strings."""
        async with self._open(log_url) as (log, _):
            warnings = await log.warnings()
            assert not isinstance(warnings, str), "warnings() must return a sequence, not a str"
            assert all(line and "\n" not in line for line in warnings), (
                f"invalid warnings: {warnings}"
            )

    @asynccontextmanager
    async def _open(
        self, url: str, name: str = "", *, create: bool = True
    ) -> AsyncIterator[tuple[SharedLog, SharedLog]]:
        """Open two connections to the same new log."""
        context = LogContext(url, name or f"suite-{secrets.token_hex(8)}")
        async with AsyncExitStack() as stack:
            one = await self.factory(context)
            stack.push_async_callback(one.aclose)
            two = await self.factory(context)
            stack.push_async_callback(two.aclose)
            stack.push_async_callback(one.destroy)
            with anyio.fail_after(DEADLINE_S):
                if create:
                    await one.put("header", b"header")
                yield one, two
