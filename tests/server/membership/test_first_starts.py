"""The two invariants of `core/bootstrap.py`, with whole servers and clients that write at once."""

import pytest
from attrs import evolve
from support.server.first_starts import MS, SALE, TIMEOUT_US, FirstStart, NewServer, main
from support.sweeps import sweep

from distinv.entry import NodeId
from distinv.storage.memory import MemoryStorage
from distinv.testing.virtual_hosts import Client


def numbered(*expects: int, delay_us: int = 20 * MS) -> tuple[FirstStart, list[NewServer]]:
    """Return a network and its servers, whose ids ascend."""
    network = FirstStart(1, expects, delay_us)
    for number, server in enumerate(network.servers, 1):
        server.id = NodeId(number)
    return network, network.servers


def set_limits(servers: list[NewServer], **limits: int) -> None:
    for server in servers:
        server.config = evolve(server.config, limits=evolve(server.config.limits, **limits))


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", sweep(range(10, 110, 2), default=1))
def test_servers_that_reach_each_other_form_one_cluster(first_seed: int) -> None:
    assert main(["2", str(first_seed)]) == 0


@pytest.mark.slow
@pytest.mark.parametrize("expect", [2, 3, 4, 6])
def test_two_groups_that_share_one_server_never_form_two_clusters(expect: int) -> None:
    network, servers = numbered(*[expect] * (2 * expect - 1))
    network.partition(servers[: expect - 1], servers[expect - 1 : -1])
    network.launch(servers)
    network.run(4_000 * MS)
    network.blocked.clear()
    network.finish(servers)


@pytest.mark.slow
@pytest.mark.parametrize("expects", [(3, 3, 3, 1), (3, 3, 3, 0), (5, 2, 2, 1), (2, 2, 3, 3, 3)])
def test_servers_with_different_expect_values_form_one_cluster(expects: tuple[int, ...]) -> None:
    network, servers = numbered(*expects)
    network.launch(servers)
    network.finish(servers)


@pytest.mark.slow
@pytest.mark.parametrize(("expect", "seeds"), [(0, 1), (1, 1), (2, 1), (3, 1), (3, 3), (5, 3)])
def test_servers_that_know_only_a_common_seed_form_one_cluster(expect: int, seeds: int) -> None:
    network, servers = numbered(*[expect] * 5)
    for server in servers:
        server.seeds = servers[-seeds:]
    network.launch(servers)
    network.finish(servers)


@pytest.mark.slow
@pytest.mark.parametrize("has_leader", [True, False])
@pytest.mark.parametrize("discovery", ["broadcast", "only the last knows the cluster"])
@pytest.mark.parametrize("expect", sweep([3, 0, 1, 2, 4], default=1))
def test_servers_added_together_join_the_existing_cluster(
    expect: int, discovery: str, has_leader: bool
) -> None:
    network, servers = numbered(3, 3, 3, *[expect] * 4)
    old, new = servers[:3], servers[3:]
    if discovery != "broadcast":
        for server in servers[:-1]:
            server.seeds = old if server in old else new
        new[-1].seeds = servers
    network.launch(old)
    network.finish(old)
    down = [] if has_leader else old[1:]
    for server in down:
        server.crash()
    network.partition(old, new)
    network.after(1_000 * MS, network.blocked.clear)  # The new servers find each other first.
    network.launch(new)
    network.run(4_000 * MS)
    network.launch(down)
    network.finish(servers)


@pytest.mark.parametrize("down_ms", [10, 4_000])
@pytest.mark.parametrize("victims", [[0], [1], [3], [0, 1, 2, 3]])
@pytest.mark.slow
@pytest.mark.sampled
def test_bootstrap_survives_a_restart_at_every_step(victims: list[int], down_ms: int) -> None:
    """The victims are the proposer, another voter, a founder without a vote, or all servers."""
    for elapsed_us in range(0, 600, 50):  # A datagram takes 50 µs, and a sync 100 µs.
        network, servers = numbered(4, 4, 4, 4, delay_us=50)
        network.launch(servers)
        assert network.run(TIMEOUT_US, lambda first=servers[0]: first.logged("proposing"))
        network.run(elapsed_us)
        for victim in victims:
            servers[victim].crash()
            network.after(down_ms * MS, servers[victim].launch)
        network.finish(servers)
    assert len(servers[0].logged("proposing")) == 1, "the last crash came after the decision"


