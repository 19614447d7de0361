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
    """Whether the message is known to be neither a replay nor a reply to an earlier process.

    If False, only Discover, Beacon, IdentityProbe, IdentityConflict and the inter-cluster messages
    of `distinv.server.dissolving` are accepted.
    """
    foreign: bool
    """Whether the sender is in another cluster, which restricts the messages accepted.

    Only Beacon and the inter-cluster messages are accepted from such a sender.
    """
    cluster_id: int
    """The sender's cluster id, or 0 if it has none yet."""
    known: bool = True
    """Whether the message comes from the peer's verified process and is not a replay.

    True for every fresh message. Also true for a message that names no receiver and is therefore
    not fresh, which is how IP multicast messages are accepted.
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
    """One of restarted, forgotten, idle, evicted, queue_full, refused."""


@frozen
class PeerSeen:
    """`peer` was verified at `address`, on first contact or after a restart or address change."""

    peer: NodeId
    address: Address


@frozen
class Notice:
    """A warning for the operator, repeated at most once per `Timing.notice_us`."""

    kind: str
    """One of wrong_key, version_mismatch, foreign_cluster, same_id, small_mtu."""
    address: Address
    detail: str
    rejected: bool = False
    """True if the peer rejected our datagram, and False if we only received one from the peer."""


@frozen
class DuplicateSeen:
    """A datagram from `address` carried this process's own id.

    The sender is either a duplicate of this server or a replay of an earlier run. The event is
    emitted for every such datagram.
    """

    address: Address
    seal: Seal
    """The seal that the sender used, which may be the only one that it has."""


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
