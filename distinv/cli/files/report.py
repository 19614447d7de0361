"""The report of an import or a dry run, as lines and tables for people."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from distinv.cli.files.column_table import OTHER_USES
from distinv.cli.inventory.amounts import amount_of
from distinv.cli.output import Amount, print_table, say

if TYPE_CHECKING:
    from distinv.import_report import ImportReport
    from distinv.model import Item, Line

_ROWS_SHOWN = 20
_PREVIEW_ROWS = 5
"""Longer tables would push the columns off the screen while a person checks them."""
_NAMES_SHOWN = 5


def show_preview(preview: ImportReport, earlier: ImportReport | None) -> None:
    """Print the parts of a dry run that differ from the `earlier` one, which is on the screen."""
    from distinv.files.reading.saved.review import notes_without

    def has_changed(*fields: str) -> bool:
        return any(getattr(preview, name) != getattr(earlier, name, None) for name in fields)

    for note in notes_without(preview.doubts, preview):  # The dialog offers these as choices.
        if earlier is None or note not in earlier.notes:
            say(f"note: {note}")
    if has_changed("new_items", "new_locations"):
        _show_new_names(preview)
    if has_changed("statuses"):
        _show_statuses(preview)
    if has_changed("largest_changes"):
        _show_largest_changes(preview, _PREVIEW_ROWS)
    if has_changed("waiting_changes"):
        show_waiting(preview.waiting_changes, preview.scaled_items, _PREVIEW_ROWS)
    if has_changed("errors"):
        _show_errors(preview, _PREVIEW_ROWS)
    if has_changed("totals"):
        _show_totals(preview)
    say(summary_of(preview))


def _show_totals(preview: ImportReport) -> None:
    """Print the totals, by which a person can tell a wrongly read column."""
    rows = [
        (location, f"{total:f}", unit)
        for location, totals in preview.totals.items()
        for unit, total in totals.items()
    ]
    if rows:
        print_table(("location", "total units", "unit"), rows)


def show_details(report: ImportReport) -> None:
    """Print all but the summary. A dry run shows more, because it is there to be checked."""
    for note in report.notes:
        say(f"note: {note}")
    if report.dry_run:
        _show_mapped_columns(report)
    for heading, use in report.column_uses.items():
        if use in OTHER_USES:
            say(f"column {heading!r} {OTHER_USES[use]}")
    if report.unused_columns:
        say(f"unused columns: {some_names(report.unused_columns)}")
    # After an error, the import may have stopped before it created these.
    if report.dry_run or not report.errors:
        _show_new_names(report)
    # A misunderstood status is a likely cause of errors.
    if report.dry_run or report.errors:
        _show_statuses(report)
    if report.dry_run:
        _show_largest_changes(report)
    show_waiting(report.waiting_changes, report.scaled_items)
    _show_errors(report)


def _show_mapped_columns(report: ImportReport) -> None:
    mapped = [f"{heading} as {name}" for heading, name in report.columns.items() if heading != name]
    if mapped:
        say(f"columns: {', '.join(mapped)}")


def _show_new_names(report: ImportReport) -> None:
    if report.new_item_count:
        say(f"new items: {some_names(report.new_items, report.new_item_count)}")
    if report.new_locations:
        say(f"new locations: {some_names(report.new_locations)}")


def _show_statuses(report: ImportReport) -> None:
    if not report.statuses:
        return
    rows = [
        (status.status or "(empty)", status.lines, status.meaning or "unknown")
        for status in report.statuses[:_ROWS_SHOWN]
    ]
    print_table(("status", "lines", "meaning"), rows)
    if len(report.statuses) > len(rows):
        say(f"… and {len(report.statuses) - len(rows)} more")


def _show_largest_changes(report: ImportReport, limit: int | None = None) -> None:
    if not report.largest_changes:
        return
    rows = []
    for change in report.largest_changes[:limit]:
        item = report.scaled_items.get(change.sku)
        levels = in_unit(item, change.before), in_unit(item, change.after)
        rows.append((change.sku, change.location, *levels))
    changed = "1 level" if report.level_change_count == 1 else f"{report.level_change_count} levels"
    title = f"{changed} would change; the largest changes:"
    print_table(("sku", "location", "before", "after"), rows, title=title)


def in_unit(item: Item | None, quantity: int) -> Amount | int:
    return quantity if item is None else amount_of(item, quantity)


def show_waiting(
    changes: Sequence[Line], items: Mapping[str, Item], limit: int = _ROWS_SHOWN
) -> None:
    """Print the changes of the units that wait for their parcels."""
    if not changes:
        return
    rows = [
        (line.sku, line.location, in_unit(items.get(line.sku), line.quantity))
        for line in changes[:limit]
    ]
    print_table(("sku", "location", "change"), rows, title="units awaiting shipment:")
    if len(changes) > len(rows):
        say(f"… and {len(changes) - len(rows)} more")


def _show_errors(report: ImportReport, limit: int = _ROWS_SHOWN) -> None:
    if not report.errors:
        return
    # The answers follow the table, because options that a table has wrapped cannot be pasted.
    rows = [
        (error.line, error.code, error.question.text if error.question else error.message)
        for error in report.errors[:limit]
    ]
    print_table(("line", "code", "message"), rows)
    if report.refused > len(rows):
        say(f"… and {report.refused - len(rows)} more")


def some_names(names: Sequence[str], count: int | None = None) -> str:
    """List the first few names. Pass the full `count` if `names` is already cut short."""
    if count is None:
        count = len(names)
    first = ", ".join(names[:_NAMES_SHOWN])
    if count <= _NAMES_SHOWN:
        return first
    return f"{first} and {count - _NAMES_SHOWN} more"


def summary_of(report: ImportReport, *, restarts: bool = False, has_orders: bool = False) -> str:
    """Return the last line of a report: how many lines were applied, and what to do next.

    `restarts` means that another run would start from the first line again, instead of skipping
    the applied lines.
    """
    if report.dry_run:
        return _dry_run_counts(report)
    counts = _counts(report)
    if report.refused:
        return counts + _advice_after_rejection(report, restarts=restarts, has_orders=has_orders)
    if report.replayed and not report.applied:
        option = "--reference-prefix" if has_orders else "--import-id"
        return f"{counts}. To apply them again, use a different {option}"
    return counts


def _dry_run_counts(report: ImportReport) -> str:
    parts = [f"{report.lines} lines"]
    if report.without_effect:
        parts.append(f"{report.without_effect} without effect")
    if report.replayed:
        parts.append(f"{report.replayed} already applied")
    parts.append(f"{report.refused} would be rejected")
    return ", ".join(parts)


def _counts(report: ImportReport) -> str:
    parts = [f"{report.lines} lines", f"{report.applied} applied"]
    if report.without_effect:
        parts.append(f"{report.without_effect} without effect")
    if report.replayed:
        parts.append(f"{report.replayed} already applied by an earlier run")
    if report.refused:
        parts.append(f"{report.refused} rejected")
    return ", ".join(parts)


def _advice_after_rejection(report: ImportReport, *, restarts: bool, has_orders: bool) -> str:
    """Return how to import the remaining lines without booking any line twice.

    The text continues the sentence with the counts, so it starts with punctuation.
    """
    booked = report.applied + report.replayed
    # A corrected file counts as a new import, and would repeat the lines already booked. Orders
    # are compared with the ledger, so a changed file cannot book them twice.
    may_change_file = has_orders or not booked
    if may_change_file and any(question.answers for question in report.questions):
        return ". Correct the file, or add an answer from above to the command"
    reached_end = report.lines == booked + report.refused + report.without_effect
    if reached_end:
        if booked:
            return ". Import the rejected lines from a separate file"
        return ". Correct the file, and import it again"
    if may_change_file:
        return "; the import stopped. Correct the file, or use --skip-errors"
    if restarts:
        return (
            "; the import stopped. Correct the file and import it again; the import will restart "
            "from the first line"
        )
    return "; the import stopped. To resume it, import the unchanged file with --skip-errors"
