"""When a server checks a doubtful file again, and what it does with the result."""

from contextlib import closing, suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from support.runtime.stopped_server_kit import THREE, Log, names_in, tamper

from distinv import Limits, StorageError, StoreDamaged, calls
from distinv.api.blocking import run_now
from distinv.config import SECOND, Config, Timing
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.data_dir.kept_stores import READS_MAX
from distinv.runtime.migrations.unchecked_stores import verify_older_store
from distinv.runtime.recheck import Rechecks
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots

TIMING = Timing()
REST, IDLE = TIMING.snapshot_rest_us, TIMING.compare_us


class Stop(Exception):
    pass


class Host:
    """A driver and its workers that never suspend. Each sleep runs the next step of a script."""

    def __init__(self, data_dir, machine=None):
        self.data_dir = data_dir
        self.renewing = self.stopping = False
        self.engine = Mock(machine=machine)
        self.engine.node.is_suspect = self.engine.repair.needs_recheck = False
        self.engine.peers.rejoining = None
        self.engine.context.limits = Limits()
        self.engine.repair.on_reopened.side_effect = lambda machine, now: machine.close()
        self.wake, self.log = Mock(), Mock()
        self.copy_store, self.reopen_data = AsyncMock(return_value=Mock()), AsyncMock()
        self.finish_jobs = AsyncMock()
        self.slept, self.jobs, self.script = [], 0, []
        self.during_job = nothing
        config = Config(timing=TIMING)
        plan = SimpleNamespace(data_dir=data_dir, config=config, observer_group=self)
        self.plan = plan
        self.checks = Rechecks(self, self, plan)

    async def sleep(self, duration_us):
        self.slept.append(duration_us)
        if not self.script:
            raise Stop
        self.script.pop(0)()

    async def run(self, work, abandon=False):
        self.jobs += 1
        self.during_job()
        return work()

    run_as_job = run

    def recheck(self, *script):
        self.script = list(script)
        with suppress(Stop):
            run_now(self.checks.recheck_damage(FileSnapshots(self.data_dir, Limits())))

    def set_damaged(self, is_damaged=True):
        self.engine.repair.needs_recheck = is_damaged


def nothing():
    pass


def replace_engine(host):
    host.engine = Mock()


def begin_renewal(host):
    host.renewing = True


@pytest.fixture(scope="module")
def log():
    return Log(calls.put_item("MUG"), calls.receive({"MUG": 1}), voters=THREE)


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.fixture
def marked(log, host):
    """A server whose intact store, which ends at the commit index, is marked as damaged."""
    log.store(host.data_dir / STORE_FILE)
    host.engine.applier.commit = 4
    host.set_damaged()
    return host


def test_pauses_double_up_to_an_hour_and_start_over_after_a_repair(host):
    (host.data_dir / "outvoted").touch()
    host.set_damaged()
    host.recheck(*[nothing] * 12, lambda: host.set_damaged(False), host.set_damaged)
    pauses = [min(REST << number, 3_600 * SECOND) for number in range(13)]
    assert host.slept == [*pauses, IDLE, REST]
    assert host.jobs == 12


@pytest.mark.parametrize("flag", ["renewing", "stopping"])
def test_server_that_renews_or_stops_checks_nothing(host, flag):
    host.set_damaged()
    setattr(host, flag, True)
    host.recheck(nothing)
    assert (host.slept, host.jobs) == ([IDLE, IDLE], 0)


@pytest.mark.slow
def test_intact_store_is_opened_again_once_no_job_uses_it(marked):
    repair = marked.engine.repair
    repair.attach_mock(marked.finish_jobs, "finish_jobs")
    marked.recheck(nothing)
    assert [call[0] for call in repair.mock_calls] == [
        "finish_jobs",
        "give_up_store",
        "on_reopened",
    ]
    marked.wake.assert_called_once()


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["wrong level", "not a store", "outvoted", "repair has begun"])
def test_store_is_left_to_the_repair(marked, reason):
    store = marked.data_dir / STORE_FILE
    if reason == "wrong level":
        tamper(store, "UPDATE levels SET on_hand = 9")
    elif reason == "not a store":
        store.write_bytes(b"damaged" * 100)
    elif reason == "outvoted":
        store.with_name("outvoted").touch()
    else:
        marked.during_job = lambda: marked.set_damaged(False)
    marked.recheck(nothing)
    assert (marked.jobs, marked.engine.repair.mock_calls) == (1, [])


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["ahead of the commit", "not in the log", "outvoted meanwhile"])
def test_intact_store_that_the_cluster_does_not_confirm_stays_closed(marked, reason):
    if reason == "ahead of the commit":
        marked.engine.applier.commit = 3
    elif reason == "not in the log":
        marked.engine.node.log.holds.return_value = False
    else:
        marked.finish_jobs.side_effect = lambda _: (marked.data_dir / "outvoted").touch()
    marked.recheck(nothing)
    marked.engine.repair.on_reopened.assert_not_called()
    with closing(StateMachine(str(marked.data_dir / STORE_FILE))) as unlocked:
        assert unlocked.seq == 2


