"""Entries of the replicated log, and the ids and ballots that identify their writers.

These are plain values, shared by the wire protocol, the journal and the core. A hash chain links
each entry to all earlier entries, so two logs with the same hash at an index are identical up to
that index (invariant 9).
"""

import hashlib
import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import Annotated, NamedTuple, NewType

import msgspec

from distinv._util.field_types import HASH_BYTES, ITEMS_MAX, Hash, Number, Text

NodeId = NewType("NodeId", int)
"""Id of a process: a random integer from 1 to 2**63-1. A server keeps its id on disk."""

ClusterId = NewType("ClusterId", int)
"""Id of a cluster: a random integer from 1 to 2**63-1, chosen at bootstrap; 0 if not yet known."""

NO_HASH = bytes(HASH_BYTES)


class Ballot(NamedTuple):
    """Identifier of one period of leadership. Ballots are ordered by term, and then by node id."""

    term: Number
    node: Number

    def __str__(self) -> str:
        return f"{self.term}.{self.node:016x}"


NO_BALLOT = Ballot(0, 0)

TERM_JUMP_MAX = 1 << 32
"""Maximum amount by which a new term may exceed the promised term.

A larger jump indicates a fault or an attack.
"""


class Position(NamedTuple):
    """A log index, with the ballot and hash that identify the log up to that index."""

    index: Number  # type: ignore[assignment]  # shadows tuple.index()
    ballot: Ballot
    hash: Hash


ORIGIN = Position(0, NO_BALLOT, NO_HASH)
"""Position before the first entry."""


class EntryKind(IntEnum):
    """Type of an entry's payload. Only add members, because the numbers are stored and sent."""

    NOOP = 0
    """An entry without a payload. A new leader appends it first (invariant 4)."""
    VOTERS = 1
    """The payload is a `VoterSet`. Every log starts with such an entry, which bootstraps the
    cluster.
    """
    COMMANDS = 2
    """A batch of client commands (`distinv.wire.batch.LogCommand`)."""
    DISSOLVED = 3
    """Dissolves this cluster in favor of another cluster with the same name.

    The payload is a `Successor`. The entry takes effect when it is committed, and later entries
    have no effect. Only a cluster without client data can be dissolved.
    """


KIND_SINCE: dict[int, int] = {
    EntryKind.NOOP: 1,
    EntryKind.VOTERS: 1,
    EntryKind.COMMANDS: 1,
    EntryKind.DISSOLVED: 1,
}
"""Protocol version that introduced each kind. These values never change.

A leader appends a kind only when all servers that will store it are known to support that version.
A server that reads an unknown kind stops and must be upgraded. A payload change that older releases
would misread needs a new kind.
"""


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A log entry. `hash` covers all other fields and the hash of the previous entry."""

    index: Number
    ballot: Ballot
    time_us: Number
    """The leader's wall-clock time, in microseconds since 1970. It never decreases."""
    kind: Annotated[int, msgspec.Meta(ge=0, le=255)]
    payload: bytes
    hash: Hash

    @property
    def position(self) -> Position:
        return Position(self.index, self.ballot, self.hash)


_HEAD = struct.Struct(">QQQQBI")


def chain_hash(
    previous: bytes, index: int, ballot: Ballot, time_us: int, kind: int, payload: bytes
) -> bytes:
    """Return the hash (BLAKE2b, 16 bytes) of an entry whose predecessor has the hash `previous`."""
    digest = hashlib.blake2b(previous, digest_size=HASH_BYTES)
    digest.update(_HEAD.pack(index, ballot.term, ballot.node, time_us, kind, len(payload)))
    digest.update(payload)
    return digest.digest()


def make_entry(
    previous: Position, ballot: Ballot, time_us: int, kind: int, payload: bytes
) -> Entry:
    """Build the entry that follows `previous`."""
    index = previous.index + 1
    digest = chain_hash(previous.hash, index, ballot, time_us, kind, payload)
    return Entry(index, ballot, time_us, int(kind), payload, digest)


def follows(previous: Position, entries: Iterable[Entry]) -> bool:
    """Return whether `entries` are a valid continuation of a log that ends at `previous`."""
    index, ballot, digest = previous
    for entry in entries:
        if entry.index != index + 1 or entry.ballot < ballot:
            return False
        expected = chain_hash(
            digest, entry.index, entry.ballot, entry.time_us, entry.kind, entry.payload
        )
        if entry.hash != expected:
            return False
        index, ballot, digest = entry.index, entry.ballot, entry.hash
    return True


class Voter(msgspec.Struct, frozen=True, array_like=True):
    node: Number
    name: Text


class VoterSet(msgspec.Struct, frozen=True, array_like=True):
    """The voters of a cluster, with its name and id. This is the payload of a `VOTERS` entry."""

    cluster_name: Text
    cluster_id: Number
    voters: Annotated[tuple[Voter, ...], msgspec.Meta(max_length=ITEMS_MAX)]

    @property
    def ids(self) -> tuple[NodeId, ...]:
        return tuple(NodeId(voter.node) for voter in self.voters)


def encode_voters(voters: VoterSet) -> bytes:
    return msgspec.msgpack.encode(voters)


_voters_decoder = msgspec.msgpack.Decoder(VoterSet)


def decode_voters(payload: bytes) -> VoterSet:
    """Decode a trusted `VOTERS` payload, which comes from a quorum or this server's own disk.

    Raises msgspec.DecodeError if the payload is malformed.
    """
    return _voters_decoder.decode(payload)


class Successor(msgspec.Struct, frozen=True, array_like=True):
    """The cluster that replaces a dissolved one. This is the payload of a `DISSOLVED` entry."""

    cluster_id: Number
    server_name: Text
    """Name of a server in the replacement cluster, for log messages."""


def encode_successor(successor: Successor) -> bytes:
    return msgspec.msgpack.encode(successor)


_successor_decoder = msgspec.msgpack.Decoder(Successor)


def decode_successor(payload: bytes) -> Successor:
    """Decode the payload of a `DISSOLVED` entry, or return an empty successor if it is malformed.

    The payload is only a hint about which cluster to join. This cluster is dissolved either way.
    """
    try:
        return _successor_decoder.decode(payload)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return Successor(0, "")


class SnapshotHead(msgspec.Struct, frozen=True, array_like=True):
    """Metadata of a snapshot. The receiver verifies every field against the snapshot's contents."""

    position: Position
    time_us: Number
    """Log time at `position`."""
    voters_index: Number
    voters_ballot: Ballot
    voters: VoterSet
    """The committed voter set as of `position`. It comes from the log entry at `voters_index`."""
    size_bytes: Number
    digest: Hash
    """BLAKE2b hash (16 bytes) of the whole file."""
