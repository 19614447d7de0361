"""A server's wall clock, the log time, and the rule for when a leader may trust its clock.

All expiry is based on log time, so a single wrong clock must not be able to move it. A leader
therefore compares its clock with the readings that voters send in promises and acknowledgements. It
takes timestamps from its clock only if a majority of *all* voters, counting itself, is known to
agree. Without that majority, log time advances independently of the wall clock (see `LogTime`).

A silent voter counts neither for nor against the leader's clock. For example, if only one follower
has responded and it disagrees with the leader, either clock may be the wrong one.

Each clock is stored as an offset from this process's monotonic clock, which cannot be set. Setting
a local or remote wall clock therefore changes only that clock's offset, and the other offsets stay
valid.
"""

from distinv.core.quorum import VoterSets, majority
from distinv.entry import NodeId

# --- wall clock -------------------------------------------------------------------------------
# Wall clocks jump. Usually the clock is right afterwards, as when a machine without a battery has
# contacted a time server. Sometimes, however, a clock is wrong for a few seconds until it is
# corrected. Anything that expired during those seconds would be lost permanently, so a jump is
# accepted only after it has persisted.


SETTLED_US = 60_000_000
"""Time to wait before accepting a jump of the wall clock.

A minute gives a person or the time service a chance to notice a wrong clock. If the new time is
correct, reservations expire at most a minute late.
"""


class WallClock:
    """The wall clock's offset from the monotonic clock, ignoring short-lived jumps."""

    __slots__ = ("_jumped_at", "_known", "_skew_us", "_slept_us", "offset_us", "raw_us")

    def __init__(self, skew_us: int) -> None:
        """A change of more than `skew_us` is treated as a jump."""
        self._skew_us = skew_us
        self.offset_us = 0
        """The wall clock's offset that is currently in use."""
        self.raw_us = 0
        """The actual offset, which differs from `offset_us` until a jump is accepted."""
        self._known = False
        """Whether the clock has been read. The first reading is always accepted, for lack of
        anything to compare it with.
        """
        self._jumped_at: int | None = None
        """Time of a jump that has not been accepted yet, or None."""
        self._slept_us = 0

    def read(self, offset_us: int, now: int, slept_us: int = 0) -> bool:
        """Record a wall-clock reading of `now + offset_us`; return whether it jumped.

        `slept_us` is the total time for which the machine has been suspended. The monotonic clock
        stops during a suspension, so the resulting change of the offset is not a jump.
        """
        newly_slept_us = slept_us - self._slept_us
        self._slept_us = slept_us
        previous_raw_us = self.raw_us + newly_slept_us
        self.raw_us = offset_us
        self.offset_us += newly_slept_us
        if not self._known or not self._differ(offset_us, self.offset_us):
            # This is the first reading, or the clock agrees with the offset in use.
            self.offset_us = offset_us
            self._jumped_at = None
            self._known = True
        elif self._jumped_at is None or self._differ(offset_us, previous_raw_us):
            # The clock has just jumped, perhaps for a second time, so the wait starts now.
            self._jumped_at = now
            return True
        elif now - self._jumped_at >= SETTLED_US:
            # The jump has persisted, and is accepted.
            self.offset_us = offset_us
            self._jumped_at = None
        return False

    def _differ(self, one_us: int, other_us: int) -> bool:
        return abs(one_us - other_us) > self._skew_us


# --- log time ---------------------------------------------------------------------------------
# Log time always advances, whatever the wall clocks read.
#
# Log time never decreases. If a wall clock was fast and is then corrected, log time is ahead of it,
# possibly by a day. Waiting for the wall clock to catch up would stop all expiry in the meantime.
# Instead, log time follows the monotonic clock, slightly slower than real time, until the two meet:
#
#     wall clock  12:00:00    12:10:00    12:20:00
#     log time    12:05:00    12:14:00    12:23:00      they meet at 12:50
#
# Running slowly is also the safe choice: a reservation then lasts about a tenth longer than
# promised, and never shorter.


