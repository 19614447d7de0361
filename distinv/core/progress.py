"""What a leader knows of each follower, and of its own disk."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from attrs import define, field

from distinv.core.quorum import quorum_value
from distinv.core.replica import Replica
from distinv.entry import NodeId


class Mode(Enum):
    """How one follower is served."""

    PROBE = "probe"
    """Where it stands is not known: it is asked, when it shows that it lives."""
    CATCH_UP = "catch up"
    """It gets chunks, one at a time, each after the one before is acknowledged."""
    STREAM = "stream"
    """It gets every batch by multicast as it is appended."""


@define
class FollowerProgress:
    """What the leader knows of one follower in this ballot."""

    mode: Mode
    last_heard: int
    progressed_at: int
    verified: int = 0
    """The highest acknowledged index: durable there and verified against this log."""
    sent: int = 0
    """The last index sent, while catching up."""
    covered: int = 0
    """The last index sent together, when what was missing went at once."""
    in_ballot: bool = False
    """It has promised this ballot, or answered in it: so it has it on its disk."""
    refuses: bool = False
    """It has promised a later ballot: it can follow only when the leader prepares one above it."""
    most_verified: int = 0
    """The most that it has ever acknowledged in this ballot, over whatever link."""
    came_blank: bool | None = None
    """It had nothing when it answered first; None: it has not answered."""
    commit: int = 0
    round: int = 0
    probed_at: int = -1_000_000_000
    streams_since: int | None = None
    """Since when it has kept up with every batch."""
    name: str = ""
    """What a server without a vote calls itself, or did while it had one."""
    served_since: int = field(init=False)
    """When it came, or this leadership began."""
    abstains: bool | None = None
    """Without a vote, it takes none but on request, as it said itself; None: it has not said."""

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
        """What it holds, whatever restarts there were; None: it has not answered in this ballot."""
        return self.most_verified if self.in_ballot else None

    def streams_for_us(self, now: int) -> int:
        if self.streams_since is None or self.mode is not Mode.STREAM:
            return -1
        return now - self.streams_since


# --- own disk ---------------------------------------------------------------------------------
#
# When a leader leaves the office because of its disk.
#
# A disk that is slow is no reason by itself: where all disks are (an SD card, a network drive, a
# RAID that rebuilds), every other leader would wait as long, and a server that votes alone has
# nobody to leave it to. So the others' acknowledgements decide: if they could have committed all of
# its log without this server, and had it on their disks in a third of the time, one of them should
# lead.
#
# A disk that ends no write at all ends the office in any case, after `Replica.dead_disk_us`.


_TIMES_SLOWER = 3
"""Two syncs of one disk often differ by a factor of two."""


class OwnDisk:
    """Judges the write that a leader's disk is at."""

    def __init__(self, node: Replica) -> None:
        self._node = node
        self.appended_at = node.now
        """When the leader has appended its last entry."""
        self._measured_at = -1
        """When the entry was appended that `_others_us` is about."""
        self._others_us = 0
        """How long the others needed for the last entry. The own write may have begun later than
        theirs, behind another one: that says nothing of their disks."""

    def is_too_slow(self, acknowledged: Mapping[NodeId, int]) -> bool:
        """To be asked at every heartbeat, with what each other server has acknowledged."""
        node = self._node
        lasts_us = node.durability.oldest_write_us(node.now)
        if quorum_value(node.sets, acknowledged) < node.log.last_index:
            return lasts_us > node.dead_disk_us
        if self._measured_at != self.appended_at:
            self._measured_at = self.appended_at
            self._others_us = node.now - self.appended_at
        quick_us = max(node.timing.disk_stall_us, _TIMES_SLOWER * self._others_us)
        return lasts_us > min(quick_us, node.dead_disk_us)
