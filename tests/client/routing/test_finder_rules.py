"""Which servers a client admits, and when and where it searches and pings."""

import pytest
from support.client.routing_kit import (
    CLUSTER,
    ELSEWHERE,
    PING,
    SECOND,
    TIMING,
    T,
    at,
    beacon_from,
    context_for,
)

from distinv.client.routing.finder import Finder
from distinv.client.routing.servers import Dialed, Server
from distinv.errors import HistoryMismatch, NoServer
from distinv.wire.messages import ClusterDissolved

OTHER = CLUSTER + 1
GIVE_UP = TIMING.suspect_ceiling_us


class Rig:
    """A finder that found server 1 at time `T`."""

    def __init__(self, targets=(), *, is_bound=False, **options) -> None:
        context = context_for(targets, **options)
        self.endpoint = context.endpoint
        self.forgotten = []
        self.finder = Finder(
            context, is_bound=lambda: is_bound, on_forgotten=lambda: self.forgotten.append(True)
        )
        assert self.admits(1, T)
        self.server = self.record(1, T)
        self.endpoint.links[1] = at(1)
        self.endpoint.clear()

    def admits(self, node, now, *, is_connected=False, **more) -> bool:
        return self.finder.admits(*beacon_from(node, **more), now, is_connected=is_connected)

    def record(self, node, now, *, is_connected=False, **more) -> Server:
        return self.finder.record(*beacon_from(node, **more), now, is_connected=is_connected)

    def error(self):
        return self.finder.problems.unavailable("", connected=False)


# --- The client's own cluster -----------------------------------------------------------------


def test_only_own_and_uninitialized_servers_are_admitted() -> None:
    rig = Rig()
    assert rig.admits(2, T)
    assert rig.admits(2, T, cluster=0)
    assert not rig.admits(2, T, name="depot")
    assert not rig.admits(2, T, cluster=OTHER)
    assert not rig.admits(2, T, foreign=True)
    assert rig.endpoint.cluster_id == CLUSTER


@pytest.mark.parametrize("heard_at", [None, T + SECOND])
def test_unbound_client_changes_cluster_once_its_own_is_silent_for_long(heard_at) -> None:
    rig = Rig()
    rig.server.heard_at = heard_at
    now = T + GIVE_UP if heard_at is None else heard_at + GIVE_UP + 1
    assert not rig.admits(2, now - 1, cluster=OTHER)
    assert type(rig.error()) is NoServer
    assert f"({OTHER:016x}) answers at 192.0.2.2:4747" in str(rig.error())
    assert rig.admits(2, now, cluster=OTHER)
    assert (rig.endpoint.cluster_id, rig.endpoint.links) == (OTHER, {})
    assert (rig.finder.table.all(), rig.forgotten) == ([], [True])
    assert not rig.admits(1, now + GIVE_UP - 1), "the new cluster gets the same time"


@pytest.mark.parametrize(
    ("is_bound", "is_connected", "error"),
    [(True, False, HistoryMismatch), (True, True, NoServer), (False, True, NoServer)],
)
def test_bound_or_connected_client_never_changes_cluster(is_bound, is_connected, error) -> None:
    rig = Rig(is_bound=is_bound)
    assert not rig.admits(2, T + 10 * GIVE_UP, cluster=OTHER, is_connected=is_connected)
    assert (rig.endpoint.cluster_id, rig.forgotten) == (CLUSTER, [])
    assert type(rig.error()) is error


@pytest.mark.parametrize(("seen_at", "error"), [(T, HistoryMismatch), (T + 1, NoServer)])
def test_cluster_that_ran_beside_the_own_is_not_taken_for_its_restore(seen_at, error) -> None:
    rig = Rig(is_bound=True)
    rig.admits(2, T, cluster=OTHER, is_connected=True)
    rig.finder.seen_at = seen_at
    rig.admits(2, T + SECOND, cluster=OTHER)
    assert type(rig.error()) is error


