"""The conclusions that a repair draws from the reports of the other servers."""

import pytest

from distinv.server.store.comparison import Comparison
from distinv.server.store.survey import Survey
from distinv.wire.messages import ServerInfo, StoreReport


def server(node, *, role="follower", votes=True, index=100):
    return ServerInfo(node, f"s{node}", None, role, index, votes)


def report(*samples, applied=100, suspect=False, withdrawn=False, abstains=False):
    return StoreReport(applied, samples, suspect, withdrawn, b"", abstains)


def survey(servers, recent=None, *, old=None, has_voters=True):
    recent = recent or {}
    by_id = {info.node: info for info in servers}
    return Survey(by_id, (old or {}) | recent, recent, has_voters)


def followers(count):
    return [server(node) for node in range(1, count + 1)]


@pytest.mark.parametrize(("others", "majority"), [(0, 2), (1, 2), (2, 2), (3, 3), (4, 3), (5, 4)])
def test_majority_counts_this_server_and_is_at_least_two(others, majority):
    assert survey(followers(others)).majority() == majority


@pytest.mark.parametrize(
    ("third", "its_report", "has_voters", "majority"),
    [
        (server(3), report(abstains=True), True, 2),
        (server(3, role="unreachable"), None, True, 3),
        (server(3, role="learner", votes=False), None, True, 3),
        (server(3, role="unreachable", votes=False), None, True, 2),
        (server(3, role="unreachable", votes=False), report(), True, 3),
        (server(3, role="unreachable", votes=False), None, False, 3),
    ],
)
def test_majority_leaves_out_only_abstainers_and_stopped_learners(
    third, its_report, has_voters, majority
):
    recent = {} if its_report is None else {3: its_report}
    assert survey([*followers(2), third], recent, has_voters=has_voters).majority() == majority


@pytest.mark.parametrize(
    ("known", "reported", "majority"), [(2, 4, 3), (2, 2, 2), (4, 2, 3), (2, 0, 2)]
)
def test_majority_counts_relays_that_only_another_relay_has_discovered(known, reported, majority):
    recent = {1: report(), 2: StoreReport(100, (), False, False, b"", relays=reported)}
    assert survey(followers(known), recent, has_voters=False).majority() == majority


def test_intact_servers_have_recently_reported_a_store_that_is_neither_empty_nor_suspect():
    recent = {1: report(applied=1), 2: report(applied=0), 3: report(suspect=True)}
    assert survey(followers(4), recent, old={4: report()}).intact() == [1]


def test_server_stays_suspect_when_it_falls_silent():
    recent = {1: report(), 2: report(suspect=True)}
    old = {3: report(suspect=True, withdrawn=True)}
    assert survey(followers(3), recent, old=old).suspects() == {2: False, 3: True}


def test_only_a_voter_that_has_not_withdrawn_can_take_over():
    servers = [*followers(3), server(4, role="learner", votes=False)]
    found = survey(servers, {1: report(), 2: report(withdrawn=True), 4: report()})
    assert [peer for peer in found.servers if found.can_take_over(peer)] == [1, 3]


def test_relay_can_take_over_without_a_vote():
    relay = server(1, role="relay", votes=False)
    assert survey([relay], {1: report()}, has_voters=False).can_take_over(1)


@pytest.mark.parametrize(
    ("others", "reporting", "is_majority"),
    [(0, 0, False), (1, 0, False), (2, 0, True), (2, 1, False), (3, 1, False), (4, 1, True)],
)
def test_silent_servers_are_a_majority_only_if_they_outnumber_the_rest(
    others, reporting, is_majority
):
    found = survey(followers(others), {node: report() for node in range(1, reporting + 1)})
    assert found.is_majority_silent() is is_majority
    assert found.is_anyone_silent() is (reporting < others)


def test_server_needs_a_snapshot_if_its_store_and_its_journal_end_before_the_base():
    servers = [server(1, index=49), server(2, index=50), server(3, index=0), server(4, index=0)]
    old = {1: report(applied=49), 2: report(applied=49), 3: report(applied=50)}
    assert survey(servers, old=old).needing_snapshot(50) == {1}


def test_server_without_a_store_needs_a_snapshot_once_the_log_is_compacted():
    found = survey(followers(3), {1: report(applied=0), 2: report()}, old={3: report(applied=0)})
    assert found.needing_snapshot(0) == set()
    assert found.needing_snapshot(1) == {1}


def comparison(*samples):
    own = Comparison()
    own.samples.update(samples)
    return own


def test_only_equal_digests_from_different_servers_outvote_a_state():
    own = comparison((1, 10))
    assert own.is_outvoted([report((1, 11)), report((1, 11))], 2)
    assert not own.is_outvoted([report((1, 11)), report((1, 12))], 2)
    assert not own.is_outvoted([report((1, 11), (1, 11))], 2)
    assert not own.is_outvoted([report((2, 11)), report((2, 11))], 2)


def test_agreement_before_the_difference_does_not_settle_a_dispute():
    own = comparison((1, 10), (2, 20), (3, 30))
    opponent = report((1, 10), (2, 21))
    assert own.is_disputed([opponent, report((1, 10))], 2)
    assert not own.is_disputed([opponent, report((2, 20))], 2)
    assert not own.is_disputed([opponent, report((3, 30))], 2)
    assert own.is_disputed([opponent, report((3, 30))], 3)
    assert not own.is_disputed([report((1, 10))], 3)
