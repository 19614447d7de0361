"""A rejoin, a repair, a dissolution and a removal survive an interruption at every file operation.

Each recovery runs once, while the directories of all three servers are copied after every change
to the victim's files. The servers then restart from each copy, as if all had been killed.
"""

import fnmatch
import os
import shutil
from collections.abc import Awaitable, Callable
from contextlib import contextmanager
from itertools import pairwise
from typing import NamedTuple

import anyio
import pytest
from attrs import evolve
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import eventually
from support.runtime.interruption_kit import Interruption, read_tree, recording, write_tree
from support.runtime.journal_damage import damage
from support.runtime.store_repair_kit import change_level, is_repaired
from support.virtual_time import run_without_threads

from distinv.config import SECOND
from distinv.runtime.data_dir.kept_stores import uncompared_stores
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.cluster import quick
from distinv.wire.key_file import new_key

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time, monkeypatch):
    run_without_threads(monkeypatch)
    return virtual_time


KEY = new_key()
KEY_FILE = "shop.key"
CONFIG = evolve(
    with_timing(
        quick(),
        autopilot_us=20_000,
        promote_after_us=40_000,
        beacon_us=100_000,
        beacon_unjoined_us=20_000,
        compact_us=100_000,
        snapshot_rest_us=200_000,
    ),
    limits=evolve(quick().limits, log_keep_entries=4),
)
ALONE_S = 10 * CONFIG.timing.discovery_window_us / SECOND
POLL_S = 0.05  # A status costs more than the work of an idle server between two polls.
DELIVERIES = 8
FOREIGN_FILES = (
    "lost+found/#1234",
    "store.sqlite3.bak",
    "snapshot-20260101.sqlite3",
    "damaged-3/store.sqlite3",
    "outdated-stock/store.sqlite3",
    "journal/lost+found/#5678",
    "journal/0000000001.segment.bak",
)


class VictimCluster:
    """Three servers with equal names. Server 0 is the victim, and keeps the key with its data."""

    def __init__(self, root):
        self.root = root
        self.directory = root / "node-0"
        self._cluster = FileCluster(root, config=CONFIG, server_name="distinv")

    def victim(self, expect=1):
        """Return the victim, by default with the setting that founds a cluster most readily."""
        return self._cluster.server(0, key=self.directory / KEY_FILE, expect=expect)

    def others(self, expect=3):
        return [self._cluster.server(number, key=KEY, expect=expect) for number in (1, 2)]

    def client(self):
        return self._cluster.client(key=KEY)


class Stage(VictimCluster):
    """The shop in which a recovery is recorded."""

    def __init__(self, root):
        super().__init__(root)
        self.foreign = {}
        self.cluster_id = 0
        self.unused_cluster_id = None
        self.former_ids = ()
        self.stock = 0
        self.interruptions: list[Interruption] = []
        self.add_foreign(KEY_FILE, KEY)
        for name in FOREIGN_FILES:
            self.add_foreign(name)

    def add_foreign(self, name, content=b"the operator's"):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        path.chmod(0o600)
        self.foreign[name] = read_tree(self.directory)[name]

    async def deliver(self, servers):
        """Deliver stock, until no server has the earlier part of the log."""
        begin = max(server.status().last_index for server in servers)
        async with self.client() as client:
            await client.put_item("MUG")
            for _ in range(DELIVERIES):
                await client.receive({"MUG": 1})
                self.stock += 1
        await eventually(lambda: all(each._engine.node.log.base.index > begin for each in servers))
        self.cluster_id = servers[0].status().cluster_id

    async def found_cluster(self):
        async with running(self.victim(expect=3), *self.others()) as servers:
            await self.deliver(servers)

    async def leave_victim_behind(self, expect=3):
        """Deliver stock without the victim, which then needs a snapshot."""
        async with running(*self.others(expect)) as others:
            await self.deliver(others)

    @contextmanager
    def record(self):
        with recording(self.root, self.directory) as self.interruptions:
            yield


def has_full_strength(servers, cluster_id):
    """Return whether all servers vote in that cluster, and have the same intact data."""
    statuses = [server.status() for server in servers]
    ids = {status.node for status in statuses}
    return len({(status.applied, status.state_digest) for status in statuses}) == 1 and all(
        status.cluster_id == cluster_id
        and status.role in ("leader", "follower")
        and {server.node for server in status.servers if server.votes} == ids
        and not status.store_problem
        for status in statuses
    )


# --- the recoveries ---------------------------------------------------------------------------


