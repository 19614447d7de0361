"""Messages, events and counters that an endpoint reports to its driver."""

from __future__ import annotations

from typing import TypeAlias

import msgspec
from attrs import define, frozen

from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.transport.api import Address
from distinv.wire.seal import Seal


class Incoming(msgspec.Struct, frozen=True, gc=False):
    """A received message body and its origin."""

    peer: NodeId
    address: Address
    body: bytes
    fresh: bool
    """Whether the message is known to be new and meant for this run of the process.

    If False, the message may be a replay, or a reply to an earlier run. In that case only Discover,
    Beacon, IdentityProbe, IdentityConflict and the inter-cluster messages of
    `distinv.server.dissolving` are accepted.
    """
    foreign: bool
    """Whether the sender belongs to another cluster.

    If so, only Beacon and the inter-cluster messages are accepted.
    """
    cluster_id: int
    """The sender's cluster id, or 0 if it has none yet."""
    known: bool = True
    """Whether the sender has completed a handshake with us and the message is not a replay.

    This is always True if `fresh` is True. It can also be True for an IP multicast message, which
    is never fresh because it names no receiver.
    """
    seal: Seal | None = None
    """The seal to use for a reply to `address`."""
    claims: Claims | None = None
    """The sender's permissions, or None if it is unrestricted."""


@frozen
class LinkReset:
    """The link to `peer` was reset.

    Messages that were queued or in flight are lost, and nothing more arrives from the old stream.
    """

    peer: NodeId
    reason: str
    """Reason for the reset: "restarted", "forgotten", "idle", "evicted", "queue_full" or
    "refused".
    """


@frozen
class PeerSeen:
    """A handshake has confirmed that `peer` is at `address`.

    This event is emitted on first contact, and after the peer restarts or changes its address.
    """

    peer: NodeId
    address: Address


@frozen
class Notice:
    """A warning for the operator, repeated at most once per `Timing.notice_us`."""

    kind: str
    """Type of warning: "wrong_key", "version_mismatch", "foreign_cluster", "same_id" or
    "small_mtu".
    """
    address: Address
    detail: str
    rejected: bool = False
    """Whether the peer rejected a datagram from us. If False, we found the problem ourselves."""


@frozen
class DuplicateSeen:
    """A datagram from `address` carried this process's own id.

    The sender is either a duplicate of this server or a replay of an earlier run. The event is
    emitted for every such datagram.
    """

    address: Address
    seal: Seal
    """The seal to use for a reply. The sender used this seal and may not have any other key."""


EndpointEvent: TypeAlias = LinkReset | PeerSeen | Notice | DuplicateSeen


@define
class Stats:
    """Traffic counters since the endpoint was created."""

    received_datagrams: int = 0
    received_bytes: int = 0
    sent_datagrams: int = 0
    sent_bytes: int = 0
    repaired_segments: int = 0
    """Number of segments retransmitted."""
    asked_segments: int = 0
    """Number of missing segments requested from peers (NAKs)."""
    timeouts: int = 0
    resets: int = 0
