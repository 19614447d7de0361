"""The servers and clients of a run, and the operations that faults and scenarios apply to them."""

from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random

from distinv.core.bootstrap import odd_voters
from distinv.election.api import ElectionFactory
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    EntryKind,
    NodeId,
    Voter,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.inventory.apply.machine import StateMachine
from distinv.multicast.api import MulticastFactory
from distinv.server.engine import Engine
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.fault_budget import FaultBudget
from distinv.testing.simulator.cluster.server_traps import WriteTrap
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.world import FOREVER_US, Process, World

LEADER = "leader"
"""Fault target that stands for the current leader."""
FLAP_US = 700_000
COPIES_FROM = 100
"""Lowest server number for copies of servers. It is higher than all regular server numbers."""
Restore = Callable[[], None]
"""A function that replaces the stopped cluster's data with the backup and starts the servers."""


class SimCluster:
    """A cluster on the built-in log. All its processes are stopped at first."""

    server_class = SimServer
    budget_class = FaultBudget

    def __init__(
        self, world: World, election: ElectionFactory, multicast: MulticastFactory
    ) -> None:
        self.world = world
        self.plan = plan = world.plan
        self.traps: list[WriteTrap] = []
        self.servers = [
            self.server_class(world, number, election, multicast, self.traps)
            for number in range(plan.servers)
        ]
        self.clients = [SimClient(world, number) for number in range(plan.clients)]
        self.old_key: bytes | None = None
        """The previous cluster key, after a rotation."""
        self.copies: list[SimServer] = []
        """Additional servers that run on a copy of another server's disk."""
        world.history.leaders_protocols = lambda: [
            server.engine.machine.cluster_settings.protocol
            for server in (*self.servers, *self.copies)
            if server.engine is not None and server.leads
        ]
        world.history.running_ids = lambda: [each.node_id for each in self.servers if each.alive]
        world.history.acquainted = self._acquainted
        self.processes: list[Process] = [*self.servers, *self.clients]
        for process in self.processes:
            world.add(process)
        self._prepare()
        self.budget = self.budget_class(plan, self.servers, world.config.limits)
        self.quorum: list[SimServer] = []
        """The servers that have recovered and must make progress."""
        self.random = Random(f"healing {world.seed} {plan.stream}")

    def _acquainted(self) -> object:
        """Identify the running server processes, as the `History.acquainted` callback.

        Return None if some running server lacks a beacon from, or a handshake with, a cluster
        member. A beacon alone does not prove the member's protocol version. A learner that has lost
        its disk stays a member under its old id for a while.
        """
        servers = (*self.servers, *self.copies)
        engines = [server.engine for server in servers if server.engine is not None]
        members = {server.node_id for server in servers if server.node_id}
        for engine in engines:
            members.update(engine.node.voters, getattr(engine.node.role, "peers", ()))
        for engine in engines:
            name_of = engine.peers.announcer.server_list.name_of
            for member in sorted(members - {engine.self_id}):
                if name_of(member) is None or not engine.endpoint.protocol_of(member):
                    return None
            if self._awaits_unknown_learner(engine, members):
                return None
        return [(server.boot, server.engine is None) for server in servers]

    def _awaits_unknown_learner(self, engine: Engine, present: set[NodeId]) -> bool:
        """Return whether a server would wait for an id of unknown version if it were elected now.

        This applies to followers too, because the leader may change during a call.
        """
        if self.plan.shared_log:
            return False
        node, timing = engine.consensus, self.world.timing
        # A leader notices the end of the wait at its next heartbeat.
        heard_since = node.now - timing.link_idle_us - timing.heartbeat_us
        return any(
            server not in present and reported.protocol == 0 and reported.at >= heard_since
            for server, reported in node.protocols.heard.items()
        )

    def _prepare(self) -> None:
        """Bootstrap the voters' disks if the plan requires it. Other servers stay uninitialized."""
        if not self.plan.born:
            return
        world = self.world
        present = [server for server in self.servers if server.number not in self.plan.late]
        count = odd_voters(len(present), world.config.limits.voters_max)
        ids = sorted(world.random_id() for _ in present[:count])
        voters = tuple(Voter(node, server.server_name) for node, server in zip(ids, present))
        payload = encode_voters(VoterSet("shop", world.random_id(), voters))
        entry = make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, payload)
        for server, voter in zip(present, voters):
            server.format_as_voter(NodeId(voter.node), entry)

    # --- processes ----------------------------------------------------------------------------

    def servers_at(self, target: str) -> list[SimServer]:
        """Return the servers that match `target`, which is a server name or `LEADER`."""
        if target == LEADER:
            return [server for server in self.servers if server.leads]
        return [server for server in self.servers if server.name == target]

    def targets(self, target: str) -> Sequence[Process]:
        """Return the clients or servers that match `target`."""
        clients = [client for client in self.clients if client.name == target]
        return clients or self.servers_at(target)

    def start(self, server: SimServer) -> None:
        """Start a server, unless it is running, permanently broken or out of disk space."""
        full = self.world.now < server.disk.full_until
        if not server.alive and not server.broken and not full:
            server.start()

    def copy_of(self, server: SimServer) -> SimServer:
        """Create an additional, stopped machine with a copy of the server's disk.

        The copy is exempt from the liveness check.
        """
        copy = server.new_machine(COPIES_FROM + len(self.copies), f"copy-of-{server.number}")
        copy.take_copy(server)
        self.copies.append(copy)
        self.world.add(copy)
        self.world.note(server.name, f"is copied to a second machine, {copy.name}")
        return copy

    def crash(self, server: SimServer, down_us: int) -> None:
        """Crash a server if it is running, and schedule a restart after `down_us`."""
        server.crash()
        self.world.after(down_us, self._start_again, server)

    def _start_again(self, server: SimServer) -> None:
        if not self.world.healed:
            self.start(server)

    def start_or_replace(self, server: SimServer) -> None:
        """Start a server. Act as the operator if it cannot know that others have its data.

        That is so if its remains name no voter set, or name it as the only voter.
        """
        self.start(server)
        if not server.broken or not server.disk.rotten:
            return
        if server.knows_other_copies:
            raise SafetyViolation(f"{server.name} needlessly asks for an operator: {server.broken}")
        self.world.note(server.name, "gets an empty disk from the operator")
        self.budget.lose(server)
        self.start(server)

    def start_client(self, client: SimClient) -> None:
        if not client.alive:
            client.start()

    # --- recovery -----------------------------------------------------------------------------

    def heal(self, quorum: list[SimServer]) -> None:
        """End the faults of the network and of `quorum`. The other servers stay faulty."""
        world, self.quorum = self.world, quorum
        world.healed = True
        world.heal_network()
        names = " ".join(server.name for server in self.quorum)
        world.note("world", f"heals {names}")
        for process in self.processes:
            if not isinstance(process, SimServer) or process in self.quorum:
                process.resume()
        for server in self.servers:
            server.long_turns.add_backlog(0, 0)
            if server in self.quorum:
                server.disk.stalled_until = server.disk.full_until = 0
                server.disk.sync_us = self.plan.sync_us
                self.start_or_replace(server)
            else:
                fault = self.plan.leftovers[server.number]
                if fault == "half" and self.plan.evicts:
                    fault = "cut"  # As leader it would replace healthy voters with faulty ones.
                self._leave_broken(server, fault)

    def _leave_broken(self, server: SimServer, fault: str) -> None:
        """Give a permanent fault to a server that is not meant to recover. See `LEFTOVERS`."""
        world, random = self.world, self.random
        others = [other for other in self.servers if other is not server]
        half = random.sample(others, len(others) // 2)
        hears = {"cut": (), "dark": (), "deaf": (), "half": half}.get(fault, others)
        reaches = {"cut": (), "dark": (), "mute": (), "half": half}.get(fault, others)
        world.note(server.name, f"stays {fault}")
        server.resume()
        for other in others:
            if other not in hears:
                world.block(other.host, server.host)
            if other not in reaches:
                world.block(server.host, other.host)
        if fault == "dark":
            for client in self.clients:
                world.block(client.host, server.host)
                world.block(server.host, client.host)
        if fault == "lossy":
            for process in self.processes:
                world.lossy[server.host, process.host] = 0.3
                world.lossy[process.host, server.host] = 0.3
        if fault == "down":
            server.crash()
            return
        if fault == "stalled":
            server.disk.stall(FOREVER_US)
        else:
            server.disk.stalled_until = 0
        self.start(server)
        if fault == "asleep":
            server.pause(FOREVER_US)
        if fault == "flapping":
            self._flap(server)

    def _flap(self, server: SimServer) -> None:
        server.crash()
        self.start(server)
        self.world.after(self.random.randrange(FLAP_US), self._flap, server)

    def behind(self) -> list[SimServer]:
        """Return the recovered servers that should have caught up but have not."""
        last = len(self.world.history.hashes) - 1
        behind = [server for server in self.quorum if server.applied < last]
        if behind and any(server.leads for server in self.servers if server not in self.quorum):
            return []  # A leader outside the quorum may reach only part of the quorum.
        return behind

    # --- backups ------------------------------------------------------------------------------

    def can_back_up(self) -> bool:
        return not self.behind() and not any(server.disk.writing for server in self.quorum)

    def back_up(self, random: Random) -> tuple[int, Restore]:
        """Take a backup, either by copying every disk or as `distinv backup` does.

        Return the index of the last entry in the backup, and a function that restores it.
        """
        index, first = len(self.world.history.hashes) - 1, self.quorum[0]
        if random.random() < 0.6:
            copies = [server.new_machine(COPIES_FROM, "backup") for server in self.quorum]
            for copy, server in zip(copies, self.quorum):
                copy.take_copy(server)

            def roll_back() -> None:
                for copy, server in zip(copies, self.quorum):
                    server.roll_back(copy)
                    self.start(server)

            return index, roll_back
        assert first.engine is not None
        assert isinstance(first.engine.machine, StateMachine)
        backup = first.engine.machine.snapshot_writer(Path())()

        def restore() -> None:
            for server in self.quorum:
                server.lose_disk()
            self.world.history.model.on_restore(first.restore(backup))
            self.start(first)

        return index, restore
