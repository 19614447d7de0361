"""The two endless fault schedules of a campaign, generated from a seed.

One schedule kills the leader repeatedly, while the other injects all other faults one at a time. A
seed always produces the same schedules, but not the same run, because leadership and in-flight
calls depend on real timing.
"""

from collections.abc import Iterator, Sequence
from enum import StrEnum
from random import Random

from attrs import frozen

_MS = 1_000


class Kind(StrEnum):
    """The kinds of faults that affect servers."""

    LEADER_KILL = "leader_kill"
    """The leader is killed with SIGKILL and restarted."""
    KILL = "kill"
    """Any server is killed with SIGKILL and restarted."""
    PAUSE = "pause"
    """A server is paused with SIGSTOP and later resumed."""
    PARTITION = "partition"
    """The servers are split into two groups that cannot reach each other."""
    ISOLATION = "isolation"
    """One server is partitioned from all other servers and from the clients."""
    ONE_WAY = "one_way"
    """One server cannot send, cannot receive, or cannot reach one particular peer."""
    CLIENTS = "clients"
    """The clients are partitioned from some servers."""
    LOSS = "loss"
    """All servers drop, duplicate and delay outgoing datagrams."""
    DISK_FULL = "disk_full"
    """The disk of one server fills up."""
    RESTART = "restart"
    """All servers are killed at once and restarted."""
    ROLLING = "rolling"
    """The servers are restarted gracefully, one at a time."""
    LEAVE = "leave"
    """A server leaves the cluster, exits, and rejoins with an empty disk."""
    DISK_LOST = "disk_lost"
    """A server is killed, loses all its data, and rejoins as a new server."""
    SWITCH = "switch"
    """The cluster switches to another election and multicast, and later switches back."""


class LogKind(StrEnum):
    """The additional kinds of faults for a shared log."""

    KILL = "log_kill"
    """The log service's leader is killed with SIGKILL."""
    PAUSE = "log_pause"
    QUORUM = "log_quorum"
    """Two of the log service's three nodes are killed."""
    TWICE = "log_twice"
    """Throughout the campaign, old records are appended again after newer ones."""
    ROLLBACK = "log_rollback"
    """At the end of the campaign, the log service is rolled back to an earlier state."""


ALL = tuple(Kind)
_USUAL = (
    Kind.PARTITION,
    Kind.PAUSE,
    Kind.ISOLATION,
    Kind.ONE_WAY,
    Kind.PARTITION,
    Kind.PAUSE,
    Kind.CLIENTS,
)
"""The common faults. Each round has all of them in random order, and then two rare ones."""
_RARE = (
    Kind.DISK_LOST,
    Kind.LEAVE,
    Kind.ROLLING,
    Kind.DISK_FULL,
    Kind.RESTART,
    Kind.KILL,
    Kind.LOSS,
    Kind.SWITCH,
)
_RARE_PER_ROUND = 2
_UNTIMED = (Kind.DISK_LOST, Kind.LEAVE, Kind.ROLLING, Kind.DISK_FULL, Kind.RESTART)
"""Faults that have no planned duration. Each takes as long as it needs."""
WAYS = ("mute", "deaf", "pair")
"""One-way partitions: a server cannot send, cannot receive, or cannot reach one peer."""


@frozen
class Fault:
    """A scheduled fault. Its victim is determined at the time of injection."""

    kind: Kind
    wait_us: int
    """Delay after the end of the previous fault."""
    lasts_us: int
    at_leader: bool
    """Whether the victim is the current leader. Otherwise `order` determines the victim."""
    order: tuple[int, ...]
    """All server numbers in random order. A fault for n servers takes the first n."""
    side: int
    """Number of servers that a partition cuts off."""
    way: str
    loss: float
    """Probability of losing a datagram. Delays are equally likely, and duplicates are a tenth as
    likely.
    """


def leader_kills(seed: int, servers: int, *, hurry: bool = False) -> Iterator[Fault]:
    """Yield leader kills. With `hurry`, each new leader is killed as soon as it takes over."""
    random = Random(f"{seed} leader kills")
    while True:
        wait_us = 0 if hurry else random.randrange(300 * _MS, 1_500 * _MS)
        lasts_us = random.randrange(50 * _MS) if hurry else random.randrange(1_000 * _MS)
        yield _draw(random, Kind.LEADER_KILL, servers, wait_us, lasts_us, at_leader=True)


def other_faults(seed: int, servers: int, kinds: Sequence[Kind]) -> Iterator[Fault]:
    """Yield faults of the given `kinds`, except leader kills.

    If no other kind is given, yield nothing.
    """
    random = Random(f"{seed} troubles")
    usual = [kind for kind in _USUAL if kind in kinds]
    chosen = [kind for kind in _RARE if kind in kinds]
    rare = _deal(random, chosen)
    while usual or chosen:
        hand = random.sample(usual, len(usual))
        hand += [next(rare) for _ in range(min(_RARE_PER_ROUND, len(chosen)))]
        for kind in hand:
            wait_us = random.randrange(200 * _MS, 1_000 * _MS)
            lasts_us = _lasts(random, kind)
            at_leader = random.random() < 0.5
            yield _draw(random, kind, servers, wait_us, lasts_us, at_leader=at_leader)


def _deal(random: Random, cards: Sequence[Kind]) -> Iterator[Kind]:
    while cards:
        yield from random.sample(cards, len(cards))


def _lasts(random: Random, kind: Kind) -> int:
    if kind in _UNTIMED:
        return 0
    if kind is Kind.PAUSE and random.random() < 0.4:
        # This is too short to trigger failure detection.
        return random.randrange(50 * _MS, 250 * _MS)
    return random.randrange(500 * _MS, 2_000 * _MS)


def _draw(
    random: Random, kind: Kind, servers: int, wait_us: int, lasts_us: int, *, at_leader: bool
) -> Fault:
    return Fault(
        kind=kind,
        wait_us=wait_us,
        lasts_us=lasts_us,
        at_leader=at_leader,
        order=tuple(random.sample(range(servers), servers)),
        side=random.randint(1, max(1, servers // 2)),
        way=random.choice(WAYS),
        loss=random.choice((0.05, 0.1, 0.2)),
    )