@pytest.mark.parametrize(("cluster", "error"), [(13, NoServer), (14, HistoryMismatch)])
def test_memory_of_other_clusters_is_bounded(cluster, error) -> None:
    rig = Rig(is_bound=True, servers_max=3)
    for each in (11, 12, 13, 14):
        rig.admits(2, T, cluster=each, is_connected=True)
    rig.finder.seen_at = T + 1
    rig.admits(2, T + SECOND, cluster=cluster)
    assert type(rig.error()) is error


def test_other_cluster_on_loopback_is_ignored_beyond_a_tunnel() -> None:
    rig = Rig([ELSEWHERE], medium="tcp")
    rig.finder.search(T, is_urgent=True)
    rig.record(1, T, address=ELSEWHERE)
    assert not rig.admits(2, T + 10 * GIVE_UP, cluster=OTHER, address=("127.0.0.1", 4747))
    assert "Another cluster" not in str(rig.error())


def test_client_leaves_a_dissolved_cluster_only_if_it_is_its_own() -> None:
    rig = Rig()
    rig.finder.exclude(Server(2, source_address=at(2)), T)
    rig.finder.on_dissolved(ClusterDissolved("depot", CLUSTER, 0), T)
    rig.finder.on_dissolved(ClusterDissolved("shop", OTHER, 0), T)
    assert (rig.endpoint.cluster_id, rig.forgotten) == (CLUSTER, [])
    assert type(rig.error()) is HistoryMismatch
    rig.finder.on_dissolved(ClusterDissolved("shop", CLUSTER, 0), T)
    rig.finder.on_dissolved(ClusterDissolved("shop", 0, 0), T)
    assert (rig.endpoint.cluster_id, rig.forgotten) == (0, [True])
    assert type(rig.error()) is NoServer


def test_excluded_server_is_retried_by_an_urgent_search_after_a_beacon_interval() -> None:
    rig, later = Rig(), T + TIMING.beacon_us
    rig.finder.exclude(rig.server, T)
    rig.finder.search(later - 1, is_urgent=True)
    rig.finder.search(later, is_urgent=False)
    assert not rig.admits(1, later)
    rig.finder.search(later, is_urgent=True)
    assert rig.admits(1, later)


def test_oldest_exclusion_makes_room_at_the_limit() -> None:
    rig = Rig(servers_max=3)
    for node in (1, 2, 3, 4):
        rig.finder.exclude(Server(node), T)
    assert [rig.admits(node, T) for node in (1, 2, 3, 4)] == [True, False, False, False]


# --- Beacons ----------------------------------------------------------------------------------


def test_beacon_updates_its_sender_and_opens_a_missing_link() -> None:
    rig = Rig()
    rig.record(1, T, commit=9)
    rig.record(2, T, role="learner")
    server = rig.record(2, T + 50, leader=0, commit=5, no_quorum_us=20)
    assert (server.name, server.role, server.follows, server.lag) == ("s2", "learner", 0, 4)
    assert (server.beacon_at, server.leaderless_since) == (T + 50, T + 30)
    assert rig.endpoint.handshakes == [(2, at(2))] * 2


def test_beacon_on_a_spare_connection_does_not_vouch_for_the_address_in_use() -> None:
    rig = Rig(falls_back=True)
    rig.record(1, T + 1, address=Dialed(ELSEWHERE, T))
    assert (rig.server.address, rig.server.beacon_at) == (at(1), T)


@pytest.mark.parametrize(
    ("now", "address", "heard_at", "is_connected", "moves"),
    [
        (T + PING, ELSEWHERE, T - 1, False, True),
        (T + PING - 1, ELSEWHERE, T - 1, False, False),
        (T + PING, at(1), T - 1, False, False),
        (T + PING, ELSEWHERE, T, False, False),
        (T + PING, ELSEWHERE, T - 1, True, False),
    ],
)
def test_link_is_replaced_only_if_a_needed_server_has_fallen_silent_and_moved(
    now, address, heard_at, is_connected, moves
) -> None:
    rig = Rig()
    rig.server.heard_at = heard_at
    rig.record(1, now, address=address, is_connected=is_connected)
    assert rig.endpoint.handshakes == ([(1, ELSEWHERE)] if moves else [])


