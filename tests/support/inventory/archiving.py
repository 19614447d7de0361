"""Archive history without writing an archive file, which no public call allows."""

from distinv import InventoryStore
from distinv.api.calls import Call, together
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import Kind, Record, fingerprint
from distinv.model import Receipt


def last_command(machine: StateMachine, seq: int) -> Record | None:
    """Return the last record up to `seq` at which an archive can end, which is no expiry."""
    record = machine.last_record(seq)
    while record is not None and record.effects[0].kind == Kind.EXPIRE:
        record = machine.last_record(record.seq - 1)
    return record


def archive_call(machine: StateMachine, seq: int, **fields: int) -> Call[Receipt]:
    """Return a call that archives the commands up to `seq`. `fields` are those of `Archive`."""
    record = machine.last_record(seq)
    assert record is not None
    return together([Archive(seq, fingerprint(record), after_seq=0, **fields)], None)


def archive_up_to(store: InventoryStore, seq: int, **fields: int) -> None:
    store.execute([archive_call(store.machine, seq, **fields)])
