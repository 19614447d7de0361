"""Replace the kits in the rows of a file by their parts, because the ledger names only parts."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.reading.rows.import_rows import FileKind, ImportRow, NothingToDo
from distinv.inventory.protocol.kits import Components, Kits, parts_of


def rows_of_parts(
    rows: Iterable[ImportRow], kits: Kits, booked: Counter[str] | None = None
) -> Iterator[ImportRow]:
    """Replace the kits in converted rows. The parts keep the number of their line.

    `booked` has an order's units in the ledger, and is used up; see `parts_of`.
    """
    for row in rows:
        if row.sku not in kits:
            yield row
            continue
        for sku, quantity in parts_of(row.sku, row.quantity, kits, booked):
            yield replace(row, sku=sku, quantity=quantity)


def problems_of_parts[T](problems: Mapping[str, T], kits: Kits) -> dict[str, T]:
    """Return the problem of each kit that has a part with a problem."""
    return {
        kit: problems[part] for kit, parts in kits.items() for part, _ in parts if part in problems
    }


def check_kit_row(row: ImportRow, parts: Components, kind: FileKind) -> None:
    """Check the converted row of a kit. Raises NothingToDo or InvalidRequest."""
    if kind.name == "set":
        if not row.quantity:
            raise NothingToDo(Message("with a quantity of 0"))
        # The figure may be sealed cases, or the cases that a web shop could make of its cans.
        raise InvalidRequest(
            Message(
                "{sku!r} is a kit; skip the line if its parts include it, or import the file into "
                "a stocktake to add it to them",
                sku=row.sku,
            )
        )
    if row.is_in_packs:  # 2 cases with a pack size of 24 would become 48 cases.
        raise InvalidRequest(
            Message(
                "{sku!r} is a kit, which may already contain the pack size; enter the number of "
                "kits, and a pack size of 1",
                sku=row.sku,
            )
        )
    for _, units in parts:
        kind.check(units * row.quantity)
