"""When a client opens and closes TCP connections, and at which address it uses a server."""

from collections import Counter

import pytest
from support.client.routing_kit import (
    ELSEWHERE,
    MS,
    PING,
    SECOND,
    SILENCE,
    TIMING,
    T,
    at,
    context_for,
)

from distinv.client.routing.dialer import Dialer
from distinv.client.routing.servers import Dialed, Server, ServerTable, host_and_port
from distinv.wire.codec import encode
from distinv.wire.messages import Discover

DELAY = SILENCE // 2
"""Time for which the client waits for an answer before it opens a connection."""
READ = TIMING.client_read_us
DOOR = at(100)
"""A named address that is no server's own."""


class Rig:
    def __init__(self, *, medium="udp", falls_back=True) -> None:
        context = context_for(medium=medium, falls_back=falls_back)
        self.endpoint = context.endpoint
        self.table = ServerTable(64)
        self.dialer = Dialer(context, self.table, encode(Discover("shop")))

    def run(self, until: int) -> None:
        for _ in range(200):
            if self.dialer.due_at is None or self.dialer.due_at > until:
                return
            self.dialer.on_deadline(self.dialer.due_at)
        pytest.fail("the timers do not advance")

    def seen(self, node: int, address, now: int = T) -> Server:
        """Deliver a beacon, as the finder does."""
        used = self.dialer.on_beacon(node, address, now)
        server = self.table.add_seen(node, used, "", now)
        server.beacon_at = now
        return server

    def connections(self) -> list[Dialed]:
        return [address for _, address in self.endpoint.sought if type(address) is Dialed]

    def dials(self) -> list:
        """Return the time since `T` and the address of each new connection."""
        opened = dict.fromkeys(self.connections())
        return [(each.opened_at - T, host_and_port(each)) for each in opened]

    def plain_searches(self) -> list:
        return [(now - T, to) for now, to in self.endpoint.sought if type(to) is not Dialed]

    def rounds(self) -> dict[int, int]:
        """Return how many connections to `DOOR` were opened at each time since `T`."""
        return Counter(time for time, address in self.dials() if address == DOOR)


def behind_door(*nodes: int, named=(), medium="tcp", falls_back=False) -> Rig:
    """Return a client that found `nodes` at `DOOR` long before `T`, each on its own connection."""
    rig, then = Rig(medium=medium, falls_back=falls_back), T - 10 * SECOND
    rig.dialer.on_search([DOOR, *named], then, is_urgent=True)
    for node in nodes:
        rig.endpoint.links[node] = rig.seen(node, Dialed(DOOR, then), then).address
    rig.run(T - 1)
    rig.endpoint.clear()
    return rig


def dialed(**options) -> tuple[Rig, Dialed]:
    """Return a client that has connected to the silent address of server 1 at time `T`."""
    rig = Rig(**options)
    rig.dialer.on_search([at(1)], T - DELAY, is_urgent=True)
    rig.run(T)
    (connection,) = rig.connections()
    rig.endpoint.clear()
    return rig, connection


# --- State ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("medium", "falls_back", "is_active"),
    [("udp", False, False), (None, False, False), ("udp", True, True), ("tcp", False, True)],
)
def test_dialer_is_active_on_tcp_or_with_fallback(medium, falls_back, is_active) -> None:
    dialer = Rig(medium=medium, falls_back=falls_back).dialer
    assert dialer.is_active is is_active
    assert (dialer.medium_of(at(1)), dialer.medium_of(Dialed(at(1), T))) == (medium, "tcp")
    assert not dialer.is_tcp(None)
    assert not dialer.is_busy(0)
    assert dialer.describe_attempts() == ""


def test_one_server_on_a_connection_means_that_tcp_is_in_use() -> None:
    rig = Rig()
    rig.seen(1, at(1))
    assert not rig.dialer.uses_tcp
    rig.seen(2, Dialed(at(2), T))
    assert rig.dialer.uses_tcp


