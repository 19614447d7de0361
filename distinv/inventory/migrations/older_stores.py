"""Keys and references in the stores from before the hash indexes.

Needed by: stores that began under protocol 1 or 2.
"""

from collections.abc import Iterator

from distinv.inventory.database.contents import Database, StoreState
from distinv.inventory.ledger.ledger_index import key_use
from distinv.inventory.protocol.history import Record


def keys_forgotten_to(database: Database, state: StoreState) -> int:
    """Return the seq after which all keys are still stored.

    For older files that do not record this value, return the seq just before the oldest stored key.
    This works because keys expire in order.
    """
    if state.keys_forgotten_to is not None:
        return state.keys_forgotten_to
    (oldest,) = database.execute("SELECT min(seq) FROM keys").fetchone()
    return state.seq if oldest is None else int(oldest) - 1


def table_problems(database: Database, record: Record, forgotten_to: int) -> Iterator[str]:
    """Check that a record from before schema 5 is in the tables of keys and references."""
    use, seq = key_use(record), record.seq
    if use is not None and seq > forgotten_to:
        # If the key expired and was used again, the table has only the later use.
        select = "SELECT 1 FROM keys WHERE key = ? AND seq >= ?"
        if database.execute(select, (use.key, seq)).fetchone() is None:
            yield f"key {use.key!r} of seq {seq} is missing from the key table"
    for reference in {effect.about.reference for effect in record.effects} - {""}:
        select = "SELECT 1 FROM ledger_references WHERE reference = ? AND seq = ?"
        if database.execute(select, (reference, seq)).fetchone() is None:
            yield f"seq {seq} is missing from the reference index"
