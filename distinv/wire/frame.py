"""Datagram layout: a cleartext header followed by a sealed body of chunks.

    header  magic "dI" · version u8 · flags u8 · key fingerprint 4 bytes · cluster u64
            · sender u64 · sender's boot u64 · receiver's boot u64 (0: unknown) · counter u64
    chunk   type u8 · length u16 · content

All integers are big-endian. The magic and the version keep their positions in every version, and
chunk types are append-only. A *boot* id is a random number that identifies one run of a process.
"""

from collections.abc import Callable, Sequence
from functools import partial
from struct import Struct
from typing import NamedTuple, TypeAlias, final

import msgspec

from distinv.entry import NodeId
from distinv.errors import BadDatagram
from distinv.wire.versions import PROTOCOL_VERSIONS

MAGIC = b"dI"
VERSION = 1
"""Version of the datagram layout defined in this module."""
WRONG_KEY = 1
"""Header flag for reporting a key mismatch.

A datagram with this flag is empty and unencrypted. Its header gives the fingerprint of the sender's
key.
"""
OTHER_ACCOUNT = 2
"""Header flag, set with `WRONG_KEY`: the sender has no key, and refuses the receiver's account."""
DATAGRAM_BYTES_MAX = 65_535
"""Upper bound on the size of a UDP datagram."""
RANGES_MAX = 32
"""Maximum number of missing ranges per acknowledgement; the rest go in the next one."""

_HEADER = Struct(">2sBB4sQQQQQ")
_HEADER_START = MAGIC + bytes([VERSION])
_HEADER_FIELDS = Struct(">B4sQQQQQ")
HEADER_BYTES = _HEADER.size
_NODE_MAX = (1 << 63) - 1


class Header(NamedTuple):
    """The cleartext header that precedes the sealed body, without the magic and version."""

    flags: int
    fingerprint: bytes
    cluster_id: int
    sender: NodeId
    sender_boot: int
    receiver_boot: int
    """Boot id of the intended receiver, or 0 if the sender does not know it."""
    counter: int
    """Packet number, incremented for every datagram that the sending process sends."""


def encode_header(header: Header) -> bytes:
    return _HEADER.pack(MAGIC, VERSION, *header)


encode_plain_header: Callable[[bytes, int, int, int, int, int], bytes] = partial(
    _HEADER.pack, MAGIC, VERSION, 0
)
"""Fast path for encoding a header that has no flags set.

The arguments are the header fields after `flags`.
"""


def version_untrusted(data: bytes) -> int:
    """Return the layout version of a datagram. Raises BadDatagram if it is not from distinv."""
    if not HEADER_BYTES <= len(data) <= DATAGRAM_BYTES_MAX:
        raise BadDatagram("datagram length")
    if data[:2] != MAGIC:
        raise BadDatagram("magic")
    return data[2]


def parse_header_untrusted(data: bytes) -> Header:
    """Parse the header of a datagram in the current layout. Raises BadDatagram."""
    # One comparison checks the magic and the version. If it fails, `version_untrusted` raises the
    # error for a wrong length or magic.
    if data[:3] != _HEADER_START and version_untrusted(data) != VERSION:
        raise BadDatagram("version")
    if not HEADER_BYTES <= len(data) <= DATAGRAM_BYTES_MAX:
        raise BadDatagram("datagram length")
    fields = _HEADER_FIELDS.unpack_from(data, len(_HEADER_START))
    header: Header = tuple.__new__(Header, fields)  # This is `Header(*fields)`, with one call less.
    if not 0 < header.sender <= _NODE_MAX or not header.sender_boot or not header.counter:
        raise BadDatagram("header")
    return header


def common_protocol(theirs: tuple[int, int], ours: tuple[int, int]) -> int:
    """Return the newest protocol version in both ranges, or 0 if there is none."""
    newest = min(theirs[1], ours[1])
    return newest if newest >= max(theirs[0], ours[0]) else 0


def mismatch(theirs: tuple[int, int], ours: tuple[int, int]) -> str:
    """Describe a version mismatch for the operator who has to upgrade one side."""
    return (
        f"the peer supports protocol {_versions(theirs)}, but this process supports "
        f"{_versions(ours)}"
    )


