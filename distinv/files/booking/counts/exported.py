"""Leave out the figures of distinv's own export that nobody has edited.

They are book figures. As counts, they would undo the sales since the export, and hide earlier
movements that arrive late. A figure is unedited if it equals the stock at its `exported_at`, so an
inventory into which the export is copied finds none.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.stock import Moment, PastOnHand, read_stock, seq_at
from distinv.errors import InvalidRequest
from distinv.files.booking.report.tally import Tally
from distinv.files.formats.export_columns import TIME_COLUMN
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.date_columns import cells_of, time_columns
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.files.reading.rows.spans import NOW, answered_time_us
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Question

_UNEDITED = Message("with an exported figure that was not edited")


async def skip_unedited_figures(
    backend: Backend, table: Table, tally: Tally, rows: Iterable[ImportRow]
) -> None:
    """Ignore the unedited lines. Raises AnswerNeeded if the file may be meant to restore them."""
    choice = table.options.unedited_figures
    if TIME_COLUMN not in table.headings or choice == "restore":
        return
    by_export = await backend.run_blocking(partial(_by_export, backend, table, rows))
    unedited = []
    for (cluster, time_us), exported in by_export.items():
        stock = {} if time_us is None else await _stock_at(cluster, time_us)
        unedited += [row for row in exported if stock.get(key_of(row)) == row.quantity]
    is_edited = len(unedited) < sum(map(len, by_export.values()))
    if not is_edited and choice is None and await _has_changed(backend, unedited):
        raise asking(_question())
    for row in unedited:
        tally.ignore(row.line, _UNEDITED)


def _by_export(
    backend: Backend, table: Table, rows: Iterable[ImportRow]
) -> dict[tuple[Backend, int | None], list[ImportRow]]:
    """Group the rows by partition and time of export. A row that someone has added has no time."""
    cells: dict[int, str] = {}
    for column in time_columns(table, [TIME_COLUMN]):
        if column.label == TIME_COLUMN:
            cells = dict(cells_of(table, column))
    times_us = {}
    for cell in set(cells.values()):
        with suppress(InvalidRequest):
            times_us[cell] = answered_time_us(cell)
    groups = defaultdict(list)
    for row in rows:
        groups[backend.cluster_of(row.sku), times_us.get(cells.get(row.line, ""))].append(row)
    return groups


async def _stock_at(cluster: Backend, time_us: int) -> dict[LevelKey, int]:
    """Return the figures that an export had at a time, or none if that time is archived."""
    try:
        seq = await seq_at(cluster, Moment(time_us, is_time=True))
    except InvalidRequest:
        return {}
    levels: list[PastOnHand] = []
    await read_stock(cluster, seq, levels.extend)
    latest = {(level.sku, level.location): level for level in levels}
    return {key: level.on_hand for key, level in latest.items() if not level.is_empty}


async def _has_changed(backend: Backend, rows: Sequence[ImportRow]) -> bool:
    """Return whether the present stock differs from one of these figures."""
    for part in batched(rows, LIMITS.lines_per_command):
        figures = {key_of(row): row.quantity for row in part}
        for level in await backend.query(query_builders.level_rows(list(figures))):
            if level.on_hand != figures[level.sku, level.location]:
                return True
    return False


def _question() -> Question:
    text = Message("no figure in this export was edited, but the stock has changed since")
    answers = (
        answer(Message("keep the present stock"), unedited_figures="skip"),
        answer(
            Message("restore the exported figures, as a count of now"),
            unedited_figures="restore",
            occurred_at=NOW,
        ),
    )
    return Question("unedited_figures", "", text, answers)
