"""Complete servers and clients on the in-memory shared log, with a virtual clock."""

from collections import Counter
from contextlib import AsyncExitStack
from random import Random

import anyio
import pytest
from attrs import evolve
from support.polling import eventually
from support.sharedlog.relay_cluster import LaggingLog, Service, client_at, shop, short_log

from distinv import (
    ConfigError,
    InvalidRequest,
    LogLost,
    NoQuorum,
    OutcomeUnknown,
    PermissionDenied,
    StorageError,
    new_key,
)
from distinv.api.backend import backend_of
from distinv.api.calls import put_item, together
from distinv.cli.cluster.status import show
from distinv.cli.doctor.diagnosis import diagnose
from distinv.client.routing.nearest import Nearest
from distinv.client.routing.servers import Server
from distinv.config import Timing
from distinv.credentials import make_claims
from distinv.errors import UpgradeNeeded
from distinv.inventory.protocol.commands import Metadata, PutItem
from distinv.runtime import driver
from distinv.server.clients.handler import ClientHandler
from distinv.sharedlog import records
from distinv.sharedlog.memory import MemoryLog
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

SNAPSHOT_DEADLINE_S = 120
"""A snapshot of an idle log is due only after many beacons."""


both_loops = pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"], indirect=True)
"""Marker for tests that start, cancel or fail the log worker's tasks in a distinct way."""


@pytest.fixture
def anyio_backend(request):
    return jumping_clock(getattr(request, "param", "asyncio"))


def current_server_of(client):
    return next((each.name for each in client.servers if each.home), None)


@pytest.mark.slow
@both_loops
async def test_one_relay_of_three_keeps_the_cluster_available():
    async with shop() as (_, cluster, client):
        for _ in range(2):
            await cluster.crash(
                next(s for s in cluster.servers if s.name == current_server_of(client))
            )
            await client.ship({"MUG": 1})
        await cluster.start(*cluster.servers)
        await cluster.converged()
        assert await client.available("MUG") == 98


@pytest.mark.slow
async def test_clients_given_one_address_spread_over_all_relays():
    async with shop() as (_, cluster, _), AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(client_at(cluster, 0, seed=n)) for n in range(45)
        ]
        for client in clients:
            await client.ship({"MUG": 1})
        await eventually(lambda: len({current_server_of(client) for client in clients}) == 3)
        await anyio.sleep_until(anyio.current_time() + 5)
        assert max(Counter(map(current_server_of, clients)).values()) < 33
        assert await clients[0].available("MUG") == 55


def test_client_prefers_a_nearby_serving_relay():
    def chosen(seed, *servers):
        nearest, known = Nearest(Random(seed), Timing()), []
        nearest.begin(0)
        for node, (round_trip_us, serves) in enumerate(servers, 1):
            known.append(Server(node, heard_at=1, follows=node * serves))
            nearest.on_ping(node, 0)
            nearest.on_pong(known[-1], node, round_trip_us)
        return nearest.choose(known).node

    assert {chosen(n, (200, True), (900, True), (30_000, True)) for n in range(50)} == {1, 2}
    assert chosen(0, (200, False), (30_000, True)) == 2


@pytest.mark.slow
@both_loops
async def test_status_omits_departed_server_and_shows_crashed_one_as_unreachable():
    async with shop() as (_, cluster, _):
        first, second, third = cluster.servers
        await second.cluster.leave()
        await cluster.crash(third)
        wanted = {"server-0": "relay", "server-2": "unreachable"}
        await eventually(lambda: {s.name: s.role for s in first.cluster.status().servers} == wanted)


