"""Real servers and clients of the releases that report fewer movements, or none."""

from __future__ import annotations

import json
import sys
import time
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import anyio
import pytest
from any_release_shop import changes, read_report
from anyio.streams.buffered import BufferedByteReceiveStream
from released import RELEASES, extract
from support.polling import eventually
from support.random_commands import OPENING, RandomCommands
from support.upgradable_servers import UpgradableServers

import distinv
from distinv import calls
from distinv.api.backend import backend_of
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.testing.log_services import is_installed, log_service
from distinv.testing.processes import ServerProcesses

pytestmark = [pytest.mark.slow, pytest.mark.sampled, pytest.mark.anyio]

SCRIPT = Path(__file__).with_name("any_release_shop.py")


def since_protocol(first):
    return pytest.mark.parametrize("protocol", [*range(7, first - 1, -1)])


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def release(protocol, tmp_path_factory):
    return extract(RELEASES[protocol], tmp_path_factory)


@pytest.fixture
async def servers(quick_program, request):
    limits = getattr(request, "param", {})
    option, source = quick_program
    source = source.replace("timing=timing", f"timing=timing, limits=config.Limits(**{limits})")
    async with ServerProcesses(1, program=(option, source)) as servers:
        yield servers


@pytest.fixture
async def client(servers):
    """A current client. A and B have 6 units at each location, and C has none."""
    async with servers.client() as client:
        await client.execute([OPENING])
        yield client


@pytest.fixture
async def old(servers, release, tmp_path):
    """Return a function that runs a function of `any_release_shop` with the old release."""
    command = [sys.executable, SCRIPT, servers.cluster, str(servers.servers[0].place.bind)]
    environment = {"PYTHONPATH": str(release)}
    process = await anyio.open_process(command, env=environment, cwd=tmp_path, stderr=None)
    output = BufferedByteReceiveStream(process.stdout)

    async def old(*call):
        await process.stdin.send(json.dumps(call).encode() + b"\n")
        with anyio.fail_after(120):
            return json.loads(await output.receive_until(b"\n", 1 << 20))

    async with process:
        yield old
        process.kill()


async def net(client, sku):
    level = await client.level(sku)
    return level.on_hand - level.shortfall


