"""The stock report: a form for the period, and its download."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Literal

from starlette.responses import Response

from distinv._util.times import UnknownZone, check_local_zone
from distinv._util.zones import local_zone_name
from distinv.api.backend import backend_of
from distinv.api.periods import period_of
from distinv.errors import DistinvError
from distinv.files.export.report import StockReport
from distinv.model import Item, Period
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.listing import FilteredRows, Row, cooperatively
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.page.stock.history import chosen_days


def routes() -> list[PageRoute]:
    return [_form_route()]


def _form_route() -> PageRoute:
    return PageRoute("GET", "/ui/report", _form, "history")


async def _form(visit: Visit) -> Response:
    try:
        check_local_zone()
    except UnknownZone as error:
        visit.fail(error)
    return visit.render("stock/report", 200, time_zone=local_zone_name())


def show_problem(visit: Visit, error: DistinvError | FormError) -> Response:
    """Answer a download that has failed with the form, which keeps what was entered."""
    visit.route = _form_route()  # Otherwise, each live update would request the download again.
    visit.fail(error)
    return visit.render("stock/report", time_zone=local_zone_name())


async def table(visit: Visit) -> FilteredRows:
    _ = visit.language
    since, until = chosen_days(visit)
    dated_by = _dated_by(visit)
    location = visit.query.get("location", "")
    by_location = visit.query.get("by") == "location" or bool(location)
    report = StockReport(since, until, by_location=by_location, by_event=dated_by == "event")
    await report.read(backend_of(visit.client))
    if next(_rows(report, location), None) is None:
        raise FormError(_why_empty(visit, location))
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
        "shortfall": _("Sold, but not in the books (change)"),
        "closing": _("Closing stock"),
        "closing_shortfall": _("Sold, but not in the books (closing)"),
        "unknown_entries": _("Entries with an archived original"),
    }
    headings = [labels[column] for column in report.headings()]
    period = await period_of(backend_of(visit.client), since, until, dated_by)
    return FilteredRows("report", headings, cooperatively(_rows(report, location)), period)


def _why_empty(visit: Visit, location: str) -> str:
    _ = visit.language
    if location:
        cause = _(
            "The report is empty: {name} had no stock or movement in this period.", name=location
        )
    else:
        cause = _("The report is empty: there was no stock or movement in this period.")
    if _dated_by(visit) == "event":
        return cause
    advice = _("To include movements that were entered later, choose “By the day it happened”.")
    return f"{cause} {advice}"


def _dated_by(visit: Visit) -> Literal["booking", "event"]:
    _ = visit.language
    match visit.query.get("dated_by", "booking"):
        case "booking":
            return "booking"
        case "event":
            return "event"
    raise FormError(_("Choose the day on which a movement counts."))


def file_name(period: Period) -> str:
    """Return a name that states the period, for which the columns have no room."""
    first_day = period.since.date() if period.since else "start"
    last_day = (period.until or datetime.now()).date()
    zone = re.sub(r"[^A-Za-z0-9+]+", "-", period.time_zone)
    return f"report-{first_day}-to-{last_day}-{zone}-by-{period.dated_by}-date.csv"


def _rows(report: StockReport, location: str) -> Iterator[Row]:
    headings = report.headings()
    for row in report.rows():
        if location and row.labels[headings.index("location")] != location:
            continue
        cells = [Item("", scale=figure.scale).from_units(figure.quantity) for figure in row.figures]
        yield *row.labels, *cells
