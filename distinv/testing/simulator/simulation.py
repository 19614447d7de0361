"""Runs one simulation in two phases.

The first phase injects faults. In the second phase at least a quorum of servers recovers, and the
cluster must make progress.
"""

import logging
import traceback
from collections.abc import Iterator

from attrs import evolve, frozen

from distinv._util.plugin_errors.exception_reports import format_traceback
from distinv.core.events import InvariantBroken
from distinv.election.api import ElectionFactory
from distinv.election.bully import Bully
from distinv.election.ring import Ring
from distinv.errors import ConfigError
from distinv.inventory.apply.machine import StateMachine
from distinv.multicast.api import MulticastFactory
from distinv.multicast.fanout import fanout
from distinv.multicast.group import group
from distinv.plugins.manager import plugins_with
from distinv.plugins.references import loaded_choice
from distinv.testing.election_report import ElectionReport
from distinv.testing.simulator.checks.history import SafetyViolation
from distinv.testing.simulator.cluster.cluster import SimCluster
from distinv.testing.simulator.cluster.settings import LATER_SEEDS
from distinv.testing.simulator.cluster.shared_log import LogCluster
from distinv.testing.simulator.cluster.world import Spinning, World
from distinv.testing.simulator.drills import Drills
from distinv.testing.simulator.faults.kinds import Fault
from distinv.testing.simulator.faults.restore import lose_history
from distinv.testing.simulator.faults.shared_log import disturb_log, lose_records
from distinv.testing.simulator.hostile import HOSTILE
from distinv.testing.simulator.namesakes import NamesakeEnding
from distinv.testing.simulator.pictures.recording import Recording
from distinv.testing.simulator.plan import Plan, draw_plan
from distinv.testing.simulator.recovery import Recovery
from distinv.testing.simulator.scenario import Overdue, Scenario, Schedule, SituationMissed

LOGGER = logging.getLogger("distinv.testing")

TARGET_TIMEOUT_US = 600_000
"""Time for which a fault waits for its target to exist. An election takes about this long."""
TARGET_POLL_US = 50_000


ELECTIONS: dict[str, ElectionFactory] = {"bully": Bully, "ring": Ring, **HOSTILE}
MULTICASTS: dict[str, MulticastFactory] = {"fanout": fanout, "group": group}


