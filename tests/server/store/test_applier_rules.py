"""Where a batch of entries ends, whom the applier tells of it, and how it changes machines."""

import pytest
from attrs import evolve
from support.server.store_kit import (
    BALLOT,
    LIMITS,
    START,
    TIMING,
    VOTERS,
    Copy,
    FakeMachine,
    Rig,
    head,
)

from distinv.config import SECOND
from distinv.core.events import EntryApplied, Installed
from distinv.entry import Ballot
from distinv.storage.api import BaseRecord
from distinv.wire.batch import ChosenPlugins, ClusterSettings
from distinv.wire.messages import SAMPLES_MAX
from distinv.wire.shared_limits import encode_limits

SHORT_SKUS = ClusterSettings(4, encode_limits(evolve(LIMITS, sku_chars=64)))
WAITERS = {
    "results": lambda rig: setattr(rig.clients, "pending", 1),
    "reads": lambda rig: setattr(rig.clients.reads, "linearizable", ["read"]),
    "reads behind": lambda rig: setattr(rig.clients.reads, "behind", ["read"]),
    "watchers": lambda rig: setattr(rig.watchers, "waiting", ["watch"]),
    "commit_checks": lambda rig: setattr(rig.control.commits, "waiting", ["check"]),
}


@pytest.fixture
def rig():
    """A server with ten committed entries to apply."""
    rig = Rig()
    rig.commit(30)
    return rig


def batches(rig, most=100):
    sizes = []
    while rig.applier.waiting:
        sizes.append(rig.applier.apply_next(START, most))
    return sizes


def test_entries_wait_only_while_the_store_is_behind_the_commit_index():
    rig = Rig()
    assert not rig.applier.waiting
    rig.commit(20)
    assert not rig.applier.waiting
    rig.applier.resume()
    assert not rig.applier.waiting
    rig.commit(21)
    assert batches(rig) == [1]


def test_backlog_is_applied_in_batches_of_the_requested_size(rig):
    assert batches(rig, most=4) == [4, 4, 2]
    assert rig.events == [EntryApplied(24), EntryApplied(28), EntryApplied(30)]
    assert rig.calls == []


@pytest.mark.parametrize(("payload_bytes", "sizes"), [(1_024, [4, 4, 2]), (1_023, [5, 5])])
def test_batch_ends_at_four_kilobytes(payload_bytes, sizes):
    rig = Rig(payload_bytes=payload_bytes)
    rig.commit(30)
    assert batches(rig) == sizes


def test_batch_ends_with_an_entry_that_is_not_routine(rig):
    rig.machine.changes[23] = {"was_routine": False}
    assert batches(rig) == [3, 7]


def test_evicted_entries_are_read_from_the_journal(rig):
    rig.log.evict_bodies(25)
    assert batches(rig) == [10]


def test_waiting_clients_get_the_results_of_every_entry(rig):
    rig.clients.pending = 1
    assert batches(rig) == [1] * 10
    assert rig.called("results") == [([index],) for index in range(21, 31)]


def test_handler_hears_of_each_entry_while_the_log_has_commands_of_departed_clients(rig):
    rig.clients.in_log = 1
    assert batches(rig) == [1] * 10
    assert rig.called("results") == [([],)] * 10


def test_pending_revocation_is_checked_after_every_entry(rig):
    rig.control.admin.pending_revocations = ["till"]
    assert batches(rig) == [1] * 10
    assert rig.calls == [("revocations",)] * 10


def test_node_learns_at_once_of_the_first_client_data(rig):
    rig.node.has_client_data = rig.machine.has_client_data = False
    rig.machine.changes[22] = {"has_client_data": True}
    assert (rig.applier.apply_next(START, 100), rig.calls) == (1, [])
    assert (rig.applier.apply_next(START, 100), rig.calls) == (1, [("mark_used",)])


@pytest.mark.parametrize("waiter", WAITERS)
def test_waiter_ends_the_deferral_and_is_woken_by_the_next_entry(rig, waiter):
    batches(rig)
    rig.append()
    rig.commit(31)
    assert rig.applier.defers(START)
    WAITERS[waiter](rig)
    assert not rig.applier.defers(START)
    batches(rig)
    assert [call[0] for call in rig.calls] == waiter.split()[:1]


def test_follower_defers_from_its_last_expected_reader_until_one_heartbeat_has_passed(rig):
    batches(rig)
    rig.applier.has_readers_until = START + 1
    end = START + TIMING.heartbeat_us
    times = (START, START + 1, end - 1, end)
    assert [rig.applier.defers(now) for now in times] == [False, True, True, False]


def test_neither_a_leader_nor_a_follower_without_one_defers(rig):
    batches(rig)
    rig.node.leader = None
    assert not rig.applier.defers(START)
    rig.lead()
    rig.node.leader = 1
    assert not rig.applier.defers(START)


def test_backlog_that_has_been_started_is_not_deferred(rig):
    batches(rig)
    rig.append(2)
    rig.commit(32)
    rig.applier.apply_next(START, 1)
    assert not rig.applier.defers(START)


def test_deferral_ends_at_twelve_kilobytes():
    rig = Rig(payload_bytes=1_024)
    rig.commit(30)
    batches(rig)
    rig.append(11)
    assert rig.applier.defers(START)
    rig.append()
    assert not rig.applier.defers(START)


def test_checkpoint_is_requested_once_enough_has_been_applied(rig):
    rig.run_jobs(START)
    rig.machine.changes[22] = {"checkpoint_due": True}
    rig.applier.apply_next(START, 1)
    assert not rig.maintenance.has_work
    rig.applier.apply_next(START, 1)
    assert rig.maintenance.has_work


