"""Checks at startup whether another process is using this server's id.

The server sends three probes within a short window. The probes come from a temporary id, so they
cannot disturb the cluster: no link is created or reset, and nothing is promised, acknowledged or
voted on. If an older process replies, the server does not start (see `duplicate_identity.py`).
Otherwise the server starts. If a duplicate was unreachable during the check, `DuplicateIdentity`
detects it later.
"""

from collections.abc import Callable, Sequence
from random import Random

from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.errors import BadDatagram, IdentityInUse
from distinv.server.peers.duplicate_identity import DuplicateIdentity
from distinv.transport.api import Address
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import IdentityConflict, IdentityProbe

PROBES = 3
"""Number of probes to send, since datagrams can be lost."""


class IdentityCheck:
    """A single identity check, without I/O."""

    def __init__(
        self,
        *,
        node: NodeId,
        boot: int,
        make_endpoint: Callable[[], Endpoint],
        targets: Callable[[], Sequence[Address]],
        timing: Timing,
        limits: Limits,
        random: Random,
        log: Callable[[str, str], None],
        now: int,
    ) -> None:
        """Prepare the check.

        Args:
            node: The id that the server would use.
            boot: The boot number that the server would use.
            make_endpoint: Creates an endpoint. All endpoints must share one temporary id and boot
                number, used only for this check.
            log: Logs a message, given its text and level.
        """
        self._endpoint = make_endpoint()
        self._receiver = make_endpoint()
        """Endpoint for receiving only. It is never flushed, so it never answers a handshake."""
        self._duplicates = DuplicateIdentity(
            node=node,
            boot=boot,
            since=None,
            random=random,
            timing=timing,
            limits=limits,
            log=log,
        )
        self._targets = targets
        self._interval_us = timing.identity_check_us // PROBES
        self._ends_at = now + timing.identity_check_us
        self._probe_at = now

    @property
    def conflict(self) -> IdentityInUse | None:
        """The error that prevents the server from starting, or None if there is none so far."""
        return self._duplicates.displaced

    def over(self, now: int) -> bool:
        """Return whether the window has ended or a duplicate has been found."""
        return now >= self._ends_at or self.conflict is not None

    def deadline(self) -> int:
        """Return the time of the next probe or the end of the window, whichever is first."""
        return min(self._probe_at, self._ends_at)

    def on_deadline(self, now: int) -> None:
        """Send a probe if one is due."""
        if now < self._probe_at or self.over(now):
            return
        self._probe_at = now + self._interval_us
        for target in self._targets():
            for seal in self._endpoint.seals:  # The duplicate may have only one of the keys.
                probe = encode(self._duplicates.probe(now))
                self._endpoint.send_to(target, probe, now, seal)

    def receive(self, data: bytes, address: Address, now: int) -> None:
        """Process an untrusted datagram from the network."""
        for incoming in self._receiver.receive_untrusted(data, address, now):
            if incoming.claims is not None:
                continue  # A credential holder cannot be a server.
            try:
                message = decode_untrusted(incoming.body)
            except BadDatagram:
                continue
            if isinstance(message, IdentityProbe):
                for answer in self._duplicates.on_identity_probe(message, address, now):
                    self._endpoint.send_to(address, encode(answer), now, incoming.seal)
            elif isinstance(message, IdentityConflict):
                self._duplicates.on_identity_conflict(message, address, now)
        self._receiver.take_events()

    def flush(self, now: int) -> list[tuple[Address, bytes]]:
        """Return the datagrams to send now."""
        return self._endpoint.flush(now)