@pytest.mark.slow
async def test_log_outage_rejects_commands_and_shows_in_diagnostics(capsys):
    metrics = ServerMetrics()
    config = evolve(quick(), timing=evolve(quick().timing, alarm_us=2_000_000))
    async with shop(1, plugins=[metrics], config=config) as (service, cluster, client):
        service.warnings = ["no standby"]
        await eventually(lambda: metrics.registry.get_sample_value("distinv_shared_log_warnings"))
        assert all(each.good for each in diagnose("shop", await client.status()))
        service.stop()
        await eventually(lambda: not cluster.servers[0].is_leader)
        with pytest.raises(NoQuorum, match="shared log"):
            await client.ship({"MUG": 1})
        assert await client.available("MUG", read="local") == 100
        show(await client.cluster())
        findings = " ".join(each.text for each in diagnose("shop", await client.status()))
        for output in (capsys.readouterr().out, findings):
            assert "server-0 cannot use the shared log 'shop': the log service is stopped" in output
            assert "no standby" in output
        assert metrics.why_not_ready() == "the server is waiting for its shared log"
        assert metrics.registry.get_sample_value("distinv_shared_log_failing") == 1
        service.start()
        await client.ship({"MUG": 2})
        assert await client.available("MUG") == 98


async def test_duplicate_records_in_reverse_order_have_no_effect():
    async with shop(key=new_key()) as (service, cluster, client):
        await client.revoke_credentials("till-7")
        await client.allow_credentials("till-7")
        await client.ship({"MUG": 1})
        before = await client.digest()
        for record in service.logs["shop"].records[::-1]:
            await service.append(record.payload)
        assert (await client.digest(), await client.revoked()) == (before, ())
        await cluster.converged()


@pytest.mark.slow
async def test_lagging_relay_does_not_skip_a_new_revocation():
    key = new_key()
    async with shop(2, key=key) as (service, cluster, client):
        await client.revoke_credentials("till-7")
        await cluster.converged()
        service.opened[1].lag_s = 0.05
        async with client_at(cluster, 0, key=key) as one, client_at(cluster, 1, key=key) as other:
            await one.allow_credentials("till-7")
            await other.revoke_credentials("till-7")
        assert [each.name for each in await client.revoked()] == ["till-7"]


@pytest.mark.slow
async def test_client_can_fulfill_a_reservation_just_made_on_another_server():
    key = new_key()
    till = make_credential(key, make_claims("till-7", "till", locations=["main"]))
    async with (
        shop(2, key=key) as (service, cluster, _),
        client_at(cluster, 0, key=till) as one,
        client_at(cluster, 1, key=till) as other,
    ):
        await other.ship({"MUG": 1})
        service.opened[1].lag_s = 0.05
        await other.fulfill(await one.reserve({"MUG": 1}))
        with pytest.raises(PermissionDenied, match="only at main"):
            await other.ship({"MUG": 1}, location="elsewhere")


@pytest.mark.slow
@both_loops
async def test_server_catches_up_from_snapshot_after_log_is_trimmed():
    async with shop(config=short_log()) as (service, cluster, client):
        log, away = service.logs["shop"], cluster.servers[2]
        await cluster.crash(away)
        for _ in range(2):
            last = log.last_index
            for _ in range(15):
                await client.ship({"MUG": 1})
            await eventually(lambda last=last: log.trimmed > last)
        await eventually(lambda: sum(name.endswith("-head") for name in log.blobs) == 1)
        assert len(log.blobs) > 3, "the snapshot has several chunks"
        await cluster.start(away)
        await cluster.converged()
        assert away.cluster.status().seq == 32


