"""How large the datagrams to one peer may be: some paths drop large ones without a word.

Invariant: every segment of a link fits a *small* datagram, which every IPv4 path carries. A full
datagram holds several segments. So the size can change at any time without touching the stream,
nothing is lost or delivered twice by the change, and the peer needs to know nothing about it.

When segments have to be repeated after large datagrams, the path is probed (as in RFC 8899). A
probe is a Hello that is padded to the full size, which every release answers. Datagrams are small
from the third unanswered probe until any probe is answered, so loss or a partition shrinks them
only while it lasts. Probes go along with other traffic and have no timer: an idle link sends none.
"""

from __future__ import annotations

from distinv.config import Timing

IP_AND_UDP_BYTES = 28
SMALL_PAYLOAD_BYTES = 576 - IP_AND_UDP_BYTES
"""Every IPv4 host accepts packets of 576 bytes (RFC 791)."""
NETWORK_PAYLOAD_BYTES_MAX = 9_216
"""The largest jumbo frame. Larger datagrams are for loopback, and never fall back."""

_PROBES_TO_SHRINK = 3
_PROBES_TO_REPORT = 24
"""With 30 % loss in both directions, so many fail in a row once in ten million times."""


class Path:
    """Sizes are those of a datagram's body."""

    def __init__(self, full_bytes: int, small_bytes: int, timing: Timing) -> None:
        self.full_bytes = full_bytes
        self.small_bytes = small_bytes
        self.room_bytes = full_bytes
        """The size in use."""
        self.unproven = False
        """A large datagram was sent since a probe was last answered."""
        self.probes = 0
        """Unanswered, in a row."""
        self._probed_at = 0
        self._probe_at = 0
        self._timing = timing

    def probe(self, now: int, heard_at: int) -> bool:
        """Whether to send a probe now. `heard_at`: when the peer was last heard."""
        silent = self.probes >= _PROBES_TO_SHRINK and heard_at <= self._probed_at
        if silent or now < self._probe_at:
            return False
        pause_us = self._timing.link_nak_us << min(self.probes, _PROBES_TO_SHRINK)
        self.probes += 1
        if self.probes >= _PROBES_TO_SHRINK:
            self.room_bytes = self.small_bytes
        if self.probes >= _PROBES_TO_REPORT:
            pause_us = self._timing.link_retransmit_ceiling_us
        self._probed_at, self._probe_at = now, now + pause_us
        return True

    @property
    def is_diagnosed(self) -> bool:
        """The latest probe is the one that rules chance out: only small datagrams arrive."""
        return self.probes == _PROBES_TO_REPORT

    def on_answer(self) -> None:
        """A probe has arrived."""
        self.room_bytes, self.unproven, self.probes = self.full_bytes, False, 0