async def run_until_rejoined(stage, others):
    """Run the victim until it has a vote and has released its archive. Return that archive."""
    async with stage.victim() as victim:
        await eventually(lambda: has_full_strength([victim, *others], stage.cluster_id))
        await eventually(lambda: not uncompared_stores(stage.directory))
        stage.former_ids = victim.status().former_ids
    return stage.directory / f"outdated-{stage.former_ids[-1]:016x}"


async def rejoin(stage):
    """Lose the journal for the second time, so that the earlier archives are deleted."""
    await stage.found_cluster()
    damage(stage.directory, "last write")
    async with running(*stage.others()) as others:
        earlier = await run_until_rejoined(stage, others)
    # Release 0.5 also archived damaged stores and the operator's files.
    oldest = shutil.copytree(earlier, stage.directory / f"outdated-{7:016x}")
    for name in ("notes.txt", "journal/notes.txt", "damaged-1/notes.txt"):
        stage.add_foreign(f"{oldest.name}/{name}")
    shutil.copy(oldest / STORE_FILE, oldest / "damaged-1")
    await stage.leave_victim_behind()
    damage(stage.directory, "last write")
    async with running(*stage.others()) as others:
        with stage.record():
            await run_until_rejoined(stage, others)
    assert not earlier.exists()
    assert not [*oldest.rglob(STORE_FILE)]


def add_damaged_stores(stage):
    for folder in ("damaged-1", "damaged-2"):
        stage.add_foreign(f"{folder}/notes.txt")
        for name in (STORE_FILE, f"{STORE_FILE}-wal"):
            (stage.directory / folder / name).write_bytes(b"earlier")


async def repair_at_startup(stage):
    add_damaged_stores(stage)
    async with running(*stage.others()) as others:
        with stage.record():
            async with stage.victim() as victim:
                await eventually(lambda: is_repaired(victim))
                await eventually(lambda: has_full_strength([victim, *others], stage.cluster_id))


async def repair_of_changed_row(stage):
    await stage.found_cluster()
    change_level(stage.directory / STORE_FILE)
    await repair_at_startup(stage)


async def repair_of_unreadable_store(stage):
    """Replace a store that cannot be compared with the snapshot, and must be kept."""
    await stage.found_cluster()
    os.truncate(stage.directory / STORE_FILE, 8192)
    await stage.leave_victim_behind()
    await repair_at_startup(stage)


async def repair_of_outvoted_store(stage):
    """Replace the store of a running server, whose damage only the majority can prove."""
    await stage.found_cluster()
    add_damaged_stores(stage)
    async with running(*stage.others()) as others, running(stage.victim()) as (victim,):
        victim._engine.machine._tables.level("MUG", "main").on_hand += 64
        async with stage.client() as client:
            await client.receive({"MUG": 1})
            stage.stock += 1
            with stage.record():
                await eventually(lambda: is_repaired(victim))
                await eventually(lambda: has_full_strength([victim, *others], stage.cluster_id))


async def dissolution(stage):
    """Dissolve the victim's unused cluster, and join that of the other two servers."""
    async with running(stage.victim()) as (victim,):
        stage.unused_cluster_id = victim.status().cluster_id
    add_damaged_stores(stage)
    await stage.leave_victim_behind(expect=2)
    async with running(*stage.others()) as others:
        with stage.record():
            async with stage.victim() as victim:
                await eventually(lambda: has_full_strength([victim, *others], stage.cluster_id))


class Recovery(NamedTuple):
    run: Callable[[Stage], Awaitable[None]]
    states_min: int
    steps: tuple[str, ...]
    """Patterns of the paths that the recovery must create, which show that it was all recorded."""


INSTALLATION = ("incoming.head", "store.sqlite3-install")
ARCHIVING = ("archive.new", "*ing-*/store.sqlite3", "journal/next.unfinished")
REJOIN = Recovery(rejoin, 80, (*ARCHIVING, *INSTALLATION, "outdated-*/released"))
RECOVERIES = [
    REJOIN,
    Recovery(repair_of_changed_row, 35, INSTALLATION),
    Recovery(repair_of_unreadable_store, 35, (*INSTALLATION, "uncompared-*")),
    Recovery(repair_of_outvoted_store, 35, (*INSTALLATION, "outvoted")),
    Recovery(dissolution, 70, (*ARCHIVING, *INSTALLATION, "dissolved-*")),
]


def first_state_with_new(pattern, interruptions):
    for number, (before, after) in enumerate(pairwise(interruptions), start=1):
        if fnmatch.filter(after.tree.keys() - before.tree.keys(), f"node-0/{pattern}"):
            return number
    pytest.fail(f"the recovery has not created {pattern}")


# --- the restarts -----------------------------------------------------------------------------


