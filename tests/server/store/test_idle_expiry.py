"""Reservations expire on time even when no client is writing."""

import pytest
from support.server.virtual_cluster import MS, VirtualCluster, status

from distinv.api import calls, query_builders
from distinv.core.clocks import SETTLED_US
from distinv.model import Reservation
from distinv.testing.virtual_hosts import Server

HELD_US = 400 * MS


def held_mugs(cluster: VirtualCluster) -> int:
    """Create a reservation that lasts `HELD_US`, let it replicate, and return its id."""
    cluster.put_mugs()
    call = calls.reserve({"mug": 2}, ttl=HELD_US / 1e6)
    value = cluster.ends(cluster.till.submit(call)).value
    assert isinstance(value, bytes)
    cluster.run(100 * MS)
    return call.value(value).id


def state_on(server: Server, number: int) -> str:
    ask = query_builders.get_reservation(number)
    reservation: Reservation = ask.value(server.engine.machine.query(ask.encode()))
    return reservation.state


def last_index(server: Server) -> int:
    return server.engine.node.log.last_index


@pytest.mark.slow
def test_reservation_expires_without_writes() -> None:
    """A single tick entry expires the reservation on every server."""
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    number = held_mugs(cluster)
    before = last_index(leader)
    cluster.run(HELD_US // 2)
    assert [state_on(server, number) for server in cluster.servers] == ["held"] * 3
    cluster.run(HELD_US)
    assert [state_on(server, number) for server in cluster.servers] == ["expired"] * 3
    cluster.run(10 * HELD_US)
    assert last_index(leader) == before + 1


@pytest.mark.slow
def test_new_leader_expires_reservations_due_during_failover() -> None:
    cluster = VirtualCluster(3)
    first = cluster.settle()
    number = held_mugs(cluster)
    first.crash()
    others = [server for server in cluster.servers if server is not first]
    cluster.until(lambda: all(state_on(server, number) == "expired" for server in others))


@pytest.mark.slow
def test_isolated_leader_appends_only_one_entry_for_an_expiry() -> None:
    """The leader cannot know yet that it is isolated."""
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    number = held_mugs(cluster)
    before = last_index(leader)
    cluster.run(HELD_US - 150 * MS)
    cluster.isolate(leader)
    cluster.until(lambda: last_index(leader) > before)
    cluster.until(lambda: not leader.serves)
    assert last_index(leader) == before + 1
    assert state_on(leader, number) == "held"


@pytest.mark.slow
def test_log_time_advances_when_all_clocks_disagree() -> None:
    """Reservations still expire, slightly late, and the leader does not busy-loop meanwhile."""
    cluster = VirtualCluster(3)
    held_mugs(cluster)
    for server, hours in zip(cluster.servers, (0, 1, 2)):
        server.skew_us = hours * 3_600_000 * MS
    cluster.run(SETTLED_US + 1_000 * MS)
    leader = cluster.settle()
    number = held_mugs(cluster)
    turns = cluster.turns
    cluster.run(HELD_US - 100 * MS)
    assert state_on(leader, number) == "held"
    cluster.run(HELD_US)
    assert state_on(leader, number) == "expired"
    assert cluster.turns - turns < 500


def test_leader_status_shows_offset_between_log_time_and_clock() -> None:
    cluster = VirtualCluster(3)
    leader = cluster.settle()
    cluster.put_mugs()
    told = status(leader)
    assert told.time_us == told.clock_us > 0
    leader.skew_us = -3_600_000 * MS
    cluster.run(100 * MS)
    told = status(leader)
    assert told.time_us - told.clock_us == 3_600_000 * MS, "the status shows the raw wall clock"
    follower = next(server for server in cluster.servers if server is not leader)
    assert (status(follower).time_us, status(follower).clock_us > 0) == (0, True)
