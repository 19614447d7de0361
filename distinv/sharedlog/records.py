"""What servers write into a shared log, and the log entry that each record becomes.

Every server makes the same entry of a record, from nothing but the record and the entry before.
These formats are stored: fields are only added at the end, with a default.
"""

from __future__ import annotations

from typing import Annotated
from zlib import crc32

import msgspec

from distinv._util.field_types import Hash, Number, Place, Text
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    Position,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.errors import StorageError, UpgradeNeeded
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogRecord
from distinv.wire.shared_limits import Limit

HEADER = "header"
"""The name of the blob."""
ADDRESSES_MAX = 4
BATCH_BYTES_MAX = VALUE_BYTES_MAX - 5_000
COMMAND_BYTES_MAX = BATCH_BYTES_MAX - 5_000

_MAGIC = b"distinv\x00"
_PREFIX = _MAGIC + b"\x01"
"""The last byte is the version of the format."""
_CHECKSUM_BITS = 20


class Header(msgspec.Struct, frozen=True, array_like=True):
    """Whose log it is. Written once, before the first record."""

    cluster_name: Text
    cluster_id: Number
    restored: bool = False
    """It begins with a snapshot. Otherwise it begins with `first_entry`."""

    @property
    def voters(self) -> VoterSet:
        """Nobody votes: that marks a journal or a store as one of a shared log."""
        return VoterSet(self.cluster_name, self.cluster_id, ())

    def first_entry(self) -> Entry:
        return make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, encode_voters(self.voters))


class Sender(msgspec.Struct, frozen=True, array_like=True):
    """How a server announces itself, in each of its records."""

    node: Number
    boot: Number
    """Random for each run."""
    name: Text
    addresses: Annotated[tuple[Place, ...], msgspec.Meta(max_length=ADDRESSES_MAX)]
    oldest_protocol: Number
    newest_protocol: Number
    limits: tuple[Limit, ...]
    advertised: bool = False
    """The operator gave its address: clients are sent there, wherever servers hear it from."""


class Envelope(msgspec.Struct, frozen=True, array_like=True):
    """The payload of a record."""

    cluster_id: Number
    sender: Sender
    number: Number
    """Counts the sender's records. A record that is sent again keeps it."""
    read_index: Number
    read_hash: Hash
    """The sender's last entry. Whoever has another one there has read another log."""
    earliest_us: Number
    latest_us: Number
    """The service's clock is believed between these two times."""
    term: Number
    """In which the commands were admitted. In a later one they have no effect."""
    batch: bytes = b""
    ends_term: bool = False
    """The batch changes what is admitted: it holds a revocation, a key drop or an agreement.
    Without a batch: the sender has given up its previous record."""
    stops: bool = False
    """The sender's last record."""
    lost: Text = ""
    """How the sender has found that the log lost records. Every reader stops here."""


_encode = msgspec.msgpack.Encoder().encode
_decode_header = msgspec.msgpack.Decoder(Header).decode
_decode_envelope = msgspec.msgpack.Decoder(Envelope).decode
_MALFORMED = (msgspec.MsgspecError, ValueError, RecursionError)


def encode(value: Header | Envelope) -> bytes:
    return _PREFIX + _encode(value)


def decode_header_untrusted(data: bytes) -> Header:
    """Raises StorageError, UpgradeNeeded."""
    try:
        return _decode_header(_body(data))
    except _MALFORMED:
        raise StorageError(
            "the header of the shared log is damaged, or was not written by distinv: check the "
            "URL, or make a new log with `distinv recover --log`"
        ) from None


def decode_envelope_untrusted(payload: bytes) -> Envelope | None:
    """None for what no server has written. Raises UpgradeNeeded."""
    try:
        return _decode_envelope(_body(payload))
    except _MALFORMED:
        return None


def _body(data: bytes) -> bytes:
    if data.startswith(_PREFIX):
        return data[len(_PREFIX) :]
    if data.startswith(_MAGIC) and data > _PREFIX:
        raise UpgradeNeeded("the shared log holds a format of a later release: upgrade this server")
    return b""


def entry_of(
    record: LogRecord, envelope: Envelope | None, previous: Position, time_us: int, term: int
) -> Entry:
    """`time_us` and `term` are those in force behind `previous`."""
    batch = b""
    if envelope is not None:
        time_us = max(time_us, envelope.earliest_us, min(record.time_us, envelope.latest_us))
        if envelope.term == term:
            batch = envelope.batch
            term += envelope.ends_term
    kind = EntryKind.COMMANDS if batch else EntryKind.NOOP
    return make_entry(previous, Ballot(term, _fingerprint(record)), time_us, kind, batch)


def is_source(record: LogRecord, position: Position) -> bool:
    """Whether the entry at `position` was made of this very record."""
    return position.ballot.node == _fingerprint(record)


def _fingerprint(record: LogRecord) -> int:
    """It takes the place of the leader in an entry's ballot, so journals, stores and snapshots
    keep it. Ballots have to rise along the log: the record's index comes first."""
    checksum = crc32(record.payload, crc32(b"%d" % record.time_us))
    return record.number << _CHECKSUM_BITS | checksum % (1 << _CHECKSUM_BITS)
