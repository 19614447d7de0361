"""The settings and faults of a simulated run, generated from a seed."""

from collections.abc import Iterable
from random import Random
from typing import Any

import attrs
from attrs import evolve, frozen

from distinv._util.platforms import command_line
from distinv.errors import ConfigError
from distinv.plugins.manager import plugins_with
from distinv.plugins.references import LOADED
from distinv.testing.simulator.cluster.cluster import LEADER
from distinv.testing.simulator.cluster.server_store import DAMAGES
from distinv.testing.simulator.cluster.settings import (
    CONNECTED,
    ELECTIONS,
    IDLE_US,
    LATER_SEEDS,
    LEFTOVERS,
    MS,
    MULTICASTS,
    NAMES,
    NAMESAKES,
    SLOW_SYNC_US,
    WITNESSES,
    PlanSettings,
)
from distinv.testing.simulator.faults.generator import (
    draw_faults,
    draw_keys,
    draw_lasting,
    draw_late,
    draw_later,
    draw_pace,
    draw_slow_commands,
    draw_switches,
    draw_wrong_reports,
)
from distinv.testing.simulator.faults.kinds import (
    Arrive,
    Blank,
    ChangeVote,
    Damage,
    Depose,
    Fault,
    LoseWrite,
    Rot,
)
from distinv.testing.simulator.hostile import HOSTILE
from distinv.wire.endpoint import PAYLOAD_BYTES_MIN
from distinv.wire.frame import DATAGRAM_BYTES_MAX

SERVERS_MAX = 7
EVENTS_FACTOR = 2
"""The event limit of the fault phase, as a multiple of the expected number of events."""

_SLOWER = 4
_LOSSES = (Rot, LoseWrite, Blank, ChangeVote)
"""The faults that cost a server its journal or its vote."""
_SHORT_IDLE_US = 2_000 * MS
"""A `link_idle_us` that still exceeds the pauses between a link's retransmissions."""


@frozen
class Plan(PlanSettings):
    """The settings and faults of one run."""

    faults: tuple[Fault, ...] = ()

    @property
    def has_damage(self) -> bool:
        return self.setbacks > 0 or any(isinstance(fault, Damage) for fault in self.faults)

    def with_slow_disks(self, sync_us: int) -> Plan:
        """Return this plan with slow disks on all servers.

        The timeline is stretched too, or the fault phase would end before the first election.
        """
        faults = tuple([evolve(fault, at_us=_SLOWER * fault.at_us) for fault in self.faults])
        return evolve(
            self,
            sync_us=sync_us,
            slow_disk=-1,
            think_us=_SLOWER * self.think_us,
            duration_us=_SLOWER * self.duration_us,
            events=_SLOWER * self.events,
            faults=faults,
        )

    def describe(self) -> list[str]:
        """Return a readable description: one line of settings, then the numbered faults."""
        settings = [
            f"{name}={_text(value)}"
            for name, value in attrs.asdict(self, recurse=False).items()
            if name != "faults"
        ]
        faults = [
            f"{number:4} {fault.at_us / 1000:9.1f} ms  {fault}"
            for number, fault in enumerate(self.faults)
        ]
        return [" ".join(settings), *faults]

    def only(self, numbers: Iterable[int]) -> Plan:
        """Return a copy that keeps only the faults with these numbers, as shown by `describe`."""
        wanted = set(numbers)
        kept = tuple(fault for number, fault in enumerate(self.faults) if number in wanted)
        return evolve(self, faults=kept)

    def options_from(self, whole: Plan) -> list[str]:
        """Return the command-line options that reproduce this plan.

        `whole` is the unmodified plan for the same seed.
        """
        options = [
            command_line(["--set", f"{name}={getattr(self, name)}"])
            for name in SETTINGS
            if getattr(self, name) != getattr(whole, name)
        ]
        if self.faults != whole.faults:
            kept = [number for number, fault in enumerate(whole.faults) if fault in self.faults]
            options.append(f"--faults {','.join(map(str, kept)) or 'none'}")
        return options

    def changed(self, settings: Iterable[str]) -> Plan:
        """Return a copy with `name=value` settings applied. Raise ConfigError if one is invalid."""
        changes: dict[str, Any] = {}
        for setting in settings:
            name, _, text = setting.partition("=")
            if name not in SETTINGS:
                raise ConfigError(
                    f"unknown plan setting {name!r}; choose from {', '.join(SETTINGS)}"
                )
            try:
                changes[name] = _value(name, text, getattr(self, name))
            except ValueError as problem:
                raise ConfigError(
                    f"invalid setting {setting!r}: {name} must be {problem}"
                ) from None
        plan = evolve(self, **changes)
        _check_plugins_run(plan, changes)
        return plan


