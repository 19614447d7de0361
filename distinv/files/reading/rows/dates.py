"""The facts and answers about the times of a file's rows."""

from collections.abc import Sequence

from attrs import define, field

from distinv.files.reading.rows.date_readings import ColumnKey, Reading
from distinv.files.reading.rows.spans import Spans


@define(kw_only=True)
class Dates:
    """The spans of one table's rows, and the columns of dates from which they come."""

    has_dated_parts: bool = False
    """Whether rows of one item with different times are parts of one stocktake line."""
    spans: Spans = field(factory=Spans)
    reading: Reading | None = None
    """How the first pass has dated the rows, if a column does."""
    time_samples: dict[int | str, list[str]] | None = None
    """The first filled cells of each column. Finding them can take a pass over the file."""
    time_cells: dict[ColumnKey, tuple[Sequence[int], Sequence[str]]] = field(factory=dict)
    """In a file of orders, the line numbers and cells of the columns of dates read so far."""
    readings: dict[ColumnKey, list[Reading]] = field(factory=dict)
    """The plausible readings of the columns of dates read so far."""
    asks_for_time: bool = False
    """Whether a person is present, so that even a first stock list is asked for its time."""
    names_zone: bool = False
    """Whether the report says in which time zone the file's times are read."""
    has_dated_rows: bool = False
    """Whether the first pass has found a row with a time. Otherwise, no check needs to look."""
