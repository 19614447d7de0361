"""A history mark: the point that a server had reached when it answered.

A restore, or a copy of a shared log, continues from an earlier point and uses the same indexes and
seqs again. The mark tells the two histories apart.
"""

from __future__ import annotations

from struct import Struct
from typing import Annotated, NamedTuple, TypeAlias

from msgspec import Meta

MARKS_SINCE = 3
"""The protocol since which servers hand out marks and check them."""
HASH_PREFIX_BYTES = 8

_LAYOUT = Struct(f">Q{HASH_PREFIX_BYTES}sQII")

EncodedMark: TypeAlias = Annotated[bytes, Meta(max_length=_LAYOUT.size)]
"""Empty for none. Of two marks of one history, the later one compares greater."""


class Mark(NamedTuple):
    log_index: int
    hash_prefix: bytes
    """Identifies the history for as long as the log keeps that entry."""
    seq: int
    number: int
    """With `seq`, the end of the ledger: expiries after the last command are numbered from 1."""
    checksum: int
    """The last ledger row's checksum identifies the history after the log is compacted."""

    def encode(self) -> bytes:
        return _LAYOUT.pack(*self)


BEGINNING = bytes(_LAYOUT.size)
"""The mark that every history holds."""


def decode_mark_untrusted(data: bytes) -> Mark | None:
    """None for anything that is not a mark."""
    if len(data) != _LAYOUT.size:
        return None
    mark = Mark(*_LAYOUT.unpack(data))
    return mark if mark.seq < 1 << 63 else None