@pytest.mark.parametrize(("count", "rest"), [(5, ""), (6, " and 1 more")])
def test_attempts_list_five_addresses_and_the_media_tried(count, rest) -> None:
    places = ", ".join(f"192.0.2.{node}:4747" for node in range(1, 6)) + rest
    fallback, tcp = Rig(), Rig(medium="tcp", falls_back=False)
    for rig in (fallback, tcp):
        rig.dialer.on_search([at(node + 1) for node in range(count)], T, is_urgent=True)
    assert tcp.dialer.describe_attempts() == f" Tried {places} over TCP."
    assert fallback.dialer.describe_attempts() == f" Tried {places} over UDP."
    fallback.run(T + DELAY)
    assert fallback.dialer.describe_attempts() == f" Tried {places} over UDP and TCP."


def test_unnamed_loopback_address_is_stray_while_a_named_one_answers_on_tcp() -> None:
    local, named = ("127.0.0.1", 4747), ("127.0.0.1", 5000)
    rig = behind_door(1, named=[named], medium="udp", falls_back=True)
    addresses = (local, named, at(1), ("shop.example", 4747))
    assert [rig.dialer.is_stray(each) for each in addresses] == [True, False, False, False]
    rig.seen(1, DOOR)
    assert not rig.dialer.is_stray(local)


# --- Silent addresses and servers -------------------------------------------------------------


@pytest.mark.parametrize("falls_back", [True, False])
def test_address_is_dialed_after_half_a_timeout_without_an_answer(falls_back) -> None:
    rig = Rig(medium="udp" if falls_back else "tcp", falls_back=falls_back)
    rig.dialer.on_search([at(1), at(2)], T, is_urgent=False)
    rig.dialer.on_search([at(1), at(2)], T + MS, is_urgent=False)
    rig.seen(2, at(2), T + MS)
    rig.dialer.on_deadline(T + DELAY - 1)
    rig.run(T + 10 * SECOND)
    assert rig.dials() == [(DELAY, at(1))]
    assert rig.plain_searches() == ([(DELAY, at(1))] if falls_back else [])
    assert rig.dialer.due_at is None


@pytest.mark.parametrize("is_urgent", [True, False])
def test_only_an_urgent_search_doubts_a_working_connection(is_urgent) -> None:
    rig = behind_door(1, medium="udp", falls_back=True)
    rig.dialer.on_search([DOOR], T, is_urgent=is_urgent)
    assert rig.endpoint.sought == ([(T, rig.table.get(1).address)] if is_urgent else [])
    rig.endpoint.clear()
    rig.run(T + DELAY)
    assert rig.dials() == ([(DELAY, DOOR)] if is_urgent else [])


@pytest.mark.parametrize("falls_back", [True, False])
def test_search_tries_udp_again_for_a_connection_to_an_unnamed_address(falls_back) -> None:
    rig = behind_door(1, medium="udp" if falls_back else "tcp", falls_back=falls_back)
    rig.dialer.on_search([], T, is_urgent=False)
    assert rig.plain_searches() == ([(0, DOOR)] if falls_back else [])


@pytest.mark.parametrize(
    ("heard_at", "beacon_at", "is_dialed"), [(T - 1, T - 1, True), (T, 0, False), (None, T, False)]
)
def test_server_that_ignores_a_ping_is_dialed_at_both_addresses(
    heard_at, beacon_at, is_dialed
) -> None:
    rig = Rig()
    server = rig.table.add_seen(1, at(1), "", T)
    rig.table.add_reported(1, ELSEWHERE)
    rig.dialer.on_ping(server, T, is_urgent=True)
    server.heard_at, server.beacon_at = heard_at, beacon_at
    rig.run(T + 10 * SECOND)
    assert rig.dials() == ([(DELAY, at(1)), (DELAY, ELSEWHERE)] if is_dialed else [])


def test_further_pings_do_not_postpone_the_connection() -> None:
    rig = Rig()
    for node in (1, 2):
        server = rig.table.add_reported(node, at(node))
        rig.dialer.on_ping(server, T, is_urgent=True)
        rig.dialer.on_ping(server, T + MS, is_urgent=True)
    rig.table.remove(2)
    rig.dialer.on_deadline(T + DELAY - 1)
    rig.run(T + SECOND)
    assert rig.dials() == [(DELAY, at(1))]


