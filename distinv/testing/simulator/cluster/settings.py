"""The settings of a simulated cluster, and the server configuration that follows from them."""

from abc import ABC, abstractmethod

from attrs import evolve, frozen

from distinv import config

MS = 1_000
LATER_SEEDS = 10_000_000
"""First seed that uses the newer faults (`generator.draw_later`) and all command types.

Adding a fault or an operation does not change the runs of lower seeds, so tests and the manual use
those seeds. Campaigns use higher seeds by default.
"""
ELECTIONS = ("bully", "ring")
MULTICASTS = ("fanout", "group")
CONNECTED = ("none", "clients", "all")
NAMESAKES = ("none", "leftover", "serving")
WITNESSES = ("none", "chosen", "any")
NAMES = ("unique", "equal", "changing")
SLOW_SYNC_US = 100 * MS
"""Minimum sync time of a slow disk, such as an SD card or a rebuilding RAID array."""
LEFTOVERS = (
    "down",
    "flapping",
    "asleep",
    "dark",
    "cut",
    "deaf",
    "mute",
    "half",
    "lossy",
    "stalled",
)
"""The permanent faults that a server can get if it does not recover after the fault phase.

See `SimCluster._leave_broken`.
"""
PROGRESS_US = 20_000_000
"""Virtual time allowed for all work to finish after fault injection stops.

This includes up to 10 s for calls that were already in progress.
"""
EVENTS_MAX = 200_000
EVENTS_PER_CHECK_MS = 20
"""Additional events that are allowed for each millisecond that a snapshot check lasts."""
RECOVERY_CHECKS = 10
"""Number of consecutive snapshot checks that a recovery may take, on senders and receivers."""
IDLE_US = config.Timing().link_idle_us
TIGHT = {
    "append_window_entries": 3,
    "pull_bytes": 400,
    "log_cache_bytes": 500,
    "batch_commands": 3,
    "link_window_bytes": 4_000,
    "link_queue_bytes": 20_000,
    "page_bytes": 5_000,
    "reservations_expired": 1,
    "ledger_block_rows": 3,
    "index_step_rows": 1,
}
TIGHT_CHUNK_BYTES = 1_000
"""Size of a snapshot's chunks. On a shared log, snapshots do not travel over links."""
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


