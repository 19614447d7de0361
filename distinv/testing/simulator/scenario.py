"""Support for scripted scenarios, which replace a plan's random faults.

A script is a generator. It yields a condition, and resumes when the condition is true. If that
never happens, the run fails. Delays, losses, clocks, disks, clients and elections still depend on
the seed, so each seed tests the script under different conditions.
"""

from collections.abc import Callable, Generator
from random import Random
from typing import TypeAlias

from attrs import evolve, frozen

from distinv.core.leader import Leader
from distinv.core.node import Node
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.server.clients.forwarding import Key
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.checks.switches import SwitchCall
from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import ELECTIONS, IDLE_US, MS
from distinv.testing.simulator.plan import Plan, draw_plan

TIMEOUT_US = 10_000 * MS
"""Timeout for a script's conditions, in virtual time. `Plan.timeout_factor` scales it."""
TRANSFERS_MAX = 20
"""Maximum number of leadership transfers to attempt, since packet loss makes some fail."""


@frozen
class Until:
    """A script step that waits for a condition, which is checked after every turn."""

    what: str
    holds: Callable[[], object]
    within_us: int = TIMEOUT_US
    may_time_out: bool = False
    """Whether the script continues after the timeout instead of failing."""
    is_required: bool = False
    """Whether a timeout is a liveness failure rather than a failure to set up the scenario."""


@frozen
class Heal:
    """A script step that repairs the given servers and leaves the others down.

    The script continues once all client calls have finished.
    """

    servers: tuple[SimServer, ...]


Script: TypeAlias = Generator[Until | Heal]


class SituationMissed(Exception):
    """The script did not reach the state that it is meant to test."""


class Overdue(Exception):
    """The servers did not satisfy a liveness condition in time."""


@frozen
class Schedule:
    """A named script and the cluster that it runs on."""

    name: str
    script: Callable[[Scenario], Script]
    servers: int
    late: tuple[int, ...]
    """The servers that the script starts itself. The others already form a cluster."""
    settings: tuple[str, ...] = ()
    """The `name=value` settings of the plan that the script needs."""

    @property
    def summary(self) -> str:
        return (self.script.__doc__ or "").partition("\n")[0]

    def draw(self, seed: int) -> Plan:
        """Generate the seed's plan for this schedule, without random faults."""
        plan = draw_plan(seed, hostile=False)
        random = Random(f"schedule {seed}")
        return evolve(
            plan,
            servers=self.servers,
            late=self.late,
            born=True,
            expected=0,
            election=random.choice(ELECTIONS),
            loss=min(plan.loss, 0.1),
            slow_disk=-1,
            tight=False,
            # Larger skews would trigger leadership transfers.
            skew_us=min(plan.skew_us, 1_000 * MS),
            think_us=random.choice((20, 60, 200)) * MS * plan.clients * plan.callers,
            evict_us=600_000 * MS,
            heal_all=True,
            leftovers=("down",) * len(plan.leftovers),
            faults=(),
            switching=False,
            mixed=False,
            lacks_plugins=-1,
            connected="none",
            check_us=0,
            idle_us=IDLE_US,
            misread=0.0,
            setbacks=0,
        ).changed(self.settings)


