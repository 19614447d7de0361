"""History marks, which record how far a server had applied the log when it replied.

A restored cluster, or a copy of a shared log, continues from an earlier point and reuses the same
indexes and seqs. The mark distinguishes the two histories.
"""

from __future__ import annotations

from struct import Struct
from typing import Annotated, NamedTuple, TypeAlias

from msgspec import Meta

MARKS_SINCE = 3
"""First protocol version in which servers issue and check marks."""
HASH_PREFIX_BYTES = 8

_LAYOUT = Struct(f">Q{HASH_PREFIX_BYTES}sQII")

EncodedMark: TypeAlias = Annotated[bytes, Meta(max_length=_LAYOUT.size)]
"""An encoded mark, or empty for none. Within one history, later marks compare greater."""


class Mark(NamedTuple):
    log_index: int
    hash_prefix: bytes
    """Prefix of the hash of the entry at `log_index`.

    It identifies the history for as long as that entry remains in the log.
    """
    seq: int
    number: int
    """Identifies the last ledger row, together with `seq`.

    The expiries that follow a command are numbered from 1.
    """
    checksum: int
    """Checksum of the last ledger row, which identifies the history after log compaction."""

    def encode(self) -> bytes:
        return _LAYOUT.pack(*self)


BEGINNING = bytes(_LAYOUT.size)
"""The initial mark, which is part of every history."""


def decode_mark_untrusted(data: bytes) -> Mark | None:
    """Decode a mark, or return None if `data` is not a valid one."""
    if len(data) != _LAYOUT.size:
        return None
    mark = Mark(*_LAYOUT.unpack(data))
    return mark if mark.seq < 1 << 63 else None
