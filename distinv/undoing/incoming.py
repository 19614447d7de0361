"""Name the changes of purchase orders and reorder rules, which `distinv undo` leaves."""

from collections.abc import Iterator

from distinv.api.history.commands import PastCommand
from distinv.inventory.protocol.incoming import IncomingChange, IncomingRow, ReorderRule
from distinv.inventory.protocol.kinds import Kind
from distinv.undoing.selection import Leftover


def incoming_leftovers(command: PastCommand) -> Iterator[Leftover]:
    for effect in command.operations:
        match effect.subject:
            case IncomingChange(row=IncomingRow(source=None, reference=reference)):
                remedy = "state it again with `distinv expect --update`"
                if effect.kind == Kind.EXPECT:
                    remedy += ", or end it with `distinv incoming close`"
                reason = f"purchase order {reference!r} stays as it is; {remedy}"
            case ReorderRule(sku=sku, location=location):
                setting = f"reorder point at {location!r}" if location else "--up-to and --multiple"
                reason = f"item {sku!r} does not get back its earlier {setting}; set that again"
            case _:
                continue
        yield Leftover(command.seq, reason)