# --- Searches and pings -----------------------------------------------------------------------


def test_search_asks_at_most_four_addresses_per_possible_server() -> None:
    targets = [at(node) for node in range(1, 20)]
    rig = Rig(targets, servers_max=3)
    rig.finder.search(T, is_urgent=True)
    assert rig.endpoint.sought == [(T, address) for address in targets[:12]]
    assert rig.finder.dialer.due_at is None


@pytest.mark.parametrize(
    ("has_calls", "ceiling"), [(False, TIMING.beacon_us), (True, TIMING.client_backoff_ceiling_us)]
)
def test_pause_between_searches_doubles_up_to_a_ceiling(has_calls, ceiling) -> None:
    finder = Rig().finder
    for failures in range(8):
        finder.back_off(T, has_calls=has_calls)
        assert finder.search_at == T + min(PING << failures, ceiling)


@pytest.mark.parametrize("reset", [Finder.search_soon, Finder.slow_down])
def test_pause_starts_anew_when_a_server_is_found_or_lost(reset) -> None:
    finder = Rig().finder
    finder.back_off(T, has_calls=False)
    reset(finder, T)
    finder.back_off(T, has_calls=False)
    assert finder.search_at == T + PING


def test_served_client_searches_within_two_idle_periods() -> None:
    finder = Rig().finder
    finder.slow_down(T)
    assert finder.search_at == T + 2 * TIMING.link_idle_us - 1


def test_search_after_a_loss_keeps_half_a_ping_interval_from_the_last() -> None:
    finder = Rig().finder
    finder.search_soon(T)
    assert finder.search_at == T
    finder.search(T, is_urgent=True)
    finder.search_soon(T + 1)
    assert finder.search_at == T + PING // 2
    finder.search_soon(T + PING)
    assert finder.search_at == T + PING


def test_hurrying_brings_a_search_forward_and_never_delays_it() -> None:
    finder = Rig().finder
    finder.search(T, is_urgent=True)
    finder.slow_down(T)
    finder.hurry()
    assert finder.search_at == T + PING
    finder.search_soon(T)
    finder.hurry()
    assert finder.search_at == T + PING // 2


def test_pings_on_a_link_are_numbered() -> None:
    rig = Rig()
    assert [rig.finder.ping(1, T, is_urgent=False) for _ in range(2)] == [1, 2]
    assert (rig.endpoint.last_ping, rig.endpoint.handshakes) == ({1: 2}, [])
    assert (rig.endpoint.sought, rig.finder.dialer.due_at) == ([], None)


@pytest.mark.parametrize(
    ("medium", "handshakes", "sought"), [("udp", [(2, at(2))], []), ("tcp", [], [(T, at(2))])]
)
def test_ping_without_a_link_is_a_handshake_but_on_tcp_a_search(medium, handshakes, sought) -> None:
    rig = Rig(medium=medium)
    rig.finder.table.add_reported(2, at(2))
    rig.finder.table.add_reported(3, None)
    assert [rig.finder.ping(node, T, is_urgent=False) for node in (2, 3, 4)] == [None] * 3
    assert (rig.endpoint.handshakes, rig.endpoint.sought) == (handshakes, sought)


def test_ping_also_tries_another_reported_address_twice_per_interval() -> None:
    rig = Rig()
    rig.finder.table.add_reported(1, at(1))
    rig.finder.ping(1, T - PING, is_urgent=False)
    rig.finder.table.add_reported(1, ELSEWHERE)
    rig.server.source_address = ELSEWHERE  # The link, and so the ping, still uses the old address.
    for now in (T, T + PING // 2 - 1, T + PING // 2):
        rig.finder.ping(1, now, is_urgent=False)
    assert rig.endpoint.sought == [(T, ELSEWHERE), (T + PING // 2, ELSEWHERE)]
