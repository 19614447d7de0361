"""Run `distinv undo` on a store, and archive its history without a file."""

from __future__ import annotations

from distinv.api import calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.undoing.run import undo


def run_undo(store, selection, *, is_listing=False):
    return run_now(undo(backend_of(store), selection, is_listing=is_listing))


def archive_all(store):
    """Archive every accepted command. They must be older than the idempotency keys are kept."""
    ledger = store.machine._tables.ledger
    last = next(filter(None, map(ledger.record, range(store.seq, 0, -1))))
    call = calls.together([Archive(last.seq, fingerprint(last), after_seq=0)], None)
    run_now(backend_of(store).send(call, None))