def _versions(speaks: tuple[int, int]) -> str:
    oldest, newest = speaks
    return f"version {oldest}" if oldest == newest else f"versions {oldest} to {newest}"


# --- chunks -----------------------------------------------------------------------------------


class Unordered(msgspec.Struct, frozen=True, gc=False):
    """A message that bypasses the ordered stream and is delivered at most once."""

    body: bytes


@final
class Data(msgspec.Struct, frozen=True, gc=False):
    """One numbered segment of a link's byte stream. See the `link` module."""

    epoch: int
    seq: int
    payload: bytes


class Ack(msgspec.Struct, frozen=True):
    """Acknowledges every segment below `next_seq`, and requests the `missing` ones again."""

    epoch: int
    next_seq: int
    missing: tuple[tuple[int, int], ...]
    """Ascending (first, count) ranges, at most `RANGES_MAX` of them."""


class Announce(msgspec.Struct, frozen=True, gc=False):
    """Announces that every segment below `next_seq` has been sent. Triggers an immediate Ack."""

    epoch: int
    next_seq: int


class Hello(msgspec.Struct, frozen=True, gc=False):
    """A handshake message. It carries a new challenge and may answer the receiver's challenge.

    See the `handshake` module.
    """

    challenge: int
    echo: int
    """The receiver's challenge, or 0 if the sender does not know it."""
    wants_reply: bool
    speaks: tuple[int, int] = PROTOCOL_VERSIONS


class RejectStream(msgspec.Struct, frozen=True, gc=False):
    """Tells the peer that its stream is unreadable, so it must start a new stream (a new epoch)."""

    epoch: int


Chunk: TypeAlias = Unordered | Data | Ack | Announce | Hello | RejectStream

_UNORDERED, _DATA, _ACK, _ANNOUNCE, _HELLO, _REJECT_STREAM = range(1, 7)

_CHUNK = Struct(">BH")
_DATA_HEAD = Struct(">IQ")
_ACK_HEAD = Struct(">IQB")
_RANGE = Struct(">QI")
_ANNOUNCE_HEAD = Struct(">IQ")
_HELLO_HEAD = Struct(">QQBBB")
_REJECT_STREAM_HEAD = Struct(">I")
_DATA_CHUNK = Struct(">BHIQ")

CHUNK_BYTES = _CHUNK.size
"""Size of a chunk's header."""
DATA_BYTES = _DATA_CHUNK.size
"""Size of a Data chunk without its payload."""
ACK_BYTES = CHUNK_BYTES + _ACK_HEAD.size
"""Size of an Ack chunk with no missing ranges."""
ACK_BYTES_MAX = ACK_BYTES + RANGES_MAX * _RANGE.size


def encode_unordered(body: bytes) -> bytes:
    return _CHUNK.pack(_UNORDERED, len(body)) + body


def encode_data(epoch: int, seq: int, payload: bytes) -> bytes:
    return _DATA_CHUNK.pack(_DATA, _DATA_HEAD.size + len(payload), epoch, seq) + payload


def encode_ack(epoch: int, next_seq: int, missing: Sequence[tuple[int, int]]) -> bytes:
    content = _ACK_HEAD.pack(epoch, next_seq, len(missing))
    for first, count in missing:
        content += _RANGE.pack(first, count)
    return _CHUNK.pack(_ACK, len(content)) + content


def encode_announce(epoch: int, next_seq: int) -> bytes:
    return _CHUNK.pack(_ANNOUNCE, _ANNOUNCE_HEAD.size) + _ANNOUNCE_HEAD.pack(epoch, next_seq)


def encode_hello(
    challenge: int, echo: int, wants_reply: bool, speaks: tuple[int, int] = PROTOCOL_VERSIONS
) -> bytes:
    content = _HELLO_HEAD.pack(challenge, echo, wants_reply, *speaks)
    return _CHUNK.pack(_HELLO, len(content)) + content


def encode_reject_stream(epoch: int) -> bytes:
    return _CHUNK.pack(_REJECT_STREAM, _REJECT_STREAM_HEAD.size) + _REJECT_STREAM_HEAD.pack(epoch)


