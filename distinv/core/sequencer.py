"""`Sequencer`: the interface between a server and whatever puts its commands in order.

`core.node.Node` implements it by consensus, `sharedlog.relay.Relay` by a log in a service. The base
class holds what both keep: the local log, how much of it is durable, and the clocks.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from attrs import frozen

from distinv.config import Limits, Timing
from distinv.core.birth import Birth
from distinv.core.clocks import SETTLED_US, Clocks, LogTime
from distinv.core.durability import Durability
from distinv.core.events import Effect, Event, InvariantBroken, ServerState, Tell
from distinv.core.log import Log
from distinv.core.protocols import Holdout
from distinv.core.quorum import Membership
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.storage.api import IdentityRecord, Recovered
from distinv.transport.api import Address
from distinv.wire.frame import SPEAKS
from distinv.wire.messages import LogStatus, ServerInfo

_DEAD_DISK = 10
"""Times `disk_stall_us`: an SD card and a RAID that rebuilds take seconds, not ten."""


@frozen
class Startup:
    """The arguments that every `Sequencer` is made from."""

    self_id: NodeId
    server_name: str
    cluster_name: str
    recovered: Recovered
    applied: int
    timing: Timing
    limits: Limits
    random: Random
    now: int
    has_client_data: bool = True
    """The store may hold commands or sessions of clients."""
    speaks: tuple[int, int] = SPEAKS
    boot: int = 0


class Sequencer(ABC):
    """Takes events and returns effects (`core/events.py`). No I/O."""

    role: object = None
    """The `Follower`, `Candidate` or `Leader`, if servers have roles."""
    voters: tuple[NodeId, ...] = ()
    """The members of all voter sets in play, ascending; this server may be among them."""

    def __init__(self, startup: Startup) -> None:
        recovered, applied = startup.recovered, startup.applied
        self.self_id = self_id = startup.self_id
        self.server_name = startup.server_name
        self.cluster_name = startup.cluster_name
        self.timing = timing = startup.timing
        self.limits = limits = startup.limits
        self.now = now = startup.now
        self.protocol = startup.speaks[1]
        """The newest that this server speaks."""
        self.log = Log(recovered.entries, cache_bytes=limits.log_cache_bytes, base=recovered.base)
        self._has_client_data = startup.has_client_data
        self.membership = Membership(self.log)
        self.durability = Durability(self.log.last_index, self.dead_disk_us)
        self.commit = max(applied, min(1, self.log.last_index))
        """Invariant 8: never decreases, nothing at or below it is truncated. Entry 1 is
        committed by the birth contract before any log holds it."""
        self.applied = applied
        self.commit_told = 0
        self._check_applied()
        self.clocks = Clocks(self_id, timing.max_clock_skew_us)
        self.log_time = LogTime()
        self.log_time.saw(self.log.last_time_us, now)
        self.leader: NodeId | None = None
        self.leader_ballot: Ballot = NO_BALLOT
        """The ballot of the leader followed last; it answers no Prepare of that ballot again."""
        self.serving = False
        """This node may take commands from clients."""
        self.voters_heard: dict[NodeId, int] = {}
        """When each voter last sent any message."""
        self.birth: Birth | None = None
        self.outdated = False
        """Invariant 12: what it acknowledged under its id is not here. It takes part in nothing."""
        self._out: list[Effect] = []
        self.snapshot_ticket = 0
        """The write that makes the journal begin behind the last snapshot."""
        self.identity_ticket = 0
        if recovered.node is None:
            self.record(IdentityRecord(self_id, self.cluster_name))
            self.identity_ticket = self.durability.open_ticket

    # --- the interface ----------------------------------------------------------------------------

    @abstractmethod
    def step(self, event: Event, now: int) -> list[Effect]:
        """Handle one event, and return the effects to carry out, in order."""

    @abstractmethod
    def deadline(self) -> int | None:
        """Return when to call `is_due`."""

    @abstractmethod
    def is_due(self, now: int) -> bool:
        """Whether to step `TimeReached`."""

    @abstractmethod
    def check(self) -> None:
        """Assert what must hold after every step."""

    @property
    @abstractmethod
    def standing(self) -> ServerState:
        """The state that `distinv status` shows."""

    @property
    @abstractmethod
    def cluster_protocol(self) -> int:
        """While serving: the newest protocol that every server is known to speak."""

    @abstractmethod
    def hears_leader(self) -> bool:
        """Whether a server, perhaps this one, is known to take commands."""

    @abstractmethod
    def hears_quorum(self) -> bool:
        """Whether everything that a commit needs is reachable, with or without a leader."""

    @abstractmethod
    def name_of(self, node: NodeId) -> str:
        """Return the name of a server if the log holds it, else its id."""

    @property
    def time_us(self) -> int:
        """A lower bound of the log's current time."""
        return max(self.log.last_time_us, self.log_time.at(self.now))

    @property
    def may_change_agreement(self) -> bool:
        """While serving: whether it knows enough of the other servers to replace an `Agreement`."""
        return True

    @property
    def protocol_confirmed(self) -> bool:
        """While serving: `cluster_protocol` rests on no memory from before this leadership."""
        return True

    def holdouts(self) -> tuple[Holdout, ...]:
        """While serving: the members that keep `cluster_protocol` low, if they can be named."""
        return ()

    def other_voters(self) -> tuple[NodeId, ...]:
        return tuple(node for node in self.voters if node != self.self_id)

    def announced(self, heard_at: Callable[[NodeId], Address | None]) -> Sequence[ServerInfo]:
        """Return the other servers that announce themselves in the log."""
        return ()

    def announced_addresses(self) -> Sequence[Address]:
        """Return every address of the running servers among them."""
        return ()

    def log_status(self) -> LogStatus | None:
        """Return the state of the service that keeps the log, if there is one."""
        return None

    # --- the local log ----------------------------------------------------------------------------

    def _check_applied(self) -> None:
        """Raises InvariantBroken."""
        base, end = self.log.base.index, self.log.last_index
        if self.applied < base:
            raise InvariantBroken(
                f"the store is at {self.applied}, the journal begins after {base}"
            )
        if self.applied > end:
            raise InvariantBroken(f"the store is at {self.applied}, the journal ends at {end}")

    def read_clock(self, wall_us: int, now: int, slept_us: int = 0) -> None:
        """The driver says before each turn what the wall clock shows; see `WallClock.read`."""
        jumped_from_us = self.clocks.own.shown_us
        if self.clocks.read_own(wall_us - now, now, slept_us):
            by_s = (self.clocks.own.shown_us - jumped_from_us) // 1_000_000
            self.tell(
                f"the clock of this machine has jumped by {by_s:+} s: it counts when it has stayed "
                f"there for {SETTLED_US // 1_000_000} s",
                "warning",
            )

    @property
    def clock_us(self) -> int:
        return self.now + self.clocks.own_offset_us

    def emit(self, effect: Effect) -> None:
        self._out.append(effect)

    def tell(self, text: str, level: str = "info") -> None:
        self._out.append(Tell(level, text))

    def record(self, record: Any) -> None:
        self.durability.record(record)

    @property
    def has_client_data(self) -> bool:
        """This cluster may hold client commands: a server that says so goes on saying it."""
        return self._has_client_data or self.log.held_commands

    def touch(self) -> None:
        """Something of clients has come by a snapshot."""
        self._has_client_data = True

    @property
    def identified(self) -> bool:
        """Its id is durable. Until then nobody may know it: one that vanishes in a crash would
        keep its seat in a cluster proposed meanwhile."""
        return self.identity_ticket <= self.durability.durable_ticket

    @property
    def may_fetch_snapshot(self) -> bool:
        """The journal knows of the last one. Until then only that snapshot's head explains the
        store after a crash, and fetching another would replace it."""
        return self.snapshot_ticket <= self.durability.durable_ticket

    @property
    def stalled(self) -> bool:
        """Its disk is at a write for much longer than it has needed lately: it may be dead."""
        unusual_us = max(self.timing.disk_stall_us, 3 * self.durability.slowest_us)
        return self.durability.oldest_write_us(self.now) > min(unusual_us, self.dead_disk_us)

    @property
    def dead_disk_us(self) -> int:
        """However slow it has been: a disk that is at one write for so long counts as dead."""
        return _DEAD_DISK * self.timing.disk_stall_us

    def with_writes_us(self, time_us: int, writes: int) -> int:
        """`time_us`, and so many writes one after the other, on disks like this one."""
        return time_us + writes * self.durability.slowest_us

    def compact(self, store_index: int) -> bool:
        """Forget what the store holds durably, but for the last entries. False: nothing goes."""
        limits, log = self.limits, self.log
        index = min(
            store_index,
            self.applied,
            self.durability.durable_index,
            log.dispensable(limits.log_keep_entries, limits.log_keep_bytes),
        )
        if index <= log.base.index:
            return False
        base = log.base_at(index)
        self.record(base)
        log.compact(base)
        return True