@pytest.mark.slow
async def test_second_snapshot_is_not_installed_until_the_first_is_durable():
    """Otherwise a crash between the two would leave a store that appears to have no journal."""
    async with shop(2, config=short_log()) as (service, cluster, _):
        log, away = service.logs["shop"], cluster.servers[1]
        await cluster.crash(away)
        last = log.last_index
        await eventually(lambda: log.trimmed > last, SNAPSHOT_DEADLINE_S)
        await cluster._group.start(away.live)
        engine, connection, held = away.cluster._engine, service.opened[-1], []

        async def follow_when_behind(first, deliver):
            if engine.node.log.base.index > last:
                del connection.follow
                # Once this relay reads on, it holds the log, so wait as long as the test does.
                installed = engine.node.log.base.index
                await eventually(lambda: log.trimmed > installed + 5, SNAPSHOT_DEADLINE_S)
            await MemoryLog.follow(connection, first, deliver)

        connection.follow = follow_when_behind
        engine.persisted = lambda ticket, now: held.append(ticket)  # No sync completes.
        await eventually(lambda: engine.node.log.base.index > last)
        first = engine.node.log.base.index
        await eventually(lambda: log.trimmed > first + 5, SNAPSHOT_DEADLINE_S)
        await anyio.sleep(5)
        assert engine.node.log.base.index == first
        del engine.persisted
        engine.persisted(held[-1], driver.monotonic_us())
        await eventually(lambda: engine.node.log.base.index > first)


def lose_first_chunks(log):
    for name in [name for name in log.blobs if name.endswith("-0")]:
        del log.blobs[name]


@pytest.mark.slow
@pytest.mark.parametrize("before", ["-20000", "-head"])
async def test_log_is_not_trimmed_if_the_snapshot_lost_a_chunk(before, monkeypatch):
    losses = []

    async def put(self, name, data):
        if name.endswith(before):
            lose_first_chunks(log)
            losses.append(name)
        await MemoryLog.put(self, name, data)

    async with shop(1, config=short_log()) as (service, _, _):
        log = service.logs["shop"]
        with monkeypatch.context() as patch:
            patch.setattr(LaggingLog, "put", put)
            await eventually(lambda: len(losses) >= 2, SNAPSHOT_DEADLINE_S)
            assert not log.trimmed
            assert not [name for name in log.blobs if name.startswith(losses[0][: -len(before)])]
        await eventually(lambda: log.trimmed, SNAPSHOT_DEADLINE_S)


@pytest.mark.slow
async def test_snapshot_is_kept_even_if_the_list_of_blobs_is_outdated(monkeypatch):
    async def names(self):
        return [name for name in await MemoryLog.names(self) if not name.endswith("-0")]

    monkeypatch.setattr(LaggingLog, "names", names)
    async with shop(1, config=short_log()) as (service, _, _):
        await eventually(lambda: service.logs["shop"].trimmed, SNAPSHOT_DEADLINE_S)
        assert any(name.endswith("-head") for name in service.logs["shop"].blobs)


@pytest.mark.slow
@pytest.mark.parametrize("missing", ["-0", "-head"])
async def test_server_notices_reported_data_loss_while_waiting_for_a_snapshot(missing):
    async with shop(2, config=short_log()) as (service, cluster, client):
        log, (witness, away) = service.logs["shop"], cluster.servers
        await cluster.crash(away)
        last = log.last_index
        await eventually(lambda: log.trimmed > last, SNAPSHOT_DEADLINE_S)
        earlier = log.copy()
        earlier.blobs = {n: blob for n, blob in log.blobs.items() if not n.endswith(missing)}
        await client.ship({"MUG": 1})
        service.become({"shop": earlier})
        await eventually(lambda: witness.failure)
        with pytest.raises(LogLost, match="server-0 reported"):
            await cluster.start(away)


@both_loops
async def test_server_stops_when_another_server_reports_data_loss():
    async with shop(2) as (service, cluster, client):
        witness, unaware = cluster.servers
        await cluster.crash(unaware)
        earlier = service.logs["shop"].copy()
        await client.ship({"MUG": 1})
        await cluster.crash(witness)
        service.become({"shop": earlier})
        await cluster.start(unaware)
        async with cluster.client() as other:
            for _ in range(9):  # Grow the log beyond what the witness had read.
                await other.ship({"MUG": 2})
        with pytest.raises(LogLost, match="has changed since it was first read"):
            await cluster.start(witness)
        await eventually(lambda: unaware.failure)
        assert "distinv recover" in str(unaware.failure)


