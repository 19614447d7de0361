"""Ask whether customers still wait for the goods of the shortfalls that a stock list would clear.

A shortfall is either an error in the books, which the list corrects, or goods that are sold but
not yet delivered. The list's figure must then be reduced, or the next delivery is sold twice.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import islice

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.files.booking.report.reporting import can_report
from distinv.files.booking.stock.preview import Preview
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.formats.cell_formats import is_blank
from distinv.files.formats.export_columns import SHORTFALL_COLUMN, is_added_by_export
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.import_rows import ImportRow, amount_of, key_of
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Question


def exported_shortfalls(
    table: Table, units: UnitConverter, rows: Iterable[ImportRow]
) -> dict[LevelKey, int]:
    """Return the shortfalls that distinv's own export states for these rows."""
    if SHORTFALL_COLUMN in table.meanings:
        return {}
    if not is_added_by_export(SHORTFALL_COLUMN, table.headings):
        return {}
    position = table.headings.index(SHORTFALL_COLUMN)
    cells = {}
    for cell_row in table.cell_rows():
        cell = cell_row.cells[position] if position < len(cell_row.cells) else ""
        if cell not in (0, "0") and not is_blank(cell):
            cells[cell_row.line] = cell
    shortfalls = {}
    for row in rows:
        if row.line in cells:
            amount = amount_of(cells[row.line], "quantity")
            shortfall = units.convert(row.with_amount(amount)).quantity
            if shortfall > 0:
                shortfalls[key_of(row)] = shortfall
    return shortfalls


async def booked_shortfalls(
    backend: Backend, preview: Preview, rows: Callable[[], Iterable[ImportRow]]
) -> dict[LevelKey, int]:
    """Return the shortfalls that these rows would clear, before the preview simulates them."""
    shortfalls = {}
    remaining = iter(rows())
    while part := await backend.run_blocking(
        lambda: list(islice(remaining, LIMITS.lines_per_command))
    ):
        await preview.load(part)
        for row in part:
            if units := preview.cleared_by(row):
                shortfalls[key_of(row)] = units
    return shortfalls


def ask_about_shortfalls(backend: Backend, shortfalls: Mapping[LevelKey, int]) -> None:
    """Raise AnswerNeeded if there are any."""
    if not shortfalls:
        return
    sku, location = next(iter(shortfalls))
    levels = Message("{sku!r} at {location!r}", sku=sku, location=location)
    if len(shortfalls) > 1:
        levels = Message("{example} ({count} levels in all)", example=levels, count=len(shortfalls))
    text = Message(
        "the list would clear the record of goods that are sold, but not in the books: {levels}. "
        "If customers still wait for these goods, they would be offered again",
        levels=levels,
    )
    clear = Message("clear the shortfalls, because those goods have left")
    keep = Message("subtract the shortfalls from the figures, because those goods are still owed")
    answers = [answer(clear, shortfalls="clear")]
    if can_report(backend):
        answers.append(answer(keep, shortfalls="keep"))
    raise asking(Question("shortfalls", "", text, tuple(answers)))
