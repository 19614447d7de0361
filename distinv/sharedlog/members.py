"""Track the other servers on a shared log from the records that they write. Times are log times."""

from typing import NamedTuple

from distinv.config import Limits, Timing
from distinv.sharedlog.records import Envelope, Sender
from distinv.transport.api import Address


class RelayMember(NamedTuple):
    sender: Sender
    read_index: int
    """Index that the server had read up to when it wrote its latest record."""
    seen_us: int
    clock_offset_us: int
    """The peer's clock (its `latest_us`) minus our monotonic clock.

    The value is slightly too low, because the peer's record takes time to reach us.
    """


class Members:
    """This server's view of its peers. The view is not replicated."""

    def __init__(self, timing: Timing, limits: Limits) -> None:
        self.silence_us = 3 * timing.beacon_us
        """Time without a record after which a server counts as unreachable."""
        self._forget_us = self.silence_us + timing.evict_after_us
        self._members_max = max(1, limits.servers_max - 1)
        self._skew_us = timing.max_clock_skew_us
        self.own_addresses: tuple[Address, ...] = ()
        self._members: dict[int, RelayMember] = {}
        """Members by node id, with the most recently seen last."""

    def observe(self, envelope: Envelope, time_us: int, now: int) -> bool:
        """Note a peer's record, and return whether that peer has joined, left or changed."""
        sender = envelope.sender
        members = self._members
        before = members.pop(sender.node, None)
        if envelope.stops:
            return before is not None
        if len(members) >= self._members_max:
            del members[next(iter(members))]  # This peer has been silent the longest.
        members[sender.node] = RelayMember(
            sender, envelope.read_index, time_us, envelope.latest_us - now
        )
        # A peer that was silent has been reported as unreachable, so its return is a change too.
        return before is None or before.sender != sender or not self.is_alive(before, time_us)

    def is_alive(self, member: RelayMember, time_us: int) -> bool:
        return time_us - member.seen_us < self.silence_us

    def known(self, time_us: int) -> list[RelayMember]:
        """Return the peers that are alive or were alive recently.

        Omit peers whose addresses have been taken over by another server.
        """
        taken = [self.own_addresses, *[peer.addresses for peer in self.alive(time_us)]]
        known = []
        for member in self._members.values():
            is_recent = time_us - member.seen_us < self._forget_us
            is_replaced = member.sender.addresses in taken
            if self.is_alive(member, time_us) or (is_recent and not is_replaced):
                known.append(member)
        return known

    def earliest_us(self, latest_us: int, time_us: int, now: int) -> int:
        """Return a lower bound on the current time, based on a majority of the servers' clocks.

        Return 0 if no peer is alive, because at least two clocks are needed. `latest_us` is this
        server's upper bound on the current time (see `Envelope.latest_us`).
        """
        alive = [member for member in self._members.values() if self.is_alive(member, time_us)]
        if not alive:
            return 0
        clocks = sorted([latest_us, *[now + member.clock_offset_us for member in alive]])
        majority_us = clocks[len(alive) // 2]  # A majority of the clocks are at least this far.
        # Each value includes the allowed skew once, so twice the skew makes it a lower bound.
        return min(latest_us, majority_us) - 2 * self._skew_us

    def alive(self, time_us: int) -> list[Sender]:
        return [
            member.sender for member in self._members.values() if self.is_alive(member, time_us)
        ]
