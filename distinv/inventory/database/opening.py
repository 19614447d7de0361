"""The opening balances, which replace the history that has been archived and removed.

The table `opening` holds the state of a `Replay` that has read the removed rows. It is derived from
those rows alone, never from the current levels. Damage that predates an archive therefore still
shows up as a difference when the remaining history is replayed.
"""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping
from typing import Any, TypeVar

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database

K = TypeVar("K")
V = TypeVar("V")

_encode = msgspec.msgpack.Encoder().encode


class OpeningRows(MutableMapping[K, V]):
    """One kind of opening balance, as a mapping that reads its rows on demand.

    Changes, including those made to a value in place, stay in memory until `write` is called.
    """

    def __init__(self, database: Database, kind: str, key_type: Any, value_type: type[V]) -> None:
        self._table = database.opening
        self._kind = kind
        self._keys = msgspec.msgpack.Decoder(key_type)
        self._values = msgspec.msgpack.Decoder(value_type)
        self._used: dict[K, V | None] = {}
        """The rows that have been read or changed. None marks a missing row."""

    def __getitem__(self, key: K) -> V:
        if key not in self._used:
            row = self._table.get(self._kind, _encode(key))
            self._used[key] = None if row is None else self._decode(self._values, row[2])
        value = self._used[key]
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: K, value: V) -> None:
        self._used[key] = value

    def __delitem__(self, key: K) -> None:
        self._used[key] = None

    def __iter__(self) -> Iterator[K]:
        rows = self._table.scan((self._kind,), (self._kind,))
        stored: list[K] = [self._decode(self._keys, key) for _, key, _ in rows]
        return (key for key in dict.fromkeys([*stored, *self._used]) if key in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def write(self) -> None:
        """Write the changes in the open transaction."""
        rows = [(self._kind, _encode(key), value) for key, value in self._used.items()]
        self._table.delete_many(sorted((kind, key) for kind, key, value in rows if value is None))
        self._table.put(
            (kind, key, _encode(value)) for kind, key, value in rows if value is not None
        )

    def _decode(self, decoder: msgspec.msgpack.Decoder[Any], data: bytes) -> Any:
        try:
            return decoder.decode(data)
        except (msgspec.MsgspecError, TypeError, ValueError) as error:
            raise StoreDamaged(
                f"the store is damaged: an opening balance of {self._kind} cannot be read: {error}"
            ) from error
