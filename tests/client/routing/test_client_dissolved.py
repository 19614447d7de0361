"""A client whose cluster dissolves, and whose servers join another with the same name."""

import pytest
from support.client.client_world import CLUSTER, CLUSTER_ID, World

from distinv.errors import NoServer, OutcomeUnknown
from distinv.wire.codec import encode
from distinv.wire.messages import ClusterDissolved

OTHER = 88
CLIENT = ("10.0.0.200", 5000)


def dissolved(world: World, gone: ClusterDissolved) -> None:
    """Crash server 1, and make server 2 the leader of a successor that reports the dissolution."""
    world.crash(1)
    world.by_node[2].gone = gone
    world.move_to_cluster(2, OTHER)
    world.leader = 2


def test_client_without_a_session_leaves_a_dissolved_cluster_immediately() -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    dissolved(world, ClusterDissolved(CLUSTER, CLUSTER_ID, OTHER))
    began = world.now
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"
    assert world.now - began < world.timing.suspect_ceiling_us, "it must not wait for a timeout"


def test_client_with_a_receipt_ignores_a_cluster_dissolved_message() -> None:
    """A cluster that holds the client's commands cannot have dissolved."""
    world = World(2)
    world.answer(world.submit(b"0"))
    dissolved(world, ClusterDissolved(CLUSTER, CLUSTER_ID, OTHER))
    (end,) = world.answer(world.submit(b"a", seconds=5))
    assert isinstance(end.error, OutcomeUnknown | NoServer)
    assert world.log.effects == [b"0"]


def send_dissolution(world: World, message: ClusterDissolved) -> None:
    """Send the client an unsolicited dissolution message from a server of another cluster."""
    server = world.servers[-1]
    server.cluster_id = OTHER
    server.start()
    server.endpoint.send_to(CLIENT, encode(message), world.now)
    for _, data in server.endpoint.flush(world.now):
        world.client.traffic.receive(data, server.address, world.now)


@pytest.mark.parametrize(
    "message",
    [
        ClusterDissolved(CLUSTER, CLUSTER_ID, OTHER),
        ClusterDissolved("barn", CLUSTER_ID, OTHER),
        ClusterDissolved(CLUSTER, 66, OTHER),
        ClusterDissolved(CLUSTER, 0, OTHER),
    ],
)
def test_connected_client_ignores_a_cluster_dissolved_message(message: ClusterDissolved) -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    home = world.client.current_server
    send_dissolution(world, message)
    assert world.client.current_server == home
    assert world.client_endpoint.cluster_id == CLUSTER_ID
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"


@pytest.mark.parametrize(
    ("message", "held"),
    [
        (ClusterDissolved(CLUSTER, CLUSTER_ID, OTHER), 0),
        (ClusterDissolved("barn", CLUSTER_ID, OTHER), CLUSTER_ID),
        (ClusterDissolved(CLUSTER, 66, OTHER), CLUSTER_ID),
    ],
)
def test_client_ignores_the_news_that_another_cluster_was_dissolved(
    message: ClusterDissolved, held: int
) -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    world.crash(1)
    world.crash(2)
    world.answer(world.query(b"1", seconds=2))
    assert world.client.current_server is None
    send_dissolution(world, message)
    assert world.client_endpoint.cluster_id == held


def test_client_without_a_cluster_id_ignores_a_cluster_dissolved_message() -> None:
    world = World(2)
    for number in (1, 2):
        world.move_to_cluster(number, 0)
    world.leader = None
    world.answer(world.query(b"0", seconds=2))
    world.crash(1)
    world.crash(2)
    world.answer(world.query(b"1", seconds=2))
    assert world.client.current_server is None
    send_dissolution(world, ClusterDissolved(CLUSTER, 0, OTHER))
    assert len(world.client.servers) == 2
