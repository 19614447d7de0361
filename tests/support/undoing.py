"""Run `distinv undo` on a store, read its outcome, and archive the history without a file."""

from distinv.api import calls
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.undoing import run
from distinv.undoing.selection import Selection


def run_undo(store, selection, *, is_listing=False):
    return run_now(run.undo(backend_of(store), selection, is_listing=is_listing))


def undo(shop, *seqs, **options):
    return run_undo(shop, Selection(frozenset(seqs)), **options)


def results(outcome):
    return [result for _command, result in outcome.commands]


def reasons(outcome):
    return " ".join(leftover.reason for leftover in outcome.leftovers)


def before_command(shop, monkeypatch, number, action):
    """Call `action` just before the undo sends its command with this number."""
    backend = backend_of(shop)
    send = backend.send
    sent = []

    async def send_later(call, timeout):
        sent.append(call)
        if len(sent) == number:
            action()
        return await send(call, timeout)

    monkeypatch.setattr(backend, "send", send_later)


def archive_all(store):
    """Archive every accepted command. They must be older than the idempotency keys are kept."""
    ledger = store.machine._tables.ledger
    last = next(filter(None, map(ledger.record, range(store.seq, 0, -1))))
    call = calls.together([Archive(last.seq, fingerprint(last), after_seq=0)], None)
    run_now(backend_of(store).send(call, None))
