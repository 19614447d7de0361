"""Finds the reversals that concern an order, whatever references they were given."""

from collections.abc import Iterator
from itertools import islice

from distinv.errors import TooManyLines
from distinv.inventory.ledger.ledger_table import LedgerTable
from distinv.inventory.protocol.history import Kind


def reversals_of(ledger: LedgerTable, reference: str, last_seq: int, most: int) -> tuple[int, ...]:
    """Answer a `ReversalsQuery` from written rows, or raise TooManyLines beyond `most` commands."""
    found: dict[int, None] = {}
    pending = []
    for seq in _at_most(
        most, ledger.seqs_of_reference(reference, ledger.horizon.seq + 1, last_seq)
    ):
        record = ledger.record(seq)
        if record is None:
            continue
        kinds = [effect.kind for effect in record.effects if effect.about.reference == reference]
        if Kind.REVERSE in kinds:  # Its original may be archived.
            found[seq] = None
        # The reversals of these commands concern the order too, even under another reference.
        if Kind.REVERSE in kinds or Kind.FULFILL in kinds:
            pending.append(seq)
    tables = ledger.reversal_tables()
    while pending:
        seq = pending.pop()
        rows = (row for table in tables for row in table.scan((seq,), (seq,)))
        for by_seq in _at_most(most - len(found), (row[1] for row in rows)):
            if by_seq not in found:
                found[by_seq] = None
                pending.append(by_seq)
    return tuple(sorted(found))


def _at_most(most: int, seqs: Iterator[int]) -> list[int]:
    taken = list(islice(seqs, most + 1))
    if len(taken) > most:
        raise TooManyLines("Too many commands have this reference. Read the ledger instead.")
    return taken
