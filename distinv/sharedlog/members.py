"""Track the other servers on a shared log from the records that they write. Times are log times."""

from __future__ import annotations

from typing import NamedTuple

from distinv.config import Limits, Timing
from distinv.sharedlog.records import Envelope, Sender
from distinv.transport.api import Address


class Member(NamedTuple):
    sender: Sender
    read_index: int
    """Index that the server had read up to when it wrote its latest record."""
    first_seen_us: int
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
        self._answer_us = 10 * timing.retry_us
        """Time that a peer gets to answer a new process. It normally needs `retry_us`."""
        self._forget_us = self.silence_us + timing.evict_after_us
        self._members_max = max(1, limits.servers_max - 1)
        self._skew_us = timing.max_clock_skew_us
        self.own_addresses: tuple[Address, ...] = ()
        self.first_own_record_us: int | None = None
        self._members: dict[int, Member] = {}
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
        members[sender.node] = Member(
            sender,
            envelope.read_index,
            first_seen_us=time_us if before is None else before.first_seen_us,
            seen_us=time_us,
            clock_offset_us=envelope.latest_us - now,
        )
        return before is None or before.sender != sender or not self.is_alive(before, time_us)

    def is_alive(self, member: Member, time_us: int) -> bool:
        return time_us - member.seen_us < self.silence_us

    def known(self, time_us: int) -> list[Member]:
        """Return the peers that are alive or were alive recently.

        Omit peers whose addresses have been taken over by another server.
        """
        taken = [self.own_addresses, *[peer.addresses for peer in self.alive(time_us)]]
        known = []
        for member in self._members.values():
            is_recent = time_us - member.seen_us < self._forget_us
            has_lost_addresses = member.sender.addresses in taken
            if self.is_alive(member, time_us) or (is_recent and not has_lost_addresses):
                known.append(member)
        return known

    def replaced(self, time_us: int) -> list[Sender]:
        """Return the peers that have written nothing since a running server took their addresses.

        Equal addresses alone prove nothing, because containers on different hosts can share them.
        But a running peer answers the first record of every process, so it first gets time to
        answer both its successor and this server. A peer that has already run beside another with
        its addresses is never returned.
        """
        if self.first_own_record_us is None:
            return []
        replaced = []
        for member in self._members.values():
            shared_us = self._shared_since_us(member, time_us)
            if shared_us is None or shared_us <= member.seen_us:
                continue
            asked_us = max(shared_us, self.first_own_record_us)
            if time_us - asked_us >= self._answer_us:
                replaced.append(member.sender)
        return replaced

    def _shared_since_us(self, member: Member, time_us: int) -> int | None:
        """Return the earliest arrival of another running server that has a peer's addresses.

        Servers that fell silent before the peer arrived are left out.
        """
        addresses = member.sender.addresses
        arrivals_us = []
        for peer in self._members.values():
            if peer is member or peer.sender.addresses != addresses:
                continue
            is_predecessor = peer.seen_us < member.first_seen_us
            if self.is_alive(peer, time_us) and not is_predecessor:
                arrivals_us.append(peer.first_seen_us)
        if self.own_addresses == addresses and self.first_own_record_us is not None:
            arrivals_us.append(self.first_own_record_us)
        return min(arrivals_us, default=None)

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