async def send_random_commands(client, count):
    commands = RandomCommands(seed=1, protocol=9)
    seq = 1
    for _ in range(count):
        with suppress(distinv.Rejected, distinv.NotFound, distinv.InvalidRequest):
            call = commands.draw(seq, time.time_ns() // 1_000)
            outcome = await backend_of(client).send(call, None)
            commands.saw(outcome)
            seq = max(seq, outcome.seq)


@since_protocol(3)
async def test_old_watch_has_the_same_changes_and_tokens(client, old):
    await client.set_thresholds("C", reorder_point=5)
    sale = await client.ship({"C": 1}, happened=True, reference="R", idempotency_key="k")
    await client.ship({"B": 1}, happened=True, occurred_at=sale.at)
    await client.execute([calls.reserve({"A": 2}, ttl=1), calls.ship({"A": 9}, happened=True)])

    async def has_expired():
        return (await client.level("A")).shortfall == 3

    await eventually(has_expired, every_s=0.1)
    await client.receive({"C": 9})
    last_seq = (await client.put_item("D")).version
    expected = await changes(client, 0, last_seq)
    assert {"ship", "expire", "receive", "back_in_stock"} <= {kind for _, kind, *_ in expected}
    assert await old("changes", 0, last_seq) == expected
    for seen, (token, *_) in enumerate(expected[:-1], 1):
        assert await old("changes", token, last_seq) == expected[seen:]


@since_protocol(7)
async def test_old_client_gets_no_unknown_fields(client, old):
    many = [f"SKU-{number}" for number in range(1_000)]  # A long page is built in the background.
    for start in range(0, len(many), 100):
        await client.execute(list(map(calls.put_item, many[start : start + 100])))
    sale = await client.ship(dict.fromkeys(["A", *many], 7), happened=True)
    await client.backorder({"A": 1})
    last = await client.ship({"B": 1}, happened=True, occurred_at=sale.at)
    assert await old("decodes_slowly", last.seq) is False


@pytest.mark.parametrize("protocol", [3])
async def test_undo_by_0_3_reports_the_units_that_paid_off_as_remaining(client, old):
    await client.ship({"C": 3}, happened=True)
    assert await old("undo", await old("import_row", "receive", "C", 10)) == [[-7], 1]
    assert await net(client, "C") == 0


@since_protocol(4)
async def test_old_client_undoes_imports_at_short_levels(client, old):
    await client.ship({"C": 3}, happened=True)
    for kind, quantity, after in [
        ("receive", 10, 7),
        ("receive", 2, -1),
        ("set", 4, 4),
        ("set", 0, 0),
    ]:
        import_id = await old("import_row", kind, "C", quantity)
        assert await net(client, "C") == after, import_id
        assert await old("undo", import_id) == [[-after] if after > 0 else [], 0]
        assert await net(client, "C") == -3
        assert await old("undo", import_id) == [[], 0]

    import_id = await old("import_row", "receive", "C", 1)
    overwrite = await client.set_on_hand("C", 20, force=True)
    assert "VersionMismatch" in await old("undo", import_id)
    assert await net(client, "C") == 20
    await client.reverse(overwrite)
    await old("undo", import_id)
    assert await net(client, "C") == -3


@since_protocol(4)
async def test_old_undo_reports_the_units_that_were_sold_since(client, old):
    import_id = await old("import_row", "receive", "C", 10)
    await client.ship({"C": 13}, happened=True)
    assert await old("undo", import_id) == [[], 1]
    assert await net(client, "C") == -3
    await client.undo_import(import_id)
    assert await net(client, "C") == -13


@since_protocol(6)
async def test_old_reports_show_an_open_shortfall_as_a_count_difference(client, old):
    await client.ship({"A": 9, "B": 9, "C": 7}, happened=True)
    await client.receive({"A": 10, "C": 2})
    await client.set_on_hand("B", 5, force=True)
    await client.set_on_hand("B", 4, force=True, reason="count")
    for dated_by in ("booking", "event"):
        assert await old("report", dated_by) == {
            "A": {"received": 22, "sold": 9, "closing": 13},
            "B": {"received": 12, "sold": 9, "adjusted": 8, "count_difference": -1, "closing": 10},
            "C": {"received": 2, "sold": 7, "count_difference": 5},
        }


@since_protocol(6)
async def test_old_report_never_moves_a_shortfall_into_the_period_of_a_count(client, old):
    await client.set_on_hand("A", 6, force=True, reason="count")
    since = (await client.ship({"C": 7}, happened=True)).at.isoformat()
    assert (await old("report", "event", since))["C"] == {"sold": 7, "count_difference": 7}

    await client.ship({"A": 9}, happened=True)
    assert "use distinv 0.8" in await old("report", "event", since)
    by_booking = await old("report", "booking", since)
    assert by_booking["A"] == {"opening": 12, "sold": 9, "count_difference": 3, "closing": 6}

    await client.receive({"A": 10})
    by_event = await old("report", "event", since)
    assert by_event["A"] == {"opening": 12, "received": 10, "sold": 9, "closing": 13}


@since_protocol(6)
async def test_old_report_is_refused_only_if_a_bound_separates_count_and_shortfall(client, old):
    before = (await client.ship({"B": 1})).at.isoformat()
    between = (await client.set_on_hand("A", 6, force=True, reason="count")).at.isoformat()
    after = (await client.ship({"A": 9}, happened=True)).at.isoformat()
    for since, until in [(before, None), (before, after), (None, before), (None, after)]:
        by_event = await old("report", "event", since, until)
        assert by_event["A"] == (await old("report", "booking", since, until))["A"]
    for since in (None, before):
        assert "use distinv 0.8" in await old("report", "event", since, between)
        assert (await old("report", "booking", since, between))["A"]["closing"] == 12


@since_protocol(6)
@pytest.mark.parametrize("servers", [{"keys_kept_us": 1_000_000}], indirect=True)
async def test_old_report_never_moves_a_shortfall_to_the_end_of_the_archive(client, old, tmp_path):
    async def is_archived():
        with suppress(distinv.Rejected):  # The history must be older than the keys.
            return await archive_cluster(client, 2, tmp_path / "archive")

    await eventually(is_archived, every_s=0.2)
    since = (await client.ship({"C": 7}, happened=True)).at.isoformat()
    assert "use distinv 0.8" in await old("report", "event", since)
    await client.receive({"C": 8})
    assert (await old("report", "event", since))["C"] == {"received": 8, "sold": 7, "closing": 1}

    await client.ship({"C": 3}, happened=True)
    await client.set_on_hand("C", 4, force=True, reason="count")
    assert "use distinv 0.8" in await old("report", "event", since)
    assert (await old("report", "booking", since))["C"]["count_difference"] == 6


@since_protocol(6)
@pytest.mark.parametrize("is_applied_later", [False, True])
async def test_old_report_never_subtracts_a_counted_sale_twice(client, old, is_applied_later):
    sold_at = (await client.ship({"B": 1})).at
    stocktake = await client.open_count()
    await client.record_count(stocktake, {"A": 4})
    if not is_applied_later:
        await client.apply_count(stocktake.id)
    await client.ship({"B": 1}, happened=True, occurred_at=sold_at)
    assert (await old("report", "event", sold_at.isoformat()))["B"]["closing"] == 10

    await client.ship({"A": 2}, happened=True, occurred_at=sold_at)
    if is_applied_later:
        await client.apply_count(stocktake.id)
    until = (await client.ship({"B": 1})).at.isoformat()
    await client.set_on_hand("A", 4, force=True, reason="count")
    for since in (None, sold_at.isoformat()):
        assert (await old("report", "booking", since, until))["A"]["closing"] == 10
        refusal = await old("report", "event", since, until)
        assert "use distinv 0.8" in refusal
        assert refusal.startswith("Rejected")


@since_protocol(7)
@pytest.mark.parametrize("is_short", [True, False])
async def test_old_report_is_right_or_refused_if_its_server_restarts(
    servers, client, old, is_short
):
    until = (await client.set_on_hand("A", 2, force=True, reason="count")).at.isoformat()
    await client.ship({"A": 7 if is_short else 1}, happened=is_short)
    for query_number in range(2, 6):
        assert await old("paused_report", until, query_number) == "paused"
        await servers.servers[0].stop()
        await servers.servers[0].start()
        report = await old("continue")
        if is_short:
            assert str(report).startswith("Rejected"), query_number
        else:
            assert report["A"]["closing"] == 8
    assert (await old("report", "booking", None, until))["A"]["closing"] == 8


@since_protocol(7)
async def test_old_report_is_refused_if_it_ends_on_a_former_leader(servers, client, old):
    first = servers.servers[0]
    second = await servers.add()
    await servers.add()
    await servers.wait_ready()
    await client.promote_server(second.name)
    until = (await client.set_on_hand("A", 2, force=True, reason="count")).at.isoformat()
    await client.ship({"A": 7}, happened=True)
    for query_number in range(2, 6):
        assert (await old("report", "booking", None, until))["A"]["closing"] == 8
        await client.transfer_leadership(second.name)
        assert await old("paused_report", until, query_number) == "paused"
        await client.transfer_leadership(first.name)
        assert str(await old("continue")).startswith("Rejected"), query_number


@since_protocol(7)
async def test_old_watch_and_export_are_not_taken_for_an_interrupted_report(client, old):
    count = await client.set_on_hand("A", 6, force=True, reason="count")
    sale = await client.ship({"A": 9}, happened=True)
    assert len(await old("changes", count.seq, sale.seq)) == 1
    assert await old("export_levels", count.seq) is None


@since_protocol(7)
async def test_old_watch_resumes_during_a_report(client, old):
    count = await client.set_on_hand("A", 6, force=True, reason="count")
    sale = await client.ship({"A": 9}, happened=True)
    assert await old("begin_report", count.seq) is None
    assert await old("changes", count.seq, sale.seq) == await changes(client, count.seq, sale.seq)


@pytest.mark.parametrize("protocol", [8, 7])
async def test_old_reports_equal_new_ones_once_nothing_is_short(client, old, tmp_path):
    await send_random_commands(client, 400)
    for level in await client.list_levels():
        await client.receive({level.sku: level.shortfall + 1}, location=level.location)
    for dated_by in ("booking", "event"):
        await client.export(tmp_path / "new.csv", what="report", dated_by=dated_by)
        assert await old("report", dated_by) == read_report(tmp_path / "new.csv")


@since_protocol(7)
async def test_old_till_and_checkout_work_at_a_short_level(client, old):
    assert await old("checkout", "reserve", 1, {"A": 2}) is None
    await client.ship({"A": 7}, happened=True)
    assert "InsufficientStock" in await old("checkout", "reserve", 2, {"A": 1})
    for _ in range(2):
        assert await old("checkout", "ship", 1, {"A": 2}) is None
    assert await old("sell_at_till", "1", {"A": 2}) is None
    await client.receive({"A": 10})
    assert await old("sell_at_till", "2", {"A": 1}) is None
    assert await net(client, "A") == await client.available("A", locations=["main"]) == 4


@since_protocol(3)
async def test_old_client_cannot_archive_shortfalls(client, old, tmp_path):
    await client.ship({"C": 3}, happened=True)
    assert "upgrade" in await old("archive", 3)
    assert not (tmp_path / "archive").exists()
    assert (await client.ledger()).archived_to == 0


@pytest.mark.parametrize("protocol", [8, 7])
@pytest.mark.parametrize("log", [None, "postgresql"])
async def test_movement_that_has_happened_waits_for_the_last_upgrade(protocol, release, log):
    too_new = [
        calls.transfer({"C": 1}, "main", "back", happened=True),
        calls.adjust("C", -1, happened=True),
    ]
    if protocol < 8:
        too_new.append(calls.ship({"C": 1}, happened=True))

    async def check_equal_stores():
        assert len({status.state_digest for status in await servers.wait_converged()}) == 1

    async def check_refusal(client):
        for call in too_new:
            with pytest.raises(distinv.VersionMismatch):
                await client.execute([call], timeout=60)
        with pytest.raises(distinv.StaleVersion):  # The stored rejection contains the level.
            await client.set_on_hand("A", 1, if_on_hand=99)
        await check_equal_stores()

    async with AsyncExitStack() as stack:
        url = None
        if log is not None:
            if not is_installed(log):
                pytest.skip(f"{log} is not installed")
            url = (await stack.enter_async_context(log_service(log, nodes=1))).url
        servers = UpgradableServers(release, log=url)
        await stack.enter_async_context(servers)
        client = await stack.enter_async_context(servers.client())
        await client.execute([OPENING])
        for upgraded in servers.servers:
            for server in (servers.servers[0], servers.servers[-1]):
                if log is None:
                    await client.transfer_leadership(server.name, timeout=60)
                await check_refusal(client)
            await upgraded.stop()
            await servers.start_upgraded(upgraded)
            await check_equal_stores()

        async def is_accepted():
            with suppress(distinv.VersionMismatch):  # The others must first hear of the upgrade.
                return await client.execute(too_new, timeout=60)

        await eventually(is_accepted, 90, every_s=0.2)
        assert await net(client, "C") == -len(too_new)
        await check_equal_stores()
