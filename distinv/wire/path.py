"""Path MTU detection for one peer, since some paths silently drop large datagrams.

Invariant: every link segment fits in a *small* datagram, which any IP path can carry. A full-size
datagram holds several segments. The datagram size can therefore change at any time without losing
or duplicating data in the stream, and without involving the peer.

If segments have to be retransmitted after large datagrams were sent, the path is probed (as in RFC
8899). A probe is a Hello padded to the full size, so peers of any release answer it. After three
unanswered probes, the link switches to small datagrams. It switches back as soon as a probe is
answered, so packet loss or a partition has no lasting effect.

Probes accompany other traffic and have no timer, so an idle link sends none.
"""

from distinv.config import Timing

IP_AND_UDP_BYTES = 28
IPV6_AND_UDP_BYTES = 48
"""The default datagram of 1,200 bytes fits the smallest IPv6 MTU, which is 1,280 (RFC 8200)."""
SMALL_PAYLOAD_BYTES = 576 - IP_AND_UDP_BYTES
"""Every IPv4 host accepts packets of 576 bytes (RFC 791)."""
NETWORK_PAYLOAD_BYTES_MAX = 9_216
"""Size of the largest jumbo frame.

If the configured datagram size is larger, the path is assumed to be loopback and is not probed.
"""

_PROBES_TO_SHRINK = 3
_PROBES_TO_REPORT = 24
"""Number of consecutive failed probes after which a small MTU is reported.

Even with 30% packet loss in each direction, the chance of a false report is 1 in 10 million.
"""


class Path:
    """The datagram size for one peer. All sizes refer to the datagram's body."""

    def __init__(self, full_bytes: int, small_bytes: int, timing: Timing) -> None:
        self.full_bytes = full_bytes
        self.small_bytes = small_bytes
        self.room_bytes = full_bytes
        """The current maximum size of a datagram's body."""
        self.unproven = False
        """Whether a large datagram was sent after the last successful probe."""
        self.probes = 0
        """Number of consecutive unanswered probes."""
        self.has_acknowledged = False
        """Whether the peer has sent an acknowledgement since the first of these probes.

        A server in a long turn sends heartbeats, but reads no datagram of any size.
        """
        self._probed_at = 0
        self._probe_at = 0
        self._timing = timing

    def probe(self, now: int, seen_at: int) -> bool:
        """Return whether to send a probe now. `seen_at` is the time the peer was last seen."""
        if now < self._probe_at:
            return False
        is_responsive = self.has_acknowledged and seen_at > self._probed_at
        if self.probes >= _PROBES_TO_SHRINK and not is_responsive:
            return False
        if not self.probes:
            self.has_acknowledged = False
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
        """Whether it is time to report a small MTU, because too many probes have failed.

        The value turns False again at the next probe, so the problem is reported only once.
        """
        return self.probes == _PROBES_TO_REPORT

    def on_probe_reply(self) -> None:
        """Return to full-size datagrams, because a probe was answered."""
        self.room_bytes, self.unproven, self.probes = self.full_bytes, False, 0