def test_ping_on_tcp_asks_for_a_beacon_only_without_a_link() -> None:
    rig = behind_door(1)
    server = rig.table.get(1)
    rig.dialer.on_ping(server, T, is_urgent=True)
    rig.endpoint.forget(1)
    rig.dialer.on_ping(server, T + 1, is_urgent=True)
    assert rig.endpoint.sought == [(T + 1, server.address)]


def redials(rig: Rig, *times: int) -> list[int]:
    """Ping server 2, which has never answered, and return when that opened a connection."""
    rig.endpoint.clear()
    for time in times:
        rig.dialer.on_ping(rig.table.add_reported(2, at(2)), T + time, is_urgent=True)
    return [time for time, _ in rig.dials()]


def test_pause_between_connections_doubles_up_to_the_ceiling() -> None:
    rig = behind_door(1, medium="udp", falls_back=True)
    due = [time * MS for time in (100, 300, 700, 1500, 2500, 3500)]
    assert redials(rig, 0, *[time + late for time in due for late in (-1, 0)]) == [0, *due]


def test_answer_ends_the_pause_between_connections() -> None:
    rig = behind_door(1, medium="udp", falls_back=True)
    assert redials(rig, 0, 1) == [0]
    rig.seen(3, at(2), T + 1)
    assert redials(rig, 2) == [2]


@pytest.mark.parametrize(("searched", "pause"), [(2 * PING - 1, 2 * PING), (2 * PING, PING)])
def test_search_forgets_a_pause_that_has_gone_unused_for_as_long(searched, pause) -> None:
    rig = behind_door(1, medium="udp", falls_back=True)
    redials(rig, 0)
    rig.dialer.on_search([DOOR], T + searched, is_urgent=False)
    assert redials(rig, 2 * PING, 3 * PING, 4 * PING)[:2] == [2 * PING, 2 * PING + pause]


# --- The life of a connection -----------------------------------------------------------------


def assert_closes_at(rig: Rig, connection: Dialed, time: int) -> None:
    rig.run(time - 1)
    assert (rig.dialer.is_open(connection), rig.dialer.closed) == (True, [])
    rig.run(time)
    assert (rig.dialer.is_open(connection), rig.dialer.closed) == (False, [connection])


def test_unanswered_connection_is_closed_after_the_read_timeout() -> None:
    assert_closes_at(*dialed(), T + READ)


@pytest.mark.parametrize(("took", "allowed"), [(20 * MS, 20 * MS), (READ + MS, READ)])
def test_patience_grows_by_the_time_that_a_connection_took_to_answer(took, allowed) -> None:
    rig, connection = dialed()
    rig.dialer.on_beacon(1, connection, T + took)
    rig.dialer.on_beacon(1, connection, T + took + MS)
    end = T + took + MS + SILENCE + allowed
    assert (rig.dialer.is_busy(end - 1), rig.dialer.is_busy(end)) == (True, False)
    assert_closes_at(rig, connection, end)


@pytest.mark.parametrize("user", ["table", "link"])
def test_connection_in_use_is_checked_again_after_a_beacon_interval(user) -> None:
    rig, connection = dialed()
    rig.table.add_seen(1, connection if user == "table" else at(1), "", T)
    rig.table.add_seen(2, at(2), "", T)
    rig.endpoint.links[1] = connection if user == "link" else at(1)
    rig.run(T + READ)
    rig.table.remove(1)
    assert_closes_at(rig, connection, T + READ + TIMING.beacon_us)


def test_answer_on_udp_closes_the_connections_to_that_address() -> None:
    rig, connection = dialed()
    rig.seen(2, at(2))
    assert rig.dialer.closed == []
    rig.seen(1, at(1))
    assert rig.dialer.closed == [connection]


