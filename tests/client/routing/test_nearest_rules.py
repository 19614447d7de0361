"""How a client measures and chooses the servers of a shared log."""

from random import Random

import pytest
from support.client.routing_kit import MS, PING, TIMING, T

from distinv.client.routing.nearest import Nearest
from distinv.client.routing.servers import Server


@pytest.fixture
def nearest() -> Nearest:
    made = Nearest(Random(0), TIMING)
    made.begin(T)
    return made


def relay(node: int, round_trip_us: int = MS) -> Server:
    """Return a ready server that has just answered. A higher id has a higher rank."""
    return Server(node, heard_at=T, follows=node, round_trip_us=round_trip_us, rank=node / 10)


def finish_round(nearest: Nearest) -> list[int]:
    """Return the times of the round's remaining pings."""
    times = []
    while nearest.pings_again(now := nearest.due_at):
        times.append(now)
        assert len(times) < 10
    return times


def test_round_has_three_pings_one_interval_apart(nearest) -> None:
    assert finish_round(nearest) == [T, T + PING, T + 2 * PING]
    assert nearest.due_at is None


def test_beginning_again_extends_the_round_and_keeps_its_pace_and_answers(nearest) -> None:
    nearest.pings_again(T)
    nearest.begin(T + 1)
    assert finish_round(nearest) == [T + PING, T + 2 * PING, T + 3 * PING]
    assert nearest.choose([relay(1)]).node == 1


def test_shortest_round_trip_and_first_rank_are_kept(nearest) -> None:
    server, found = Server(1), []
    for number, took_us in enumerate((500, 700, 300, 0)):
        nearest.on_ping(number, T)
        nearest.on_pong(server, number, T + took_us)
        found.append(server.round_trip_us)
        assert server.rank == Random(0).random()
    assert found == [500, 500, 300, 1]


@pytest.mark.parametrize(("age_us", "expected"), [(3 * PING, 3 * PING), (3 * PING + 1, 0)])
def test_ping_is_forgotten_after_the_length_of_a_round(nearest, age_us, expected) -> None:
    server = Server(1)
    nearest.on_ping(1, T)
    nearest.pings_again(T + age_us)
    nearest.on_pong(server, 1, T + age_us)
    assert server.round_trip_us == expected


def test_ping_between_rounds_is_not_measured(nearest) -> None:
    finish_round(nearest)
    server = Server(1)
    nearest.on_ping(1, T + 4 * PING)
    nearest.on_pong(server, 1, T + 5 * PING)
    assert (server.round_trip_us, server.rank) == (0, 0)


@pytest.mark.parametrize(("excess_us", "winner"), [(0, 2), (1, 1)])
def test_rank_decides_up_to_one_and_a_half_round_trips_plus_tolerance(
    nearest, excess_us, winner
) -> None:
    farther = relay(2, 15 * MS + TIMING.client_near_us + excess_us)
    assert nearest.choose([relay(1, 10 * MS), farther]).node == winner


@pytest.mark.parametrize(
    ("field", "value"), [("follows", 0), ("round_trip_us", 0), ("heard_at", T - 1)]
)
def test_unready_unmeasured_or_silent_server_is_disregarded(nearest, field, value) -> None:
    unusable = relay(2)
    setattr(unusable, field, value)
    assert nearest.choose([unusable]) is None
    assert nearest.choose([unusable, relay(1, 50 * MS)]).node == 1


def test_abandoned_server_is_avoided_for_the_timeout_of_a_call(nearest) -> None:
    servers = [relay(1), relay(2)]
    nearest.begin(T, avoid=2)
    nearest.begin(T + TIMING.client_deadline_us - 1)
    assert nearest.choose(servers).node == 1
    nearest.begin(T + TIMING.client_deadline_us)
    assert nearest.choose(servers).node == 2
