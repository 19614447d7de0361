"""Runs one simulation in two phases.

The first phase injects faults. In the second phase at least a quorum of servers recovers, and the
cluster must make progress.
"""

from __future__ import annotations

import traceback
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random

from attrs import evolve, frozen

from distinv import config
from distinv.core.bootstrap import odd_voters
from distinv.core.events import InvariantBroken
from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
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
from distinv.errors import ConfigError
from distinv.inventory.apply.machine import StateMachine
from distinv.multicast.api import MulticastFactory
from distinv.multicast.fanout import fanout
from distinv.multicast.group import group
from distinv.storage.api import Record
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.clients import SimClient
from distinv.testing.simulator.cluster.fault_budget import FaultBudget
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.world import FOREVER_US, Process, World
from distinv.testing.simulator.faults.generator import LATER_SEEDS
from distinv.testing.simulator.faults.kinds import LEADER, Fault, Trap
from distinv.testing.simulator.faults.restore import Restore, lose_history
from distinv.testing.simulator.hostile import HOSTILE
from distinv.testing.simulator.pictures.recording import Recording
from distinv.testing.simulator.plan import Plan, draw_plan
from distinv.testing.simulator.scenario import Overdue, Scenario, Schedule, SituationMissed

PROGRESS_US = 20_000_000
"""Virtual time allowed for all work to finish after fault injection stops.

This includes up to 10 s for calls that were already in progress.
"""

EVENTS_MAX = 200_000
FLAP_US = 700_000
COPIES_FROM = 100
"""Lowest server number for copies of servers. It is higher than all regular server numbers."""
TARGET_TIMEOUT_US = 600_000
"""How long a fault is postponed if its target does not exist yet. An election takes about this
long.
"""
TARGET_POLL_US = 50_000

TIGHT = {
    "append_window_entries": 3,
    "pull_bytes": 400,
    "log_cache_bytes": 500,
    "batch_commands": 3,
    "link_window_bytes": 4_000,
    "link_queue_bytes": 20_000,
    "page_bytes": 5_000,  # As in production, a page must fit into a link's queue.
    "reservations_expired": 1,
    "ledger_block_rows": 3,
    "index_step_rows": 1,
}

FAST_TIMING = {
    "discovery_window_us": 100_000,
    "autopilot_us": 40_000,
    "promote_after_us": 150_000,
    "admin_timeout_us": 400_000,
    "compact_us": 30_000,
    "snapshot_pace_us": 500,
    "identity_check_us": 30_000,
}
"""Shorter timer values, so that slow background tasks also happen during a short run."""

REPAIR_TIMING = {"compare_us": 200_000, "scrub_pause_us": 300_000, "snapshot_rest_us": 500_000}

ELECTIONS: dict[str, ElectionFactory] = {"bully": Bully, "ring": Ring, **HOSTILE}
MULTICASTS: dict[str, MulticastFactory] = {"fanout": fanout, "group": group}


class Spinning(Exception):
    """The run exceeded its event limit without finishing, which indicates a livelock."""


@frozen
class Outcome:
    """The result of one simulated run.

    Attributes:
        seed: The run's seed.
        plan: The run's settings and faults.
        events: Number of datagrams delivered plus turns taken.
        commands: Number of command responses checked.
        reads: Number of reads checked.
        ballots: Number of ballots that had a leader.
        entries: Number of committed log entries.
        ended_us: Virtual time at which the run ended.
        lines: The trace, if one was requested.
    """

    seed: int
    plan: Plan
    failure: str
    """Description of the failure, or an empty string if the run passed.

    It starts with "safety:", "liveness:" or "crash:", or with "situation:" if a schedule did not
    reach the state that it is meant to test.
    """
    digest: str
    """Digest of all events. Identical runs have the same digest."""
    events: int
    commands: int
    reads: int
    ballots: int
    entries: int
    ended_us: int
    healed_us: int
    """Virtual time at which fault injection stopped, or 0 if the run ended before that."""
    lines: tuple[str, ...]
    struck: tuple[int, ...]
    """The faults that were injected, by their numbers in the plan."""
    missed: tuple[int, ...]
    """The numbers of the faults that were skipped because their target did not exist.

    Faults scheduled after the end of the fault phase are not listed here.
    """

    def describe_plan(self) -> list[str]:
        """Return the lines of `Plan.describe`, noting why any fault was not injected."""
        settings, *faults = self.plan.describe()
        return [
            settings,
            *(line + self._injection_problem(number) for number, line in enumerate(faults)),
        ]

    def _injection_problem(self, number: int) -> str:
        if number in self.struck:
            return ""
        if number in self.missed:
            return "  (not injected: no target)"
        return (
            "  (not injected: the run failed first)" if not self.healed_us else _AFTER_FAULT_PHASE
        )


