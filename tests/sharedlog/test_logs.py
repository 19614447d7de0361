"""The three log implementations pass the conformance suite, and broken ones fail it."""

import pytest
from anyio.lowlevel import RunVar

from distinv.errors import LogUnavailable
from distinv.sharedlog.memory import MemoryLog, MemoryLogService
from distinv.sharedlog.nats import open_nats
from distinv.sharedlog.postgresql import open_postgresql
from distinv.testing import SharedLogSuite


def in_memory(kind):
    """Return a log factory that uses one in-memory service per event loop."""
    service = RunVar("service")

    async def factory(context):
        service.set(service.get(MemoryLogService()))
        return kind(service.get(), context.name)

    return factory


TestMemory = SharedLogSuite.of(in_memory(MemoryLog))


@pytest.mark.slow
class TestPostgresql(SharedLogSuite.of(open_postgresql)):
    @pytest.fixture
    def log_url(self, postgresql):
        return postgresql.url


@pytest.mark.slow
class TestNats(SharedLogSuite.of(open_nats)):
    @pytest.fixture
    def log_url(self, nats):
        return nats.url


class Doubling(MemoryLog):
    async def append(self, payload):
        await super().append(payload)
        return await super().append(payload)


TestDoubledRecordsAreAllowed = SharedLogSuite.of(in_memory(Doubling))


class CountsFromZero(MemoryLog):
    async def append(self, payload):
        return await super().append(payload) - 1


class CutsRecords(MemoryLog):
    async def append(self, payload):
        return await super().append(payload[:65_536])


class IgnoresFirst(MemoryLog):
    async def follow(self, first, deliver):
        await super().follow(1, deliver)


class WrapsErrors(MemoryLog):
    async def follow(self, first, deliver):
        try:
            await super().follow(first, deliver)
        except OSError as error:
            raise LogUnavailable from error


class TrimsTooMuch(MemoryLog):
    async def trim(self, before):
        await super().trim(before + 1)


class Overwrites(MemoryLog):
    async def put(self, name, data):
        await self.delete(name)
        await super().put(name, data)


class IgnoresCase(MemoryLog):
    def __init__(self, service, name):
        super().__init__(service, name.lower())


class KeepsEverything(MemoryLog):
    async def delete(self, name):
        pass

    async def destroy(self):
        pass


@pytest.mark.anyio
@pytest.mark.parametrize(
    ("broken", "test"),
    [
        (CountsFromZero, SharedLogSuite.test_everybody_reads_one_order_without_gaps),
        (CountsFromZero, SharedLogSuite.test_an_append_is_placed_behind_what_was_read),
        (CutsRecords, SharedLogSuite.test_values_of_every_size_stay_intact),
        (IgnoresFirst, SharedLogSuite.test_follow_begins_at_first),
        (WrapsErrors, SharedLogSuite.test_what_deliver_raises_is_passed_on),
        (TrimsTooMuch, SharedLogSuite.test_trim_removes_only_what_is_below),
        (Overwrites, SharedLogSuite.test_the_first_writer_of_a_blob_wins),
        (IgnoresCase, SharedLogSuite.test_logs_with_different_names_are_separate),
        (KeepsEverything, SharedLogSuite.test_blobs_are_listed_and_deleted),
        (KeepsEverything, SharedLogSuite.test_a_destroyed_log_is_like_none),
    ],
)
async def test_conformance_suite_detects_a_broken_log(broken, test):
    with pytest.raises(AssertionError):
        await test(SharedLogSuite.of(in_memory(broken))(), "")