@pytest.mark.slow
@pytest.mark.parametrize("journal", ["readable", "still damaged", "being archived"])
def test_server_starts_over_only_on_a_journal_that_has_become_readable(log, host, journal):
    log.directory(host.data_dir, stored=3)
    host.engine.peers.rejoining = Mock()
    if journal == "still damaged":
        log.damage(host.data_dir, 4)
    elif journal == "being archived":
        host.during_job = lambda: begin_renewal(host)
    host.recheck(nothing)
    assert host.reopen_data.await_count == host.log.call_count == (journal == "readable")


@pytest.fixture
def older(tmp_path):
    """A server whose store has no checksums."""
    return Host(tmp_path, Log(calls.put_item("MUG"), protocol=3).machine)


def test_older_store_gets_checksums_once_a_copy_has_been_verified(older):
    machine, copy, awaited = older.engine.machine, Mock(), []
    older.copy_store.side_effect = [StorageError("the disk is full"), copy]
    older.script = [lambda: awaited.append(machine.awaits_verification)]
    run_now(verify_older_store(older, older.plan))
    assert (awaited, machine.awaits_verification) == ([True], False)
    assert older.slept == [TIMING.snapshot_rest_ceiling_us]
    assert "the disk is full" in older.log.call_args.args[0]
    copy.close.assert_called_once()


def test_damaged_older_store_never_gets_checksums(older):
    older.copy_store.side_effect = StoreDamaged("a level is wrong")
    run_now(verify_older_store(older, older.plan))
    assert older.engine.machine.awaits_verification


@pytest.mark.parametrize("change", [replace_engine, begin_renewal])
def test_verification_ends_with_its_store(older, change):
    older.copy_store.side_effect = StorageError("the disk is full")
    older.script = [lambda: change(older)]
    run_now(verify_older_store(older, older.plan))
    assert older.copy_store.await_count == 1


@pytest.mark.slow
def test_empty_store_and_store_with_checksums_need_no_verification(log, host):
    for host.engine.machine in log.machine, Log(protocol=3).machine:
        run_now(verify_older_store(host, host.plan))
    host.copy_store.assert_not_awaited()


@pytest.fixture(params=["outdated", "uncompared"])
def keep(request, log, tmp_path):
    """A function that adds a store which awaits its comparison, and returns the store's file."""

    def keep(number=1):
        folder = tmp_path / f"{request.param}-{number:0{16 if request.param == 'outdated' else 8}x}"
        folder.mkdir()
        (folder / "journal-problem").touch()
        log.store(folder / STORE_FILE)
        return folder / STORE_FILE

    return keep


def compare(host, *steps):
    """Run a round of comparisons, and another after each step. Return the unsettled folders."""
    host.script = list(steps)
    with pytest.raises(Stop):
        run_now(host.checks.compare_kept_stores())
    return kept_stores.uncompared_stores(host.data_dir)


def history_without_the_delivery():
    return Log(calls.put_item("MUG"), calls.put_item("CUP")).machine


@pytest.mark.slow
@pytest.mark.parametrize("units", [1, 2])
def test_kept_store_is_settled_when_the_server_has_caught_up(host, keep, units):
    store = keep()
    cluster = Log(calls.put_item("MUG"), voters=THREE)
    host.engine.machine = cluster.machine
    assert compare(host, *[nothing] * READS_MAX) == [store.parent]
    assert compare(host, lambda: cluster.send(calls.receive({"MUG": units}))) == []
    is_contradicted = units == 2
    assert (names_in(host.data_dir) == ["contradicted-1"]) == is_contradicted
    assert host.log.called == is_contradicted


@pytest.mark.slow
def test_kept_store_is_not_settled_while_the_engine_is_replaced(log, host, keep):
    store = keep()
    host.engine.machine = log.machine
    begin_renewal(host)
    assert compare(host, nothing) == [store.parent]


@pytest.mark.slow
@pytest.mark.parametrize("rounds", [1, 2 * READS_MAX])
def test_kept_store_is_compared_when_a_read_error_has_passed(host, keep, rounds):
    store = keep()
    intact = store.read_bytes()
    store.write_bytes(b"x" * len(intact))
    host.engine.machine = history_without_the_delivery()
    compare(host, *[nothing] * rounds, lambda: store.write_bytes(intact), *[nothing] * rounds)
    assert names_in(host.data_dir) == ["contradicted-1"]


@pytest.mark.slow
def test_kept_stores_with_lasting_damage_are_logged_and_bounded(host, keep):
    for number in range(5):
        keep(number).write_bytes(b"unreadable" * 100)
    compare(host, *[nothing] * (2 * READS_MAX))
    assert len(names_in(host.data_dir)) == 2
    assert host.log.call_count == 5
    assert "cannot compare an earlier store" in host.log.call_args.args[0]


@pytest.mark.slow
def test_kept_store_does_not_inherit_the_verdict_on_an_earlier_one(log, host):
    def keep_store_of(history):
        history.store(host.data_dir / STORE_FILE)
        kept_stores.keep_uncompared(host.data_dir / STORE_FILE)

    host.engine.machine = log.machine
    keep_store_of(log)
    compare(host, lambda: keep_store_of(Log(calls.put_item("CUP"))))
    assert kept_stores.contradicted_stores(host.data_dir)
