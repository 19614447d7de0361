"""Messages, events and counters that an endpoint reports to its driver."""

from typing import TypeAlias

import msgspec
from attrs import define, frozen

from distinv._util.plain_data import PlainData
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
    """Whether the message is known to be new and addressed to this run of the process.

    A message that is not fresh may be a replay, or a reply to an earlier run. Such a message is
    accepted only if it is a Discover, Beacon, IdentityProbe, IdentityConflict or inter-cluster
    message (see `distinv.server.peers.dissolving`).
    """
    foreign: bool
    """Whether the sender belongs to another cluster.

    Other clusters may send only beacons and inter-cluster messages.
    """
    cluster_id: int
    """The sender's cluster id, or 0 if it has none yet."""
    known: bool = True
    """Whether the message comes from a connected peer and is not a replay.

    Every `fresh` message is also `known`. An IP multicast message can be `known`, but is never
    `fresh`.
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
class Notice(PlainData):
    """A warning for the operator, repeated at most once per `Timing.notice_us`."""

    kind: str
    """Type of warning: "wrong_key", "version_mismatch", "foreign_cluster", "passed_over",
    "other_account", "same_id" or "small_mtu".
    """
    address: Address
    detail: str
    rejected: bool = False
    """True if the peer reported the problem, and False if this process detected it."""


@frozen
class DuplicateSeen:
    """Reports a datagram whose sender uses the same id as this process.

    Either another server has this id, or an old datagram was replayed. The event is emitted for
    every such datagram.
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
