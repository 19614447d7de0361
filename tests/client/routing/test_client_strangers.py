"""Reachable servers that have a different key, or belong to another cluster of the same name."""

import pytest
from support.client.client_world import CLIENT_ADDRESS, SECOND, World

from distinv.errors import NoServer, OutcomeUnknown, PermissionDenied

# --- Wrong keys -------------------------------------------------------------------------------


@pytest.mark.parametrize("client_key", [None, bytes(32)])
def test_wrong_key_is_reported_long_before_the_deadline(client_key: bytes | None) -> None:
    world = World(key=bytes(31) + b"k", client_key=client_key)
    began = world.now
    ends = world.answer(world.submit(b"a"), world.query(b"q"))
    assert all(isinstance(end.error, PermissionDenied) for end in ends)
    assert "10.0.0.1:4747" in str(ends[0].error)
    assert world.now - began < 2 * SECOND
    (end,) = world.answer(world.submit(b"b"))
    assert isinstance(end.error, PermissionDenied)


def test_client_finds_its_cluster_despite_a_server_with_a_different_key() -> None:
    world = World(2, key=bytes(32), client_key=bytes(32))
    world.servers[0]._key = bytes(31) + b"k"
    world.servers[0].start()
    world.leader = 2
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"


def test_client_recovers_when_server_gets_the_right_key() -> None:
    world = World(key=bytes(31) + b"k", client_key=bytes(32))
    world.answer(world.submit(b"a"))
    world.servers[0]._key = bytes(32)
    world.servers[0].start()
    world.run_for(6 * SECOND)
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    world.crash(1)
    (end,) = world.answer(world.query(b"q", seconds=3))
    assert isinstance(end.error, NoServer)


def test_late_reply_to_a_previous_client_is_not_reported_as_a_wrong_key() -> None:
    """A client restarts at the same address with another key, while the server is down."""
    world = World(key=bytes(31) + b"k", client_key=bytes(32))
    server = world.servers[0]
    server.endpoint.send_to(CLIENT_ADDRESS, b"late", world.now)
    ((_, late),) = server.endpoint.flush(world.now)
    world.crash(1)
    world.client.traffic.receive(late, server.address, world.now)
    (end,) = world.answer(world.query(b"q", seconds=1))
    assert isinstance(end.error, NoServer)


@pytest.mark.parametrize("away", [3, 20])
def test_client_ignores_wrong_key_errors_from_other_clusters_in_an_outage(away: int) -> None:
    world = World(2, key=bytes(32), client_key=bytes(32))
    world.servers[1]._key = bytes(31) + b"k"
    world.servers[1].start()
    world.answer(world.submit(b"before"))
    world.run_for(5 * SECOND)
    world.crash(1)
    world.run_for(SECOND // 5)
    calls = world.submit(b"a", seconds=10), world.query(b"q", seconds=10)
    world.run_for(away * SECOND)
    world.restart(1)
    errors = [end.error for end in world.answer(*calls)]
    if away == 3:
        assert errors == [None, None]
    else:
        assert isinstance(errors[1], NoServer)


def test_earlier_wrong_key_error_does_not_fail_calls_during_a_failover() -> None:
    """One server has another key. The leader crashes, and the third server answers immediately."""
    world = World(3, key=bytes(32), client_key=bytes(32))
    world.servers[2]._key = bytes(31) + b"k"
    world.servers[2].start()
    world.run_for(10 * SECOND)
    world.answer(world.query(b"before"))
    world.run_for(70 * SECOND)
    world.crash(1)
    world.lead(2)
    ends = world.answer(*[world.query(b"q", seconds=20) for _ in range(8)])
    assert [end.error for end in ends] == [None] * 8


# --- Other clusters with the same name --------------------------------------------------------


def test_client_with_session_stays_with_its_cluster() -> None:
    world = World(2)
    world.answer(world.submit(b"0"))
    world.crash(1)
    world.move_to_cluster(2, 88)
    world.leader = 2
    (end,) = world.answer(world.submit(b"a", seconds=5))
    assert isinstance(end.error, OutcomeUnknown | NoServer)
    (end,) = world.answer(world.submit(b"b", seconds=5))
    assert isinstance(end.error, NoServer)
    assert "0000000000000058" in str(end.error)
    assert "10.0.0.2:4747" in str(end.error)
    assert world.log.effects == [b"0"]


def test_client_without_a_session_switches_cluster_if_its_servers_are_gone() -> None:
    """This happens when two empty clusters meet, and one of them dissolves."""
    world = World(2)
    world.answer(world.query(b"0"))
    world.crash(1)
    world.move_to_cluster(2, 88)
    world.leader = 2
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"


def test_client_keeps_the_first_of_two_clusters() -> None:
    world = World(2)
    world.move_to_cluster(2, 88)
    world.answer(world.query(b"0"))
    world.run_for(60 * SECOND)
    world.answer(world.query(b"1"))
    assert [server.node for server in world.client.servers] == [world.client.current_server]


def test_client_warns_that_two_clusters_can_sell_the_same_goods() -> None:
    world = World(2)
    world.move_to_cluster(2, 88)
    world.answer(world.query(b"0"))
    (notice,) = world.client.traffic.take_notices()
    assert notice.kind == "foreign_cluster"
    assert "both can sell the same goods" in notice.detail
    assert "after a restore, restart this program" in notice.detail
    assert "0000000000000058" in notice.detail
    assert "peer" not in notice.detail
