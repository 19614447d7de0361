"""Cluster bootstrap under thousands of random schedules, each generated from a seed.

One to seven uninitialized servers start in any order, some of them late. Their messages are lost,
duplicated and reordered. They crash during and after writes, proposers more often than others, and
some start out partitioned. `BootstrapHarness` continuously asserts that every new cluster has the
consent of all its founders, that no two clusters share an acceptor, that no server accepts a
proposal that it has rejected, and that no server changes clusters.
"""

import itertools
from collections import Counter
from random import Random
from typing import Any

import pytest
from attrs import evolve
from support.core.bootstrap_harness import MS, BootstrapHarness, Conditions
from support.sweeps import sweep

from distinv.core.bootstrap import Bootstrap, ProposalChosen, SendResponse, odd_voters
from distinv.core.quorum import is_quorum
from distinv.entry import NodeId, VoterSet
from distinv.storage.api import BootstrapRecord
from distinv.wire.messages import BootstrapReply

TIMEOUT_US = 60_000 * MS
"""Virtual time after healing within which every server must have bootstrapped or joined a
cluster.
"""
LONG_AFTER_US = 3_000 * MS


def generate(seed: int, expect: str, *, servers: int | None = None) -> Conditions:
    """Generate a schedule. `expect` is "all", "none", "some" (possibly fewer than exist), "mixed"
    or "too many".
    """
    random = Random(f"weather {seed} {expect}")
    count = servers or random.choice((1, 2, 3, 3, 3, 4, 5, 6, 7))
    one = {
        "all": count,
        "none": 0,
        "some": random.randint(1, count),
        "too many": count + random.randint(1, 2),
        "mixed": 0,
    }[expect]
    mixed = [random.choice((0, count, random.randint(1, count))) for _ in range(count)]
    gap_us = random.choice((1, 50, 500, 2_000)) * MS
    starts = [random.randrange(gap_us) for _ in range(count)]
    if random.random() < 0.3:
        starts[random.randrange(count)] += random.choice((1_000, 4_000, 12_000)) * MS
    faults_us = random.choice((300, 1_500, 4_000, 8_000)) * MS
    return Conditions(
        expect=tuple(mixed) if expect == "mixed" else (one,) * count,
        starts_us=tuple(starts),
        loss=random.choice((0.0, 0.0, 0.1, 0.4)),
        duplicate=random.choice((0.0, 0.1, 0.3)),
        delay_us=random.choice((100, 1_000, 20 * MS, 150 * MS)),
        sync_us=random.choice((100, 2_000, 50 * MS)),
        unheard_us=generate_partitions(random, count, faults_us),
        crash=random.choice((0.0, 0.0, 0.1, 0.4)),
        proposer_dies=random.choice((0.0, 0.3, 0.9)),
        faults_us=faults_us,
    )


def generate_rivals(seed: int) -> Conditions:
    """Generate a schedule in which proposals with overlapping voter sets compete.

    All servers start at once, without `expect`. Each can reach about half of the others when it is
    time to propose, and all of them just afterwards.
    """
    random = Random(f"rivals {seed}")
    conditions = generate(seed, "none", servers=random.choice((3, 4, 5, 5, 6, 7)))
    servers = range(1, len(conditions.expect) + 1)
    unheard = {
        (NodeId(source), NodeId(target)): random.randrange(300, 700) * MS
        for source, target in itertools.permutations(servers, 2)
        if random.random() < 0.5
    }
    return evolve(
        conditions,
        starts_us=tuple([random.randrange(20 * MS) for _ in servers]),
        delay_us=random.choice((1, 20, 60)) * MS,
        unheard_us=unheard,
        loss=random.choice((0.0, 0.1, 0.3)),
        faults_us=2_000 * MS,
    )


def generate_partitions(
    random: Random, count: int, faults_us: int
) -> dict[tuple[NodeId, NodeId], int]:
    """Generate the initial partitions: none, isolated groups, or random one-way cuts."""
    kind = random.choice(("nothing", "groups", "some", "some"))
    group_of = [random.randrange(3) for _ in range(count)]
    until_us = random.randrange(faults_us)
    unheard = {}
    for source, target in itertools.permutations(range(count), 2):
        if kind == "groups" and group_of[source] != group_of[target]:
            unheard[NodeId(source + 1), NodeId(target + 1)] = until_us
        elif kind == "some" and random.random() < 0.5:
            unheard[NodeId(source + 1), NodeId(target + 1)] = random.randrange(faults_us)
    return unheard


def run_with_faults(seed: int, conditions: Conditions) -> BootstrapHarness:
    """Run the fault phase, then heal the network and start all servers."""
    harness = BootstrapHarness(seed, conditions)
    harness.advance(conditions.faults_us)
    harness.heal()
    return harness


def settled(harness: BootstrapHarness) -> BootstrapHarness:
    """Wait until every server belongs to a cluster, and check that this still holds later."""
    assert harness.advance(harness.now + TIMEOUT_US, lambda: not harness.unjoined), harness.unjoined
    harness.advance(harness.now + LONG_AFTER_US)
    harness.check()
    return harness


@pytest.mark.parametrize("block", sweep(range(24), default=1))
def test_one_cluster_forms_if_the_expected_server_count_is_correct(block: int) -> None:
    for seed in range(block * 50, block * 50 + 50):
        harness = settled(run_with_faults(seed, generate(seed, "all")))
        assert len(harness.bootstrapped) == 1, f"seed {seed}"
        (cluster,) = harness.bootstrapped.values()
        assert len(cluster.ids) == odd_voters(len(harness.servers), 5), f"seed {seed}"


