"""Change each ignored column of a file, and compare what the versions book."""

import csv
import io
import re
from datetime import date, timedelta

from distinv import AnswerNeeded
from support.files.text_imports import TextImporter

_DAY = re.compile(r"\d{4}-\d\d-\d\d")


def _earlier(cell: str) -> str:
    """Return another value of the same form: an earlier day, or other digits."""
    if found := _DAY.match(cell):
        return f"{date.fromisoformat(found[0]) - timedelta(days=2)}{cell[found.end() :]}"
    return cell.translate(str.maketrans("0123456789", "1012345678"))


_OPPOSITES = {"true": "false", "false": "true", "yes": "no", "no": "yes", "1": "0", "0": "1"}
CHANGES = {
    "emptied": lambda cells: [""] * len(cells),
    "other text": lambda cells: [f"Zorp {chr(97 + n % 26)}" for n in range(len(cells))],
    "other values": lambda cells: [
        _OPPOSITES.get(cell.lower()) or _earlier(cell) for cell in cells
    ],
    "shifted": lambda cells: cells[1:] + cells[:1],
}


def bookings_of(shop):
    """Return the state of a shop, without the ids and times that differ between two imports."""
    ledger = []
    for entry in shop.iter_ledger():
        is_dated = entry.occurred_at and entry.at - entry.occurred_at > timedelta(hours=1)
        reference = re.sub(r"[0-9a-f]{12,}", "", entry.reference or "")
        time = entry.occurred_at if is_dated else None
        ledger.append((entry.kind, entry.sku, entry.location, entry.delta, reference, time))
    return {
        "ledger": ledger,
        "levels": [(at.sku, at.location, at.on_hand, at.available) for at in shop.iter_levels()],
        "items": list(shop.iter_items()),
        "reorder points": list(shop.iter_reorder_points()),
        "locations": [(each.name, each.sellable) for each in shop.list_locations()],
        "incoming": [
            (each.reference, each.location, each.lines, each.supplier, each.due)
            for each in shop.list_incoming()
        ],
    }


def changed_bookings(open_shop, folder, text, kind, **options):
    """Return each ignored column and change after which a file books something else unasked."""

    def run(text):
        with open_shop() as shop:
            report = TextImporter(shop, folder / "file.csv").run(text, kind, **options)
            return report, bookings_of(shop)

    report, expected = run(text)
    assert report.applied, report.errors
    separator = report.layout.separator or ","
    rows = list(csv.reader(io.StringIO(text, newline=""), delimiter=separator))
    start = report.layout.heading_row
    headings = [heading.strip() for heading in rows[start - 1]]
    differences = []
    for heading in report.unused_columns:
        position = headings.index(heading)
        for name, change in CHANGES.items():
            changed = _with_column(rows, start, position, change)
            if changed == rows:
                continue
            written = io.StringIO()
            csv.writer(written, delimiter=separator).writerows(changed)
            try:
                other, booked = run(written.getvalue())
            except AnswerNeeded:
                continue
            if booked != expected and not other.questions:
                differences.append((heading, name))
    return differences


def _with_column(rows, start, position, change):
    changed = [list(row) for row in rows]
    body = [row for row in changed[start:] if position < len(row)]
    for row, cell in zip(body, change([row[position] for row in body]), strict=True):
        row[position] = cell
    return changed