async def test_server_detects_that_a_newer_snapshot_lacks_a_revocation():
    async with shop(2, config=short_log(), key=new_key()) as (service, cluster, client):
        witness, unaware = cluster.servers
        await cluster.crash(unaware)
        earlier = service.logs["shop"].copy()
        await client.revoke_credentials("till-7")
        await cluster.crash(witness)
        last = service.logs["shop"].last_index
        service.become({"shop": earlier})
        await cluster.start(unaware)
        await eventually(lambda: earlier.trimmed > last, SNAPSHOT_DEADLINE_S)
        with pytest.raises(LogLost, match="missing from the shared log's snapshot"):
            await cluster.start(witness)
        await eventually(lambda: unaware.failure)


@pytest.mark.slow
@both_loops
async def test_deleted_log_is_not_recreated():
    async with shop() as (service, cluster, _):
        service.become({})
        await eventually(lambda: all(isinstance(each.failure, LogLost) for each in cluster.servers))
        assert not service.logs["shop"].blobs


@pytest.mark.slow
async def test_server_pointed_at_the_wrong_log_stops_and_leaves_the_log_usable():
    async with shop(1) as (service, _, client), shop(1) as (other, strays, _):
        other.become(service.logs)
        await eventually(lambda: strays.servers[0].failure)
        assert "empty data directory" in str(strays.servers[0].failure)
        assert (await client.ship({"MUG": 1})).seq == 3


@pytest.mark.slow
async def test_servers_skip_invalid_records_but_stop_on_a_newer_format():
    async with shop() as (service, cluster, client):
        real = service.logs["shop"].records[-1].payload
        for payload in (b"", b"hello", b"distinv is nice", *(real[:n] for n in range(len(real)))):
            await service.append(payload)
        await client.ship({"MUG": 1})
        await cluster.converged()
        await service.append(real.replace(b"\x01", b"\x02", 1))
        await eventually(lambda: all(isinstance(s.failure, UpgradeNeeded) for s in cluster.servers))


@pytest.mark.slow
@pytest.mark.parametrize("wrong_by_s", [0, 86_400, -86_400])
async def test_reservation_ttl_holds_despite_wrong_service_clock(wrong_by_s):
    async with shop(2) as (service, _, client):
        await client.reserve({"MUG": 10}, ttl=60)
        start, service.ahead_us = anyio.current_time(), wrong_by_s * 1_000_000
        await anyio.sleep_until(start + 50)
        assert await client.available("MUG") == 90
        await anyio.sleep_until(start + 68)
        assert await client.available("MUG", read="local") == 100


@pytest.mark.slow
async def test_new_limits_apply_once_every_server_has_them():
    async with shop(2) as (_, cluster, client):
        cluster._config = evolve(quick(), limits=evolve(quick().limits, quantity_max=5))
        await cluster.restart(cluster.servers[0])
        await anyio.sleep_until(anyio.current_time() + 20)
        async with client_at(cluster, 0) as other:
            await other.ship({"MUG": 6})
        assert "has different limits" in (await client.cluster()).other_limits[0]
        await cluster.restart(cluster.servers[1])
        await anyio.sleep_until(anyio.current_time() + 20)
        with pytest.raises(InvalidRequest):
            await client.ship({"MUG": 6})


@pytest.mark.slow
async def test_largest_command_fits_a_record_and_a_larger_one_is_rejected():
    def command(count):
        return together(
            [PutItem(f"{n:03}", about=Metadata(note="x" * 2_000)) for n in range(count)], None
        )

    async with shop(1) as (service, _, client):
        count = records.COMMAND_BYTES_MAX * 100 // len(command(100).encode())
        async with anyio.create_task_group() as group:
            for _ in range(3):
                group.start_soon(backend_of(client).send, command(count), None)
        largest = max(len(each.payload) for each in service.logs["shop"].records)
        assert 980_000 < largest <= 1_000_000
        with pytest.raises(InvalidRequest, match="at most 990000 bytes"):
            await backend_of(client).send(command(count + 2), None)