@pytest.mark.slow
@pytest.mark.parametrize("victim", [0, 1])
@pytest.mark.parametrize("is_replaced", [True, False])
def test_server_lost_during_discovery_does_not_block_bootstrap(
    victim: int, is_replaced: bool
) -> None:
    network, servers = numbered(*[3] * (3 if is_replaced else 4))
    network.launch(servers)
    network.run(1_400 * MS)
    lost = servers[victim]
    lost.crash()
    if is_replaced:
        lost.id, lost.storage = NodeId(9), MemoryStorage()
        network.after(500 * MS, lost.launch)
    network.finish([each for each in servers if is_replaced or each is not lost])


@pytest.mark.slow
def test_member_whose_only_seed_is_a_follower_finds_the_leader() -> None:
    network, servers = numbered(3, 3, 3, 3)
    for server in servers:
        server.seeds = servers[:3]
    network.launch(servers)
    network.finish(servers)
    last = servers[3]
    last.crash()
    last.address = ("10.0.0.99", 4747)
    last.seeds = [next(each for each in servers[:3] if not each.serves)]
    last.launch()
    network.finish(servers)


@pytest.mark.slow
@pytest.mark.parametrize("expect", [3, 0])
def test_spare_server_with_other_shared_limits_does_not_block_bootstrap(expect: int) -> None:
    network, servers = numbered(expect, 3, 3, 3)
    set_limits(servers[:1], sessions_max=77)
    network.launch(servers)
    network.finish(servers)


@pytest.mark.slow
def test_two_complete_groups_with_different_shared_limits_both_wait() -> None:
    network, servers = numbered(*[3] * 6)
    set_limits(servers[:3], sessions_max=77)
    network.launch(servers)
    network.run(5_000 * MS)
    assert not network.clusters


@pytest.mark.slow
@pytest.mark.parametrize("limited", [[1], [0, 1, 3]])
def test_servers_with_different_voters_max_form_one_cluster(limited: list[int]) -> None:
    network, servers = numbered(*[5] * 5)
    set_limits([servers[each] for each in limited], voters_max=3)
    network.launch(servers)
    network.finish(servers)


@pytest.mark.slow
def test_founder_that_missed_a_withdrawal_joins_although_the_proposer_is_gone() -> None:
    network, servers = numbered(*[3] * 5)
    proposer, cut_off, silent = servers[0], servers[3], servers[4]
    network.launch(servers)
    network.run(1_400 * MS)
    silent.crash()
    network.run(1_500 * MS)  # The other founders accept, and confirm that to each other.
    network.partition([cut_off], servers)
    assert network.run(TIMEOUT_US, lambda: servers[1].logged("starting over"))
    proposer.crash()
    silent.launch()
    assert network.run(TIMEOUT_US, lambda: network.clusters)
    network.blocked.clear()
    network.finish(servers[1:])


def test_rejection_right_after_the_first_election_is_not_client_data() -> None:
    network, servers = numbered(3, 3, 3)
    network.launch(servers)
    assert network.run(TIMEOUT_US, lambda: network.clusters)
    network.partition([servers[2]], servers)  # This founder has yet to respond to a leader.
    network.sellers[servers[0]].stop()
    till = Client(network, targets=lambda: [servers[0].address])
    assert till.wait(till.session.submit(SALE[-1].encode(), network.now, TIMEOUT_US))
    leader = next(each for each in servers if each.serves)
    assert (leader.machine.seq, leader.engine.node.has_client_data) == (1, False)