class Scenario:
    """The interface through which a script observes and controls its run."""

    def __init__(self, schedule: Schedule, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.servers = cluster.servers
        self.clients = cluster.clients
        self.random = Random(f"story {cluster.world.seed} {cluster.plan.stream}")
        self._script = schedule.script(self)
        self._awaited: Until | Heal | None = next(self._script, None)
        self.healing: tuple[SimServer, ...] | None = None
        """The servers that the script has chosen to repair, or None before its `Heal` step."""

    # --- interface for the simulation ---------------------------------------------------------

    def play(self) -> None:
        """Run the script. The first call stops at the `Heal` step, and the second call runs the
        rest.

        Raise SituationMissed or Overdue if the script times out waiting for a condition.
        """
        if self.healing is not None:
            self._awaited = next(self._script, None)
        while isinstance(awaited := self._awaited, Until):
            times = 1 if awaited.may_time_out else self.cluster.plan.timeout_factor
            if not self.world.run_until(self.world.now + times * awaited.within_us, self._poll):
                if not awaited.may_time_out:
                    is_liveness = awaited.is_required or self.world.healed
                    missed = f"timed out waiting until {awaited.what}"
                    raise Overdue(missed) if is_liveness else SituationMissed(missed)
                self._next()
        if isinstance(awaited, Heal):
            self.healing = awaited.servers

    def _poll(self) -> bool:
        self.world.check_spinning()
        if not isinstance(self._awaited, Until) or not self._awaited.holds():
            return False
        self._next()
        return True

    def _next(self) -> None:
        assert isinstance(self._awaited, Until)
        if not self._awaited.may_time_out:
            self.world.note("schedule", self._awaited.what)
        self._awaited = next(self._script, None)
        if self.world.recording is not None:
            self.world.recording.observe()  # The script may have crashed a server.

    # --- waiting ------------------------------------------------------------------------------

    def until(self, what: str, holds: Callable[[], object], within_us: int = TIMEOUT_US) -> Until:
        return Until(what, holds, within_us)

    def eventually(self, what: str, holds: Callable[[], object]) -> Until:
        """Wait for a condition, and report a liveness failure if the wait times out."""
        return Until(what, holds, is_required=True)

    def sleep(self, us: int, unless: Callable[[], object] = lambda: False) -> Until:
        """Wait for `us` microseconds, or until `unless` returns true."""
        return Until("time passes", unless, us, may_time_out=True)

    def wait_for_leader(self) -> Generator[Until, None, SimServer]:
        """Wait until there is a leader, and return it."""
        yield self.until("there is a leader", lambda: self.leader is not None)
        assert self.leader is not None
        return self.leader

    def wait_for_commands(self) -> Until:
        """Wait until all clients run, and the initial servers have applied some commands."""
        initial = [each for each in self.servers if each.number not in self.cluster.plan.late]
        return self.until(
            "the servers have applied commands",
            lambda: (
                all(each.alive for each in self.clients)
                and all(each.applied > 3 for each in initial)
            ),
        )

    def wait_for_responses(self) -> Until:
        """Submit a command from every client, and wait for all responses."""
        issued = [(client, client.submit_keyed()) for client in self.clients]
        return Until(
            "every client has received a response",
            lambda: all(client.answered >= number for client, number in issued),
            is_required=True,
        )

    def make_lead(self, server: SimServer) -> Script:
        """Transfer leadership repeatedly until `server` is the leader."""
        for _ in range(TRANSFERS_MAX):
            leader = yield from self.wait_for_leader()
            if leader is server:
                break
            self.log(f"{leader.name} is asked to transfer leadership to {server.name}")
            leader.operator.transfer_leadership(server.node_id)
            yield self.sleep(self.world.timing.transfer_us, unless=lambda: server.leads)
        self.assume(server.leads, f"{server.name} leads")
        self.log(f"{server.name} leads")

    def switch(self, election: str, multicast: str) -> Generator[Until, None, SwitchCall]:
        """Request a switch from a random client, and return the call when it has ended."""
        client = self.random.choice(self.clients)
        call = client.switch(election, multicast)
        yield self.eventually("the request for the switch has ended", lambda: call.ended)
        return call

    def copy_one(self) -> Generator[Until, None, tuple[SimServer, SimServer]]:
        """Wait until a random server has applied entries, then return it and a copy of it."""
        original = self.random.choice(self.servers)
        yield self.until("the server has applied some log entries", lambda: original.applied > 2)
        yield self.sleep(self.random.randrange(300 * MS))
        return original, self.cluster.copy_of(original)

    # --- observing ----------------------------------------------------------------------------

    @property
    def leader(self) -> SimServer | None:
        """The leader with the highest ballot, or None."""
        leaders = [server for server in self.servers if server.leads]
        return max(leaders, key=lambda each: self.node(each).promised) if leaders else None

    def node(self, server: SimServer) -> Node:
        assert server.engine is not None, f"{server.name} is not running"
        return server.engine.consensus

    def voters(self, server: SimServer) -> list[SimServer]:
        """Return the voters according to the latest voter set in the server's log."""
        ids = self.voter_ids(server)
        return [each for each in self.servers if each.node_id in ids]

    def voter_ids(self, server: SimServer) -> tuple[NodeId, ...]:
        current = self.node(server).membership.current()
        return () if current is None else current.ids

    def is_changing(self, server: SimServer) -> bool:
        """Return whether the server's log has a voter change that is not known to be committed."""
        node = self.node(server)
        return node.voters_index > max(1, node.commit)

    def server_of(self, client: SimClient) -> SimServer | None:
        """Return the server that the client is connected to, or None."""
        home = None if client.session is None else client.session.current_server
        return next((each for each in self.servers if each.alive and each.node_id == home), None)

    def forwarded(self, server: SimServer) -> set[Key]:
        """Return the unanswered commands that the server has forwarded to its leader."""
        return (
            set() if server.engine is None else set(server.engine.client_handler._forwarder.waiting)
        )

    def durable_promise(self, server: SimServer) -> Ballot:
        """Return the server's promised ballot, or `NO_BALLOT` if it is not on disk yet."""
        node = self.node(server)
        durable = node.promise_write_id <= node.durability.durable_write_id
        return node.promised if durable else NO_BALLOT

    def holds_durably(self, server: SimServer, index: int, ballot: object) -> bool:
        """Return whether the voter change with this index and ballot is on the server's disk."""
        node = self.node(server)
        return (
            server.disk.last_index >= index == node.voters_index
            and node.log.ballot_at(index) == ballot
        )

    def verified(self, leader: SimServer, server: SimServer) -> int:
        """Return the highest index that `leader` knows `server` to have acknowledged."""
        role = self.node(leader).role
        progress = role.progress_of(server.node_id) if isinstance(role, Leader) else None
        return 0 if progress is None else progress.verified

    def streams(self, leader: SimServer, server: SimServer) -> bool:
        """Return whether `leader` is streaming entries to `server`, and `server` has caught up."""
        role = self.node(leader).role
        progress = role.progress_of(server.node_id) if isinstance(role, Leader) else None
        return (
            progress is not None
            and progress.streams_for_us(leader.now) >= 0
            and progress.verified >= self.node(leader).commit
        )

    def agrees(self, servers: list[SimServer], count: int) -> bool:
        """Return whether all servers are up and agree on a committed set of `count` voters."""
        if not all(each.engine for each in servers):
            return False
        sets = [self.node(each).sets for each in servers]
        return all(len(each) == 1 and len(each[0]) == count and each == sets[0] for each in sets)

    # --- actions ------------------------------------------------------------------------------

    def log(self, what: str) -> None:
        self.world.note("schedule", what)

    def silence(self, source: SimServer, target: SimServer) -> None:
        """Drop all datagrams from `source` to `target`, including those in flight."""
        self.world.block(source.host, target.host)

    def partition(self, side: list[SimServer]) -> None:
        """Partition these servers from the others. Clients can still reach every server."""
        names = ", ".join(server.name for server in side)
        self.log(f"{names} {'is' if len(side) == 1 else 'are'} partitioned from the others")
        for one in side:
            for other in self.servers:
                if other not in side:
                    self.silence(one, other)
                    self.silence(other, one)

    def hide_from_clients(self, server: SimServer) -> None:
        """Partition the server from all clients, but not from the other servers."""
        self.log(f"{server.name} is partitioned from the clients")
        for client in self.clients:
            self.world.block(client.host, server.host)
            self.world.block(server.host, client.host)

    def show_to_clients(self, server: SimServer) -> None:
        self.log(f"the clients can reach {server.name} again")
        for client in self.clients:
            self.world.unblock(client.host, server.host)
            self.world.unblock(server.host, client.host)

    def disable_loss(self, one: SimServer, other: SimServer) -> None:
        """Disable packet loss between two servers."""
        for source, target in ((one, other), (other, one)):
            self.world.lossy[source.host, target.host] = 0.0

    def join(self) -> None:
        """Remove all network partitions, and stop holding back datagrams."""
        self.log("the network heals")
        self.world.heal_network()

    def assume(self, condition: object, what: str) -> None:
        """Raise SituationMissed unless a precondition of the scenario holds."""
        if not condition:
            raise SituationMissed(f"expected that {what}")

    def check(self, condition: object, what: str) -> None:
        """Raise SafetyViolation unless the condition holds."""
        if not condition:
            raise SafetyViolation(f"expected that {what}")
