"""The bytes of the multicast "group", and what may become of bytes that are none.

    frame  0xC1 · kind u8 · stream u64 · number u64 · content

No msgpack begins with 0xC1, so a message of the core is told from a frame, and goes over a link
as it is: a peer that runs another multicast understands it. All integers are big-endian; kinds
are append-only.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from struct import Struct
from typing import NamedTuple

from distinv.entry import NodeId

MARK = b"\xc1"
_MARK = MARK[0]

PLAIN = 0
"""The content is a message that itself begins with 0xC1."""
PART = 1
"""Segment `number` of the stream; its message goes on in the next."""
LAST = 2
"""Segment `number` of the stream, where a message ends."""
BEGIN = 3
"""Over the link: what follows is segment `number` of this stream, by whatever way it comes."""
ANNOUNCE = 4
"""To the group: all segments below `number` were sent; the content names those who shall answer."""
ACK = 5
"""All segments below `number` have arrived; the content names those that are missing."""
PROBE = 6
"""To the group: who hears this? The content is padding."""
HEARD = 7
"""The answer, over the link. An `ACK` as well, of the stream that is known, or of none (0)."""

_HEAD = Struct(">BBQQ")
HEAD_BYTES = _HEAD.size
_RANGE = Struct(">QH")
RANGES_MAX = 32
"""Gaps named at once; the next time the next."""
_NODE_BYTES = 8
_COUNT_MAX = (1 << 16) - 1
_NUMBER_MAX = (1 << 63) - 1
"""No stream comes this far, and whoever begins one here has room to count on."""


class Frame(NamedTuple):
    """One frame, read."""

    kind: int
    stream: int
    number: int
    content: bytes


def encode_frame(kind: int, stream: int, number: int, content: bytes = b"") -> bytes:
    return _HEAD.pack(_MARK, kind, stream, number) + content


def parse_frame_untrusted(body: bytes) -> Frame | None:
    """None for what is no frame, or of a kind that only later versions know."""
    if len(body) < HEAD_BYTES:
        return None
    mark, kind, stream, number = _HEAD.unpack_from(body)
    if mark != _MARK or kind > HEARD or number > _NUMBER_MAX:
        return None
    return Frame(kind, stream, number, body[HEAD_BYTES:])


def encode_plain(body: bytes) -> bytes:
    """A message as it goes to a peer of which nothing is known."""
    return encode_frame(PLAIN, 0, 0, body) if body[:1] == MARK else body


def ranges_of(missing: Sequence[int]) -> list[tuple[int, int]]:
    """Ascending numbers as ranges, first and count; what is beyond `RANGES_MAX` is left out."""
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
    """Whether it is among the encoded nodes."""
    sought = node.to_bytes(_NODE_BYTES, "big")
    starts = range(0, len(content), _NODE_BYTES)
    return any(content.startswith(sought, start) for start in starts)


def parse_ranges_untrusted(content: bytes) -> list[tuple[int, int]]:
    """First number and count of each range; nothing for what holds no ranges."""
    if len(content) % _RANGE.size or len(content) > RANGES_MAX * _RANGE.size:
        return []
    return [(first, count) for first, count in _RANGE.iter_unpack(content)]
