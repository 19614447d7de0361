"""Real clients and state machines of earlier releases, together with the current release."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import anyio
import msgspec
import pytest
from any_release_machine import observe
from anyio.streams.buffered import BufferedByteReceiveStream
from released import COMMITS, RELEASES, extract
from support.checked_store import DAY_US
from support.random_commands import OPENING, RandomCommands
from support.sweeps import sweep

import distinv
from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.calls import together
from distinv.api.memos import list_with_memos, set_memo
from distinv.entry import Ballot, Entry, EntryKind, make_entry
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.inventory.protocol.outcomes import Accepted, decode_outcome
from distinv.model import EPOCH
from distinv.testing import processes
from distinv.testing.processes import ServerProcesses
from distinv.wire.batch import ClusterSettings, OpenCommand, SessionCommand, encode_batch
from distinv.wire.versions import Since

pytestmark = pytest.mark.slow

HERE = Path(__file__).parent
NEW_OPERATIONS = [
    OPENING,
    calls.ship({"A": 8}, locations=["main", "back"], keep=1),
    calls.reverse(2, {"A": 1}, location="back"),
    calls.reverse(2, {"A": 1}, restock=False),
    calls.reserve({"B": 8}, locations=["main", "back"], commit=True),
    set_memo(1, b"committed"),
    calls.amend(1, {"A": 1, "B": 7}),
    calls.fulfill(1, {"B": 2}),
    calls.release(1, {"B": 1}),
    calls.backorder({"A": 2, "C": 2}),
    set_memo(2, b"waiting"),
    calls.receive({"A": 1, "C": 3}),
    calls.amend(2, {"C": 1}),
    calls.commit(2),
    calls.open_count(),
    calls.record_count(1, {"A": 2, "B": 9}),
    calls.record_count(1, {"A": 2}, add=True),
    calls.remove_from_count(1, ["B"]),
    calls.receive({"A": 1}, occurred_at=EPOCH),
    calls.apply_count(1),
    calls.purchase({"A": 2}, occurred_at=EPOCH),
    calls.purchase({"A": 1}, occurred_at=EPOCH, late="apply"),
    calls.put_item("A", barcodes=["036000291452"]),
    calls.purchase({"A": 9, "B": 20}, happened=True),
    calls.release(1),
    calls.receive({"A": 20}),
]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(params=["today", *COMMITS])
def release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory that contains the package of a release."""
    if request.param == "today":
        return Path(distinv.__file__).parents[1]
    return extract(request.param, tmp_path_factory)


@pytest.mark.anyio
async def test_old_client_computes_correct_stock_with_a_newer_server(release: Path) -> None:
    async with ServerProcesses(1, program=(str(HERE / "later_server.py"),)) as servers:
        arguments = servers.cluster, str(servers.servers[0].place.bind)
        with anyio.fail_after(120):
            client = await anyio.run_process(
                [sys.executable, HERE / "any_release_client.py", *arguments],
                env={"PYTHONPATH": str(release)},
                check=False,
            )
    assert client.returncode == 0, client.stderr.decode()
    assert Path(client.stdout.decode().strip()).is_relative_to(release)