def files_among(names, directory):
    tree = read_tree(directory)
    return {name: tree.get(name) for name in names}


async def check_restart_alone(shop, stage):
    allowed = {0, stage.cluster_id}
    if not [*shop.directory.glob("dissolv*")]:
        allowed.add(stage.unused_cluster_id)
    async with shop.victim() as victim:
        await anyio.sleep(ALONE_S)
        cluster_id = victim.status().cluster_id
        assert cluster_id in allowed, "the server has founded a cluster"
        assert not victim.is_leader or cluster_id == stage.unused_cluster_id


async def check_restart_with_others(shop, stage):
    first, second = shop.others()
    async with shop.victim() as victim, first, second, shop.client() as client:
        servers = [victim, first, second]
        await eventually(lambda: has_full_strength(servers, stage.cluster_id), every_s=POLL_S)
        assert await client.available("MUG") == stage.stock
        await client.ship({"MUG": stage.stock})
        await eventually(lambda: has_full_strength(servers, stage.cluster_id), every_s=POLL_S)
        assert victim.status().former_ids == stage.former_ids, "the interruption has cost an id"
        assert not victim.status().put_back_us, "no disk has been rolled back"
    # A second cluster that has come and gone would have left an archive.
    dissolved = {int(path.name.split("-")[1], 16) for path in shop.root.glob("*/dissolved-*")}
    assert dissolved == {stage.unused_cluster_id} - {None}
    for pattern in ("contradicted-*", "archive.new", "*ing-*", "*-install", "outvoted"):
        assert not [*shop.root.glob(f"*/{pattern}")]


async def check_interruption(stage, number):
    operation, tree = stage.interruptions[number]
    shop = VictimCluster(stage.root.with_name(f"restart-{number}"))
    try:
        assert {name: tree.get(f"node-0/{name}") for name in stage.foreign} == stage.foreign
        write_tree(shop.root, tree)
        foreign = files_among(stage.foreign, shop.directory)
        for check_restart in (check_restart_alone, check_restart_with_others):
            await check_restart(shop, stage)
            assert files_among(stage.foreign, shop.directory) == foreign
    except Exception as error:
        error.add_note(f"interrupted in state {number}, after {operation}; see {shop.root}")
        raise
    shutil.rmtree(shop.root)


@pytest.mark.slow
async def test_rejoin_survives_an_interruption_at_each_main_step(tmp_path):
    stage = Stage(tmp_path / "recorded")
    await REJOIN.run(stage)
    for step in REJOIN.steps:
        await check_interruption(stage, first_state_with_new(step, stage.interruptions))


@pytest.mark.slow
@pytest.mark.parametrize("recovery", RECOVERIES, ids=lambda recovery: recovery.run.__name__)
@pytest.mark.sampled
async def test_recovery_survives_an_interruption_at_every_file_operation(tmp_path, recovery):
    stage = Stage(tmp_path / "recorded")
    await recovery.run(stage)
    assert len(stage.interruptions) >= recovery.states_min
    for step in recovery.steps:
        first_state_with_new(step, stage.interruptions)
    for number in range(len(stage.interruptions)):
        await check_interruption(stage, number)


@pytest.mark.slow
async def test_removal_survives_an_interruption_at_every_file_operation(tmp_path):
    """The victim saves its addresses, is removed, and is promoted again."""
    stage = Stage(tmp_path / "recorded")
    await stage.found_cluster()
    (stage.directory / "server-addresses").unlink()
    async with running(*stage.others()), stage.client() as client:
        with stage.record():
            async with running(stage.victim()) as (victim,):
                await client.remove_server(victim.node_id, confirmed=True)
                confirmed = len(stage.interruptions) - 1
                await client.promote_server(victim.node_id)
                await eventually(lambda: not (stage.directory / "never-vote").exists())
    for step in ("server-addresses.new", "never-vote.new"):
        first_state_with_new(step, stage.interruptions)
    for number, (_, tree) in enumerate(stage.interruptions):
        shop = VictimCluster(tmp_path / f"restart-{number}")
        write_tree(shop.root, tree)
        await check_restart_after_removal(shop, stage, is_removed=number == confirmed)
        shutil.rmtree(shop.root)


async def check_restart_after_removal(shop, stage, *, is_removed):
    async with running(shop.victim(), *shop.others()) as servers, shop.client() as client:
        victim = servers[0]
        if is_removed:
            await anyio.sleep(ALONE_S)
            assert victim.status().role == "learner"
        await client.promote_server(victim.node_id)
        await eventually(lambda: has_full_strength(servers, stage.cluster_id), every_s=POLL_S)
        await eventually(lambda: not (shop.directory / "never-vote").exists())