def padded(body: bytes, size: int) -> bytes:
    """Pad `body` to `size` bytes.

    The padding is a Data chunk with a sequence number so high that receivers ignore it.
    """
    return body + encode_data(0, (1 << 64) - 1, bytes(size - len(body) - DATA_BYTES))


def packed(chunks: Sequence[bytes], room_bytes: int) -> list[bytes]:
    """Pack chunks, in order, into as few datagram bodies as possible.

    A chunk larger than `room_bytes` gets a datagram of its own.
    """
    bodies: list[bytes] = []
    start, room = 0, room_bytes
    for at, chunk in enumerate(chunks):
        if len(chunk) > room and at > start:
            bodies.append(b"".join(chunks[start:at]))
            start, room = at, room_bytes
        room -= len(chunk)
    return [*bodies, b"".join(chunks[start:])]


def room_after(chunks: Sequence[bytes], room: int, room_bytes: int) -> int:
    """Return the number of bytes left in the last datagram after packing `chunks`.

    The first datagram starts with `room` free bytes. Each further datagram starts with
    `room_bytes`.
    """
    for chunk in chunks:
        room = (room if len(chunk) <= room else room_bytes) - len(chunk)
    return room


def parse_chunks_untrusted(body: bytes) -> list[Chunk]:
    """Parse a decrypted body into chunks. Raises BadDatagram if any chunk is invalid."""
    chunks: list[Chunk] = []
    position, end = 0, len(body)
    while position < end:
        start = position + CHUNK_BYTES
        if start > end:
            raise BadDatagram("chunk head")
        kind, length = _CHUNK.unpack_from(body, position)
        position = start + length
        if position > end:
            raise BadDatagram("chunk length")
        if kind == _DATA:
            if length <= _DATA_HEAD.size:
                raise BadDatagram("data chunk")
            epoch, seq = _DATA_HEAD.unpack_from(body, start)
            chunks.append(Data(epoch, seq, body[start + _DATA_HEAD.size : position]))
        elif kind == _UNORDERED:
            chunks.append(Unordered(body[start:position]))
        elif kind in _PARSERS:
            chunks.append(_PARSERS[kind](body, start, position))
        else:
            raise BadDatagram("chunk type")
    return chunks


def _parse_ack(body: bytes, start: int, stop: int) -> Ack:
    if stop - start < _ACK_HEAD.size:
        raise BadDatagram("ack chunk")
    epoch, next_seq, count = _ACK_HEAD.unpack_from(body, start)
    start += _ACK_HEAD.size
    if count > RANGES_MAX or stop - start != count * _RANGE.size:
        raise BadDatagram("ack chunk")
    missing = tuple(_RANGE.iter_unpack(body[start:stop])) if count else ()
    return Ack(epoch, next_seq, missing)


def _parse_announce(body: bytes, start: int, stop: int) -> Announce:
    _expect(stop - start == _ANNOUNCE_HEAD.size, "announce chunk")
    return Announce(*_ANNOUNCE_HEAD.unpack_from(body, start))


def _parse_hello(body: bytes, start: int, stop: int) -> Hello:
    _expect(stop - start == _HELLO_HEAD.size, "hello chunk")
    challenge, echo, wants_reply, oldest, newest = _HELLO_HEAD.unpack_from(body, start)
    _expect(challenge != 0 and wants_reply <= 1 and 0 < oldest <= newest, "hello chunk")
    return Hello(challenge, echo, bool(wants_reply), (oldest, newest))


def _parse_reject_stream(body: bytes, start: int, stop: int) -> RejectStream:
    _expect(stop - start == _REJECT_STREAM_HEAD.size, "refuse chunk")
    return RejectStream(*_REJECT_STREAM_HEAD.unpack_from(body, start))


def _expect(condition: bool, what: str) -> None:
    if not condition:
        raise BadDatagram(what)


_PARSERS: dict[int, Callable[[bytes, int, int], Chunk]] = {
    _ACK: _parse_ack,
    _ANNOUNCE: _parse_announce,
    _HELLO: _parse_hello,
    _REJECT_STREAM: _parse_reject_stream,
}
