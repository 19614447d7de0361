"""Consistency checks of the key table and the indexes against the ledger, in constant memory."""

from collections.abc import Iterator

from distinv._util.long_work.progress import tracked
from distinv.config import Limits
from distinv.inventory.database.contents import Database, StoreState
from distinv.inventory.database.replay import tracked_records
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.ledger.ledger_index import LedgerIndex, key_use, references_of
from distinv.inventory.migrations.older_stores import keys_forgotten_to, table_problems
from distinv.wire.key_lifetime import key_lifetime_us


def index_problems(database: Database, state: StoreState, limits: Limits) -> Iterator[str]:
    """Yield a description of each key or reference that a lookup would get wrong."""
    ledger = LedgerReader(database)
    yield from _key_table_problems(database, ledger, state)
    indexed_after = state.seq if state.indexed_after is None else state.indexed_after
    forgotten_to = keys_forgotten_to(database, state)
    for record in tracked_records("checking the references", database, last=indexed_after):
        yield from table_problems(database, record, forgotten_to)
    if state.indexed_after is None:
        return
    index = LedgerIndex(database, indexed_after)
    lifetime_us = key_lifetime_us(limits, state.protocol)
    expired_us = max(state.keys_expired_us, state.time_us - lifetime_us)
    for record in tracked_records("checking the indexes", database, indexed_after + 1):
        use, seq = key_use(record), record.seq
        # The index drops expired keys, so only the others must be in it.
        if use is not None and record.time_us > expired_us and not index.keys.has(use.key, seq):
            yield f"key {use.key!r} of seq {seq} is missing from the key index"
        texts = references_of(record, with_landmarks=seq > state.unindexed_landmarks_to)
        if not all(index.references.has(text, seq) for text in texts):
            yield f"seq {seq} is missing from the reference index"


def _key_table_problems(
    database: Database, ledger: LedgerReader, state: StoreState
) -> Iterator[str]:
    """Check that each row of the key table matches its ledger record."""
    rows = database.execute("SELECT key, seq, time_us, hash FROM keys ORDER BY seq")
    for key, seq, time_us, digest in tracked("checking the keys", rows, lambda: state.keys):
        if seq <= state.horizon.seq:
            continue  # The key has expired, and only awaits its removal.
        # A salvage keeps the key of a lost command, with an empty hash.
        if not digest and state.salvage.has_lost(seq):
            continue
        # Ledger rows before `keys_recorded_from` do not contain their keys. A row from before the
        # log's first timestamp has the time 0, whereas `start_clock` has given its key a time.
        record = ledger.record(seq)
        if record is None:
            yield f"key {key!r} refers to seq {seq}, which is not in the ledger"
        elif seq >= state.keys_recorded_from:
            use = key_use(record)
            is_same_use = use is not None and use.key == key and use.hash == digest
            if not is_same_use or record.time_us not in (0, time_us):
                yield f"key {key!r} does not match the ledger row at seq {seq}"
