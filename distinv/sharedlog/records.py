"""The format of records in a shared log, and their conversion to log entries.

Every server derives the same entry from a record, using only the record and the previous entry.
These formats are persistent, so new fields must be added at the end and have a default.
"""

from typing import Annotated
from zlib import crc32

import msgspec

from distinv._util.field_types import AddressField, Hash, Number, Text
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
"""Name of the blob that holds the log's header."""
ADDRESSES_MAX = 4
BATCH_BYTES_MAX = VALUE_BYTES_MAX - 5_000
COMMAND_BYTES_MAX = BATCH_BYTES_MAX - 5_000

_MAGIC = b"distinv\x00"
_PREFIX = _MAGIC + b"\x01"
"""Prefix of every encoded value. Its last byte is the format version."""
_CHECKSUM_BITS = 20


class Header(msgspec.Struct, frozen=True, array_like=True):
    """Identifies the cluster that owns the log. It is written once, before the first record."""

    cluster_name: Text
    cluster_id: Number
    restored: bool = False
    """Whether the log was restored from a snapshot. Otherwise it starts with `first_entry`."""

    @property
    def voters(self) -> VoterSet:
        """An empty voter set, which marks a journal or store as belonging to a shared log."""
        return VoterSet(self.cluster_name, self.cluster_id, ())

    def first_entry(self) -> Entry:
        return make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, encode_voters(self.voters))


class Sender(msgspec.Struct, frozen=True, array_like=True):
    """A server's description of itself, included in each of its records."""

    node: Number
    boot: Number
    """Random number that identifies one run of the server process."""
    name: Text
    addresses: Annotated[tuple[AddressField, ...], msgspec.Meta(max_length=ADDRESSES_MAX)]
    oldest_protocol: Number
    newest_protocol: Number
    limits: tuple[Limit, ...]
    advertised: bool = False
    """Whether the operator configured the address that clients should use for this server."""


class Envelope(msgspec.Struct, frozen=True, array_like=True):
    """The payload of a record."""

    cluster_id: Number
    sender: Sender
    number: Number
    """Sequence number among the sender's records. A resent record keeps its number."""
    read_index: Number
    read_hash: Hash
    """Hash of the entry at `read_index` in the sender's log.

    If a reader has a different hash at that index, the two servers have read different logs.
    """
    earliest_us: Number
    latest_us: Number
    """Upper bound on the record's time.

    The service's timestamp is clamped to `earliest_us`..`latest_us`. By default, that is at most
    5 s behind the clocks of a majority of the servers, and 5 s ahead of the sender's. A single
    server thus uses the slower of its own clock and the service's, and reservations may expire
    early when that clock is corrected.
    """
    term: Number
    """Term in which the server accepted the commands. They are ignored if that term has ended."""
    batch: bytes = b""
    ends_term: bool = False
    """Whether this record ends the current term.

    A term ends when credentials are revoked, a key is dropped or the cluster settings change. A
    sender can also end the term with an empty record, to cancel its previous record.
    """
    stops: bool = False
    """Whether this is the sender's last record before it stops."""
    lost: Text = ""
    """The sender's evidence that the log lost records. If this is set, every reader stops here."""


_encode = msgspec.msgpack.Encoder().encode
_decode_header = msgspec.msgpack.Decoder(Header).decode
_decode_envelope = msgspec.msgpack.Decoder(Envelope).decode
_MALFORMED = (msgspec.MsgspecError, ValueError, RecursionError)


def encode(value: Header | Envelope) -> bytes:
    return _PREFIX + _encode(value)


def decode_header_untrusted(data: bytes) -> Header:
    """Decode the header.

    Raises StorageError if it is malformed, or UpgradeNeeded if it is too new.
    """
    try:
        return _decode_header(_body(data))
    except _MALFORMED:
        raise StorageError(
            "the header of the shared log is damaged or was not written by distinv; check the "
            "URL, or create a new log with `distinv recover --log`"
        ) from None


def decode_envelope_untrusted(payload: bytes) -> Envelope | None:
    """Decode a record, or return None if it is malformed. Raises UpgradeNeeded if it is too new."""
    try:
        return _decode_envelope(_body(payload))
    except _MALFORMED:
        return None


def _body(data: bytes) -> bytes:
    if data.startswith(_PREFIX):
        return data[len(_PREFIX) :]
    # After the same magic bytes, the comparison is decided by the format version.
    if data.startswith(_MAGIC) and data > _PREFIX:
        raise UpgradeNeeded("the shared log contains data in a newer format; upgrade this server")
    # An empty body cannot be decoded, so the caller treats the value as malformed.
    return b""


def entry_of(
    record: LogRecord, envelope: Envelope | None, previous: Position, time_us: int, term: int
) -> Entry:
    """Convert a record of the shared log to the entry that follows `previous`.

    `time_us` and `term` are the log's time and term after the previous entry.
    """
    batch = b""
    if envelope is not None:
        # The service's clock is trusted only within the sender's bounds, and log time never
        # decreases.
        time_us = max(time_us, envelope.earliest_us, min(record.time_us, envelope.latest_us))
        # A batch from a term that has ended has no effect (rule 2 in `relay.py`).
        if envelope.term == term:
            batch = envelope.batch
            term += envelope.ends_term
    kind = EntryKind.COMMANDS if batch else EntryKind.NOOP
    return make_entry(previous, Ballot(term, _fingerprint(record)), time_us, kind, batch)


def is_source(record: LogRecord, position: Position) -> bool:
    """Return whether the entry at `position` was derived from exactly this record."""
    return position.ballot.node == _fingerprint(record)


def _fingerprint(record: LogRecord) -> int:
    """Return a number that identifies the record, with its index in the high bits and a checksum in
    the low bits.

    The number replaces the node id in the entry's ballot, so it is saved in journals, stores and
    snapshots. Putting the index in the high bits makes ballots increase along the log.
    """
    checksum = crc32(record.payload, crc32(b"%d" % record.time_us))
    return record.number << _CHECKSUM_BITS | checksum % (1 << _CHECKSUM_BITS)