@frozen
class Outcome:
    """The result of one simulated run.

    Attributes:
        seed: The run's seed.
        plan: The run's settings and faults.
        events: Number of datagrams delivered plus turns taken.
        commands: Number of command responses checked.
        reads: Number of reads checked.
        witnessed_reads: Number of reads that a leader served on the word of a witness.
        ballots: Number of ballots that had a leader.
        entries: Number of committed log entries.
        ended_us: Virtual time at which the run ended.
        lines: The trace, if one was requested.
    """

    seed: int
    plan: Plan
    failure: str
    """Description of the failure, or an empty string if the run passed.

    It starts with "safety:", "liveness:", "crash:" or "plugin:", or with "situation:" if a schedule
    did not reach the state that it is meant to test. A traceback may follow the first line.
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
    elections: tuple[ElectionReport, ...] = ()
    """The messages, the duration and the nominator of each election that a server has won."""
    witnessed_reads: int = 0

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
        if self.healed_us:
            return "  (not injected: the fault phase had already ended)"
        return "  (not injected: the run failed first)"


class Simulation:
    """One run of a plan.

    Pass `election` or `multicast` to test your own plugin. Pass `schedule` to run a scripted
    scenario instead of the plan's faults.
    """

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
        # The simulator's own names come first, so that no installed plugin changes a seed's run.
        if election is None and plan.election not in ELECTIONS:
            election = plugins_with(()).load("election", loaded_choice("election", plan.election))
        if multicast is None and plan.multicast not in MULTICASTS:
            choice = loaded_choice("multicast", plan.multicast)
            multicast = plugins_with(()).load("multicast", choice)
        self._has_plugin = bool(election or multicast)
        if self._has_plugin:  # The given plugin must stay in use on every server.
            has_scripted_switches = plan.switching and schedule is not None
            plan = evolve(plan, switching=has_scripted_switches, mixed=False)
        self.plan = plan
        self.world = World(seed, plan, trace=trace)
        kind = LogCluster if plan.shared_log else SimCluster
        self.cluster = cluster = kind(
            self.world,
            election or ELECTIONS[plan.election],
            multicast or MULTICASTS[plan.multicast],
        )
        if recording is not None:
            recording.begin(cluster)
        self._healed_us = 0
        self._struck: list[int] = []
        self._scenario = None if schedule is None else Scenario(schedule, cluster)

    def run(self, *, strict: bool = False) -> Outcome:
        failure = ""
        try:
            self._run_fault_phase()
            failure = self._run_liveness_phase() or self._run_ending()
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
            failure += self._traceback_for_author(problem)
        except Exception as problem:  # Any failure must be reported as an outcome.
            failure = f"crash: {type(problem).__name__}: {problem}"
            failure += self._traceback_for_author(problem)
        error = self.world.plugin_error
        if error is not None and strict:
            # A violation of safety or liveness keeps the first line.
            failure = f"{failure}\nplugin: {error!r}\n{format_traceback(error)}".lstrip()
        elif error is not None:
            LOGGER.error("seed %d: a plugin raised an exception", self.world.seed, exc_info=error)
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
            elections=tuple(world.elections.reports),
            witnessed_reads=history.witnessed_reads,
        )

    def _traceback_for_author(self, error: Exception) -> str:
        """Return the traceback of an exception that may come from a plugin's factory."""
        return f"\n{format_traceback(error)}" if self._has_plugin else ""

    # --- fault phase --------------------------------------------------------------------------

    def _run_fault_phase(self) -> None:
        cluster, world, plan = self.cluster, self.world, self.plan
        for server in cluster.servers:
            if server.number not in plan.late:
                world.at(world.random.randrange(plan.starts_us), cluster.start, server)
        for client in cluster.clients:
            world.at(world.random.randrange(2 * plan.starts_us), cluster.start_client, client)
        for number, fault in enumerate(plan.faults):
            world.at(fault.at_us, self._inject, number, fault, fault.at_us + TARGET_TIMEOUT_US)
        if self._scenario is not None:
            self._scenario.play()
        else:
            world.run_until(plan.duration_us, lambda: world.events >= plan.events)

    def _inject(self, number: int, fault: Fault, until: int) -> None:
        """Inject a fault. If its target does not exist yet, keep retrying until the deadline."""
        cluster, world = self.cluster, self.world
        if world.healed:
            return
        # Record the fault first, because injecting it may fail the run.
        self._struck.append(number)
        if not fault.inject(cluster):
            self._struck.remove(number)
            if world.now < until:
                world.after(TARGET_POLL_US, self._inject, number, fault, until)
        elif isinstance(cluster, LogCluster):
            disturb_log(cluster, fault)
        elif world.recording is not None:
            world.recording.add_line(world.now, "fault", str(fault))

    def _missed(self) -> Iterator[int]:
        ended_us = self._healed_us or self.world.now
        for number, fault in enumerate(self.plan.faults):
            if number not in self._struck and fault.at_us < ended_us:
                yield number

    # --- liveness phase -----------------------------------------------------------------------

    def _run_liveness_phase(self) -> str:
        cluster, world = self.cluster, self.world
        self._healed_us = world.now
        scripted = None if self._scenario is None else self._scenario.healing
        cluster.heal(cluster.budget.choose_quorum() if scripted is None else list(scripted))
        if self._must_reach_full_strength():
            self._recover_under_load()
        else:
            self._wind_up()
        if not world.run_until(world.now + self.plan.progress_us, self._finished):
            return f"liveness: {self._describe_stall()}"
        for client in cluster.clients:
            if client.problems:
                return f"liveness: {client.problems[0]}"
        self._check_end()
        return ""

    def _must_reach_full_strength(self) -> bool:
        if not self.plan.heal_all:
            return False
        if self.plan.tests_recovery:
            return True
        return self._scenario is None and self.world.seed >= LATER_SEEDS

    def _recover_under_load(self) -> None:
        recovery = Recovery(self.cluster)
        recovery.start_selling()
        if self.plan.check_us:
            # A quorum may need a snapshot, whose check can outlast the timeout of the final calls.
            recovery.wait_for_full_strength()
        self._wind_up()
        recovery.wait_for_full_strength()
        for _ in range(self.plan.setbacks):
            recovery.inject_setback()
            recovery.wait_for_full_strength()
        if self.plan.drills and not self.plan.shared_log:
            drills = Drills(self.cluster)
            for drill in (
                drills.cut_between_followers,
                drills.crash_leader_during_backlog,
                drills.restart_with_outdated_list,
            ):
                drill()
                recovery.wait_for_full_strength()
        recovery.stop_selling()

    def _wind_up(self) -> None:
        cluster = self.cluster
        for client in cluster.clients:
            client.wind_up()
        if self.plan.switching:
            cluster.clients[0].switch_finally(cluster.random)

    def _check_end(self) -> None:
        self.world.history.check_reported_failures()
        for server in self.cluster.servers:
            if server.engine is not None:
                machine = server.engine.machine
                assert isinstance(machine, StateMachine)
                self.world.history.on_end(server.name, machine)

    def _finished(self) -> bool:
        self.world.check_spinning()
        for client in self.cluster.clients:
            if not (client.final_done and client.idle):
                return False
        return not self.cluster.behind() and not self._unexpired()

    def _unexpired(self) -> list[int]:
        """Return the ids of the reservations that have not expired yet.

        The list is empty if the log has no timestamp yet, since nothing can expire until then.
        """
        model = self.world.history.model
        return [row["id"] for row in model.state.held()] if model.state.time_us else []

    def _describe_stall(self) -> str:
        busy = [
            client.name
            for client in self.cluster.clients
            if not (client.idle and client.final_done)
        ]
        last = len(self.world.history.hashes) - 1
        behind = [
            f"{server.name} ({server.engine.node.state.value if server.engine else 'down'})"
            for server in self.cluster.behind()
        ]
        leaders = [server.name for server in self.cluster.servers if server.leads]
        return (
            f"leaders: {leaders}; waiting clients: {busy}; servers that lack entry {last}: "
            f"{behind}; unexpired reservations: {self._unexpired()}"
        )

    # --- ending -------------------------------------------------------------------------------

    def _run_ending(self) -> str:
        """Finish the scenario, or end some of the other runs with a loss of data."""
        cluster, seed = self.cluster, self.world.seed
        if self._scenario is not None:
            self._scenario.play()
        elif self.plan.namesake != "none" and self.plan.heal_all:
            NamesakeEnding(cluster).run()
        elif isinstance(cluster, LogCluster) and seed % 4 == 0:
            return lose_records(cluster)
        elif self.plan.heal_all and seed % 2 == 1 and seed >= LATER_SEEDS:
            if failure := lose_history(cluster):
                return failure
            self._check_end()
        return ""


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
    strict: bool = False,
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
        strict: Whether a plugin's exception fails the run even if the cluster survives it.
            Otherwise its traceback is only logged, which suits a plugin that raises on purpose.

    Returns:
        The outcome. A failed check is reported in `Outcome.failure` instead of being raised.

    Raises:
        ConfigError: `schedule` or `recording` is combined with a plan that uses a shared log.
    """
    if plan is None:
        plan = draw_plan(seed, hostile=hostile) if schedule is None else schedule.draw(seed)
    if plan.shared_log and (schedule is not None or recording is not None):
        raise ConfigError("schedules and diagrams require the built-in log; remove shared_log")
    return Simulation(
        seed,
        plan,
        trace=trace,
        election=election,
        multicast=multicast,
        schedule=schedule,
        recording=recording,
    ).run(strict=strict)