# --- settings in the log ------------------------------------------------------------------------


def test_recorded_limits_are_followed_from_the_start():
    rig = Rig(machine={"cluster_settings": SHORT_SKUS})
    assert rig.node.limit_options.wanted.sku_chars == 64


def test_limit_set_by_a_command_overrides_the_servers_option():
    rig = Rig(limits=evolve(LIMITS, sku_chars=99))
    rig.commit(30)
    rig.machine.changes[21] = {"cluster_settings": SHORT_SKUS}
    rig.machine.changes[22] = {"chosen_limits": SHORT_SKUS.limits}
    rig.applier.apply_next(START, 1)
    assert rig.node.limit_options.wanted.sku_chars == 99
    rig.applier.apply_next(START, 1)
    assert rig.node.limit_options.wanted.sku_chars == 64


def test_dropped_key_is_enforced(rig):
    rig.machine.changes[30] = {"dropped_keys": (b"old",)}
    batches(rig)
    assert rig.calls == [("keys", (b"old",))]


@pytest.mark.parametrize("is_switch", [False, True])
def test_switch_is_confirmed_only_if_the_plugins_have_changed(rig, is_switch):
    plugins = ChosenPlugins(election="other") if is_switch else ChosenPlugins()
    rig.machine.changes[30] = {"plugins": plugins}
    batches(rig)
    assert rig.calls == [("switches",)] * is_switch + [("plugins", plugins, START)]


# --- samples ------------------------------------------------------------------------------------


def test_log_without_time_is_sampled_every_64_entries():
    rig = Rig(payload_bytes=1)
    rig.append(100, time_us=0)
    rig.commit(130)
    assert batches(rig) == [44, 64, 2]
    assert len(rig.applier.comparison.samples) == 2


@pytest.mark.parametrize(("spare_us", "samples"), [(1, 1), (0, 0)])
def test_entry_is_not_sampled_if_later_samples_would_displace_it(spare_us, samples):
    rig = Rig()
    rig.append(time_us=2 * SECOND)
    rig.append(time_us=2 * SECOND + SAMPLES_MAX * TIMING.compare_us - spare_us)
    rig.commit(31)
    batches(rig)
    assert len(rig.applier.comparison.samples) == samples


# --- rejections for damage ----------------------------------------------------------------------


@pytest.mark.parametrize(
    "obstacle", [None, "follower", "voters", "withdrawn", "earlier ballot", "new follower", "peer"]
)
def test_only_the_sole_voter_may_reject_its_own_new_entry_for_damage(rig, obstacle):
    if obstacle != "follower":
        rig.lead(Ballot(2, 1) if obstacle == "earlier ballot" else BALLOT)
    rig.node.voters = (1, 2) if obstacle == "voters" else (1,)
    rig.node.withdrawn = obstacle == "withdrawn"
    if obstacle == "new follower":
        rig.node.role.followers = [2]
    rig.applier.alone_with = None if obstacle == "peer" else 0
    assert batches(rig) == ([10] if obstacle else [1] * 10)
    assert rig.machine.options[21]["reject_damaged"] is (obstacle is None)


def test_nothing_is_applied_after_a_rejection_for_damage_until_its_entry_is_purged(rig):
    rig.lead()
    rig.applier.alone_with = 0
    rig.machine.changes[22] = {"damage_rejections": 1}
    assert batches(rig) == [1, 1]
    assert rig.maintenance.purge_index == 22
    rig.commit(30)
    assert not rig.applier.waiting
    rig.applier.resume()
    assert not rig.applier.waiting
    rig.log.compact(rig.log.base_at(22))
    rig.applier.resume()
    assert sum(batches(rig)) == 8


# --- another machine ----------------------------------------------------------------------------


@pytest.mark.parametrize("how", ["reopened", "installed"])
def test_server_follows_the_new_machine_and_forgets_the_old_one(rig, how):
    batches(rig)
    rig.run_jobs(START)
    copy, plugins = Copy(head(30)), ChosenPlugins(election="other")
    rig.maintenance.sender.made(copy, START)
    rig.applier.comparison.sample(rig.machine)
    machine = FakeMachine(
        rig.log.position(25), cluster_settings=SHORT_SKUS, dropped_keys=(b"old",), plugins=plugins
    )
    if how == "reopened":
        rig.applier.on_reopened(machine, START)
    else:
        rig.applier.on_installed(machine, head(25), START)
    assert rig.machine is machine
    assert rig.events[-1] == EntryApplied(25)
    assert rig.node.limit_options.wanted.sku_chars == 64
    assert rig.called("keys") == [((b"old",),)]
    assert rig.called("plugins") == [(plugins, START)]
    assert rig.called("clients_installed") == [()]
    assert (rig.applier.comparison.samples, copy.closed) == ({}, True)
    assert rig.maintenance.has_work
    assert batches(rig) == [5]


@pytest.mark.parametrize("index", [30, 31])
def test_log_restarts_only_at_a_snapshot_that_is_ahead_of_the_commit_index(rig, index):
    snapshot = head(index)
    rig.maintenance.want(2, START)
    rig.applier.on_installed(FakeMachine(snapshot.position), snapshot, START)
    base = BaseRecord(snapshot.position, SECOND, 1, BALLOT, VOTERS)
    assert rig.events == [Installed(base, True) if index == 31 else EntryApplied(30)]
    assert (rig.applier.commit, rig.applier.waiting) == (index, False)
    assert rig.called("watchers") == [()]
    assert rig.fetch.source is None
