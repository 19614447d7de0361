"""Ask "When were these figures true?" about a stock list or a count sheet without a time."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, tzinfo
from functools import partial
from itertools import batched
from pathlib import Path

from attrs import evolve

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.reading import read_command
from distinv.errors import InvalidRequest
from distinv.files.booking.counts.overwrites import FIGURES_TIME, is_overwrite
from distinv.files.booking.history.marks import is_listed_shortfall
from distinv.files.questions import answer, asking
from distinv.files.reading.rows.date_choices import answers_for
from distinv.files.reading.rows.date_columns import cells_of
from distinv.files.reading.rows.date_headings import open_columns
from distinv.files.reading.rows.import_rows import ImportRow, key_of
from distinv.files.reading.rows.line_times import WrittenTimes
from distinv.files.reading.rows.spans import ASK, BELIEVED_US, NOW, OPEN, Spans
from distinv.files.reading.rows.table import Table
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Answer, Question, datetime_of


def open_spans(
    table: Table, path: Path, now_us: int, zone: tzinfo | None, until: datetime | None
) -> None:
    """Settle the options about time, before the rows are read. Raises InvalidRequest."""
    options = table.options
    layout = table.layout
    stated = options.occurred_at
    table.dates.asks_for_time = stated == ASK
    if stated == ASK:
        stated = None
    if stated is None and layout.time == NOW:
        stated = NOW
    elif stated is None and layout.time == "file":
        stated = _saved_at(path, now_us)
        if stated is None:
            raise InvalidRequest(
                Message("the layout uses the time of the file, which is unknown; give the time")
            )
    table.options = evolve(options, occurred_at=stated)
    table.dates.spans = Spans(
        now_us,
        hours=options.hours,
        moved=options.moved,
        zone=zone,
        open_end_us=OPEN if until is None else time_us_of(until),
    )


def _saved_at(path: Path, now_us: int) -> datetime | None:
    """Return a file's modification time. An upload that lacks one has been given the time 0."""
    seconds = int(path.stat().st_mtime)
    if not seconds:
        return None
    return min(datetime.fromtimestamp(seconds, UTC), datetime_of(now_us))


async def check_figures(
    backend: Backend, table: Table, path: Path, rows: Iterable[ImportRow]
) -> None:
    """Raise AnswerNeeded if figures have no time, unless they are a program's first list."""
    if table.options.occurred_at is not None:
        return
    levels = await backend.run_blocking(partial(_undated_levels, rows))
    if levels and (table.dates.asks_for_time or await _have_moved(backend, levels)):
        raise asking(await backend.run_blocking(partial(_question, table, path)))


def _undated_levels(rows: Iterable[ImportRow]) -> list[LevelKey]:
    return [key_of(row) for row in rows if row.about.occurred is None]


async def _have_moved(backend: Backend, levels: Sequence[LevelKey]) -> bool:
    """Return whether anything but an undated list has last changed one of these levels."""
    locations = {each.name for each in await backend.query(query_builders.list_locations())}
    lists: set[tuple[Backend, int]] = set()
    for part in batched(levels, LIMITS.lines_per_command):
        unknown = await backend.query(query_builders.unknown(sorted({sku for sku, _ in part})))
        new = set(unknown.skus)
        known = [(sku, place) for sku, place in part if sku not in new and place in locations]
        for level in await backend.query(query_builders.level_rows(known)) if known else ():
            command = backend.cluster_of(level.sku), level.version
            if level.version and command not in lists:
                if not await _is_list(*command):
                    return True
                lists.add(command)
    return False


async def _is_list(cluster: Backend, seq: int) -> bool:
    """Return whether a command only overwrites levels, or undoes a command that does."""
    command = await read_command(cluster, seq)
    if command is None:
        return False
    for effect in command.effects:
        if not effect.lines or is_overwrite(effect.kind_name, effect.reason):
            continue
        if effect.changes_shortfall or is_listed_shortfall(effect):
            continue
        if not effect.reverses or not await _is_list(cluster, effect.reverses):
            return False
    return True


def _question(table: Table, path: Path) -> Question:
    spans = table.dates.spans
    answers = [answer(Message("take the figures as true now"), occurred_at=NOW)]
    saved_at = _saved_at(path, spans.now_us)
    if saved_at is not None and saved_at < datetime_of(spans.now_us - BELIEVED_US):
        label = Message(
            "take the figures as true when the file was saved, at {time}",
            time=spans.shown(time_us_of(saved_at)),
        )
        answers.append(answer(label, occurred_at=saved_at))
    for column in open_columns(table):
        spelling = WrittenTimes(cells_of(table, column)).spelling()
        if spelling.has_clock and not table.dates.reading:
            answers += answers_for(column.label, spelling.orders)
    text = Message(
        "the file does not say at what time its figures were true. Goods that have moved since "
        "then must stay booked, so choose an answer or give that time"
    )
    return Question(FIGURES_TIME, "", text, tuple(answers))


def typed_answer(question: Question, time: datetime) -> Answer:
    """Return the answer to a question about figures for a time that a person has typed."""
    label = Message("take the figures as true at {time}", time=f"{time:%Y-%m-%d %H:%M}")
    if question.subject:
        return answer(label, list_times={question.subject: time.isoformat()})
    return answer(label, occurred_at=time)
