"""A Bloom filter that recognizes most new idempotency keys without a database lookup."""

from itertools import islice
from zlib import crc32

from distinv.inventory.database.contents import Database

_BITS_MIN = 1 << 21
_BITS_FOR_EACH = 32
"""Bits allocated per existing key when the filter is built. A million keys take 4 MB."""
_BITS_LEAST = 4
"""Minimum number of bits per key. Below this number, the filter gives too many false positives
(about 25%) and is rebuilt.
"""
_READ_AT_ONCE = 2_000
"""Keys read per step, which takes about five milliseconds."""


class _Bits:
    """A bit array in which each added key sets the bit selected by its hash."""

    def __init__(self, count: int) -> None:
        size = max(_BITS_MIN, 1 << (_BITS_FOR_EACH * count).bit_length())
        self._mask = size - 1
        self._bits = bytearray(size // 8)
        self.room = size // _BITS_LEAST

    def add(self, key: str) -> None:
        at = crc32(key.encode()) & self._mask
        self._bits[at >> 3] |= 1 << (at & 7)
        self.room -= 1

    def has(self, key: str) -> bool:
        """Return whether the key may have been added. False means that it certainly was not."""
        at = crc32(key.encode()) & self._mask
        return bool(self._bits[at >> 3] >> (at & 7) & 1)


class KeyFilter:
    """Filter that can tell, for most new keys, that they are not in the key table.

    The existing keys are loaded in batches, so that a large store opens immediately. Until loading
    is complete, the filter rules out no keys. Expired keys cannot be removed from the filter, so it
    eventually fills up and is rebuilt. The old filter stays in use until the new filter is loaded.
    """

    def __init__(self, database: Database, count: int) -> None:
        """Start loading the filter from a table that holds `count` keys."""
        self._database = database
        self._bits: _Bits | None = None
        self._begin(count)

    def _begin(self, count: int) -> None:
        self._next: _Bits | None = _Bits(count)
        self._read_from: tuple[str, ...] = ()
        self._added = 0
        if not self._database.keys.last_key():
            self._complete()

    def _complete(self) -> None:
        self._bits, self._next = self._next, None

    def add(self, key: str) -> None:
        """Add a newly used key."""
        if self._bits is not None:
            self._bits.add(key)
        if self._next is not None:
            self._next.add(key)
            self._added += 1

    def excludes(self, key: str) -> bool:
        """Return whether the key is certainly not in the table."""
        return self._bits is not None and not self._bits.has(key)

    def read_more(self, count: int) -> None:
        """Load the next batch of keys from the table, which holds `count` keys in total.

        Every key that was added to the filter must already have been written to the table.
        """
        if self._next is None:
            # No filter is being loaded. Begin a new one only if the current one is full.
            if self._bits is not None and self._bits.room <= 0:
                self._begin(count)
            return
        most, self._added = _READ_AT_ONCE + self._added, 0  # Loading must outpace the new keys.
        rows = list(islice(self._database.keys.after(self._read_from), most))
        for row in rows:
            self._read_from = row[:1]
            self._next.add(row[0])
        if len(rows) < most:
            self._complete()