@pytest.mark.parametrize("falls_back", [True, False])
def test_udp_is_tried_once_more_after_a_link_has_fallen_back(falls_back) -> None:
    rig, connection = dialed(medium="udp" if falls_back else "tcp", falls_back=falls_back)
    rig.dialer.on_located(rig.table.add_seen(1, connection, "", T), connection, T)
    rig.dialer.on_located(rig.table.add_seen(2, at(2), "", T), at(2), T)
    rig.run(T + 20 * SECOND)
    assert rig.plain_searches() == ([(TIMING.client_answer_us, at(1))] if falls_back else [])


def test_at_the_limit_only_an_older_unused_connection_makes_room() -> None:
    rig = Rig()
    server = rig.table.add_reported(1, None)
    rig.dialer.on_search([at(node) for node in range(1, 70)], T, is_urgent=True)
    rig.run(T + DELAY)
    opened = rig.connections()
    assert (len(opened), rig.dialer.closed) == (64 + len(rig.table), [])
    server.source_address = opened[0]
    rig.dialer.on_search([ELSEWHERE], T + DELAY, is_urgent=False)
    rig.run(T + 2 * DELAY)
    assert (rig.dials()[-1], rig.dialer.closed) == ((2 * DELAY, ELSEWHERE), [opened[1]])


# --- The address at which to use a server -----------------------------------------------------


@pytest.mark.parametrize("old", [at(1), Dialed(at(1), 0)], ids=["udp", "tcp"])
@pytest.mark.parametrize("setup", [10 * MS, 2 * PING])
def test_server_moves_to_a_connection_only_if_its_old_address_is_silent(old, setup) -> None:
    def moves(heard_at: int, beacon_at: int) -> bool:
        rig, new = Rig(), Dialed(DOOR, T - setup)
        server = rig.table.add_seen(1, old, "", 0)
        server.heard_at, server.beacon_at = heard_at, beacon_at
        return rig.dialer.on_beacon(1, new, T) is new

    since = T - max(PING, setup)
    beacon_since = since - setup - (0 if type(old) is Dialed else SILENCE)
    assert moves(since - 1, beacon_since - 1)
    assert not moves(since, beacon_since - 1)
    assert not moves(since - 1, beacon_since)


@pytest.mark.parametrize(
    ("old", "new", "waits"),
    [
        (at(1), Dialed(DOOR, T), True),
        (Dialed(DOOR, 0), at(1), True),
        (at(1), ELSEWHERE, False),
    ],
)
def test_link_to_or_from_tcp_moves_only_after_a_handshake(old, new, waits) -> None:
    rig = Rig()
    server = rig.table.add_seen(1, old, "", 0)
    rig.endpoint.links[1] = old
    assert rig.dialer.on_beacon(1, old, T) is old
    assert rig.dialer.on_beacon(1, new, T) is (old if waits else new)
    assert (rig.endpoint.handshakes, server.beacon_at) == (([(1, new)], T) if waits else ([], 0))


def test_server_without_a_link_returns_to_udp_at_once() -> None:
    rig = Rig()
    rig.seen(1, Dialed(at(1), T)).heard_at = T
    assert rig.dialer.on_beacon(1, at(1), T) == at(1)


# --- Explorations -----------------------------------------------------------------------------


def want(rig: Rig, node: int = 9, now: int = T, *, is_urgent: bool = False) -> Server:
    """Ping a server that the client knows only from reports."""
    server = rig.table.add_reported(node, at(node))
    rig.dialer.on_ping(server, now, is_urgent=is_urgent)
    rig.run(now)
    return server


@pytest.mark.parametrize(
    ("found", "rounds", "width"), [((1,), 3, 3), ((1, 2), 6, 3), ((1, 2, 3), 6, 4)]
)
def test_exploration_has_three_rounds_or_six_through_a_balancer(found, rounds, width) -> None:
    rig, end = behind_door(*found), T + rounds * SILENCE
    server = want(rig)
    want(rig, now=T + 1)
    rig.run(end - 1)
    assert (rig.dialer.is_busy(end - 1), server.is_hidden) == (True, False)
    rig.run(end)
    assert (rig.dialer.is_busy(end), server.is_hidden) == (False, True)
    assert [each.explored_at for each in rig.table.all()] == [None] * len(found) + [end]
    assert rig.dials() == [(n * SILENCE, DOOR) for n in range(rounds) for _ in range(width)]