_RATE_NUMERATOR, _RATE_DENOMINATOR = 9, 10
"""Log time advances at 90 % of the speed of the monotonic clock.

The margin ensures that nothing expires early, even if that clock runs fast. Expiring a little late
is harmless.
"""


class LogTime:
    """The latest known log time, and the monotonic time at which it was seen."""

    __slots__ = ("_seen_at", "_time_us", "latest_us")

    def __init__(self) -> None:
        self._time_us = 0
        self._seen_at = 0
        self.latest_us = 0
        """The highest log time seen so far. Observing an earlier time has no effect."""

    def observe(self, time_us: int, now: int) -> None:
        """Record the timestamp of a log entry, or the timestamp that a leader would assign now."""
        self.latest_us = max(self.latest_us, time_us)
        if time_us > self.at(now):
            self._time_us, self._seen_at = time_us, now

    def at(self, now: int) -> int:
        """Return the log time at monotonic time `now`, or 0 if the log has no timestamp yet."""
        if not self._time_us:
            return 0
        elapsed_us = now - self._seen_at
        return self._time_us + (elapsed_us * _RATE_NUMERATOR) // _RATE_DENOMINATOR

    def when(self, time_us: int) -> int:
        """Return the monotonic time at which log time reaches `time_us`. Log time must have
        started.
        """
        return self._seen_at - (self._time_us - time_us) * _RATE_DENOMINATOR // _RATE_NUMERATOR


class Clocks:
    def __init__(self, self_id: NodeId, max_skew_us: int) -> None:
        self._self_id = self_id
        self._max_skew_us = max_skew_us
        self.own = WallClock(max_skew_us)
        self.own_offset_us = 0
        """Accepted offset of the local wall clock (see `WallClock`)."""
        self._offsets: dict[NodeId, int] = {self_id: 0}
        """Offset of each server's wall clock from this process's monotonic clock."""

    def read_own(self, offset_us: int, now: int, slept_us: int = 0) -> bool:
        """Record that the local wall clock reads `now + offset_us` (see `WallClock.read`)."""
        jumped = self.own.read(offset_us, now, slept_us)
        self._offsets[self._self_id] = self.own_offset_us = self.own.offset_us
        return jumped

    def begin(self) -> None:
        """Forget the peers' clock readings, which may be stale when a campaign starts."""
        self._offsets = {self._self_id: self.own_offset_us}

    def observe(self, node: NodeId, clock_us: int, now: int) -> None:
        """Record a reading of the clock of `node` that is at most one round trip old."""
        self._offsets[node] = clock_us - now

    def forget(self, node: NodeId) -> None:
        """Forget a dropped learner's clock, so that readings do not accumulate."""
        self._offsets.pop(node, None)

    def differing(self, sets: VoterSets) -> tuple[NodeId, ...]:
        """Return the voters whose clocks are known to differ too much from the local clock."""
        own, max_skew_us = self.own_offset_us, self._max_skew_us
        far = [node for node, offset in self._offsets.items() if abs(offset - own) > max_skew_us]
        return tuple(sorted([node for node in far if any(node in voters for voters in sets)]))

    def outvoted(self, sets: VoterSets) -> bool:
        """Return whether a majority of all voters disagrees with the local clock."""
        differing = self.differing(sets)
        return any(
            sum(node in differing for node in voters) >= majority(len(voters)) for voters in sets
        )

    def agree_with_majority(self, node: NodeId, sets: VoterSets) -> bool:
        """Return whether the clock of `node` is known to agree with a majority of all voters."""
        offsets, max_skew_us = self._offsets, self._max_skew_us
        own = offsets.get(node)
        if own is None:
            return False
        for voters in sets:
            near = 0
            for other in voters:
                if other in offsets and abs(offsets[other] - own) <= max_skew_us:
                    near += 1
            if near < majority(len(voters)):
                return False
        return True

    def trusted(self, sets: VoterSets) -> bool:
        """Return whether the local clock is known to agree with a majority of all voters."""
        return bool(sets) and self.agree_with_majority(self._self_id, sets)
