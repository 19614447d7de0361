"""The opening balances, which replace the history that has been archived and removed.

The table `opening` holds the state of a `Replay` that has read the removed rows. It is derived from
those rows alone, never from the current levels. Damage that predates an archive therefore still
shows up as a difference when the remaining history is replayed.
"""

from collections.abc import Callable, Iterator, MutableMapping
from typing import Any, TypeAlias

import msgspec

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database

_encode = msgspec.msgpack.Encoder().encode

BalanceKey: TypeAlias = tuple[str, bytes]
"""The kind of a balance, and its encoded key."""
_Bodies: TypeAlias = dict[BalanceKey, bytes | None]
"""Encoded balances. None marks a missing one."""

_STAGE_KEY = ("", b"")
"""This large row comes first, because a search for a missing key reads the row after it."""


def balance_key(kind: str, key: object) -> BalanceKey:
    return kind, _encode(key)


class _Staged(msgspec.Struct, array_like=True):
    reads_left: int = 0
    writes_left: int = 0
    unread: list[BalanceKey] = []
    bodies: _Bodies = {}


_STAGED = msgspec.msgpack.Decoder(_Staged)


class StagingTable:
    """Access to the table, in which one row can temporarily hold many balances.

    That row exists while the stage is open. It overrides the balances' own rows, and receives all
    writes. `apply.staged_removal` gives the reason. Changes need a call to `save`.
    """

    def __init__(self, database: Database) -> None:
        self._table = database.opening
        self._staged = _Staged()
        if row := self._table.get(*_STAGE_KEY):
            self._staged = _decode(_STAGED, row[2], "the stage")

    @property
    def is_open(self) -> bool:
        return self._staged.writes_left > 0

    @property
    def is_reading(self) -> bool:
        return self._staged.reads_left > 0

    def get(self, key: BalanceKey) -> bytes | None:
        if key in self._staged.bodies:
            return self._staged.bodies[key]
        row = self._table.get(*key)
        return None if row is None else row[2]

    def keys_of(self, kind: str) -> list[bytes]:
        """Return the encoded keys of one kind. Some may be repeated, or have no balance."""
        stored = [key for _, key, _ in self._table.scan((kind,), (kind,))]
        return stored + [key for its_kind, key in self._staged.bodies if its_kind == kind]

    def put(self, bodies: _Bodies) -> None:
        if self.is_open:
            self._staged.bodies.update(bodies)
        else:
            self._write(bodies)

    def open(self, keys: list[BalanceKey], *, reads: int, writes: int) -> None:
        """Plan these numbers of calls to `read_share`, and then to `write_share`."""
        self._staged = _Staged(reads, writes, unread=sorted(keys))

    def read_share(self) -> None:
        """Copy the next balances from their own rows."""
        staged = self._staged
        share = len(staged.unread) // staged.reads_left
        for key in staged.unread[:share]:
            staged.bodies[key] = self.get(key)
        del staged.unread[:share]
        staged.reads_left -= 1

    def write_share(self) -> None:
        """Move the next balances to their own rows. The last share closes the stage."""
        staged = self._staged
        share = len(staged.bodies) // staged.writes_left
        keys = list(staged.bodies)[:share]
        self._write({key: staged.bodies.pop(key) for key in keys})
        staged.writes_left -= 1

    def save(self) -> None:
        self._write({_STAGE_KEY: _encode(self._staged) if self.is_open else None})

    def _write(self, bodies: _Bodies) -> None:
        self._table.delete_many(sorted(key for key, body in bodies.items() if body is None))
        self._table.put((*key, body) for key, body in bodies.items() if body is not None)


class OpeningRows[K, V](MutableMapping[K, V]):
    """One kind of opening balance, as a mapping that reads its rows on demand.

    Changes, including those made to a value in place, stay in memory until `write` is called.
    """

    def __init__(self, stage: StagingTable, kind: str, key_type: Any, value_type: type[V]) -> None:
        self._stage = stage
        self._kind = kind
        self._keys = msgspec.msgpack.Decoder(key_type)
        self._values = msgspec.msgpack.Decoder(value_type)
        self._used: dict[K, V | None] = {}
        """The rows that have been read or changed. None marks a missing row."""

    def __getitem__(self, key: K) -> V:
        if key not in self._used:
            body = self._stage.get(balance_key(self._kind, key))
            self._used[key] = None if body is None else _decode(self._values, body, self._kind)
        value = self._used[key]
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: K, value: V) -> None:
        self._used[key] = value

    def __delitem__(self, key: K) -> None:
        self._used[key] = None

    def __iter__(self) -> Iterator[K]:
        encoded = self._stage.keys_of(self._kind)
        stored: list[K] = [_decode(self._keys, key, self._kind) for key in encoded]
        return (key for key in dict.fromkeys([*stored, *self._used]) if key in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def write(self, encode: Callable[[V], bytes]) -> None:
        """Write the changes in the open transaction."""
        bodies: _Bodies = {}
        for key, value in self._used.items():
            body = None if value is None else encode(value)
            bodies[balance_key(self._kind, key)] = body
        self._stage.put(bodies)


def _decode(decoder: msgspec.msgpack.Decoder[Any], data: bytes, kind: str) -> Any:
    try:
        return decoder.decode(data)
    except (msgspec.MsgspecError, TypeError, ValueError) as error:
        raise StoreDamaged(
            f"the store is damaged: an opening balance of {kind} cannot be read: {error}"
        ) from error