def test_round_ends_as_soon_as_all_of_its_connections_have_answered() -> None:
    rig = behind_door(1)
    want(rig)
    rig.run(T + SILENCE)
    for late, connection in enumerate(rig.connections()[3:], 1):
        rig.dialer.on_beacon(1, connection, T + SILENCE + late)
        rig.run(T + SILENCE + late)
    assert rig.rounds() == {0: 3, SILENCE: 3, SILENCE + 3: 3}


def test_another_wanted_server_gets_all_rounds_without_hastening_them() -> None:
    rig = behind_door(1)
    want(rig, 8)
    want(rig, 9, T + 1)
    rig.run(T + 10 * SECOND)
    assert rig.rounds() == {n * SILENCE: 3 for n in range(4)}


def test_exploration_ends_when_the_server_is_found() -> None:
    rig = behind_door(1, 2)
    server = want(rig)
    server.explored_at = 1
    rig.dialer.on_located(server, rig.connections()[0], T + 1)
    rig.run(T + 10 * SECOND)
    assert (rig.rounds(), server.explored_at) == ({0: 3}, None)


def test_own_address_of_a_server_is_not_explored() -> None:
    rig = behind_door(1)
    rig.table.add_reported(1, DOOR)
    assert want(rig).is_hidden
    assert rig.dials() == []


def test_address_that_is_no_longer_named_is_not_explored() -> None:
    rig = behind_door(1, 2)
    rig.dialer.on_search([], T, is_urgent=False)
    server = want(rig)
    rig.run(T + SECOND)
    assert (rig.dials(), server.is_hidden) == ([], False)


@pytest.mark.parametrize(("found", "rounds"), [((1,), {}), ((1, 2), {0: 3})])
def test_server_with_a_named_address_is_explored_for_only_through_a_balancer(found, rounds) -> None:
    rig = behind_door(*found, named=[at(9)])
    want(rig)
    assert rig.rounds() == rounds


@pytest.mark.parametrize(("is_urgent", "rounds"), [(False, {}), (True, {0: 3})])
def test_server_reported_as_down_is_explored_for_only_in_need(is_urgent, rounds) -> None:
    rig = behind_door(1, 2)
    rig.table.add_reported(9, None).role = "unreachable"
    want(rig, is_urgent=is_urgent)
    assert rig.rounds() == rounds


@pytest.mark.parametrize(
    ("found", "pinged", "explores"), [((1,), 1, False), ((1, 2), 1, True), ((1, 2), 3, False)]
)
def test_lost_server_is_explored_for_only_if_it_was_behind_a_balancer(
    found, pinged, explores
) -> None:
    rig = behind_door(*found)
    rig.table.add_seen(3, at(3), "", 0)
    rig.dialer.on_ping(rig.table.get(pinged), T, is_urgent=True)
    rig.run(T + DELAY)
    assert rig.dialer.is_busy(T + DELAY) is explores
    assert len(rig.dials()) == (4 if explores else 1)


@pytest.mark.parametrize(
    ("found", "is_urgent", "pause"),
    [
        ((1,), False, TIMING.link_idle_us),
        ((1,), True, TIMING.beacon_us),
        ((1, 2), False, TIMING.beacon_us),
    ],
)
def test_failed_exploration_is_repeated_only_after_a_pause(found, is_urgent, pause) -> None:
    rig = behind_door(*found)
    rig.table.add_reported(9, None).explored_at = T - pause
    want(rig, now=T - 1, is_urgent=is_urgent)
    want(rig, now=T, is_urgent=is_urgent)
    assert rig.rounds() == {0: 3}


@pytest.mark.parametrize(("found", "rounds"), [((1,), {}), ((1, 2), {0: 3})])
def test_poll_waives_that_pause_only_for_a_balancer(found, rounds) -> None:
    rig = behind_door(*found)
    rig.table.add_reported(9, None).explored_at = T
    rig.dialer.on_poll()
    want(rig)
    assert rig.rounds() == rounds
