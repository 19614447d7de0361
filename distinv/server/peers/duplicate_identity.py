"""Detection of two processes with the same server id, caused by a copied directory or cloned disk.

Two such processes cast two votes for one voter, and the copy votes with an old log, so acknowledged
commands could be lost. A server that finds an id on disk therefore checks for a duplicate before it
participates (`identity_check.py`). It keeps listening afterwards, in case the duplicate was
unreachable during that check.

An `IdentityProbe` carries a random nonce and `IdentityConflict` echoes it, which a live process can
do but a replayed datagram cannot. Each process that receives a reply decides independently:

- The process that has participated for less time stops.
- If the two times are indistinguishable (for example, both processes are still checking), the
  process with the higher boot number stops.

A process that keeps running logs an error.

The times are accurate only to one round trip. If two processes started less than a round trip apart
without seeing each other, both may stop, which is safe. At least one of them always stops.
"""

from collections import OrderedDict
from collections.abc import Callable
from random import Random

from attrs import define

from distinv._util.hosts import format_address
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.errors import IdentityInUse
from distinv.transport.api import Address
from distinv.wire.messages import IdentityConflict, IdentityProbe

NONCE_BITS = 63


@define
class _AddressState:
    """Rate limits for one address where another process seems to be using our server id."""

    probe_at: int
    """Earliest time of the next probe, however often the duplicate is seen."""
    answered_until: int
    """Earliest time of the next counter-probe. Without a delay, two processes would probe each
    other forever.
    """
    alarm_at: int


class DuplicateIdentity:
    """Duplicate detection for one run of a server.

    This class does no I/O. The caller sends each returned message to the address that it passed in.
    """

    def __init__(
        self,
        *,
        node: NodeId,
        boot: int,
        since: int | None,
        random: Random,
        timing: Timing,
        limits: Limits,
        log: Callable[[str, str], None],
    ) -> None:
        """`since` is the time when the server began to participate, or None during the initial
        identity check. `log(text, level)` logs a message.
        """
        self.displaced: IdentityInUse | None = None
        """The error that stops this process, if another process has a prior claim to its id."""
        self.alarms = 0
        """Number of times that this process has logged an error about a newer process with the same
        id.
        """
        self._node = node
        self._boot = boot
        self._since = since
        self._random = random
        self._timing = timing
        self._max_remembered = limits.notices_max
        self._log = log
        self._uptime_by_nonce: OrderedDict[int, int] = OrderedDict()
        """Maps each probe's nonce to the uptime at which the probe was sent, oldest first."""
        self._addresses: OrderedDict[Address, _AddressState] = OrderedDict()

    @property
    def remembered(self) -> tuple[int, int]:
        """The number of remembered probes and the number of remembered addresses."""
        return len(self._uptime_by_nonce), len(self._addresses)

    def probe(self, now: int) -> IdentityProbe:
        """Return a new probe that asks whether another process uses this id."""
        nonce = self._random.getrandbits(NONCE_BITS)
        self._uptime_by_nonce[nonce] = self._up_us(now)
        if len(self._uptime_by_nonce) > self._max_remembered:
            self._uptime_by_nonce.popitem(last=False)
        return IdentityProbe(self._node, nonce, self._boot)

    def on_own_id_seen(self, address: Address, now: int) -> IdentityProbe | None:
        """Return a probe for an address that seems to be using our server id, or None if it is too
        soon to probe again.

        The probe shows whether there really is another process, or only a replayed message.
        """
        state = self._state_of(address, now)
        if now < state.probe_at:
            return None
        return self._probe(state, now)

    def _probe(self, state: _AddressState, now: int) -> IdentityProbe:
        state.probe_at = now + self._timing.notice_us
        return self.probe(now)

    def on_identity_probe(
        self, probe: IdentityProbe, address: Address, now: int
    ) -> list[IdentityProbe | IdentityConflict]:
        """Return the responses to a probe for our id: a reply, and possibly a counter-probe."""
        # A probe with our boot number is our own, which a broadcast has returned.
        if probe.node != self._node or probe.boot == self._boot:
            return []
        answers: list[IdentityProbe | IdentityConflict] = [
            IdentityConflict(self._node, probe.nonce, self._boot, self._up_us(now))
        ]
        state = self._state_of(address, now)
        # Send a probe with every reply, because the first reply to arrive may stop the peer.
        if now >= state.answered_until:
            answers.append(self._probe(state, now))
        return answers

    def on_identity_conflict(self, claimed: IdentityConflict, address: Address, now: int) -> None:
        """Handle a reply from a process with our id, and decide which of the two must stop."""
        asked_us = self._uptime_by_nonce.get(claimed.nonce)
        # A reply with an unknown nonce may be a replay, and so does not prove a live duplicate.
        if asked_us is None or claimed.node != self._node or claimed.boot == self._boot:
            return
        state = self._state_of(address, now)
        state.answered_until = now + self._timing.notice_us
        if self._started_first(claimed, asked_us, self._up_us(now)):
            self.displaced = self.displaced or IdentityInUse(
                f"another process at {format_address(address)} has this server's identity "
                f"({self._node:016x}) and started first, so this process is stopping. "
                f"{_ADVICE}"
            )
            return
        if now >= state.alarm_at:
            state.alarm_at = now + self._timing.alarm_us
            self.alarms += 1
            self._log(
                f"another process at {format_address(address)} has this server's identity "
                f"({self._node:016x}). The other process started later and will stop. This "
                f"process keeps running. {_ADVICE}",
                "error",
            )

    def _started_first(self, other: IdentityConflict, asked_us: int, now_us: int) -> bool:
        """Return whether the other process started before this process.

        `asked_us` is our uptime when we sent the probe, and `now_us` is our uptime now. The other
        process measured its own uptime between those two moments.
        """
        if other.up_us > now_us:
            return True
        # If we asked at an uptime of 100 ms and it is now 104 ms, an answer of 102 ms does not show
        # who was first. The process with the lower boot number then counts as the first.
        return asked_us <= other.up_us and other.boot < self._boot

    def _up_us(self, now: int) -> int:
        return 0 if self._since is None else max(1, now - self._since)

    def _state_of(self, address: Address, now: int) -> _AddressState:
        state = self._addresses.get(address)
        if state is None:
            state = self._addresses[address] = _AddressState(now, now, now)
            if len(self._addresses) > self._max_remembered:
                self._addresses.popitem(last=False)
        return state


_ADVICE = (
    "The data directory may have been copied, or the machine cloned. Keep one of the two "
    "running, and start the other with an empty data directory so that it joins as a new server"
)
