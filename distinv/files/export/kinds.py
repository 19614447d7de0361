"""Choose the kind of an export, and check that the options belong to it."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import datetime
from typing import Any, Literal

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.api.past_arguments import moment_of
from distinv.api.periods import period_of
from distinv.errors import InvalidRequest
from distinv.files.export.export_file import ExportFile
from distinv.files.export.exporting import ConsistentExport
from distinv.files.export.report import StockReport
from distinv.files.formats.export_columns import COLUMNS
from distinv.model import ExportReport


async def export(
    backend: Backend,
    file: ExportFile,
    what: str,
    *,
    at: int | datetime | None,
    since: int | datetime | None,
    until: int | datetime | None,
    by_location: bool,
    dated_by: Literal["booking", "event"],
) -> ExportReport:
    """Run an export. See `AsyncInventory.export`."""
    _check_dated_by(dated_by, what, (since, until))
    if what == "report":
        if at is not None:
            raise InvalidRequest(Message("a report takes 'since' and 'until' instead of 'at'"))
        report = StockReport(since, until, by_location=by_location, by_event=dated_by == "event")
        if backend.is_partitioned and report.names_seq:
            raise InvalidRequest(
                Message("each partition has its own seqs, so 'since' and 'until' must be times")
            )
        file.period = await period_of(backend, since, until, dated_by)
        return await backend.export(lambda: _ReportExport(file, report))
    if what not in COLUMNS:
        raise InvalidRequest(
            Message(
                "the argument 'what' must be report, levels or items, not {what!r:.60}", what=what
            )
        )
    if since is not None or until is not None or by_location:
        raise InvalidRequest(
            Message("only a report has a period or rows by location; set 'what' to report")
        )
    if at is not None:
        moment_of("at", at)  # This rejects an invalid value.
        file.period = await period_of(backend, None, at)
    if at is None or isinstance(at, datetime):
        return await backend.export(lambda: ConsistentExport(file, what, at))
    # A seq belongs to one cluster, so partitions must reject it rather than each read their own.
    with closing(ConsistentExport(file, what, at)) as snapshot:
        seq = await snapshot.read(backend)
        return await backend.run_blocking(lambda: snapshot.write(seq))


def _check_dated_by(dated_by: str, what: str, ends: Sequence[int | datetime | None]) -> None:
    if dated_by == "booking":
        return
    if dated_by != "event":
        raise InvalidRequest(
            Message("'dated_by' must be booking or event, not {value!r:.60}", value=dated_by)
        )
    if what != "report":
        raise InvalidRequest(Message("only a report can be dated by event; set 'what' to report"))
    for end in ends:
        if end is not None and not isinstance(end, datetime):
            raise InvalidRequest(
                Message(
                    "a report by event date needs dates or times as 'since' and 'until', not "
                    "{value!r:.60}; a seq gives only the order of booking",
                    value=end,
                )
            )


@frozen
class _ReportExport:
    """A stock report in the form of an `Export`."""

    _file: ExportFile
    _report: StockReport

    async def read(self, backend: Backend) -> int:
        return await self._report.read(backend)

    def exclude(self, sku: str) -> None:
        """The item that describes the partitions has no stock, and therefore no row."""

    def close(self) -> None:
        """A report holds nothing but memory."""

    def write(self, seq: int) -> ExportReport:
        written = self._file.write("report", self._rows(), seq)
        return evolve(written, warnings=written.warnings + self._report.warnings())

    def _rows(self) -> Iterator[Sequence[Any]]:
        yield self._report.headings()
        for row in self._report.rows():
            cells = [self._file.in_units(figure.quantity, figure.scale) for figure in row.figures]
            yield *row.labels, *cells
