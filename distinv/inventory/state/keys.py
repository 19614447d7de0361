"""Explicit idempotency keys, which last until they are archived or their lifetime ends.

The ledger records each key with its command. From protocol 3 on, keys are looked up in the ledger
through `ledger_index`, so their number is limited only by the disk.

A key is also stored in the replicated table `keys` if the protocol is older than 3, if
`Limits.keys_max` is set (to count the keys), or if the log has no timestamp yet.

A full table rejects new keys instead of evicting old ones early. Each log entry expires only a
bounded number of rows, so that the first command after an idle week does not stall.
"""

from typing import NamedTuple

from distinv.config import KEYS_MAX_BEFORE_PROTOCOL_3, NO_KEY_LIMIT, Limits
from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import StoreState
from distinv.inventory.ledger.ledger_index import expiry_cutoff, key_hash, key_use
from distinv.inventory.migrations.older_stores import keys_forgotten_to
from distinv.inventory.state.key_filter import KeyFilter
from distinv.inventory.state.tables import Tables
from distinv.wire.key_lifetime import key_lifetime_us
from distinv.wire.versions import Since

_NEVER = 1 << 64


class KeyRow(NamedTuple):
    key: str
    seq: int
    time_us: int
    hash: bytes
    """The hash of the command, or empty if its ledger row was lost."""


def lost_key(digest: bytes) -> str:
    """Return the name under which a salvage stores a key of which only the hash remains."""
    return f"\0{digest.hex()}"  # No real key contains NUL.