@frozen
class PlanSettings(ABC):
    """The part of a `Plan` that describes the servers, the clients and their environment."""

    servers: int
    clients: int
    election: str
    sealed: bool
    loss: float
    duplicate: float
    delay_us: int
    """Mean of an exponential delay that is added to `latency_us` and reorders datagrams."""
    latency_us: int
    reaction_us: int
    """Maximum delay between a datagram's arrival and the turn that handles it."""
    sync_us: int
    """Nominal sync time. Each sync takes between 0.5 and 3 times this long."""
    born: bool
    """Whether the cluster is already bootstrapped, with the first entry on the voters' disks."""
    starts_us: int
    """Maximum delay before each initial server starts."""
    slow_disk: int
    """Number of the server whose disk is 100 times slower, or -1 for none."""
    cancel: float
    """Fraction of calls that are cancelled early."""
    skew_us: int
    """Maximum offset of the servers' wall clocks from the true time."""
    rate_ppm: int
    """Maximum drift of the servers' and clients' clocks."""
    payload_bytes: int
    callers: int
    """Number of concurrent calls per client."""
    think_us: int
    """Maximum time that a caller waits before its next call."""
    tight: bool
    """Whether limits are so small that a short run causes chunking, evictions and disk reads."""
    duration_us: int
    """Duration of the fault phase, which is followed by the liveness phase."""
    events: int
    """Maximum number of events in the fault phase.

    This stops runaway runs, such as those in which an election floods the network.
    """
    late: tuple[int, ...]
    """Servers that start late, through an `Arrive` fault or in the liveness phase.

    They do not take part in bootstrapping the cluster.
    """
    keep: int
    """Number of recent entries that servers keep. A server further behind gets a snapshot."""
    evict_us: int
    """Time after which the leader replaces an unresponsive voter."""
    heal_all: bool
    """Whether all servers recover after the fault phase.

    If false, only the smallest possible quorum recovers, and the other servers stay faulty.
    """
    quorum: tuple[int, ...]
    """The order in which servers are picked for the quorum that recovers after the fault phase."""
    leftovers: tuple[str, ...]
    """A permanent fault from `LEFTOVERS` for each server.

    The fault applies only to servers that do not recover after the fault phase.
    """
    stream: int = 0
    """Number of the random stream.

    Shrinking varies it to get different delays, losses and workloads for the same plan.
    """
    multicast: str = MULTICASTS[0]
    """Name of the multicast plugin that the servers start with. It is never chosen at random."""
    shared_log: bool = False
    """Whether commands are ordered by a log service instead of by a leader.

    This setting is never chosen at random.
    """
    archiving: bool = False
    """Whether idempotency keys expire during the run, and clients archive the history."""
    switching: bool = False
    """Whether clients may switch the plugins. If so, a last switch follows the fault phase."""
    mixed: bool = False
    """Whether most servers start with a random election and multicast of their own."""
    lacks_plugins: int = -1
    """Number of the server that has only the built-in plugins, or -1 for none."""
    connected: str = CONNECTED[0]
    """The processes that talk over connections, as with TCP: "none", "clients" or "all"."""
    expected: int = 0
    """The `expect` setting of all servers, or 0 for a value that leaves no surplus servers."""
    check_us: int = 0
    """Additional time that every check of a snapshot takes, as if the history were large."""
    idle_us: int = IDLE_US
    """The servers' `link_idle_us`. Lowering it makes a check that outlasts it cheap to simulate."""
    misread: float = 0.0
    """Fraction of the received snapshots whose check fails because of a transient read error."""
    setbacks: int = 0
    """Number of times that a minority is hit again after the cluster has fully recovered."""
    namesake: str = NAMESAKES[0]
    """The other cluster of this name that appears at the end: "none", "leftover" or "serving"."""
    names: str = NAMES[0]
    """The servers' names: "unique", "equal", or "changing" at every start."""
    witnesses: str = WITNESSES[0]
    """The servers through which clients read: "none", those "chosen" as over UDP, or "any"."""
    lifelines: bool = True
    """Whether followers notice a crash at once. Otherwise only their probes reveal it."""
    drills: bool = False
    """Whether the recovered cluster is tried with a backlog and with cuts between followers."""
    all_vote: bool = False
    """Whether more than five servers may vote. This setting is never chosen at random."""

    @property
    @abstractmethod
    def has_damage(self) -> bool:
        """Whether a store may be damaged during the run."""

    @property
    def evicts(self) -> bool:
        """Whether the run is long enough for a leader to evict unreachable voters."""
        return self.evict_us < PROGRESS_US

    @property
    def progress_us(self) -> int:
        """Time within which a cluster must finish its work once it has recovered."""
        return self.timeout_factor * PROGRESS_US

    @property
    def recovery_us(self) -> int:
        """Time within which a cluster must return to full strength."""
        return self.progress_us + RECOVERY_CHECKS * self.check_us

    @property
    def tests_recovery(self) -> bool:
        """Whether the run has drills, or a fault that only a repair or a snapshot can overcome."""
        return self.has_damage or self.check_us > 0 or self.misread > 0 or self.drills

    @property
    def timeout_factor(self) -> int:
        """Factor by which timeouts are extended if the disks are slow.

        Recovery takes many disk syncs: four for an election, and two for a client's first command.
        Up to two servers may each need eight more syncs and another election to rejoin.
        """
        return 5 if self.sync_us >= SLOW_SYNC_US else 1

    def expect(self, number: int) -> int:
        """Return how many servers this server must discover before it creates a cluster.

        By default, an initial server waits for all initial servers. A late server is given a
        threshold that it cannot reach, so it can only join the existing cluster.
        """
        if self.expected:
            return min(self.expected, self.servers)
        alone = self.born or not self.late or number in self.late
        return self.servers if alone else self.servers - len(self.late)

    def make_config(self) -> config.Config:
        """Return the configuration of all servers and clients."""
        base = config.test()
        timing = evolve(base.timing, **FAST_TIMING, evict_after_us=self.evict_us)
        limits = evolve(base.limits, log_keep_entries=self.keep, snapshot_chunk_bytes=8_000)
        if self.shared_log:
            limits = evolve(limits, snapshot_chunk_bytes=40_000, log_growth_percent=0)
        if self.all_vote:
            limits = evolve(limits, voters_max=max(limits.voters_max, self.servers))
        if self.tests_recovery:
            timing = evolve(timing, **REPAIR_TIMING)
        beacon_us = timing.beacon_us * self.idle_us // IDLE_US
        timing = evolve(timing, link_idle_us=self.idle_us, beacon_us=beacon_us)
        if self.tight:
            limits = evolve(limits, **TIGHT)
        if self.tight and not self.shared_log:
            limits = evolve(limits, snapshot_chunk_bytes=TIGHT_CHUNK_BYTES)
        if self.archiving:
            limits = evolve(limits, keys_kept_us=self.duration_us // 8 + 1)
        return evolve(base, timing=timing, limits=limits)