@pytest.mark.slow
async def test_voter_and_leader_requests_are_rejected_on_a_shared_log():
    async with shop() as (_, cluster, client):
        with pytest.raises(InvalidRequest, match="no voters or leader"):
            await client.remove_server("server-1")
        with pytest.raises(InvalidRequest, match="no election and no multicast"):
            await client.switch(election="ring")
        with pytest.raises(ConfigError, match="shared log has no leader"):
            await cluster.servers[0].cluster.transfer_leadership()


@pytest.mark.slow
async def test_key_rotation_works_on_a_shared_log():
    old, new = new_key(), new_key()
    async with shop(key=old) as (_, cluster, client):
        await client.add_key(new)
        await client.use_key(new)
        async with cluster.client(key=new) as other:
            await other.drop_key(old, confirmed=True)
            await other.ship({"MUG": 1})
            assert len((await other.cluster()).keys) == 1


@pytest.mark.parametrize("stuck", ["barrier", "revocation"])
async def test_delayed_request_to_allow_credentials_cannot_undo_a_revocation(stuck):
    async with shop(2, key=new_key()) as (service, cluster, client):
        await client.revoke_credentials("till-7")
        await cluster.stop(cluster.servers[1])
        await client.ship({"MUG": 1})
        service.opened[0].rejects = lambda envelope: envelope.ends_term or stuck == "barrier"
        with pytest.raises(OutcomeUnknown):
            await client.allow_credentials("till-7")
        await cluster.start(cluster.servers[1])
        await client.revoke_credentials("till-7")
        del service.opened[0].rejects
        await anyio.sleep_until(anyio.current_time() + 10)
        assert [each.name for each in await client.revoked()] == ["till-7"]


@pytest.mark.slow
async def test_servers_sharing_an_address_do_not_flood_the_log():
    service = Service()
    async with AsyncExitStack() as stack:
        hosts = [await stack.enter_async_context(MemoryCluster(1, log=service.open)) for _ in "abc"]
        await anyio.sleep_until(anyio.current_time() + 20)
        assert len(hosts[0].servers[0].cluster.status().servers) == 3
        assert service.logs["shop"].last_index < 30


@pytest.mark.slow
async def test_slow_log_service_causes_no_errors():
    async with shop(1) as (service, _, client):
        service.opened[0].lag_s = 1.5
        for sold in range(1, 4):
            await client.ship({"MUG": 1})
            assert await client.available("MUG") == 100 - sold


async def test_lost_records_are_detected_even_after_the_log_was_trimmed():
    async with shop(2, config=short_log()) as (service, cluster, client):
        witness, unaware = cluster.servers
        await cluster.crash(unaware)
        log = service.logs["shop"].copy()
        await client.ship({"MUG": 1})
        await cluster.crash(witness)
        service.become({"shop": log})
        await cluster.start(unaware)
        async with cluster.client() as other:
            for _ in range(50):
                await other.ship({"MUG": 1})
        await eventually(lambda: log.trimmed > 30, SNAPSHOT_DEADLINE_S)
        with pytest.raises(LogLost, match="missing from the shared log's snapshot"):
            await cluster.start(witness)
        await eventually(lambda: isinstance(unaware.failure, LogLost))


@pytest.mark.slow
async def test_server_reports_data_loss_in_the_log_before_it_stops():
    async with shop(1) as (service, cluster, client):
        log, back_at = service.logs["shop"].copy(), anyio.current_time() + 20
        await client.ship({"MUG": 1})
        service.opened[0].rejects = lambda each: each.lost and anyio.current_time() < back_at
        service.become({"shop": log})
        await eventually(lambda: cluster.servers[0].failure)
        assert records.decode_envelope_untrusted(log.records[-1].payload).lost


