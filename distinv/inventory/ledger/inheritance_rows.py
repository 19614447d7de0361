"""The stored form of the index of inherited references, which `inheritance_index` maintains.

Each entry is two rows of `ledger_references`. One is ordered by reference, for queries. The other
is ordered by seq, for later reversals and for archiving, which has removed the original by then.
The keys are blobs that start with NUL, unlike those of references and of former units.
"""

from collections.abc import Iterable, Iterator

from distinv.inventory.database.contents import Database
from distinv.inventory.database.table import Key

IS_INHERITANCE_ROW = "(reference >= x'00' AND reference < x'0002')"
"""SQL condition for the rows of this index."""
_BY_REFERENCE = b"\0\0"
_BY_SEQ = b"\0\1"
_END = b"\0\2"


class InheritanceRows:
    def __init__(self, database: Database) -> None:
        self._table = database.ledger_references

    def put(self, seq: int, references: Iterable[str]) -> None:
        rows = []
        for reference in references:
            rows.append((_BY_REFERENCE + reference.encode(), seq))
            rows.append((_prefix_of(seq) + reference.encode(), seq))
        self._table.put(rows)

    def seqs_of(
        self, reference: str, first: int, last: int, *, newest_first: bool = False
    ) -> Iterator[int]:
        key = _BY_REFERENCE + reference.encode()
        rows = self._table.scan((key, first), (key, last), reverse=newest_first)
        return (seq for _, seq in rows)

    def references_of(self, seq: int) -> set[str]:
        prefix = _prefix_of(seq)
        rows = self._table.scan((prefix,), (_prefix_of(seq + 1),))
        return {key.removeprefix(prefix).decode() for key, _ in rows}

    def delete_until(self, last: int) -> None:
        """Delete the entries of the commands up to and including the seq `last`."""
        rows = self._table.delete((_BY_SEQ,), (_prefix_of(last + 1),))
        twins = [(_BY_REFERENCE + key.removeprefix(_prefix_of(seq)), seq) for key, seq in rows]
        self._table.delete_many(sorted(twins))

    def restore_twins(self) -> None:
        """Complete each entry of a salvaged table that has lost one of its two rows."""
        for key, seq in list(self._table.scan((_BY_REFERENCE,), (_END,))):
            prefix = _BY_REFERENCE if key.startswith(_BY_REFERENCE) else _prefix_of(seq)
            self.put(seq, [key.removeprefix(prefix).decode()])


def is_inheritance_key(key: Key) -> bool:
    return bool(key) and isinstance(key[0], bytes) and key[0] < _END


def _prefix_of(seq: int) -> bytes:
    return _BY_SEQ + seq.to_bytes(8)
