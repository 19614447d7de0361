"""Byte-level and structure-aware mutation of valid inputs.

Random bytes rarely get past the first check, so most inputs are real messages with small changes.
They are either mutated as bytes, or decoded as MessagePack, mutated as a tree and encoded again,
which leaves the other fields valid.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

import msgspec

EDGES = (
    *(0, 1, 2, 3, 127, 128, 255, 256, 1_023, 1_024, 4_096, 65_535, 65_536),
    *(2**31 - 1, 2**31, 2**32 - 1, 2**32, 2**32 + 1, 2**53, 2**62),
    *(2**63 - 1, 2**63, 2**64 - 1, -1, -2, -(2**31), -(2**63)),
)
"""Boundary values that may trigger overflows or off-by-one errors."""

BYTES_MAX = 65_535
"""Maximum input size, equal to the maximum size of a datagram."""

_unpack = msgspec.msgpack.decode
_pack = msgspec.msgpack.Encoder().encode

_RAW = (
    b"\xc1",  # invalid MessagePack
    b"\xa2\xff\xfe",  # string with invalid UTF-8
    b"\xdb\xff\xff\xff\xff",  # string of 4 GiB
    b"\xc6\xff\xff\xff\xff",  # binary of 4 GiB
    b"\xdd\xff\xff\xff\xff",  # array of 4 billion elements
    b"\xdf\xff\xff\xff\xff",  # map of 4 billion pairs
    b"\xcb\x7f\xf0\0\0\0\0\0\0",  # infinity
    b"\xcb\x7f\xf8\0\0\0\0\0\0",  # NaN
    b"\xd6\xff\xff\xff\xff\xff",  # timestamp
    b"\xc7\x08\x05abcdefgh",  # extension type
    b"\xa3\xed\xa0\x80",  # lone surrogate
)
_DEPTHS = (3, 40, 500, 1_500, 20_000)
_COPIES_MAX = 40_000
"""Limit on the total number of copies that nested repetitions may create in one input.