@pytest.mark.slow
async def test_reservations_survive_when_the_log_service_clock_is_corrected():
    async with shop(2) as (service, _, client):
        service.ahead_us = -120_000_000
        await anyio.sleep_until(anyio.current_time() + 250)
        await client.reserve({"MUG": 10}, ttl=15)
        service.ahead_us = 0
        assert await client.available("MUG") == 90


@pytest.mark.slow
@both_loops
async def test_another_server_saves_the_snapshot_if_the_first_fails():
    async def fail():
        raise StorageError("the disk is full")

    async with shop(config=short_log()) as (service, cluster, _):
        first = min(cluster.servers, key=lambda server: server.cluster.node_id)
        first.cluster._require_driver().copy_store = fail
        await eventually(lambda: service.logs["shop"].trimmed, SNAPSHOT_DEADLINE_S)


@pytest.mark.slow
async def test_servers_validate_a_command_that_its_writer_did_not_check(monkeypatch):
    monkeypatch.setattr(ClientHandler, "_acceptable", lambda *_: True)
    async with shop(2) as (_, cluster, client):
        machines = [server.cluster._engine.machine for server in cluster.servers]
        await eventually(lambda: all(each._validates_like_leader for each in machines))
        with monkeypatch.context() as patch:
            patch.setattr(PutItem, "check", lambda *_: None)
            call = put_item("X" * 1_000)
        with pytest.raises(InvalidRequest) as caught:
            await backend_of(client).send(call, None)
        assert caught.value.seq is not None  # The state machine rejected it.
        seq = (await client.ship({"MUG": 1})).seq
        await eventually(lambda: all(each.seq == seq for each in machines))


@pytest.mark.slow
async def test_log_is_not_trimmed_while_a_server_checks_its_snapshot(monkeypatch):
    install, heads = driver.Driver.install, []

    async def install_slowly(self, head):
        heads.append(head)
        await anyio.sleep(60)
        await install(self, head)

    monkeypatch.setattr(driver.Driver, "install", install_slowly)
    async with shop(2, config=short_log()) as (service, cluster, client):
        log, away = service.logs["shop"], cluster.servers[1]
        await cluster.crash(away)
        last = log.last_index
        await eventually(lambda: log.trimmed > last, SNAPSHOT_DEADLINE_S)
        await cluster._group.start(away.live)
        for _ in range(65):
            await client.ship({"MUG": 1})
            await anyio.sleep(1)
        assert len(heads) == 1
        assert away.is_leader
        last = log.last_index
        await eventually(lambda: log.trimmed > last, SNAPSHOT_DEADLINE_S)


@pytest.mark.slow
async def test_snapshot_that_was_begun_earlier_waits_for_a_server_that_catches_up(monkeypatch):
    install, copy_store = driver.Driver.install, driver.Driver.copy_store
    heads, is_copying = [], anyio.Event()

    async def install_slowly(self, head):
        heads.append(head)
        await anyio.sleep(30)
        await install(self, head)

    async def copy_slowly(self):
        snapshot = await copy_store(self)
        is_copying.set()
        await anyio.sleep(15)
        return snapshot

    monkeypatch.setattr(driver.Driver, "install", install_slowly)
    async with shop(2, config=short_log()) as (service, cluster, client):
        log, away = service.logs["shop"], cluster.servers[1]
        await cluster.crash(away)
        last = log.last_index
        await eventually(lambda: log.trimmed > last, SNAPSHOT_DEADLINE_S)
        monkeypatch.setattr(driver.Driver, "copy_store", copy_slowly)
        await is_copying.wait()
        await cluster._group.start(away.live)
        for _ in range(35):
            await client.ship({"MUG": 1})
            await anyio.sleep(1)
        assert len(heads) == 1
        assert away.is_leader
