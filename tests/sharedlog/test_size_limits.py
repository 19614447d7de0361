"""A service limit below VALUE_BYTES_MAX fails individual commands, but never the cluster.

Invariant: a command is reported as not applied only if no copy of its record can take effect.
"""

from contextlib import asynccontextmanager
from pathlib import Path

import anyio
import pytest
from attrs import evolve

from distinv import InvalidRequest, InventoryStore, LogUnavailable, OutcomeUnknown, Unavailable
from distinv.api import calls
from distinv.client.stream import CommandStream
from distinv.runtime import driver
from distinv.runtime.maintenance.new_log import restore_to_log
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogContext, ValueTooLarge
from distinv.sharedlog.memory import MemoryLog, MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.testing.server_process import wait_until

pytestmark = pytest.mark.anyio

LIMIT = 4_000
LARGE = [calls.put_item(f"{n:03}", name="x" * 100) for n in range(100)]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class LimitedLog(MemoryLog):
    async def append(self, payload):
        await self._service.check(payload)
        return await super().append(payload)

    async def put(self, name, data):
        await self._service.check(data)
        await super().put(name, data)


class LimitedService(MemoryLogService):
    def __init__(self):
        super().__init__(driver.calendar_us)
        self.bytes_max = VALUE_BYTES_MAX
        self.timeouts = 0
        """Number of upcoming oversized values that time out instead of being rejected."""
        self.rejected = []

    async def open(self, context):
        return LimitedLog(self, context.name)

    async def check(self, value):
        await anyio.sleep(0.001)
        if len(value) > self.bytes_max:
            self.rejected.append(value)
            if self.timeouts:
                self.timeouts -= 1
                raise LogUnavailable("no answer")
            raise ValueTooLarge(f"the limit is {self.bytes_max} bytes", self.bytes_max)


@asynccontextmanager
async def shop(count, **settings):
    service = LimitedService()
    async with (
        MemoryCluster(count, log=service.open, **settings) as cluster,
        cluster.client() as client,
    ):
        await client.put_item("MUG")
        await client.receive({"MUG": 500})
        service.bytes_max = LIMIT
        yield service, cluster, client


async def skus(client):
    return [item.sku for item in (await client.list_items()).items]


@pytest.mark.slow
async def test_only_the_oversized_command_fails():
    async with shop(2) as (service, _, client):

        async def too_large():
            with pytest.raises(InvalidRequest, match="the limit is 4000 bytes"):
                await client.execute(LARGE)

        async with anyio.create_task_group() as tasks:
            for _ in range(3):
                tasks.start_soon(client.ship, {"MUG": 1})
                tasks.start_soon(too_large)
                tasks.start_soon(client.available, "MUG")
        assert (await skus(client), await client.available("MUG")) == (["MUG"], 497)
        service.bytes_max = VALUE_BYTES_MAX
        await client.execute(LARGE)


@pytest.mark.slow
async def test_client_does_not_switch_servers_when_a_command_is_too_large(monkeypatch):
    """With an attempt in flight on the first server, a later rejection would not be definite."""
    async with shop(2) as (_, cluster, client):

        async def too_large():
            with pytest.raises(InvalidRequest):
                await client.execute(LARGE)

        await cluster.converged()
        reasons, not_appended = set(), CommandStream.not_appended

        def record(stream, message, now):
            reasons.add(message.reason)
            not_appended(stream, message, now)

        monkeypatch.setattr(CommandStream, "not_appended", record)
        async with anyio.create_task_group() as tasks:
            for _ in range(6):
                tasks.start_soon(too_large)
        assert "no_leader" not in reasons


@pytest.mark.slow
@pytest.mark.parametrize("timeouts", [0, 10**6], ids=["rejected", "timed out"])
async def test_oversized_batch_of_small_commands_is_split(timeouts):
    async with shop(1) as (service, _, client):
        service.timeouts = timeouts
        async with anyio.create_task_group() as tasks:
            for n in range(60):
                tasks.start_soon(lambda n=n: client.ship({"MUG": 1}, reference=f"{n:080}"))
        assert service.rejected
        assert await client.available("MUG") == 440


async def test_rejected_command_has_no_effect_if_an_earlier_attempt_arrives_late():
    """The first append times out, the second is rejected, and then the first one arrives."""
    async with shop(1) as (service, _, client):
        service.timeouts = 1
        with pytest.raises(InvalidRequest):
            await client.execute(LARGE)
        service.bytes_max = VALUE_BYTES_MAX
        await (await service.open(LogContext("", "shop"))).append(service.rejected[0])
        assert await skus(client) == ["MUG"]


@pytest.mark.slow
async def test_server_keeps_working_if_the_log_does_not_report_its_size_limit():
    """Plugins written before ValueTooLarge existed do not report their limit."""
    async with shop(1) as (service, _, client):
        service.timeouts = 10**6
        with pytest.raises((OutcomeUnknown, Unavailable)):
            await client.execute(LARGE, timeout=3)
        await client.ship({"MUG": 1})
        assert await skus(client) == ["MUG"]


@pytest.mark.slow
async def test_snapshot_chunks_shrink_to_fit_the_limit():
    config = quick()
    config = evolve(config, limits=evolve(config.limits, log_keep_entries=5, log_growth_percent=0))
    async with shop(2, config=config) as (service, cluster, client):
        log, away = service.logs["shop"], cluster.servers[1]
        await cluster.crash(away)
        last = log.last_index
        for _ in range(15):
            await client.ship({"MUG": 1})
        await wait_until(lambda: log.trimmed > last, 120, "the log is not trimmed")
        await cluster.start(away)
        await cluster.converged()
        assert away.cluster.status().seq == 17


@pytest.mark.slow
async def test_restore_succeeds_if_the_size_limit_is_lowered_during_upload(tmp_path: Path):
    """A chunk stored before the limit was lowered is longer than the chunk in the retry."""

    class Lowered(LimitedLog):
        async def put(self, name, data):
            if name.endswith("-0"):
                await MemoryLog.put(self, name, data[: LIMIT + 7])
            await super().put(name, data)

    async def open_lowered(context):
        return Lowered(service, context.name)

    service = LimitedService()
    service.bytes_max = LIMIT
    with InventoryStore(tmp_path / "shop.db") as store:
        store.put_item("MUG")
    await restore_to_log(tmp_path / "shop.db", open_lowered, cluster_name="shop")
    async with MemoryCluster(1, log=service.open) as cluster, cluster.client() as client:
        assert await skus(client) == ["MUG"]


@pytest.mark.slow
async def test_oversized_batch_does_not_cause_import_to_skip_rows(tmp_path):
    skus = [f"ARTICLE-{number:04}" for number in range(400)]
    (tmp_path / "items.csv").write_text("\n".join(["sku", *skus]))
    (tmp_path / "delivery.csv").write_text("\n".join(["sku,quantity", *[f"{s},1" for s in skus]]))
    async with shop(1) as (service, _, client):
        service.bytes_max = LIMIT
        await client.import_file(tmp_path / "items.csv", kind="items")
        assert len(await client.list_items(prefix="ARTICLE", limit=500)) == 400
        with pytest.raises(InvalidRequest, match="too large for the shared log"):
            await client.import_file(tmp_path / "delivery.csv", kind="receive", on_error="skip")
        service.bytes_max = VALUE_BYTES_MAX
        await client.import_file(tmp_path / "delivery.csv", kind="receive")
        assert len(await client.ledger(since=1, limit=500)) >= 400
        assert await client.available(skus[0]) == await client.available(skus[-1]) == 1