@pytest.mark.anyio
@pytest.mark.parametrize("release", COMMITS[1:], indirect=True)
async def test_old_live_stock_stays_correct_while_new_operations_run(
    release: Path, quick_program: tuple[str, str]
) -> None:
    commands, seq = RandomCommands(seed=1, protocol=9), 0
    async with ServerProcesses(1, program=quick_program) as servers, servers.client() as inventory:
        script = HERE / "any_release_watcher.py", servers.cluster, servers.servers[0].place.bind
        async with await anyio.open_process(
            [sys.executable, *map(str, script)], env={"PYTHONPATH": str(release)}, stderr=None
        ) as watcher:
            output = BufferedByteReceiveStream(watcher.stdout)
            assert await output.receive_until(b"\n", 10) == b"ready"
            for step in range(len(NEW_OPERATIONS) + 40):
                if step < len(NEW_OPERATIONS):
                    seq = (await inventory.execute([NEW_OPERATIONS[step]])).seq
                else:
                    with suppress(distinv.Rejected, distinv.NotFound, distinv.InvalidRequest):
                        call = commands.draw(seq, time.time_ns() // 1_000)
                        commands.saw(outcome := await backend_of(inventory).send(call, None))
                        seq = max(seq, outcome.seq)
                await watcher.stdin.send(b"%d\n" % seq)
                assert json.loads(await output.receive_until(b"\n", 10_000)) == {
                    f"{each.sku} {each.location}": [each.on_hand, each.committed, each.available]
                    for each in await inventory.list_levels()
                    if each.on_hand
                }
            await watcher.stdin.aclose()
            assert await watcher.wait() == 0


@pytest.mark.anyio
@pytest.mark.parametrize("release", [RELEASES[3], RELEASES[4]], indirect=True)
async def test_dated_file_is_imported_into_an_old_server(
    release: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    environment = processes._environment() | {"PYTHONPATH": str(release)}
    monkeypatch.setattr(processes, "_environment", lambda: environment)
    path = tmp_path / "file.csv"
    old = ServerProcesses(1, program=("-P", "-m", "distinv"))
    async with old as servers, servers.client() as client:
        await client.put_item("MUG")
        for kind in "set", "receive", "orders":
            path.write_text(f"reference,sku,quantity,Date\n{kind},MUG,5,2020-03-02 08:00\n")
            assert (await client.import_file(path, kind=kind)).applied == 1


@pytest.mark.anyio
@pytest.mark.parametrize("release", [RELEASES[3]], indirect=True)
async def test_rolling_upgrade_without_the_option_keeps_a_limit(
    release: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    today, option = processes._environment(), f"--limit=keys_kept_us={10**13}"
    monkeypatch.setattr(processes, "_environment", lambda: today | {"PYTHONPATH": str(release)})
    old = ServerProcesses(3, program=("-P", "-m", "distinv"), arguments=[option])
    async with old as servers, servers.client() as client:
        await client.put_item("MUG")
        with pytest.raises(distinv.InvalidRequest, match="Upgrade all servers first"):
            await client.limits()
        for server in servers.servers:
            await servers.wait_converged()
            await server.stop()
            server._env = today
            server._command = tuple(each for each in server._command if each != option)
            await server.start()
            await client.receive({"MUG": 1})
        assert (await client.limits(counts_max=7))["keys_kept_us"] == 10**13
        await servers.wait_converged()


@pytest.mark.anyio
@pytest.mark.parametrize("release", sweep(COMMITS[::-1], default=1), indirect=True)
@pytest.mark.parametrize("numbers", sweep([(4, 1, 3), (3, 1, 3), (3, 2, 3), (4, 1, 4)], default=1))
@pytest.mark.sampled
async def test_blank_servers_of_two_releases_form_one_cluster(
    release: Path, numbers: tuple[int, int, int]
) -> None:
    count, old, expect = numbers

    class Mixed(ServerProcesses):
        async def _launch(self) -> None:
            for server in self.servers[:old]:
                server._env = processes._environment() | {"PYTHONPATH": str(release)}
            await super()._launch()

    mixed = Mixed(count, expect=expect, program=("-P", "-m", "distinv"))
    async with mixed as servers, servers.client() as client:
        await client.put_item("MUG")
        assert [each.seq for each in await servers.wait_converged()] == [1] * count
        assert not any("another cluster" in server.log for server in servers.servers)


@pytest.mark.anyio
@pytest.mark.parametrize("release", [RELEASES[2], RELEASES[3], RELEASES[6]], indirect=True)
async def test_old_server_lacks_memos_and_sellable(
    release: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    environment = processes._environment() | {"PYTHONPATH": str(release)}
    monkeypatch.setattr(processes, "_environment", lambda: environment)
    old = ServerProcesses(1, program=("-P", "-m", "distinv"))
    async with old as servers, servers.client() as client:
        await client.execute([calls.put_item("MUG"), calls.receive({"MUG": 2})])
        cart = await client.reserve({"MUG": 1})
        with pytest.raises(distinv.VersionMismatch):
            await client.execute([calls.commit(cart), set_memo(None, b"memo")])
        with pytest.raises(distinv.VersionMismatch):
            await client.sellable(["MUG"])
        assert list(await backend_of(client).query(list_with_memos())) == [(cart, b"")]
        await client.commit(cart)


_SHIP_ORDER = """
import sys
from distinv.sync import InventoryClient

with InventoryClient(sys.argv[1], servers=[sys.argv[2]]) as client:
    assert client.get_reservation(1).state == "committed"
    for _ in range(2):
        assert client.fulfill(1, idempotency_key="parcel").state == "fulfilled"
    assert client.resolve("parcel").reservations[0].id == 1
"""


@pytest.mark.anyio
@pytest.mark.parametrize("release", [RELEASES[2], RELEASES[3], RELEASES[6]], indirect=True)
async def test_old_client_ships_a_reservation_with_a_memo(
    release: Path, quick_program: tuple[str, str]
) -> None:
    async with ServerProcesses(1, program=quick_program) as servers, servers.client() as client:
        await client.execute([OPENING, calls.reserve({"A": 1}, commit=True), set_memo(1, b"memo")])
        arguments = servers.cluster, str(servers.servers[0].place.bind)
        await anyio.run_process(
            [sys.executable, "-P", "-c", _SHIP_ORDER, *arguments],
            env={"PYTHONPATH": str(release)},
            stderr=None,
        )
        (shipped,) = await backend_of(client).query(list_with_memos("fulfilled"))
        assert shipped.memo == b"memo"


def random_log(seed: int, protocol: int) -> list[Entry]:
    """Return a log of the operations that a protocol has, with their rejections."""
    machine, commands, entries = StateMachine(), RandomCommands(seed, protocol), []

    def append(
        *batch: ClusterSettings | OpenCommand | SessionCommand, after_us: int = 100_000_000
    ) -> Applied:
        time_us = (machine.time_us or 1_700_000_000_000_000) + after_us
        payload = encode_batch(list(batch))
        entries.append(
            make_entry(machine.position, Ballot(1, 7), time_us, EntryKind.COMMANDS, payload)
        )
        return machine.apply(entries[-1])[0]

    session = append(*[ClusterSettings(protocol)] * (protocol > 1), OpenCommand(1, "till")).session
    for number in range(1, 300):
        call = commands.draw(machine.seq, machine.time_us) if number > 1 else OPENING
        applied = append(SessionCommand(session, number, max(0, number - 5), call.encode()))
        if isinstance(outcome := decode_outcome(applied.result), Accepted):
            commands.saw(outcome)
    if protocol >= Since.INDEXES:
        last = machine.last_record(20)
        archive = together([Archive(last.seq, fingerprint(last), 0, step_lines=5_000)], None)
        session = append(OpenCommand(2, "office"), after_us=30 * DAY_US).session
        append(SessionCommand(session, 1, 0, archive.encode()))
        append(OpenCommand(3, "office"))
        assert machine.horizon.has_opening
    machine.close()
    return entries


@pytest.mark.parametrize("seed", range(10))
def test_old_servers_store_the_same_bytes_under_their_protocols(
    seed: int, tmp_path_factory: pytest.TempPathFactory
) -> None:
    logs = [random_log(seed, protocol) for protocol in RELEASES]
    today = [observe(entries) for entries in logs]
    for newest, commit in [*RELEASES.items()][1:]:
        old = subprocess.run(
            [sys.executable, HERE / "any_release_machine.py"],
            input=msgspec.msgpack.encode(logs[:newest]),
            env={"PYTHONPATH": str(extract(commit, tmp_path_factory))},
            stdout=subprocess.PIPE,
            check=True,
        )
        assert msgspec.msgpack.decode(old.stdout) == today[:newest], commit