Without a limit, 1,000 copies of 1,000 copies would use hundreds of megabytes. The fuzzer would
report that as a memory leak.
"""


class Mutator:
    """Mutates inputs, splicing in parts of `corpus`. Uses only `random` for randomness."""

    def __init__(self, random: Random, corpus: Sequence[bytes]) -> None:
        self._random = random
        self._corpus = corpus or (b"",)
        self._byte_operations: tuple[Callable[[bytearray], None], ...] = (
            self._flip,
            self._flip,
            self._set,
            self._set_number,
            self._cut,
            self._truncate,
            self._insert,
            self._repeat,
            self._splice,
        )

    def pick(self, things: Sequence[Any]) -> Any:
        """Return a random element, faster than `Random.choice`."""
        return things[int(self._random.random() * len(things))]

    def below(self, limit: int) -> int:
        return int(self._random.random() * limit)

    # --- byte-level mutation ------------------------------------------------------------------

    def noise(self) -> bytes:
        """Return random bytes, usually only a few."""
        return self._random.randbytes(self.below(1 << self.below(11)))

    def mutate_bytes(self, data: bytes) -> bytes:
        """Return `data` with one to four byte-level mutations."""
        changed = bytearray(data)
        for _ in range(1 + self.below(4)):
            self.pick(self._byte_operations)(changed)
        return bytes(changed[:BYTES_MAX])

    def _flip(self, data: bytearray) -> None:
        if data:
            data[self.below(len(data))] ^= 1 << self.below(8)

    def _set(self, data: bytearray) -> None:
        if data:
            data[self.below(len(data))] = self.pick((0, 1, 0x7F, 0x80, 0x90, 0xC0, 0xFF))

    def _set_number(self, data: bytearray) -> None:
        """Overwrite a possible length or counter field with a big-endian boundary value."""
        width = self.pick((1, 2, 4, 8))
        if len(data) >= width:
            at = self.below(len(data) - width + 1)
            number = self.pick(EDGES) % (1 << 8 * width)
            data[at : at + width] = number.to_bytes(width, "big")

    def _cut(self, data: bytearray) -> None:
        at = self.below(len(data) + 1)
        del data[at : at + 1 + self.below(1 + min(len(data), 40))]

    def _truncate(self, data: bytearray) -> None:
        del data[self.below(len(data) + 1) :]

    def _insert(self, data: bytearray) -> None:
        at = self.below(len(data) + 1)
        data[at:at] = self._random.randbytes(1 + self.below(12))

    def _repeat(self, data: bytearray) -> None:
        at = self.below(len(data) + 1)
        chunk = data[at : at + 1 + self.below(30)]
        data[at:at] = chunk * (1 + self.below(8))

    def _splice(self, data: bytearray) -> None:
        """Replace the tail of `data` with the tail of another example."""
        other = self.pick(self._corpus)
        at = self.below(min(len(data), len(other)) + 1)
        data[at:] = other[at:]

    # --- structure-aware mutation -------------------------------------------------------------

    def mutate_structure(self, data: bytes) -> bytes:
        """Return `data` with one to three MessagePack nodes mutated.

        Fall back to byte-level mutation if `data` is not a MessagePack array.
        """
        try:
            tree = _unpack(data)
        except msgspec.MsgspecError, ValueError, RecursionError:
            return self.mutate_bytes(data)
        if not isinstance(tree, list) or not tree:
            return self.mutate_bytes(data)
        copies_max = _COPIES_MAX
        for _ in range(1 + self.below(3)):
            copies_max //= self._change(tree, copies_max)
        try:
            return _pack(tree)[:BYTES_MAX]
        except msgspec.MsgspecError, OverflowError, TypeError, ValueError:
            return self.mutate_bytes(data)

    def _change(self, tree: list[Any], copies_max: int) -> int:
        """Replace, drop, repeat or swap one random node of a decoded MessagePack tree.

        Return the repeat count, which is 1 for every mutation other than a repetition.
        """
        parent, at, copies = tree, self.below(len(tree)), 1
        while isinstance(parent[at], list) and parent[at] and self._random.random() < 0.8:
            parent = parent[at]
            at = self.below(len(parent))
        choice = self.below(12)
        if choice == 0:
            del parent[at]
            if not tree:
                tree.append(None)
        elif choice == 1:
            parent.insert(at, parent[at])
        elif choice == 2:
            copies = min(self.pick((2, 40, 1_000)), copies_max)
            parent[at : at + 1] = [parent[at]] * copies
        elif choice == 3:
            other = self.below(len(parent))
            parent[at], parent[other] = parent[other], parent[at]
        else:
            parent[at] = self._replacement(parent[at])
        return copies

    def _replacement(self, part: Any) -> Any:
        """Return a value similar to `part`, or a value of another type."""
        choice = self.below(10)
        if choice < 6:
            if isinstance(part, int) and not isinstance(part, bool):
                return self._number(part)
            if isinstance(part, bytes):
                return self._bytes(part)
            if isinstance(part, str):
                return self._text(part)
        return self._anything()

    def _number(self, number: int) -> int:
        choice = self.below(4)
        if choice == 0:
            return number + 1 if number < 2**64 - 1 else 0
        if choice == 1:
            return number - 1 if number > -(2**63) else 0
        if choice == 2:
            return (number ^ (1 << self.below(63))) & (2**64 - 1)
        return int(self.pick(EDGES))

    def _bytes(self, part: bytes) -> bytes:
        """Mutate a bytes field, which often contains a nested message."""
        choice = self.below(4)
        if choice == 0:
            return self.mutate_structure(part)
        return (
            self.mutate_bytes(part) if choice < 3 else bytes(self.pick((0, 1, 16, 1_000, 30_000)))
        )

    def _text(self, part: str) -> str:
        return str(
            self.pick(
                ("", part + "x", part * 3, "\0", "a" * self.pick((64, 65, 256, 5_000)), "Ω" * 200)
            )
        )

    def _anything(self) -> Any:
        choice = self.below(9)
        if choice == 0:
            return msgspec.Raw(self.pick(_RAW))
        if choice == 1:
            return msgspec.Raw(b"\x91" * self.pick(_DEPTHS) + b"\0")
        if choice == 2:
            return self.pick((None, True, False, 0.5, -1e300, {}, [], "", b""))
        if choice == 3:
            return {"a": [1, {"b": None}], "": 2**63}
        if choice == 4:
            return [self.pick(EDGES) for _ in range(self.below(5))]
        if choice == 5:
            return self._random.randbytes(self.below(20))
        return self.pick(EDGES)
