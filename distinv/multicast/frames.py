"""Wire format of the "group" multicast strategy, and parsing of untrusted frames.

    frame  0xC1 · kind u8 · stream u64 · number u64 · content

No msgpack value begins with 0xC1, so core messages can be distinguished from frames and sent over a
link unchanged. A peer that runs another strategy therefore still understands them. All integers are
big-endian. Frame kinds are append-only.
"""

from collections.abc import Iterable, Sequence
from struct import Struct
from typing import NamedTuple

from distinv.entry import NodeId

MARK = b"\xc1"
_MARK = MARK[0]

PLAIN = 0
"""Frame that wraps an ordinary message whose first byte happens to be the frame marker 0xC1."""
PART = 1
"""Segment `number` of the stream. The message continues in the next segment."""
LAST = 2
"""Segment `number` of the stream, and the last segment of its message."""
BEGIN = 3
"""Invites a receiver to the stream, starting at segment `number`.

This frame is sent over the link. The segments may arrive over the link or by multicast.
"""
ANNOUNCE = 4
"""Tells the multicast group that all segments below `number` have been sent. The content lists the
servers that must acknowledge.
"""
ACK = 5
"""Acknowledges all segments below `number`. The content lists the ranges of missing segments."""
PROBE = 6
"""Sent to the group to find out which servers receive it. The content is padding."""
HEARD = 7
"""The response to a `PROBE`, sent over the link.

It also acknowledges the segments received so far, like an `ACK`. The stream id is 0 if the receiver
has not joined a stream.
"""

_HEAD = Struct(">BBQQ")
HEAD_BYTES = _HEAD.size
_RANGE = Struct(">QH")
RANGES_MAX = 32
"""Maximum number of gaps in one `ACK`. Further gaps are reported in the next `ACK`."""
_NODE_BYTES = 8
_COUNT_MAX = (1 << 16) - 1
_NUMBER_MAX = (1 << 63) - 1
"""Highest valid segment number. It leaves enough headroom that counting further cannot overflow 64
bits.
"""


class Frame(NamedTuple):
    """A parsed frame."""

    kind: int
    stream: int
    number: int
    content: bytes


def encode_frame(kind: int, stream: int, number: int, content: bytes = b"") -> bytes:
    return _HEAD.pack(_MARK, kind, stream, number) + content


def parse_frame_untrusted(body: bytes) -> Frame | None:
    """Parse a frame. Return None if it is malformed or of a kind introduced by a later version."""
    if len(body) < HEAD_BYTES:
        return None
    mark, kind, stream, number = _HEAD.unpack_from(body)
    if mark != _MARK or kind > HEARD or number > _NUMBER_MAX:
        return None
    return Frame(kind, stream, number, body[HEAD_BYTES:])


def encode_plain(body: bytes) -> bytes:
    """Encode a message for a peer whose strategy is unknown."""
    return encode_frame(PLAIN, 0, 0, body) if body[:1] == MARK else body


def ranges_of(missing: Sequence[int]) -> list[tuple[int, int]]:
    """Convert ascending numbers to (first, count) ranges, keeping the first `RANGES_MAX`."""
    ranges: list[tuple[int, int]] = []
    for number in missing:
        first, count = ranges[-1] if ranges else (0, 0)
        if count and number == first + count and count < _COUNT_MAX:
            ranges[-1] = (first, count + 1)
        elif len(ranges) == RANGES_MAX:
            break
        else:
            ranges.append((number, 1))
    return ranges


def encode_ranges(ranges: Iterable[tuple[int, int]]) -> bytes:
    return b"".join([_RANGE.pack(first, count) for first, count in ranges])


def encode_nodes(nodes: Iterable[NodeId]) -> bytes:
    return b"".join([node.to_bytes(_NODE_BYTES, "big") for node in nodes])


def names(content: bytes, node: NodeId) -> bool:
    """Return whether `node` is in the encoded list of nodes."""
    sought = node.to_bytes(_NODE_BYTES, "big")
    starts = range(0, len(content), _NODE_BYTES)
    return any(content.startswith(sought, start) for start in starts)


def parse_ranges_untrusted(content: bytes) -> list[tuple[int, int]]:
    """Return the (first, count) of each range, or an empty list if the content is malformed."""
    if len(content) % _RANGE.size or len(content) > RANGES_MAX * _RANGE.size:
        return []
    return [(first, count) for first, count in _RANGE.iter_unpack(content)]