@pytest.mark.parametrize("block", sweep(range(24), default=1))
def test_fewer_than_twice_the_expected_servers_never_form_two_clusters(block: int) -> None:
    for seed in range(block * 50, block * 50 + 50):
        conditions = generate_rivals(seed) if seed % 2 else generate(seed, "some")
        count = len(conditions.expect)
        conditions = evolve(conditions, expect=(count // 2 + 1,) * count)
        assert len(settled(run_with_faults(seed, conditions)).bootstrapped) == 1, f"seed {seed}"


@pytest.mark.parametrize("expect", ["none", "some"])
@pytest.mark.slow
def test_every_server_joins_a_cluster_if_the_expected_count_is_too_low(expect: str) -> None:
    """Partitioned servers may form separate clusters, but each cluster must be valid."""
    clusters: Counter[int] = Counter()
    for seed in range(400):
        harness = settled(run_with_faults(seed, generate(seed, expect)))
        clusters[len(harness.bootstrapped)] += 1
    assert clusters[1] > 200, clusters
    assert sum(count for bootstrapped, count in clusters.items() if bootstrapped > 1) > 5, clusters


@pytest.mark.parametrize("block", sweep(range(12), default=1))
def test_competing_proposals_are_resolved(block: int) -> None:
    """Each server accepts one proposal. Proposals that cannot win are abandoned, and every server
    ends up in a cluster.
    """
    for seed in range(block * 50, block * 50 + 50):
        settled(run_with_faults(seed, generate_rivals(seed)))


@pytest.mark.parametrize("block", sweep(range(5), default=1))
def test_servers_that_expect_too_many_servers_keep_waiting(block: int) -> None:
    for seed in range(block * 30, block * 30 + 30):
        harness = run_with_faults(seed, generate(seed, "too many"))
        harness.advance(harness.now + LONG_AFTER_US)
        assert not harness.bootstrapped, f"seed {seed}"


@pytest.mark.parametrize("block", sweep(range(5), default=1))
def test_mixed_expect_values_never_put_a_server_in_two_clusters(block: int) -> None:
    """Some servers may wait forever, as configured, but every cluster that forms must be valid."""
    bootstrapped = 0
    for seed in range(block * 60, block * 60 + 60):
        harness = run_with_faults(seed, generate(seed, "mixed"))
        harness.advance(harness.now + LONG_AFTER_US)
        harness.check()
        bootstrapped += bool(harness.bootstrapped)
    assert bootstrapped > 20


# --- sensitivity of the schedules -----------------------------------------------------------------


@pytest.mark.slow
def test_schedules_contain_the_intended_faults() -> None:
    """The schedules include rival proposals, crashed proposers, late servers and second attempts.

    Rivals need a separate schedule, because if all servers are expected, only the lowest id
    proposes.
    """
    rivals = fallen = late = again = 0
    for seed in range(200):
        harness = settled(run_with_faults(seed, generate(seed, "none")))
        fallen += harness.crashed_proposers > 0
        late += max(harness.conditions.starts_us) > harness.conditions.faults_us
        harness = settled(run_with_faults(seed, generate_rivals(seed)))
        rivals += len(set(harness.proposals)) > 1
        again += len(harness.accepted) > len(harness.bootstrapped)
    assert min(rivals, fallen, late, again) > 30, (rivals, fallen, late, again)


def two_acceptances(bootstrap: Bootstrap, source: NodeId, proposal: VoterSet, now: int) -> Any:
    """Injected bug: accept every proposal."""
    answer = BootstrapReply(proposal.cluster_id, True, None)
    return [*bootstrap._accept(proposal, now), SendResponse(source, answer)]


def forgets_rejections(bootstrap: Bootstrap) -> BootstrapRecord:
    """Injected bug: forget rejections in a restart."""
    return BootstrapRecord(bootstrap.accepted, ())


def content_with_majority(bootstrap: Bootstrap) -> list[Any]:
    """Injected bug: start the cluster once a majority of its voters has accepted."""
    accepted = bootstrap.accepted if bootstrap._accepted_durable else None
    enough = accepted and is_quorum([accepted.ids], [*bootstrap._agreed, bootstrap._self_id])
    return [ProposalChosen(accepted)] if accepted and enough else []


def counts_at_once(bootstrap: Bootstrap) -> list[Any]:
    """Injected bug: count the server's own acceptance before it is durable."""
    accepted = bootstrap.accepted
    return [ProposalChosen(accepted)] if accepted and not bootstrap._awaited() else []


BROKEN: dict[str, tuple[object, str, object]] = {
    "two acceptances": (Bootstrap, "on_offer", two_acceptances),
    "rejections forgotten": (Bootstrap, "record", forgets_rejections),
    "a majority is enough": (Bootstrap, "_check_chosen", content_with_majority),
    "counted before it is durable": (Bootstrap, "_check_chosen", counts_at_once),
}


@pytest.mark.parametrize("bug", BROKEN)
def test_injected_bootstrap_bug_is_detected(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    owner, name, replacement = BROKEN[bug]
    monkeypatch.setattr(owner, name, replacement)
    with pytest.raises(AssertionError):
        run_rivals(range(3_000))


def run_rivals(seeds: range) -> None:
    for seed in seeds:
        settled(run_with_faults(seed, evolve(generate_rivals(seed), crash=0.4)))