class KeyTable:
    def __init__(self, tables: Tables, limits: Limits, state: StoreState) -> None:
        self._database = database = tables.database
        self._tables = tables
        self._limits = limits
        self.lifetime_us = key_lifetime_us(limits, state.protocol)
        self._removes_archived = state.protocol >= Since.LASTING_KEYS
        self._index = None if tables.ledger.index is None else tables.ledger.index.keys
        self.expired_us = state.keys_expired_us
        self.limit = limits.keys_max
        """The effective maximum of `count`, or `NO_KEY_LIMIT`."""
        # Before protocol 3, there is no index. Every key then needs a row, so a limit applies.
        if self._index is None and self.limit == NO_KEY_LIMIT:
            self.limit = KEYS_MAX_BEFORE_PROTOCOL_3
        self.count = state.keys
        """Number of stored keys, including overdue keys that have not been removed yet."""
        self.new: dict[str, KeyRow] = {}
        self._due: KeyRow | None = None
        """The row that the last call to `get` found but ignored because it had expired, if any."""
        self._filter = KeyFilter(database, state.keys)
        self._due_us = _NEVER
        """Time at which the oldest row expires."""
        self._oldest_seq = _NEVER
        self._note_oldest()
        self.forgotten_to = keys_forgotten_to(database, state)
        """All keys that were used after this seq are still stored."""

    @property
    def full(self) -> bool:
        return self.count >= self.limit

    def has_due_rows(self, now_us: int) -> bool:
        """Return whether `expire` must be called."""
        return self._due_us <= now_us or self._is_removable_as_archived(self._oldest_seq)

    def screen(self, keys: list[str], entry: int, proofs: dict[int, dict[str, bytes]]) -> None:
        """Look up the keys of a log entry together, so that `get` is quick for new keys.

        `proofs` remembers the result, in case the entry must be applied again.
        """
        if (index := self._index) is None:
            return
        if entry not in proofs:
            # One damaged bucket must not fail the other commands.
            index.screen([] if self._database.damage else keys)
            proofs[entry] = index.new
        index.new = proofs[entry].copy()

    def is_free(self, key: str) -> bool:
        """Return True if `screen` has shown that `key` can be stored. If not, call `get`."""
        # `screen` looks only in the index, so the table `keys` must be empty, and must have room.
        is_empty_with_room = self.count == 0 and self.limit > 0
        return is_empty_with_room and self._index is not None and key in self._index.new

    def get(self, key: str, now_us: int) -> KeyRow | None:
        """Return the row of a key, or None if it is unknown or has expired by `now_us`."""
        self._due = None
        index = self._index
        # `screen` has already proved that the index lacks the keys in `index.new`.
        if index is not None and key not in index.new and (row := self._from_ledger(key, now_us)):
            return row
        # The table `keys` may have a key that the index lacks, such as one from before protocol 3.
        row = self.new.get(key)
        if row is None and self.count and not self._filter.excludes(key):
            self._tables.begin_reads()
            fields = self._database.keys.get(key)
            row = None if fields is None else KeyRow(*fields)
        # If a command's ledger row was lost to damage, only the hash of its key may remain. A retry
        # must still find it, or the command would be booked twice.
        if row is None and self.count and self._database.state.salvage.gaps:
            fields = self._database.keys.get(lost_key(key_hash(key)))
            row = None if fields is None else KeyRow(*fields)
        # Rows are removed gradually, so a row can outlive its key. The key of an archived command
        # has expired too.
        if row is not None and (
            self._is_due(row.time_us, now_us) or row.seq <= self._tables.ledger.horizon.seq
        ):
            self._due, row = row, None
        return row

    def _from_ledger(self, key: str, now_us: int) -> KeyRow | None:
        """Return the last indexed use of a key, unless it has expired."""
        assert self._index is not None
        for seq in self._index.newest_first(key, self._tables.ledger.horizon.seq + 1):
            record = self._tables.ledger.record(seq)
            if record is None:
                raise StoreDamaged(
                    f"the store is damaged: a key refers to missing ledger row {seq}"
                )
            if record.time_us <= self.expired_us or self._is_due(record.time_us, now_us):
                break  # The remaining candidates are even older.
            # The index compares only hashes, so the candidate may have another key.
            if (use := key_use(record)) is not None and use.key == key:
                return KeyRow(key, seq, record.time_us, use.hash)
        return None

    def pin_expired(self, now_us: int) -> None:
        """Record the current expiry cutoff, so that a longer lifetime revives no expired key."""
        self.expired_us = max(self.expired_us, expiry_cutoff(now_us, self.lifetime_us))

    def put(self, key: str, seq: int, time_us: int, payload: bytes) -> None:
        """Store a key that is free, or for which `get` has just returned None."""
        if self._index is not None:
            self._index.add(key, seq)
            if self.limit >= NO_KEY_LIMIT and time_us:
                return  # The index is enough. The module docstring says when a row is needed too.
        row = KeyRow(key, seq, time_us, payload)
        if self.count and self._due is not None:
            # `get` has found an expired row, which must go before the key is stored again.
            self.write()
            self._forget(self._due)
        if self.count == 0:
            self._due_us = row.time_us + self.lifetime_us
            self._oldest_seq = row.seq
        self.count += 1
        self.new[row.key] = row
        self._filter.add(row.key)

    def start_clock(self, now_us: int) -> None:
        """Give all keys the log's first timestamp. Otherwise they would appear to date from
        1970.
        """
        if not self.count:
            return
        self.write()
        table = self._database.keys
        table.put([(key, seq, now_us, payload) for key, seq, _, payload in table.scan()])
        self._due_us = now_us + self.lifetime_us

    def expire(self, now_us: int) -> None:
        """Remove up to `Limits.keys_forgotten` keys that are due."""
        self.write()
        for row in self._oldest(self._limits.keys_forgotten):
            if not (self._is_due(row.time_us, now_us) or self._is_removable_as_archived(row.seq)):
                break
            self._forget(row)
            self.forgotten_to = row.seq
        self._note_oldest()

    def write(self) -> None:
        """Write the new keys, and leave a transaction open for the caller's further writes."""
        self._tables.begin()
        if self.new:
            self._database.keys.put(self.new.values())
            self.new = {}
        if not self._database.damage:
            self._filter.read_more(self.count)

    def _forget(self, row: KeyRow) -> None:
        self._database.keys.delete((row.key,))
        self.count -= 1

    def _is_due(self, time_us: int, now_us: int) -> bool:
        return time_us + self.lifetime_us <= now_us

    def _is_removable_as_archived(self, seq: int) -> bool:
        return self._removes_archived and seq <= self._tables.ledger.horizon.seq

    def _note_oldest(self) -> None:
        rows = self._oldest(1) if self.count else []
        self._due_us = rows[0].time_us + self.lifetime_us if rows else _NEVER
        self._oldest_seq = rows[0].seq if rows else _NEVER

    def _oldest(self, count: int) -> list[KeyRow]:
        # A key that is missing here only stays stored for longer, because `get` checks its time.
        return [KeyRow(*row) for row in self._database.keys.select("ORDER BY seq LIMIT ?", count)]
