"""Find the columns of a file that hold times, by their cells and whatever their headings."""

from array import array
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

from distinv.files.formats.cells import CellRow
from distinv.files.formats.date_spellings import is_clock, is_time, tidied
from distinv.files.reading.rows.columns import positions_of
from distinv.files.reading.rows.date_readings import TimeColumn, cell_at
from distinv.files.reading.rows.table import Table
from distinv.files.words import words_for

TITLE = "(title)"
"""The label of a date above the headings, which counts as a column with one value."""
_SAMPLE_CELLS = 10
_SAMPLE_ROWS = 200
"""The first rows decide which columns hold times. Only empty columns are read further."""
_TITLE_WORDS = 30
_TIME_WORDS = 5
"""The length of a time such as "March 2, 2026 8:00 AM"."""


def cells_of(table: Table, column: TimeColumn) -> Iterator[tuple[int, str]]:
    """Iterate over the number and the written time of every line."""
    if table.kind != "orders":
        return ((row.line, column.cell_in(row)) for row in table.source_rows())
    # The dates of orders are needed several times, and each pass parses the whole file.
    if column.key not in table.dates.time_cells:
        _keep_cells(table, [column, *_shipping_columns(table)])
    lines, cells = table.dates.time_cells[column.key]
    return zip(lines, cells, strict=True)


def note_use(table: Table, column: TimeColumn) -> None:
    """Record for the report that bookings depend on a column of dates, and on its times of day."""
    if not column.title_time:
        table.other_uses[column.label] = "time"
    if (place := column.clock_place) is not None:
        table.other_uses[table.columns.label(place) if isinstance(place, int) else place] = "time"


def names_departure(heading: str) -> bool:
    return words_for("time_of_departure").matches(heading.partition("(")[0])


def _shipping_columns(table: Table) -> list[TimeColumn]:
    """Return the columns of shipping dates that the layout names, even empty ones."""
    labels = list(filter(names_departure, table.layout.columns))
    if not labels:
        return []
    return [column for column in time_columns(table, labels) if column.label in labels]


def _keep_cells(table: Table, columns: Iterable[TimeColumn]) -> None:
    """Read the columns that the table has not kept yet, in one pass over the file."""
    missing = {column.key: column for column in columns if column.key not in table.dates.time_cells}
    kept: list[tuple[TimeColumn, list[str]]] = [(column, []) for column in missing.values()]
    lines = array("q")
    for row in table.source_rows():
        lines.append(row.line)
        for column, texts in kept:
            cell = column.cell_in(row)
            # Equal neighbors share one string.
            texts.append(texts[-1] if texts and texts[-1] == cell else cell)
    for column, texts in kept:
        table.dates.time_cells[column.key] = lines, texts


def time_columns(table: Table, chosen: Collection[str] = ()) -> list[TimeColumn]:
    """Return the columns of dates. If there are none, return those with times of day.

    The `chosen` headings are dates whatever their cells say, so that bad cells get reported.
    """
    if table.dates.time_samples is None or table.is_json:  # JSON keys appear as the rows are read.
        table.dates.time_samples = _samples(table)
    samples = table.dates.time_samples
    places = list(samples)
    labels = list(map(str, places)) if table.is_json else table.labels(table.headings)
    cells = list(samples.values())
    days = {index for index, texts in enumerate(cells) if _are_mostly(is_time, texts)}
    days.update(positions_of(chosen, labels[: len(places)]).values())
    clocks = [index for index, texts in enumerate(cells) if _are_mostly(is_clock, texts)]
    if not days:
        return [TimeColumn(labels[index], None, places[index]) for index in clocks]
    columns = []
    for index in sorted(days):
        # With several dates, a time of day belongs only to the one right before it.
        partner = clocks[0] if clocks and len(days) == 1 else index + 1
        clock_place = None
        if partner in clocks and _are_mostly(_is_bare_day, cells[index]):
            clock_place = places[partner]
        columns.append(TimeColumn(labels[index], places[index], clock_place))
    return columns


def title_column(table: Table) -> TimeColumn | None:
    """Return the date above the headings, as in "Stocktake of 2 March 2026 08:00".

    Several dates give None, because they may be the ends of a period.
    """
    columns = []
    for row in table.above:
        words = " ".join(map(str, row.cells)).split()[:_TITLE_WORDS]
        while text := _take_time(words):
            columns.append(TimeColumn(TITLE, 0, None, text, " ".join(words).strip(" :")))
    return columns[0] if len(columns) == 1 else None


def _take_time(words: list[str]) -> str:
    """Remove the first date from a list of words, and return it. Return "" if there is none."""
    for start in range(len(words)):
        for length in range(_TIME_WORDS, 0, -1):  # The longest match includes the time of day.
            text = " ".join(words[start : start + length]).strip("(),")
            # A date may begin with a weekday, which any short word would pass for.
            is_padded = is_time(text.partition(" ")[2])
            if is_time(text) and not is_padded:
                del words[start : start + length]
                return text
    return ""


def _samples(table: Table) -> dict[int | str, list[str]]:
    """Return the first filled cells of each column, by position or JSON key.

    A few cells show whether a column holds dates, and testing all would slow every import.
    """
    samples: dict[int | str, list[str]] = defaultdict(list)
    rows = table.source_rows()
    for row in islice(rows, _SAMPLE_ROWS):
        for place in row.cells if table.is_json else range(len(table.headings)):
            texts = samples[place]
            if len(texts) < _SAMPLE_CELLS and (text := tidied(cell_at(row, place))):
                texts.append(text)
    if table.is_json:  # The first objects may lack a key altogether.
        named: list[int | str] = [*samples, *table.unused, *table.times]
    else:
        named = [place for place, heading in enumerate(table.headings) if heading.strip()]
    return samples | _later_samples(rows, [place for place in named if not samples.get(place)])


def _later_samples(rows: Iterator[CellRow], places: list[int | str]) -> dict[int | str, list[str]]:
    """Return the first filled cells of those of the columns that have any in the remaining rows.

    A column such as `Shipped at` may be empty for hundreds of lines, and must still be noticed.
    """
    samples: dict[int | str, list[str]] = defaultdict(list)
    lacking = list(dict.fromkeys(places))
    for row in rows:
        if not lacking:
            break
        for place in lacking.copy():
            cell = cell_at(row, place)
            if cell and (text := tidied(cell)):
                samples[place].append(text)
                if len(samples[place]) == _SAMPLE_CELLS:
                    lacking.remove(place)
    return samples


def _are_mostly(test: Callable[[str], bool], texts: list[str]) -> bool:
    """Return whether at least half of the cells pass. A sheet may have typos or a footer."""
    return bool(texts) and 2 * sum(map(test, texts)) >= len(texts)


def _is_bare_day(text: str) -> bool:
    """Return whether a date lacks a time of day, which shows in that one can be appended."""
    return is_time(f"{text} 00:00")
