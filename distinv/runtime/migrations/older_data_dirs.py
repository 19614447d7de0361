"""Recovery of the facts that older data directories do not record.

Needed by: data directories of releases up to 0.5, which saved no affiliation, and stores of
schema 1, which have no voters.
"""

from pathlib import Path

from distinv.entry import ORIGIN, EntryKind, decode_voters
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.data_dir.old_data import reset_reasons
from distinv.runtime.data_dir.own_files import JOURNAL
from distinv.server.peers.affiliation import Affiliation
from distinv.storage.api import Recovered
from distinv.storage.tail import read_tail


def learn_voters(machine: StateMachine, recovered: Recovered, base: int) -> None:
    """Copy the voter set from the journal if the store has none. Older releases did not store
    it.
    """
    if machine.voters is not None:
        return
    # Only the entries that the store has applied count. A later voter set may be uncommitted.
    for entry in reversed(recovered.entries[: machine.position.index - base]):
        if entry.kind == EntryKind.VOTERS:
            machine.learn_voters(entry.index, entry.ballot, decode_voters(entry.payload))
            return
    if recovered.base is not None:
        # The entry with the voter set has been compacted, so the base has taken it over.
        at = recovered.base
        machine.learn_voters(at.voters_index, at.voters_ballot, at.voters)


def affiliation_in_archives(data_dir: Path) -> Affiliation:
    """Return the affiliation of a directory from release 0.5 or earlier, which has no such file."""
    affiliation = Affiliation()
    for reason in reset_reasons(data_dir):
        affiliation = affiliation.after(reason)
    return affiliation


def learn_voters_at_rest(machine: StateMachine, data_dir: Path) -> None:
    """Add the voters to a store from before schema 2, whose journal was never compacted."""
    applied = read_tail(data_dir / JOURNAL, ORIGIN).entries[: machine.position.index]
    for entry in reversed(applied):
        if entry.kind == EntryKind.VOTERS:
            machine.learn_voters(entry.index, entry.ballot, decode_voters(entry.payload))
            return