SETTINGS = tuple(
    field.name
    for field in attrs.fields(Plan)
    if field.name not in ("faults", "quorum", "leftovers", "late")
)
"""Names of the settings that `Plan.changed` accepts."""


def _text(value: object) -> str:
    return ",".join(map(str, value)) if isinstance(value, tuple) else str(value)


BOUNDS: dict[str, tuple[float, float]] = {
    "servers": (1, SERVERS_MAX),
    "expected": (0, SERVERS_MAX),
    "clients": (1, 16),
    "loss": (0.0, 1.0),
    "duplicate": (0.0, 1.0),
    "delay_us": (0, 1_000 * MS),
    "latency_us": (1, 1_000 * MS),
    "reaction_us": (0, 1_000 * MS),
    "sync_us": (1, 1_000 * MS),
    "starts_us": (1, 60_000 * MS),
    "slow_disk": (-1, SERVERS_MAX - 1),
    "lacks_plugins": (-1, SERVERS_MAX - 1),
    "cancel": (0.0, 1.0),
    "skew_us": (0, 3_600_000 * MS),
    "rate_ppm": (0, 200_000),
    "payload_bytes": (PAYLOAD_BYTES_MIN, DATAGRAM_BYTES_MAX),
    "callers": (1, 100),
    "think_us": (1, 60_000 * MS),
    "duration_us": (1, 60_000 * MS),
    "events": (1, 200_000),
    "keep": (1, 100_000),
    "evict_us": (1, 600_000 * MS),
    "check_us": (0, 600_000 * MS),
    "idle_us": (_SHORT_IDLE_US, IDLE_US),
    "misread": (0.0, 1.0),
    "setbacks": (0, 100),
    "stream": (0, 1_000_000_000),
}
"""Inclusive range that `Plan.changed` accepts for each numeric setting."""

_CHOICES = {
    "election": (*ELECTIONS, *HOSTILE),
    "multicast": MULTICASTS,
    "connected": CONNECTED,
    "namesake": NAMESAKES,
    "names": NAMES,
    "witnesses": WITNESSES,
}


def _check_choice(name: str, text: str) -> None:
    """Accept the simulator's own choices. Load the installed plugins only for another name."""
    if (name, text) in LOADED:
        return
    choices = list(_CHOICES[name])
    if text not in choices and name in ("election", "multicast"):
        choices += [plugin for plugin in plugins_with(()).names(name) if plugin not in choices]
        if text not in choices:
            plugins_with(()).report_load_errors()
    if text not in choices:
        raise ValueError(f"one of {', '.join(choices)}")


def _check_plugins_run(plan: Plan, changes: dict[str, Any]) -> None:
    """Refuse settings that conflict with an installed plugin, so that neither is ignored."""
    if plan.election in _CHOICES["election"] and plan.multicast in _CHOICES["multicast"]:
        return
    for name in ("mixed", "switching", "shared_log"):
        if changes.get(name):
            raise ConfigError(
                f"with {name}=True, not every server would use your plugin; remove that setting"
            )


def _value(name: str, text: str, like: object) -> object:
    """Parse a setting's value. Raise ValueError with a description of the allowed values."""
    if name in _CHOICES:
        _check_choice(name, text)
        return text
    if isinstance(like, bool):
        if text not in ("True", "False"):
            raise ValueError("one of True, False")
        return text == "True"
    low, high = BOUNDS[name]
    kind = "number" if isinstance(like, float) else "whole number"
    try:
        value = float(text) if isinstance(like, float) else int(text)
    except ValueError:
        value = float("nan")  # NaN fails the range check below.
    if not low <= value <= high:
        raise ValueError(f"a {kind} from {low} to {high}")
    return value


