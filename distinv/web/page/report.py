"""The stock report: a form for the period, and its download."""

from __future__ import annotations

from collections.abc import Iterator

from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.files.export.report import StockReport
from distinv.model import Item
from distinv.web.page.history import chosen_days
from distinv.web.page.listing import Row, Table, cooperatively
from distinv.web.page.visit import PageRoute, Visit


def routes() -> list[PageRoute]:
    return [PageRoute("GET", "/ui/report", _form, "history")]


async def _form(visit: Visit) -> Response:
    return visit.render("report")


async def table(visit: Visit) -> Table:
    _ = visit.language
    since, until = chosen_days(visit)
    report = StockReport(since, until, by_location=visit.query.get("by") == "location")
    await report.read(backend_of(visit.client))
    labels = {
        "sku": _("SKU"),
        "name": _("Name"),
        "location": _("Location"),
        "unit": _("Unit"),
        "opening": _("Opening stock"),
        "received": _("Received"),
        "sold": _("Sold"),
        "returned": _("Returned"),
        "transferred": _("Transferred"),
        "adjusted": _("Adjusted"),
        "count_difference": _("Count difference"),
        "unknown": _("Undone, original archived"),
        "closing": _("Closing stock"),
        "unknown_entries": _("Entries with an archived original"),
    }
    headings = [labels[column] for column in report.headings()]
    return Table("report", headings, cooperatively(_rows(report)))


def _rows(report: StockReport) -> Iterator[Row]:
    for row in report.rows():
        cells = [Item("", scale=scale).from_units(quantity) for quantity, scale in row.figures]
        yield *row.labels, *cells
