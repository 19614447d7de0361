"""What an endpoint tells its driver: messages, events, counts."""

from __future__ import annotations

from typing import TypeAlias

import msgspec
from attrs import define, frozen

from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.transport.api import Address
from distinv.wire.seal import Seal


class Incoming(msgspec.Struct, frozen=True, gc=False):
    """One message body that arrived."""

    peer: NodeId
    address: Address
    body: bytes
    fresh: bool
    """False: it may be a replay, or an answer to an earlier process; only Seek, Beacon, Claim and
    Claimed count, and what `distinv.server.dissolving` says to other clusters."""
    foreign: bool
    """It comes from another cluster; only Beacon counts, and what that says."""
    cluster_id: int
    """The sender's, 0 while it has none."""
    known: bool = True
    """What is fresh is. What is not may yet come from the process that is believed to live behind
    this id, for the first time: sent to everybody, so that a multicast's group message counts."""
    seal: Seal | None = None
    """For an answer to the address."""
    claims: Claims | None = None
    """What the sender may do; None: everything."""


@frozen
class LinkReset:
    """What was queued or under way to `peer` is gone, and nothing more of its old stream comes."""

    peer: NodeId
    reason: str
    """restarted, forgotten, idle, evicted, queue_full, refused"""


@frozen
class PeerSeen:
    """`peer` proved to live at `address` now: on first contact, a restart, a new address."""

    peer: NodeId
    address: Address


@frozen
class Notice:
    """Something a person should know; repeated at most once per `Timing.notice_us`."""

    kind: str
    """wrong_key, version_mismatch, foreign_cluster, same_id, small_mtu"""
    address: Address
    detail: str
    refused: bool = False
    """It refuses what this process sent; otherwise it was only heard."""


@frozen
class DuplicateHeard:
    """A process at `address` spoke under this process's own id: one that has the same, or this
    one's past, repeated. Told at every datagram of it."""

    address: Address
    seal: Seal
    """Under which it spoke: it may have no other key."""


EndpointEvent: TypeAlias = LinkReset | PeerSeen | Notice | DuplicateHeard


@define
class Stats:
    """Counts since the start."""

    received_datagrams: int = 0
    received_bytes: int = 0
    sent_datagrams: int = 0
    sent_bytes: int = 0
    repaired_segments: int = 0
    """Sent again."""
    asked_segments: int = 0
    """Gaps that the other side was asked to fill."""
    timeouts: int = 0
    resets: int = 0
