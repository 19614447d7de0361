"""History marks. A mark identifies a point in a cluster's history.

A server includes a mark in its replies to show how far it has applied the log. If a cluster is
restored or a shared log is copied, the new history continues from an earlier point. It then reuses
log indexes and sequence numbers of the old history. Marks make it possible to tell the two
histories apart.
"""

from struct import Struct
from typing import Annotated, NamedTuple, TypeAlias

from msgspec import Meta

HASH_PREFIX_BYTES = 8

_LAYOUT = Struct(f">Q{HASH_PREFIX_BYTES}sQII")

EncodedMark: TypeAlias = Annotated[bytes, Meta(max_length=_LAYOUT.size)]
"""A `Mark` as bytes, or empty if there is no mark.

Marks from the same history sort in chronological order.
"""


class Mark(NamedTuple):
    log_index: int
    hash_prefix: bytes
    """The first bytes of the hash of the entry at `log_index`.

    A server can check them only if it has not yet compacted that entry.
    """
    seq: int
    number: int
    """Number of the last ledger row. The pair (`seq`, `number`) identifies that row.

    `seq` alone is not enough, because several rows can share it, for example when reservations
    expire.
    """
    checksum: int
    """Checksum of the last ledger row.

    The ledger outlives log compaction, so this checksum can still identify the history afterward.
    """

    def encode(self) -> bytes:
        return _LAYOUT.pack(*self)


BEGINNING = bytes(_LAYOUT.size)
"""The mark for the start of the log. It matches every history."""


def decode_mark_untrusted(data: bytes) -> Mark | None:
    """Decode a mark, or return None if `data` is not a valid one."""
    if len(data) != _LAYOUT.size:
        return None
    mark = Mark(*_LAYOUT.unpack(data))
    return mark if mark.seq < 1 << 63 else None
