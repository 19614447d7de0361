"""Finding the servers, choosing the one to talk to, and leaving it when it does not answer.

The server talked to is the *home*: the leader when it is known and answers, else any server
that does. A home is left at once when it is gone or silent, and when another turns out to lead;
nothing is sent to a server that has not shown that it lives since the home was lost, so a call
does not waste its attempts on the dead.

On a shared log each server that serves names itself as the leader. Then a home that serves is left
only for a nearer one, or to spread the clients (`nearest.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Protocol

from distinv.client.availability import Refusals, Standing, unreachable
from distinv.client.nearest import Nearest
from distinv.client.retries import Approach, Backoff, Silence
from distinv.client.servers import Server, ServerTable
from distinv.config import Limits, Timing
from distinv.entry import Ballot, NodeId
from distinv.errors import DistinvError, NoQuorum
from distinv.transport.api import Address
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint, Incoming, LinkReset, Notice, PeerSeen
from distinv.wire.messages import Beacon, ClusterDissolved, Ping, Pong, Seek, Servers

LEADERLESS = frozenset({"no_leader", "no_quorum", "not_leader"})
"""Reasons by which a server says that it cannot serve because it follows no leader."""


class Requests(Protocol):
    """All open calls together, to whoever finds servers for them."""

    @property
    def wanted(self) -> bool:
        """Somebody waits for something."""
        ...

    @property
    def bound(self) -> bool:
        """The client has a session, or has seen stock: neither holds in another cluster."""
        ...

    def forget_cluster(self) -> None:
        """The client is not `bound`, and moves to another cluster."""
        ...

    def rewind(self, now: int, *, pause: bool = False) -> None:
        """What was under way has to be sent again, after the present pause."""
        ...

    def silent(self, now: int) -> None:
        """The same, because the home did not answer."""
        ...

    def resume(self) -> None:
        """There is a leader, or another server: no need to hold back."""
        ...

    def end_all(self, now: int) -> None:
        """No server lets this client in: end what waits."""
        ...


class Router:
    """See the module."""

    def __init__(
        self,
        *,
        cluster_name: str,
        endpoint: Endpoint,
        timing: Timing,
        limits: Limits,
        random: Random,
        targets: Callable[[], Sequence[Address]],
        requests: Requests,
    ) -> None:
        self.table = ServerTable(limits.servers_max)
        self.home: NodeId | None = None
        self.leaderless = False
        """The home follows no leader, so it serves nothing."""
        self._cluster_name = cluster_name
        self._endpoint = endpoint
        self._timing = timing
        self._limits = limits
        self._random = random
        self._targets = targets
        self._requests = requests
        self._seek = encode(Seek(cluster_name))
        self._refusals = Refusals(cluster_name, sealed=bool(endpoint.key_prints))
        self._avoid: NodeId | None = None
        """The home that was left last: anybody else is better."""
        self._lost_at = 0
        """Since when there is no home: only who was heard after that is alive."""
        self._settle_at: int | None = None
        """When to be content with the best of those heard."""
        self._approach = Approach(timing.client_ping_us, timing.client_named_us)
        self._search_backoff = Backoff(random, timing.client_ping_us, timing.beacon_us)
        self._search_at = 0
        self._searched_at: int | None = None
        self._silence = Silence(timing)
        self._fell_silent: NodeId | None = None
        """The home that was left last, when it was for its silence."""
        self._missed: NodeId | None = None
        """A leader that was asked for a sign of life and has given none."""
        self._missed_since = 0
        self._wanted_since: int | None = None
        self._pings = 0
        self._nearest: Nearest | None = None
        """Only when the servers use a shared log."""
        self._probes: list[Address] = []
        self._forked: dict[NodeId, int] = {}
        """Servers that lack this client's history, and when they said so."""
        self._namesakes: dict[int, int] = {}
        """Other clusters of this name, and when each was first heard."""
        self._heard_at = 0
        """When a server of this client's cluster was last heard."""

    @property
    def ready(self) -> bool:
        """There is a home to send to, and no better one about to answer."""
        return self.home is not None and self._approach.waits_until is None

    def unavailable(self, reason: str) -> DistinvError:
        """Why a call that nobody took in cannot be served now."""
        if self._nearest is not None and self.home is not None and reason == "no_quorum":
            return NoQuorum("Servers answer, but cannot use their shared log: see distinv status.")
        leader = self._missed_leader
        if leader is not None and reason == "not_leader":
            return self._refusals.by(leader.address) or unreachable(leader, self._home_server)
        return self._refusals.unavailable(reason, connected=self.home is not None)

    @property
    def _home_server(self) -> Server | None:
        return None if self.home is None else self.table.get(self.home)

    @property
    def _missed_leader(self) -> Server | None:
        """Who leads, as others say, and does not answer this client."""
        leader = self.table.leader
        return self.table.get(leader) if leader is not None and leader == self._missed else None

    @property
    def standing(self) -> Standing:
        table, home = self.table, self._home_server
        named = None if self.leaderless or table.leader is None else table.get(table.leader)
        return Standing(home, named, home is not None and home is named, self._nearest is not None)

    def cut_off(self, now: int) -> bool:
        """Only others reach the leader, so the home is to pass on what is for it.

        They would have noticed by now if the leader were gone.
        """
        return (
            self._missed is not None
            and self._missed == self.table.leader != self.home
            and not self.leaderless
            and now - self._missed_since >= self._silence.patience_us
        )

    def probes(self) -> list[Address]:
        """Where to ask the kernel whether anybody listens; the answer is `on_refused`."""
        asked, self._probes = self._probes, []
        return asked

    # --- what is heard ------------------------------------------------------------------------

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        if beacon.cluster_name != self._cluster_name:
            return
        if not self._admit_cluster(incoming, beacon, now):
            return
        server = self.table.heard(incoming.peer, incoming.address, beacon.server_name, now)
        server.follows = beacon.leader
        server.role = beacon.role or server.role
        if self._nearest is None and beacon.role in ("relay", "waiting") and beacon.cluster_id:
            self._nearest = Nearest(self._random, self._timing)
        server.is_alone_for(beacon.no_quorum_us, now)
        self.table.at_commit(server, beacon.commit)
        if self._endpoint.connected(incoming.peer) and self._has_moved(server, now):
            self._endpoint.forget(incoming.peer)
        if not self._endpoint.connected(incoming.peer):
            self._endpoint.connect(incoming.peer, incoming.address, now)
        if beacon.leader:
            self._learn_leader(beacon.leader, beacon.leader_address, beacon.ballot, now)
        if incoming.fresh:
            self.heard(server, now)

    def _has_moved(self, server: Server, now: int) -> bool:
        """It is announced from one address, and from the one that its link uses nothing comes."""
        if self.home is not None or now - self._lost_at < self._timing.client_ping_us:
            return False
        at = self._endpoint.address_of(server.node)
        return at != server.heard_from and not server.heard_since(self._lost_at)

    def _admit_cluster(self, incoming: Incoming, beacon: Beacon, now: int) -> bool:
        """Whether the server belongs to the cluster this client has joined, or may join now.

        A client holds to the first cluster of the name that it finds: its session and the stock
        that it has seen are worth nothing in another. Until it has either, it gives up a cluster
        of which nothing is left.
        """
        endpoint = self._endpoint
        if beacon.cluster_id and endpoint.cluster_id == 0:
            endpoint.cluster_id = beacon.cluster_id
            self._lost_at = now
        if not incoming.foreign and beacon.cluster_id in (0, endpoint.cluster_id):
            return incoming.peer not in self._forked
        self._refusals.foreign(incoming.address, beacon.cluster_id)
        if len(self._namesakes) < self._limits.servers_max:
            self._namesakes.setdefault(beacon.cluster_id, now)
        if self.home is not None:
            return False
        if self._requests.bound:
            # A cluster that has run beside this client's own is no replacement for it.
            if self._namesakes.get(beacon.cluster_id, now) >= self._heard_at:
                self._refusals.other_history = incoming.address
            return False
        if not self._nobody_answers(now):
            return False
        endpoint.cluster_id = beacon.cluster_id
        self._forget_cluster(now)
        return True

    def on_dissolved(self, message: ClusterDissolved, now: int) -> None:
        """The cluster is no more. Nothing of this client's is in it, or it would still be."""
        named = message.cluster_name == self._cluster_name
        if not named or message.cluster_id != self._endpoint.cluster_id:
            return
        if message.cluster_id and self.home is None and not self._requests.bound:
            self._endpoint.cluster_id = 0
            self._forget_cluster(now)

    def _nobody_answers(self, now: int) -> bool:
        since = now - self._timing.suspect_ceiling_us
        if self._lost_at > since:
            return False
        return not any(server.heard_since(since) for server in self.table.everything())

    def _forget_cluster(self, now: int) -> None:
        for server in self.table.everything():
            self._endpoint.forget(server.node)
        self.table = ServerTable(self._limits.servers_max)
        self._nearest = None
        self._avoid = None
        self._lost_at = now
        self._requests.forget_cluster()

    def on_other_history(self, server: Server, now: int) -> None:
        """The server lacks what this client has seen: leave it, and do not return to it."""
        self._refusals.other_history = server.address
        if len(self._forked) >= self._limits.servers_max:
            del self._forked[next(iter(self._forked))]
        self._forked[server.node] = now
        if server.node == self.home:
            self.leave(now, silent=False)
        self.table.remove(server.node)

    def on_own_history(self) -> None:
        """The current server holds what this client has seen."""
        self._refusals.other_history = None

    def heard(self, server: Server, now: int) -> None:
        """A fresh message: the server lives."""
        if server.node in self._forked:
            return
        server.heard_at = self._heard_at = now
        if server.node == self._missed:
            self._missed = None
        if self.home is None:
            self._refusals.clear()
            self._consider(server, now)
        elif server.node == self.table.leader:
            approach = self._approach
            if approach.waits_until is not None or approach.ask_at is not None:
                self._attach(server, now, resume=approach.is_news)

    def on_pong(self, server: Server, message: Pong, now: int) -> None:
        server.follows = message.leader
        server.is_alone_for(message.no_quorum_us, now)
        if self._nearest is not None:
            self._nearest.on_pong(server, message.number, now)
        if server.node == self.home:
            if message.leader == 0:
                self._become_leaderless(now)
                return
            self.served(now)  # but what it refused it may refuse again: no hurry
        if message.leader == 0 or not (
            server.node == self.home or self.home is None or self.leaderless
        ):
            return
        self._learn_leader(message.leader, message.leader_address, None, now)
        if self.leaderless and self.ready and message.leader != self.home:
            self._attach(server, now)  # it follows another than the one who serves nothing

    def on_servers(self, server: Server, message: Servers, now: int) -> None:
        if not message.leader:
            self._on_leaderless_list(server, message, now)
            return
        if message.ballot < self.table.ballot:
            return
        if self._knows_best(server, message):
            self.table.replace(message.servers, (server.node, self.home), now)
        server.follows = message.leader
        self._learn_leader(message.leader, None, message.ballot, now)
        if server.node == self.home:
            self.served(now)
            self._requests.resume()
        if self._nearest is not None:
            self._nearest.begin(now)  # somebody has come or gone, or serves again

    def _knows_best(self, server: Server, message: Servers) -> bool:
        """Its list counts for more than the present one. A follower that cannot hear the leader
        and has not noticed has an old one of the same ballot."""
        served = self.home is not None and not self.leaderless
        heads = server.node in (self.home, None if self._nearest else message.leader)
        return heads or not served or message.ballot > self.table.ballot

    def _on_leaderless_list(self, server: Server, message: Servers, now: int) -> None:
        """It has lost its leader, however old that one was; others may have another, and know
        better than it who is there."""
        server.follows = 0
        if server.node != self.home:
            return
        if message.ballot >= self.table.ballot:
            self.table.replace(message.servers, (server.node, self.home), now)
        self._become_leaderless(now)

    def on_not_taken(
        self, server: Server, reason: str, leader: int, address: Address | None, now: int
    ) -> None:
        """The home cannot serve; perhaps it says who can."""
        if server.node != self.home or reason not in LEADERLESS:
            return
        if not leader or leader == server.node:
            self._become_leaderless(now)
            return
        if not self._learn_leader(leader, address, None, now) and reason == "not_leader":
            self.move_to_leader(now)
        if reason == "not_leader" and self.home == server.node and self._approach.ask_at is None:
            self._approach.ask_on(now)

    def served(self, now: int) -> None:
        """The home serves, so it has a leader."""
        if self.leaderless:
            self.leaderless = False
            self._rest(now)

    def on_link_reset(self, event: LinkReset, now: int) -> None:
        if event.peer == self.home:
            self._requests.rewind(now, pause=True)

    def on_peer_seen(self, event: PeerSeen, now: int) -> None:
        server = self.table.get(event.peer)
        if server is not None:
            server.heard_from = event.address
            self.heard(server, now)
            if self.leaderless:
                self.touch(server.node, now)  # perhaps it has a leader

    def on_notice(self, event: Notice, now: int) -> None:
        """Somebody refuses this client: who belongs to another cluster does not count, as long as
        servers of its own are known."""
        if self.table.at(event.address) or not self.table.everything():
            self._refusals.note(event, now)

    def on_refused(self, address: Address, now: int) -> None:
        """The kernel says that nobody listens there."""
        home = self._home_server
        if home is not None and address == self._home_address(home):
            self.leave(now, silent=False)

    # --- choosing -----------------------------------------------------------------------------

    def _consider(self, server: Server, now: int) -> None:
        """Without a home: take the leader, wait a moment for it, or take who answers."""
        leader = self.table.leader if self.table.leader != self._avoid else None
        good = server.node != self._avoid and server.follows != 0
        if server.node == leader or (leader is None and good) or len(self.table) == 1:
            self._attach(server, now)
        elif self._settle_at is None:
            self._settle_at = now + self._timing.client_ping_us

    def _attach(self, server: Server, now: int, *, resume: bool = True) -> None:
        """`resume`: it may well take what was refused so far, so that is sent at once."""
        if self.home is not None and self.home != server.node:
            self._endpoint.reset(self.home, now)
        self.home = server.node
        if self._nearest is not None:
            self.table.leader = server.node
        if server.node == self._fell_silent:
            self._silence.was_busy()
        if server.node == self.table.leader:
            self._approach.is_news = False
        self._avoid = None
        self._settle_at = None
        self._approach.stop()
        self.leaderless = False
        self._silence.end()
        self._rest(now)
        if server.follows == 0:
            self._become_leaderless(now)
        self._requests.rewind(now)
        if resume:
            self._requests.resume()

    def leave(self, now: int, *, silent: bool) -> None:
        """Give up the home, and look for another. `silent`: that was an attempt."""
        if self.home is None:
            return
        self._endpoint.reset(self.home, now)
        self._fell_silent = self.home if silent else None
        if silent and self.home == self.table.leader:
            self._miss(self.home, now)
        if self._nearest is not None:
            self._nearest.begin(now, avoid=self.home)
        self._avoid = self.home
        self.home = None
        self._lost_at = now
        self._approach.stop()
        self.leaderless = False
        self._silence.end()
        self._search_soon(now)
        if silent:
            self._requests.silent(now)
        else:
            self._requests.rewind(now)

    def _learn_leader(
        self, leader: int, address: Address | None, ballot: Ballot | None, now: int
    ) -> bool:
        """True when that was another than before, which has then been acted upon."""
        node = NodeId(leader)
        if self._nearest is not None and self.home not in (None, node) and not self.leaderless:
            return False
        if address is not None:
            self.table.told(node, address)
        previous = self.table.leader
        if not self.table.learn_leader(node, ballot):
            return False
        news = self._approach.named(now, certain=ballot is not None)
        if news:
            self._requests.resume()
        if self.home is None:
            self._approach.ask_soon(now)
        elif self.home != node:
            self.move_to_leader(now, news=news, resend=previous is not None)
        elif previous is not None:
            self.served(now)
            self._requests.rewind(now)
        return True

    def move_to_leader(self, now: int, *, news: bool = False, resend: bool = False) -> None:
        """Ask the leader for a sign of life; when it comes, it is the new home.

        `news`: begin anew if that goes on. `resend`: when the leader does not answer, what the
        home took in is sent again.
        """
        leader = self.table.leader
        waits = self._approach.waits_until is not None
        if leader is None or leader == self.home or (waits and not news):
            return
        self._approach.wait(now, resend=resend)
        self._approach.ask_soon(now)

    def _ask_leader(self, now: int) -> None:
        leader = self.table.leader
        if leader is None or leader == self.home or self.home is None or not self._requests.wanted:
            self._approach.ask_at = None
            return
        if self.cut_off(now):
            self._approach.ask_at = now + self._timing.client_backoff_ceiling_us
        else:
            self._approach.ask_on(now)
        self.touch(leader, now)

    def _find_nearest(self, nearest: Nearest, now: int) -> None:
        if nearest.due_at is None or now < nearest.due_at:
            return
        if nearest.pings_again(now):
            for server in self.table.everything():
                self.touch(server.node, now)
        elif (best := nearest.choose(self.table.everything())) and best.node != self.home:
            self._attach(best, now)

    def _become_leaderless(self, now: int) -> None:
        if not self.leaderless:
            self.leaderless = True
            self._search_soon(now)

    # --- searching ----------------------------------------------------------------------------

    def wake(self, now: int) -> None:
        """Somebody wants something: search at once, if that was not done just now."""
        if self._missed is not None and self._approach.ask_at is None:
            self._approach.ask_at = now  # perhaps it answers by now
        if self.home is None and self._searched_at is not None:
            self._search_at = min(self._search_at, self._searched_at + self._timing.client_ping_us)

    def _search_soon(self, now: int) -> None:
        self._search_backoff.failures = 0
        self._search_at = now
        if self._searched_at is not None:
            self._search_at = max(now, self._searched_at + self._timing.client_ping_us // 2)
        self._settle_at = None

    def _rest(self, now: int) -> None:
        """All is well: look for other servers rarely."""
        self._search_backoff.failures = 0
        quiet = self._timing.link_idle_us
        self._search_at = now + quiet + self._random.randrange(quiet)

    def _search(self, now: int) -> None:
        for address in self._targets()[: 4 * self._limits.servers_max]:
            self._endpoint.send_to(address, self._seek, now)
        self._searched_at = now
        if self.home is not None and not self.leaderless:
            self._rest(now)
            if self._nearest is not None:
                self._nearest.begin(now)
            return
        # Without a usable server, ask those again: the right data may have been put back.
        since = now - self._timing.beacon_us
        self._forked = {node: at for node, at in self._forked.items() if at > since}
        for server in self.table.everything():
            self.touch(server.node, now)
        pause = self._search_backoff.interval_us()
        if self._requests.wanted:
            pause = min(pause, self._timing.client_backoff_ceiling_us)
        self._search_at = now + pause

    def touch(self, node: NodeId, now: int) -> None:
        """Ask a server for a sign of life, also where others say that it lives by now."""
        endpoint, server = self._endpoint, self.table.get(node)
        connected = endpoint.connected(node)
        if server is not None and server.told is not None:
            asked = endpoint.address_of(node) if connected else server.address
            if server.told != asked and now >= server.seek_after:
                server.seek_after = now + self._timing.client_ping_us // 2
                endpoint.send_to(server.told, self._seek, now)
        if connected:
            self._pings += 1
            if self._nearest is not None:
                self._nearest.on_ping(self._pings, now)
            endpoint.send_now(node, encode(Ping(self._pings)), now)
        elif server is not None and server.address is not None:
            endpoint.connect(node, server.address, now)

    # --- health -------------------------------------------------------------------------------

    def update(self, now: int, *, owed: bool, wanted: bool) -> None:
        """Note since when an answer is owed by the home, and wanted. Call at the end of a turn."""
        if self._approach.question_at is not None and self._approach.asks(now):
            leader = self.table.leader
            if leader is not None and leader != self.home:
                self.touch(leader, now)
        silence = self._silence
        if self.home is not None and (owed or self.leaderless):
            if silence.owed_since is None:
                silence.owe(now)
        elif silence.owed_since is not None:
            silence.answered()
        if not wanted:
            self._wanted_since = None
        elif self._wanted_since is None:
            self._wanted_since = now

    def forgive(self, now: int) -> None:
        """This process itself stood still."""
        self._silence.forgive(now)

    def _quiet_since(self) -> int | None:
        """Since when the home has owed an answer and said nothing."""
        owed_since = self._silence.owed_since
        if owed_since is None or self.home is None:
            return None
        home = self.table.get(self.home)
        if home is None or home.heard_at is None or home.heard_at < owed_since:
            return owed_since
        return home.heard_at

    def _watch_home(self, now: int) -> None:
        quiet_since = self._quiet_since()
        if quiet_since is None or self.home is None:
            return
        if self._silence.probes(quiet_since, now):
            home = self.table.get(self.home)
            if home is not None and (address := self._home_address(home)) is not None:
                self._probes.append(address)
        if self._silence.is_too_long(quiet_since, now):
            self.leave(now, silent=True)
        elif self._silence.pings(quiet_since, now):
            self.touch(self.home, now)

    def _miss(self, leader: NodeId | None, now: int) -> None:
        if leader is not None and leader != self._missed:
            self._missed, self._missed_since = leader, now

    def _home_address(self, home: Server) -> Address | None:
        return self._endpoint.address_of(home.node) or home.address

    # --- time ---------------------------------------------------------------------------------

    def on_deadline(self, now: int) -> None:
        self._watch_home(now)
        if self._approach.gives_up(now):
            self._miss(self.table.leader, now)
            if self._approach.resend:
                self._requests.rewind(now)
        if self._approach.ask_at is not None and now >= self._approach.ask_at:
            self._ask_leader(now)
        if self._settle_at is not None and now >= self._settle_at:
            self._settle_at = None
            best = self.table.best_alive(self._lost_at, self._avoid)
            if self.home is None and best is not None:
                self._attach(best, now)
        if self._nearest is not None:
            self._find_nearest(self._nearest, now)
        if now >= self._search_at:
            self._search(now)
        denied_at = self._denied_at()
        if denied_at is not None and now >= denied_at:
            self._requests.end_all(now)

    def _denied_at(self) -> int | None:
        since = self._refusals.denied_since
        if self.home is not None or since is None or self._wanted_since is None:
            return None
        return max(since, self._wanted_since, self._lost_at) + self._timing.client_denied_us

    def deadline(self) -> int:
        """When to call `on_deadline`; there is always something to look for."""
        first = self._search_at
        for time in (
            self._approach.waits_until,
            self._approach.ask_at,
            self._approach.question_at,
            self._settle_at,
            None if self._nearest is None else self._nearest.due_at,
            self._denied_at() if self.home is None else None,
        ):
            if time is not None and time < first:
                first = time
        if self._silence.owed_since is not None and (since := self._quiet_since()) is not None:
            first = min(first, self._silence.due_at(since))
        return first
