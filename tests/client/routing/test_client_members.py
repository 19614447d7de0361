"""A client in a cluster whose servers join, leave and reuse addresses."""

from support.client.client_script import serving
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import Ballot, NodeId
from distinv.errors import NoLeader
from distinv.wire.messages import ServerInfo, Servers


def add_server(world: World, number: int) -> FakeServer:
    server = FakeServer(world, number)
    world.servers.append(server)
    world.by_node[number] = server
    world.by_address[server.address] = server
    return server


def push_list(source: FakeServer, members: list[FakeServer], leader: int, term: int) -> None:
    infos = tuple(
        ServerInfo(each.node, each.name, each.address, "follower", 0, True) for each in members
    )
    for client in source.clients:
        source.send(client, Servers(leader, Ballot(term, leader), infos))


def known(world: World) -> list[int]:
    return [int(each.node) for each in world.client.servers]


def test_removed_server_is_used_until_it_stops_then_forgotten() -> None:
    world = World(4)
    world.answer(world.submit(b"0"))
    world.run_for(SECOND)
    world.members = world.servers[1:]
    world.lead(2)
    world.by_node[2].alive = False  # The reported leader is not up yet.
    world.run_for(10 * MILLISECOND)
    assert world.client.current_server == NodeId(1)
    world.by_node[2].alive = True
    world.crash(1)
    began = world.now
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"
    assert world.client.current_server == NodeId(2)
    assert world.now - began < world.timing.client_silence_us + world.timing.client_ping_us
    world.lead(2)
    world.run_for(10 * MILLISECOND)
    assert sorted(known(world)) == [2, 3, 4]


def test_new_servers_are_found_through_the_server_list() -> None:
    """All the servers whose addresses the client was given are gone."""
    world = World(2)
    given = [server.address for server in world.servers]
    world.targets = lambda: given
    world.answer(world.submit(b"0"))
    world.run_for(SECOND)
    newcomers = [add_server(world, number) for number in (3, 4)]
    world.members = newcomers
    world.lead(1)
    world.run_for(10 * MILLISECOND)
    world.crash(1)
    world.crash(2)
    world.lead(4, push=False)
    (end,) = world.answer(world.submit(b"a", seconds=3))
    assert end.value == b"ok:a"
    assert world.client.current_server == NodeId(4)


def test_address_can_be_reused_by_a_new_server() -> None:
    """A server that lost its disk returns with a new id, and must be treated as a new server."""
    world = World(2)
    world.answer(world.submit(b"0"))
    world.run_for(SECOND)
    old = world.by_node[1]
    world.crash(1)
    world.servers.remove(old)
    new = FakeServer(world, 9)
    new.address = old.address
    world.servers.append(new)
    world.by_node[9] = world.by_address[new.address] = new
    world.members = world.servers
    world.lead(2)
    call = world.submit(b"a", seconds=3)
    (end,) = world.answer(call)
    assert end.value == b"ok:a"
    assert world.client.current_server == NodeId(2)
    world.lead(9)
    (end,) = world.answer(world.submit(b"b", seconds=3))
    assert end.value == b"ok:b"
    assert world.client.current_server == NodeId(9)
    assert sorted(known(world)) == [2, 9]
    assert world.log.effects == [b"0", b"a", b"b"]


def test_server_list_from_current_server_takes_precedence() -> None:
    """An isolated follower's stale list with the same ballot must not erase a new server."""
    world = World(3)
    world.answer(world.submit(b"0"))
    # This makes the other servers know the client too.
    world.answer(world.client.status(world.now, world.now + SECOND))
    world.run_for(SECOND)
    newcomer = add_server(world, 4)
    push_list(world.servers[0], [*world.servers[:3], newcomer], leader=1, term=1)
    world.run_for(10 * MILLISECOND)
    push_list(world.servers[1], world.servers[:3], leader=1, term=1)
    world.run_for(10 * MILLISECOND)
    assert known(world) == [1, 2, 3, 4]
    push_list(world.servers[1], world.servers[1:], leader=2, term=2)
    world.run_for(10 * MILLISECOND)
    assert sorted(known(world)) == [1, 2, 3, 4], "the current server is never dropped from the list"
    assert world.client.router.table.leader == NodeId(2)


def test_follower_serves_reads_when_no_other_server_is_reachable() -> None:
    world = World(3)
    world.servers[2].intercept = serving(3)
    for server in world.servers[:2]:
        world.cut.add(server.address)
    (end,) = world.answer(world.query(b"q"))
    assert end.value == b"answer:q"
    assert (world.client.current_server, world.client.router.table.leader) == (NodeId(3), NodeId(1))
    world.servers[2].intercept = None
    (end,) = world.answer(world.submit(b"a", seconds=1))
    assert isinstance(end.error, NoLeader)
    world.cut.clear()
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    assert world.client.current_server == NodeId(1)
