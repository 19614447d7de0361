"""Random fault generation. Each run enables a random subset of fault kinds, at random rates."""

from collections.abc import Callable, Sequence
from random import Random

from distinv.testing.simulator.cluster.cluster import LEADER
from distinv.testing.simulator.cluster.settings import MS
from distinv.testing.simulator.faults import kinds
from distinv.testing.simulator.faults.kinds import Fault

SERVER_EVENTS = 250
"""Events (datagrams and turns) per second that an idle server generates."""
CALL_EVENTS, CALL_SERVER_EVENTS = 6, 4
"""Constants for estimating the number of events that one client call causes.

The estimate is `CALL_EVENTS + CALL_SERVER_EVENTS * servers`, and is usually accurate to within a
third. The watch accounts for half of `CALL_EVENTS`. The constants were measured without faults,
with 1 to 7 servers and 8 to 200 calls per second.
"""


def draw_pace(random: Random, servers: int) -> tuple[int, int, int]:
    """Return the fault phase's length (us), the mean call interval (us) and the event budget.

    Most runs are long enough for several elections, which take 300 to 600 ms each. The servers'
    background activity uses part of the event budget. The call interval is chosen so that client
    calls use the rest.
    """
    events = random.randrange(2_000, 5_000)
    low_us, high_us = random.choice(_LENGTHS_US)
    idle = SERVER_EVENTS * servers
    longest_us = max(800 * MS, events * 700_000 // idle)  # Leave some events for client calls.
    duration_us = min(random.randrange(low_us, high_us), longest_us)
    rest = events - idle * duration_us // 1_000_000
    calls = rest // (CALL_EVENTS + CALL_SERVER_EVENTS * servers)
    return duration_us, duration_us // max(1, calls), events


_LENGTHS_US = (
    (600 * MS, 1_200 * MS),
    (1_200 * MS, 2_200 * MS),
    (1_200 * MS, 2_200 * MS),
    (2_200 * MS, 3_500 * MS),
)
_KINDS_FIT_US = 2_000 * MS
"""The fault intervals in `_Draw.rates` assume a run of this length.

They are scaled down for shorter runs.
"""


def draw_late(random: Random, servers: int, at_most: int) -> tuple[int, ...]:
    """Choose the servers that join the running cluster later. Most runs have none."""
    if not at_most or random.random() < 0.6:
        return ()
    return tuple(sorted(random.sample(range(servers), random.randint(1, at_most))))


def draw_faults(
    random: Random, servers: int, clients: int, duration_us: int, late: tuple[int, ...] = ()
) -> tuple[Fault, ...]:
    """Generate faults in time order. No fault starts in the last tenth of `duration_us`."""
    draw = _Draw(random, servers, clients, duration_us)
    faults: list[Fault] = [
        kinds.Arrive(random.randrange(duration_us * 8 // 10), f"server-{number}") for number in late
    ]
    for chance, low_us, high_us, one in draw.rates():
        if random.random() >= chance:
            continue
        every_us = random.randrange(low_us, high_us) * min(duration_us, _KINDS_FIT_US)
        every_us //= _KINDS_FIT_US
        at_us = int(random.expovariate(1.0) * every_us)
        while at_us < duration_us * 9 // 10:
            faults.append(one(at_us))
            at_us += int(random.expovariate(1.0) * every_us) + 1
    return tuple(sorted(faults, key=lambda fault: fault.at_us))


def draw_keys(random: Random, clients: int, duration_us: int) -> tuple[Fault, ...]:
    """Generate revocations and key rotation steps, in time order."""
    faults: list[Fault] = []
    if random.random() < 0.5:
        faults += [
            kinds.Revoke(random.randrange(duration_us), random.randrange(clients))
            for _ in range(random.choice((1, 1, 2, 5)))
        ]
    if random.random() < 0.6:
        times = sorted(random.sample(range(duration_us), 6))
        steps = ("add", "use", "add", "use", "drop", "drop")
        faults += [kinds.ChangeKey(at_us, step) for at_us, step in zip(times, steps)]
    return tuple(sorted(faults, key=lambda each: each.at_us))


def draw_switch(random: Random, at_us: int, clients: int) -> kinds.Switch:
    """Generate a switch of the election, the multicast or both. See `cluster/plugins.py`."""
    others = ("custom", "custom", "custom", "broken", "missing")
    election = random.choice(("bully", "ring") * 4 + others)
    multicast = random.choice(("fanout", "group", "group", "group") * 2 + others)
    names = random.choice(((election, ""), ("", multicast), (election, multicast)))
    return kinds.Switch(at_us, random.randrange(clients), *names)


def draw_switches(
    random: Random, clients: int, duration_us: int, others: Sequence[Fault]
) -> tuple[Fault, ...]:
    """Generate switches, half of them just before or after one of the `others` faults."""
    faults: list[Fault] = []
    for _ in range(random.choice((1, 2, 4, 8))):
        at_us = random.randrange(duration_us * 9 // 10)
        if others and random.random() < 0.5:
            at_us = max(0, random.choice(others).at_us + random.randrange(-30 * MS, 10 * MS))
        if random.random() < 0.15:
            how = random.choice(("mid-turn", "mid-sync", "after-sync"))
            faults.append(
                kinds.Trap(
                    at_us, "switch", how, random.randrange(1 * MS, duration_us // 2 + 2 * MS)
                )
            )
        faults.append(draw_switch(random, at_us, clients))
    return tuple(faults)


def draw_later(random: Random, servers: int, duration_us: int) -> tuple[Fault, ...]:
    """Generate the newer kinds of faults.

    These use their own random generator, so that they do not change the other random choices of a
    seed.
    """
    names = tuple([f"server-{number}" for number in range(servers)])

    def some() -> tuple[str, ...]:
        return names if random.random() < 0.4 else (random.choice(names),)

    def at_us() -> int:
        return random.randrange(duration_us * 9 // 10)

    faults: list[Fault] = []
    if random.random() < 0.15:
        exchange = random.random() < 0.3
        faults.append(kinds.Move(at_us(), names if exchange else some(), exchange))
    if random.random() < 0.15:
        by_us = random.randrange(1, 48) * 3_600_000 * MS
        faults.append(kinds.Ahead(at_us(), some(), by_us, random.randrange(duration_us)))
    return tuple(faults)


def draw_slow_commands(random: Random, servers: int, duration_us: int) -> tuple[Fault, ...]:
    """Generate, for some runs, commands that are slow on all servers or on only one."""
    if random.random() >= 0.2:
        return ()
    names = tuple([f"server-{number}" for number in range(servers)])
    faults = []
    for _ in range(random.choice((1, 1, 3))):
        at_us = random.randrange(duration_us * 9 // 10)
        targets = random.choice((names, names, (LEADER,), (random.choice(names),)))
        faults.append(kinds.SlowCommand(at_us, targets, random.randrange(100 * MS, 1_000 * MS)))
    return tuple(faults)


def draw_wrong_reports(random: Random, servers: int, duration_us: int) -> tuple[Fault, ...]:
    """Generate, for some runs, wrong reports of the leader's end, to few servers or to all."""
    if random.random() >= 0.3:
        return ()
    names = [f"server-{number}" for number in range(servers)]
    faults = []
    for _ in range(random.choice((1, 2, 5))):
        at_us = random.randrange(duration_us * 9 // 10)
        targets = random.sample(names, random.choice((1, servers // 2 + 1, servers)))
        faults.append(kinds.WrongReport(at_us, tuple(targets)))
    return tuple(faults)


def draw_lasting(random: Random, servers: int, duration_us: int) -> tuple[Fault, ...]:
    """Generate, for some runs, backlogs and cuts that outlast several elections."""
    if servers < 3:
        return ()
    names = [f"server-{number}" for number in range(servers)]
    faults: list[Fault] = []
    if random.random() < 0.15:
        for name in random.sample(names, random.choice((1, 1, 2, servers))):
            entry_us = random.randrange(20 * MS, 200 * MS)
            at_us = random.randrange(duration_us // 2)
            faults.append(kinds.Backlog(at_us, name, random.randrange(20, 200), entry_us))
    if random.random() < 0.1:
        for _ in range(random.choice((1, 1, 3))):
            faults.append(kinds.Split(random.randrange(duration_us // 2), *random.sample(names, 2)))
    return tuple(faults)


_Kind = tuple[float, int, int, Callable[[int], Fault]]
"""Parameters for generating one kind of fault.

The fields are, in order:

- the probability that a run uses this kind
- the lower bound of the mean time between faults
- the upper bound of the mean time between faults
- a function that creates a fault for a given time
"""


class _Draw:
    """Generates the random faults for one run. Most faults end within the fault phase."""

    def __init__(self, random: Random, servers: int, clients: int, duration_us: int) -> None:
        self._random = random
        self._half_us = duration_us // 2
        self._names = [f"server-{number}" for number in range(servers)]
        self._everybody = [*self._names, *(f"client-{number}" for number in range(clients))]
        self._clients = clients
        self._long_us = random.randrange(50 * MS, self._half_us)
        self._fast = random.random() < 0.5
        self._cut_us = random.randrange(200 * MS, self._half_us)
        self._one_way = random.choice((0.0, 0.3, 1.0))
        self._trapped = random.choice(
            (
                ("promise",),
                ("noop",),
                ("entry",),
                ("promise", "noop", "birth"),
                ("voters",),
                ("base",),
            )
        )

    def rates(self) -> list[_Kind]:
        several = 0.2 if len(self._names) > 2 else 0.0
        return [
            (0.5, 400 * MS, 3_000 * MS, self._crash),
            (0.3, 400 * MS, 2_000 * MS, self._power_cut),
            (0.3, 100 * MS, 1_000 * MS, self._trap),
            (several, 500 * MS, 2_000 * MS, self._eclipse),
            (0.3, 500 * MS, 3_000 * MS, self._pause),
            (0.4, 300 * MS, 2_000 * MS, self._cut),
            (several, 500 * MS, 3_000 * MS, self._bridge),
            (0.2, 300 * MS, 2_000 * MS, self._clog),
            (0.2, 500 * MS, 2_000 * MS, kinds.HandOver),
            (0.2, 1_000 * MS, 4_000 * MS, self._stall),
            (0.1, 1_000 * MS, 4_000 * MS, self._fill),
            (several / 2, 500 * MS, 4_000 * MS, self._rot),
            (0.2, 500 * MS, 3_000 * MS, self._jump),
            (0.2, 300 * MS, 2_000 * MS, self._client_crash),
            (0.2, 300 * MS, 2_000 * MS, self._change_vote),
            (several, 500 * MS, 3_000 * MS, self._blank),
        ]

    def _server(self, leader: float) -> str:
        return LEADER if self._random.random() < leader else self._random.choice(self._names)

    def _down_us(self) -> int:
        """Return a random downtime, which models either a reboot or an immediate restart."""
        random = self._random
        return random.randrange(1 * MS, 30 * MS) if self._fast else random.randrange(self._long_us)

    def _crash(self, at_us: int) -> Fault:
        return kinds.Crash(at_us, self._server(0.6), self._down_us())

    def _power_cut(self, at_us: int) -> Fault:
        random = self._random
        down = tuple(random.randrange(self._long_us) for _ in self._names)
        held = random.choice((0, 5 * MS, 20 * MS, 60 * MS))
        return kinds.PowerCut(at_us, down, held, random.choice((0, self._half_us, self._half_us)))

    def _trap(self, at_us: int) -> Fault:
        random = self._random
        how = random.choice(("mid-turn", "mid-sync", "after-sync"))
        return kinds.Trap(
            at_us, random.choice(self._trapped), how, random.randrange(1 * MS, 30 * MS)
        )

    def _eclipse(self, at_us: int) -> Fault:
        random = self._random
        how = random.choice(("mid-sync", "after-sync"))
        down, dark = random.randrange(1 * MS, 10 * MS), random.randrange(400 * MS, 900 * MS)
        return kinds.Eclipse(at_us, "promise", how, down, dark)

    def _pause(self, at_us: int) -> Fault:
        random = self._random
        target = self._server(0.4) if random.random() < 0.8 else random.choice(self._everybody)
        return kinds.Pause(at_us, target, random.randrange(20 * MS, self._half_us))

    def _cut(self, at_us: int) -> Fault:
        random = self._random
        side = tuple(name for name in self._everybody if random.random() < 0.4)
        if random.random() < 0.3 or not side or len(side) == len(self._everybody):
            side = (LEADER,)
        one_way = random.random() < self._one_way
        return kinds.Cut(at_us, side, one_way, random.randrange(100 * MS, self._cut_us))

    def _bridge(self, at_us: int) -> Fault:
        random = self._random
        restart_us = random.choice((0, random.randrange(100 * MS, 500 * MS)))
        hub = random.choice(self._names)
        for_us = random.randrange(300 * MS, max(301 * MS, 2 * self._cut_us))
        return kinds.Bridge(at_us, hub, for_us, restart_us)

    def _clog(self, at_us: int) -> Fault:
        random = self._random
        source, target = self._server(0.5), random.choice(self._everybody)
        return kinds.Clog(at_us, source, target, random.randrange(500 * MS))

    def _stall(self, at_us: int) -> Fault:
        return kinds.Stall(
            at_us, self._server(0.6), self._random.randrange(10 * MS, 2 * self._half_us)
        )

    def _fill(self, at_us: int) -> Fault:
        return kinds.Fill(at_us, self._server(0.5), self._random.randrange(10 * MS, self._half_us))

    def _rot(self, at_us: int) -> Fault:
        return kinds.Rot(at_us, self._server(0.3), self._random.random())

    def _jump(self, at_us: int) -> Fault:
        return kinds.Jump(
            at_us, self._server(0.4), self._random.randrange(-30_000 * MS, 30_000 * MS)
        )

    def _change_vote(self, at_us: int) -> Fault:
        return kinds.ChangeVote(at_us, self._server(0.2), self._random.random() < 0.4)

    def _blank(self, at_us: int) -> Fault:
        return kinds.Blank(at_us, self._server(0.3), self._down_us())

    def _client_crash(self, at_us: int) -> Fault:
        random = self._random
        return kinds.ClientCrash(at_us, random.randrange(self._clients), random.randrange(300 * MS))