_AFTER_FAULT_PHASE = "  (not injected: the fault phase had already ended)"


class Simulation:
    """One run of a plan.

    Pass `election` or `multicast` to test your own plugin. Pass `schedule` to run a scripted
    scenario instead of the plan's faults.
    """

    server_class = SimServer
    budget_class = FaultBudget

    def __init__(
        self,
        seed: int,
        plan: Plan,
        *,
        trace: bool = False,
        election: ElectionFactory | None = None,
        multicast: MulticastFactory | None = None,
        schedule: Schedule | None = None,
        recording: Recording | None = None,
    ) -> None:
        if election or multicast:  # The given plugin must stay in use on every server.
            plan = evolve(plan, switching=False, mixed=False)
        self.plan = plan
        settings = config.test()
        timing = evolve(settings.timing, **FAST_TIMING, evict_after_us=plan.evict_us)
        limits = evolve(settings.limits, log_keep_entries=plan.keep, snapshot_chunk_bytes=8_000)
        if plan.shared_log:
            limits = evolve(limits, snapshot_chunk_bytes=40_000, log_growth_percent=0)
        if plan.has_damage:
            timing = evolve(timing, **REPAIR_TIMING)
        if plan.tight:
            limits = evolve(limits, **TIGHT)
        if plan.archiving:
            limits = evolve(limits, keys_kept_us=plan.duration_us // 8 + 1)
        settings = evolve(settings, timing=timing, limits=limits)
        self.world = World(seed, plan, settings, trace=trace)
        self.traps: list[Trap] = []
        factory = election or ELECTIONS[plan.election]
        strategy = multicast or MULTICASTS[plan.multicast]
        self.servers = [
            self.server_class(self.world, number, factory, strategy, self.trigger)
            for number in range(plan.servers)
        ]
        self.clients = [SimClient(self.world, number) for number in range(plan.clients)]
        self.old_key: bytes | None = None
        """The previous cluster key, after a rotation."""
        self.copies: list[SimServer] = []
        """Additional servers that run on a copy of another server's disk."""
        self.world.history.leaders_protocols = lambda: [
            server.engine.machine.cluster_settings.protocol
            for server in (*self.servers, *self.copies)
            if server.engine is not None and server.leads
        ]
        self.world.history.acquainted = self._acquainted
        if recording is not None:
            recording.begin(self.world, self.servers, self.copies)
        self.processes: list[Process] = [*self.servers, *self.clients]
        for process in self.processes:
            self.world.add(process)
        self._prepare()
        self.budget = self.budget_class(plan, self.servers, limits, evicts=self._evicts)
        self._quorum: list[SimServer] = []
        self._healed_us = 0
        self._struck: list[int] = []
        self._random = Random(f"healing {seed} {plan.stream}")
        self._scenario = None if schedule is None else Scenario(schedule, self)

    def _acquainted(self) -> object:
        """Identify the running server processes, as the `History.acquainted` callback.

        Return None if some running server lacks a beacon from, or a handshake with, a cluster
        member. A beacon alone does not prove the member's protocol version.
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
        return [(server.boot, server.engine is None) for server in servers]

    def _prepare(self) -> None:
        """Bootstrap the voters' disks if the plan requires it. Other servers stay uninitialized."""
        if not self.plan.born:
            return
        world = self.world
        present = [server for server in self.servers if server.number not in self.plan.late]
        count = odd_voters(len(present), world.config.limits.voters_max)
        ids = sorted(world.random_id() for _ in present[:count])
        voters = tuple(Voter(node, server.name) for node, server in zip(ids, present))
        payload = encode_voters(VoterSet("shop", world.random_id(), voters))
        entry = make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, payload)
        for server, voter in zip(present, voters):
            server.format_as_voter(NodeId(voter.node), entry)

    def run(self) -> Outcome:
        failure = ""
        try:
            self._run_fault_phase()
            failure = self._run_liveness_phase()
            if self._scenario is not None and not failure:
                self._scenario.play()
            elif self.restores and not failure:
                failure = self._restore()
        except SituationMissed as problem:
            failure = f"situation: {problem}"
        except (Spinning, Overdue) as problem:
            failure = f"liveness: {problem}"
        except SafetyViolation as problem:
            failure = f"safety: {problem}"
        except InvariantBroken as problem:
            failure = f"safety: invariant: {problem}"
        except AssertionError as problem:
            where = traceback.extract_tb(problem.__traceback__)[-1]
            failure = f"safety: {str(problem) or f'{where.line}, in {where.name}'}"
        except Exception as problem:  # Any failure must be reported as an outcome.
            failure = f"crash: {type(problem).__name__}: {problem}"
        world, history = self.world, self.world.history
        return Outcome(
            seed=world.seed,
            plan=self.plan,
            failure=failure,
            digest=world.digest,
            events=world.events,
            commands=history.answers,
            reads=history.reads,
            ballots=history.ballots,
            entries=len(history.hashes) - 1,
            ended_us=world.now,
            healed_us=self._healed_us,
            lines=tuple(world.lines or ()),
            struck=tuple(self._struck),
            missed=tuple(self._missed()),
        )

    # --- interface for faults -----------------------------------------------------------------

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

    def start_client(self, client: SimClient) -> None:
        if not client.alive:
            client.start()

    def trigger(self, server: SimServer, records: Sequence[Record]) -> Trap | None:
        """Trigger and return the first trap that matches this write, if any."""
        if self.traps and not self.world.healed:
            for trap in self.traps:
                if trap.catches(server, records):
                    self.traps.remove(trap)
                    trap.trigger(self, server, records)
                    return trap
        return None

    # --- fault phase --------------------------------------------------------------------------

    def _run_fault_phase(self) -> None:
        world, plan = self.world, self.plan
        for server in self.servers:
            if server.number not in plan.late:
                world.at(world.random.randrange(plan.starts_us), self.start, server)
        for client in self.clients:
            world.at(world.random.randrange(2 * plan.starts_us), self.start_client, client)
        for number, fault in enumerate(plan.faults):
            world.at(fault.at_us, self._inject, number, fault, fault.at_us + TARGET_TIMEOUT_US)
        if self._scenario is not None:
            self._scenario.play()
        else:
            world.run_until(plan.duration_us, lambda: world.events >= plan.events)

    def _inject(self, number: int, fault: Fault, until: int) -> None:
        """Inject a fault. If its target does not exist yet, keep retrying until the deadline."""
        world = self.world
        if world.healed:
            return
        # Record the fault first, because injecting it may fail the run.
        self._struck.append(number)
        if not fault.inject(self):
            self._struck.remove(number)
            if world.now < until:
                world.after(TARGET_POLL_US, self._inject, number, fault, until)
        elif world.recording is not None:
            world.recording.add_line(world.now, "fault", str(fault))

    def _missed(self) -> Iterator[int]:
        ended_us = self._healed_us or self.world.now
        for number, fault in enumerate(self.plan.faults):
            if number not in self._struck and fault.at_us < ended_us:
                yield number

    # --- liveness phase -----------------------------------------------------------------------

    def _run_liveness_phase(self) -> str:
        world = self.world
        world.healed = True
        self._healed_us = world.now
        world.heal_network()
        scripted = None if self._scenario is None else self._scenario.healing
        self._quorum = self.budget.choose_quorum() if scripted is None else list(scripted)
        names = " ".join(server.name for server in self._quorum)
        world.note("world", f"heals {names}")
        for process in self.processes:
            if not isinstance(process, SimServer) or process in self._quorum:
                process.resume()
        for server in self.servers:
            if server in self._quorum:
                server.disk.stalled_until = server.disk.full_until = 0
                server.disk.sync_us = self.plan.sync_us
                self.start(server)
            else:
                fault = self.plan.leftovers[server.number]
                if fault == "half" and self._evicts:
                    fault = "cut"  # As leader it would replace healthy voters with faulty ones.
                self._leave_broken(server, fault)
        for client in self.clients:
            client.wind_up()
        if self.plan.switching:
            self.clients[0].switch_finally(self._random)
        timeout_us = self.plan.timeout_factor * PROGRESS_US
        if not world.run_until(world.now + timeout_us, self._finished) and not (
            self._break_tie() and world.run_until(world.now + timeout_us, self._finished)
        ):
            return f"liveness: {self._describe_stall()}"
        until = world.now + timeout_us
        while (damaged := self.budget.damaged) and (damaged.needs_repair or self._behind()):
            if world.now > until:
                return f"liveness: {damaged.name} has not repaired its store"
            world.run_until(world.now + TARGET_POLL_US, lambda: False)
        for client in self.clients:
            if client.problems:
                return f"liveness: {client.problems[0]}"
        self._check_end()
        return ""

    def _break_tie(self) -> bool:
        """Act as the operator if only two current stores exist, and both report that they differ.

        No server can know which of the two is right. Return whether there was such a tie.
        """
        behind, wrong = self._behind(), self.budget.damaged
        current = [each.engine for each in self._quorum if each.engine and each not in behind]
        if wrong is None or len(current) != 2 or not all(each.node.is_suspect for each in current):
            return False
        if len({each.machine.state_digest() for each in current}) == 1:
            return False
        self.world.note(wrong.name, "has its store discarded by the operator")
        wrong.discard_store()
        return True

    def _check_end(self) -> None:
        self.world.history.check_reported_failures()
        for server in self.servers:
            if server.engine is not None:
                machine = server.engine.machine
                assert isinstance(machine, StateMachine)
                self.world.history.on_end(server.name, machine)

    @property
    def _evicts(self) -> bool:
        """Whether the run is long enough for a leader to evict unreachable voters."""
        return self.plan.evict_us < PROGRESS_US

    def _leave_broken(self, server: SimServer, fault: str) -> None:
        """Give a permanent fault to a server that is not meant to recover. See `plan.LEFTOVERS`."""
        world, random = self.world, self._random
        others = [other for other in self.servers if other is not server]
        half = random.sample(others, len(others) // 2)
        hears = {"cut": (), "dark": (), "deaf": (), "half": half}.get(fault, others)
        reaches = {"cut": (), "dark": (), "mute": (), "half": half}.get(fault, others)
        world.note(server.name, f"stays {fault}")
        server.resume()
        for other in others:
            if other not in hears:
                world.block(other.host, server.host, FOREVER_US)
            if other not in reaches:
                world.block(server.host, other.host, FOREVER_US)
        if fault == "dark":
            for client in self.clients:
                world.block(client.host, server.host, FOREVER_US)
                world.block(server.host, client.host, FOREVER_US)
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
        self.world.after(self._random.randrange(FLAP_US), self._flap, server)

    def check_spinning(self) -> None:
        most = EVENTS_MAX * self.plan.timeout_factor
        if self.world.events > most:
            raise Spinning(f"livelock: more than {most} events")

    def _finished(self) -> bool:
        self.check_spinning()
        for client in self.clients:
            if not (client.final_done and client.idle):
                return False
        return not self._behind() and not self._unexpired()

    def _behind(self) -> list[SimServer]:
        """Return the recovered servers that should have caught up but have not."""
        last = len(self.world.history.hashes) - 1
        behind = [server for server in self._quorum if server.applied < last]
        if behind and any(server.leads for server in self.servers if server not in self._quorum):
            return []  # A leader outside the quorum may reach only part of the quorum.
        return behind

    def _unexpired(self) -> list[int]:
        """Return the ids of the reservations that have not expired yet.

        The list is empty if the log has no timestamp yet, since nothing can expire until then.
        """
        model = self.world.history.model
        return [row["id"] for row in model.state.held()] if model.state.time_us else []

    def _describe_stall(self) -> str:
        busy = [client.name for client in self.clients if not (client.idle and client.final_done)]
        last = len(self.world.history.hashes) - 1
        behind = [
            f"{server.name} ({server.engine.node.state.value if server.engine else 'down'})"
            for server in self._behind()
        ]
        leaders = [server.name for server in self.servers if server.leads]
        return (
            f"leaders: {leaders}; waiting clients: {busy}; servers that lack entry {last}: "
            f"{behind}; unexpired reservations: {self._unexpired()}"
        )

    # --- restore phase, in some runs ------------------------------------------------------------

    @property
    def restores(self) -> bool:
        """Whether the run ends by restoring a backup.

        A restore is possible only if all servers recover, and happens in half of those runs.
        """
        seed = self.world.seed
        return self.plan.heal_all and seed % 2 == 1 and seed >= LATER_SEEDS

    def _restore(self) -> str:
        for server in self.servers:
            if server not in self._quorum:
                server.broken = "its disk is corrupted"
                server.crash()
        random = Random(f"restore {self.world.seed} {self.plan.stream}")
        failure = lose_history(self, random, self.plan.timeout_factor * PROGRESS_US)
        if not failure:
            self._check_end()
        return failure

    def can_back_up(self) -> bool:
        return not self._behind() and not any(server.disk.writing for server in self._quorum)

    def back_up(self, random: Random) -> tuple[int, Restore]:
        """Take a backup, either by copying every disk or as `distinv backup` does.

        Return the index of the last entry in the backup, and a function that restores it.
        """
        index, first = len(self.world.history.hashes) - 1, self._quorum[0]
        if random.random() < 0.6:
            copies = [server.new_machine(COPIES_FROM, "backup") for server in self._quorum]
            for copy, server in zip(copies, self._quorum):
                copy.take_copy(server)

            def roll_back() -> None:
                for copy, server in zip(copies, self._quorum):
                    server.roll_back(copy)
                    self.start(server)

            return index, roll_back
        assert first.engine is not None
        assert isinstance(first.engine.machine, StateMachine)
        backup = first.engine.machine.snapshot_writer(Path())()

        def restore() -> None:
            for server in self._quorum:
                server.lose_disk()
            self.world.history.model.on_restore(first.restore(backup))
            self.start(first)

        return index, restore


def simulate(
    seed: int,
    *,
    plan: Plan | None = None,
    trace: bool = False,
    hostile: bool | None = None,
    election: ElectionFactory | None = None,
    multicast: MulticastFactory | None = None,
    schedule: Schedule | None = None,
    recording: Recording | None = None,
) -> Outcome:
    """Run one deterministic simulation of a cluster and its clients.

    Args:
        seed: Seed for all random choices. With the same code, a seed always produces the same run.
        plan: The settings and faults to use. By default they are generated from the seed.
        trace: Whether to collect the trace in `Outcome.lines`.
        hostile: Whether the generated plan uses a misbehaving election. None lets the seed decide.
        election: An election plugin to use instead of the plan's.
        multicast: A multicast plugin to use instead of the plan's.
        schedule: A scripted scenario from `SCHEDULES` that replaces the plan's faults.
        recording: Collects the data for a diagram, without affecting the run.

    Returns:
        The outcome. A failed check is reported in `Outcome.failure` instead of being raised.

    Raises:
        ConfigError: `schedule` or `recording` is combined with a plan that uses a shared log.
    """
    if plan is None:
        plan = draw_plan(seed, hostile=hostile) if schedule is None else schedule.draw(seed)
    kind = Simulation
    if plan.shared_log:
        from distinv.testing.simulator.cluster.shared_log import (
            LogSimulation,  # Avoid an import cycle.
        )

        if schedule is not None or recording is not None:
            raise ConfigError("schedules and diagrams require the built-in log; remove shared_log")
        kind = LogSimulation
    return kind(
        seed,
        plan,
        trace=trace,
        election=election,
        multicast=multicast,
        schedule=schedule,
        recording=recording,
    ).run()
