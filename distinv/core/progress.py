"""The leader's view of each follower's progress, and of its own disk."""

from collections.abc import Mapping
from enum import Enum

from attrs import define, field

from distinv.core.backlog import Backlog
from distinv.core.quorum import quorum_value
from distinv.core.replica import Replica
from distinv.entry import NodeId


class Mode(Enum):
    """Replication mode of a follower."""

    PROBE = "probe"
    """The follower's position is unknown. It is probed when it next responds."""
    CATCH_UP = "catch up"
    """The follower receives entries in chunks, and must acknowledge each before the next."""
    STREAM = "stream"
    """The follower receives every batch by multicast (see `pacing.py`)."""


@define
class FollowerProgress:
    """The leader's view of one follower in the current ballot."""

    mode: Mode
    last_heard: int
    progressed_at: int
    verified: int = 0
    """Highest index that the follower has acknowledged as durable and verified."""
    verified_at: int = 0
    """Time at which `verified` last increased."""
    sent: int = 0
    """Index after which the current chunk of a catch-up begins."""
    covered: int = 0
    """Last index of the most recent resend that caught the follower up in a single message."""
    in_ballot: bool = False
    """Whether the follower has stored the leader's ballot on disk. A promise or any other response
    in this ballot proves that it has.
    """
    rejects_ballot: bool = False
    """Whether the follower has promised a higher ballot than the leader's. If so, the leader must
    start an even higher ballot to win the follower back.
    """
    max_verified: int = 0
    """Highest index ever acknowledged in this ballot, even over a link that was later lost."""
    joined_empty: bool | None = None
    """Whether the follower had no committed entries when it first responded, or None if it has not
    responded.
    """
    commit: int = 0
    round: int = 0
    probed_at: int = -1_000_000_000
    streams_since: int | None = None
    """Time since which the follower has kept up with every batch."""
    name: str = ""
    """The server's name, if it is a learner or a former voter."""
    served_since: int = field(init=False)
    """Time at which the follower joined, or at which this leadership began, plus any pauses."""
    abstains: bool | None = None
    """Whether the follower has opted out of automatic promotion to voter. None means that it has
    not said yet.
    """
    former_ids: tuple[int, ...] = ()
    """The ids that the follower has given up."""
    has_named_voter: bool = False
    """Whether one of `former_ids` has been a voter under this leader."""
    applied: int | None = None
    """The last entry that the follower has applied, or None if it has not said."""
    backlog: Backlog = field(factory=Backlog)

    @served_since.default
    def _now(self) -> int:
        return self.last_heard

    def enter(self, mode: Mode, now: int) -> None:
        self.mode = mode
        if mode is not Mode.STREAM:
            self.streams_since = None
        elif self.streams_since is None:
            self.streams_since = now

    @property
    def acknowledged(self) -> int | None:
        """Highest index that the follower has acknowledged, or None if it has not responded in this
        ballot.

        The follower must still have this entry after a restart.
        """
        return self.max_verified if self.in_ballot else None

    def streams_for_us(self, now: int) -> int:
        if self.streams_since is None or self.mode is not Mode.STREAM:
            return -1
        return now - self.streams_since


# --- the leader's disk ------------------------------------------------------------------------
# A slow disk alone is no reason for a leader to step down. If all disks are slow (SD cards, a
# network drive, a rebuilding RAID), any other leader would be just as slow, and a sole voter has no
# successor at all. The followers' acknowledgements therefore decide: the leader steps down if they
# could have committed its whole log without it, and made the log durable in a third of the time.
#
# A leader whose disk completes no write for `Replica.dead_disk_us` steps down in any case.


_TIMES_SLOWER = 3
"""The leader's disk counts as slow if it is this many times slower than the followers' disks.
Smaller differences are normal.
"""


class LeaderDiskMonitor:
    """Decides whether the leader's current disk write is taking too long."""

    def __init__(self, node: Replica) -> None:
        self._node = node
        self.appended_at = node.now
        """Time at which the leader appended its last entry."""
        self._measured_at = -1
        """Time at which the most recently measured entry was appended."""
        self._others_us = 0
        """Time that the followers took to store the last entry, measured from when the leader
        appended it.
        """

    def is_too_slow(self, acknowledged: Mapping[NodeId, int]) -> bool:
        """Return whether the leader should step down. Call this at every heartbeat, with each
        follower's acknowledged index.
        """
        node = self._node
        lasts_us = node.durability.oldest_write_us(node.now)
        if quorum_value(node.sets, acknowledged) < node.log.last_index:
            return lasts_us > node.dead_disk_us
        if self._measured_at != self.appended_at:
            self._measured_at = self.appended_at
            self._others_us = node.now - self.appended_at
        quick_us = max(node.timing.disk_stall_us, _TIMES_SLOWER * self._others_us)
        return lasts_us > min(quick_us, node.dead_disk_us)