def draw_plan(seed: int, *, hostile: bool | None = None) -> Plan:
    """Generate the plan for a seed.

    `hostile` selects whether the election misbehaves. If it is None, the choice is random.
    """
    random = Random(f"plan {seed}")
    servers = random.choice((1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7))
    clients, callers = random.choice((1, 2, 3, 4)), random.choice((1, 1, 3, 10))
    if hostile is None:
        hostile = random.random() < 0.2
    duration_us, call_us, events = draw_pace(random, servers)
    born = random.random() < 0.6
    late = draw_late(random, servers, at_most=servers - 1)
    plan = Plan(
        servers=servers,
        clients=clients,
        election=random.choice(tuple(HOSTILE) if hostile else ELECTIONS),
        sealed=random.random() < 0.3,
        loss=random.choice((0.0, 0.0, 0.01, 0.05, 0.1, 0.2, 0.3)),
        duplicate=random.choice((0.0, 0.0, 0.01, 0.1)),
        delay_us=random.choice((20, 100, 500, 3_000)),
        latency_us=random.choice((50, 100, 300)),
        reaction_us=random.choice((60, 60, 600)),
        sync_us=random.choice((100, 300, 2_000)),
        born=born,
        starts_us=random.choice((1 * MS, 20 * MS, 400 * MS)),
        slow_disk=random.randrange(servers) if random.random() < 0.2 else -1,
        cancel=random.choice((0.0, 0.0, 0.02, 0.1)),
        skew_us=random.choice((0, 1_000 * MS, 30_000 * MS)),
        rate_ppm=random.choice((0, 0, 200, 50_000)),
        payload_bytes=random.choice((600, 1_200, 32_000)),
        callers=callers,
        think_us=2 * clients * callers * call_us,  # The mean think time is half of this.
        tight=random.random() < 0.3,
        duration_us=duration_us,
        events=EVENTS_FACTOR * events,
        late=late,
        keep=random.choice((1_000, 1_000, 3, 10, 30)),
        evict_us=random.choice((600_000 * MS, 300 * MS, 900 * MS)),
        heal_all=random.random() < 0.4,
        quorum=tuple(random.sample(range(SERVERS_MAX), SERVERS_MAX)),
        leftovers=tuple(random.choice(LEFTOVERS) for _ in range(SERVERS_MAX)),
        faults=draw_faults(random, servers, clients, duration_us, late),
    )
    if seed < LATER_SEEDS:
        return plan
    random = Random(f"later {seed}")
    later = draw_later(random, servers, duration_us)
    later += draw_slow_commands(Random(f"slow commands {seed}"), servers, duration_us)
    later += draw_lasting(Random(f"lasting {seed}"), servers, duration_us)
    later += draw_wrong_reports(Random(f"wrong reports {seed}"), servers, duration_us)
    if plan.sealed:
        later = (*later, *draw_keys(Random(f"keys {seed}"), clients, duration_us))
    faults = sorted((*plan.faults, *later), key=lambda each: each.at_us)
    plan = evolve(plan, faults=tuple(faults), archiving=Random(f"archive {seed}").random() < 0.3)
    plan = _with_plugins(Random(f"plugins {seed}"), plan)
    plan = evolve(plan, connected=Random(f"connected {seed}").choices(CONNECTED, (6, 1, 1))[0])
    plan = evolve(plan, lifelines=Random(f"lifelines {seed}").random() < 0.75)
    if not born and 2 * len(late) < servers and Random(f"surplus {seed}").random() < 0.7:
        # This is the lowest value with which no fault may lead to a second cluster.
        plan = evolve(plan, expected=servers // 2 + 1)
    if plan.heal_all:
        plan = evolve(plan, namesake=Random(f"namesake {seed}").choices(NAMESAKES, (10, 1, 1))[0])
    plan = _with_never_vote(Random(f"never vote {seed}"), plan)
    plan = _with_lost_writes(Random(f"lost writes {seed}"), plan)
    plan = _with_damage(Random(f"damage {seed}"), plan)
    plan = _with_witnesses(Random(f"witnesses {seed}"), plan)
    if plan.lacks_plugins < 0:  # The check of that server goes by its name.
        plan = evolve(plan, names=Random(f"names {seed}").choices(NAMES, (4, 1, 1))[0])
    if random.random() < 0.03:  # These runs are rare because each costs as much as five others.
        return plan.with_slow_disks(random.choice((SLOW_SYNC_US, 400 * MS, 1_000 * MS)))
    plan = _with_setbacks(Random(f"setbacks {seed}"), plan)
    return _with_drills(Random(f"drills {seed}"), plan)


def _with_never_vote(random: Random, plan: Plan) -> Plan:
    """Forbid some of the servers that join an existing cluster to vote."""
    faults = list(plan.faults)
    for number, fault in enumerate(faults):
        if plan.born and isinstance(fault, Arrive) and random.random() < 0.3:
            faults[number] = evolve(fault, never_vote=True)
    return evolve(plan, faults=tuple(faults))


def _with_witnesses(random: Random, plan: Plan) -> Plan:
    """Let the clients read through witnesses, and in some plans from a deposed leader."""
    if plan.connected != "none":
        return plan
    plan = evolve(plan, witnesses=random.choice(("chosen", "any")))
    if plan.servers < 3 or plan.clients < 2 or random.random() >= 0.4:
        return plan
    at_us = random.randrange(plan.duration_us // 4, plan.duration_us * 3 // 4 + 1)
    fault = Depose(at_us, is_witness_cut_off=random.random() < 0.3, for_us=700 * MS)
    return evolve(plan, faults=tuple(sorted((*plan.faults, fault), key=lambda each: each.at_us)))


def _with_drills(random: Random, plan: Plan) -> Plan:
    """Add drills to some plans. The server with the backlog must keep its vote and get the log."""
    if not 3 <= plan.servers <= 5 or plan.setbacks or random.random() >= 0.08:
        return plan
    return evolve(plan, drills=True, heal_all=True, keep=1_000, tight=False, evict_us=600_000 * MS)


def _with_setbacks(random: Random, plan: Plan) -> Plan:
    """In some plans, make servers need snapshots repeatedly, with read errors and slow checks."""
    if not 3 <= plan.servers <= 5 or random.random() >= 0.14:
        return plan
    plan = evolve(
        plan,
        heal_all=True,
        keep=random.choice((3, 3, 10)),
        payload_bytes=32_000,  # With small datagrams, the snapshots would dominate the cost.
        misread=random.choice((0.0, 0.4)),
        setbacks=random.choice((1, 2, 3)),
    )
    if random.random() >= 0.3:
        return plan
    # A run with the real timeout costs as much as forty others.
    idle_us = IDLE_US if random.random() < 0.03 else _SHORT_IDLE_US
    check_us = idle_us * random.randrange(130, 160) // 100
    return evolve(plan, idle_us=idle_us, check_us=check_us, tight=False, setbacks=1)


def _with_lost_writes(random: Random, plan: Plan) -> Plan:
    """In some plans, destroy the last write of a journal. Most of these runs heal all servers."""
    if plan.servers < 3 or random.random() >= 0.12:
        return plan
    targets = (LEADER, *[f"server-{number}" for number in range(plan.servers)])
    faults = list(plan.faults)
    for _ in range(random.choice((1, 2, 4))):
        at_us = random.randrange(plan.duration_us * 9 // 10)
        faults.append(LoseWrite(at_us, random.choice(targets), random.randrange(100 * MS)))
    faults.sort(key=lambda each: each.at_us)
    return evolve(plan, heal_all=plan.heal_all or random.random() < 0.5, faults=tuple(faults))


def _with_damage(random: Random, plan: Plan) -> Plan:
    """In some plans, damage stores. The servers then keep their journals and their votes."""
    if plan.servers < 3 or random.random() >= 0.25:
        return plan
    targets = (LEADER, *[f"server-{number}" for number in range(plan.servers)])
    faults = [each for each in plan.faults if not isinstance(each, _LOSSES)]
    for _ in range(random.choice((2, 4, 6))):
        at_us = random.randrange(plan.duration_us)
        faults.append(Damage(at_us, random.choice(targets), random.choice((*DAMAGES, "diverge"))))
    return evolve(plan, heal_all=True, faults=tuple(sorted(faults, key=lambda each: each.at_us)))


def _with_plugins(random: Random, plan: Plan) -> Plan:
    """Return the plan with mixed plugins, with switches, with both or with neither."""
    plan = evolve(plan, mixed=random.random() < 0.25)
    if random.random() < 0.5:
        return plan
    # A late server is not a voter at first, so a switch to a plugin that it lacks can succeed.
    lacking = random.choice(plan.late or range(plan.servers)) if random.random() < 0.5 else -1
    switches = draw_switches(random, plan.clients, plan.duration_us, plan.faults)
    faults = sorted((*plan.faults, *switches), key=lambda each: each.at_us)
    return evolve(plan, switching=True, lacks_plugins=lacking, faults=tuple(faults))
