"""Seeded import jobs of several nights, whose files drift as those of real systems do.

A job first decides what happens to the goods, and then writes that down. The right stock is
therefore known without the importer.
"""

import csv
import io
import json
from copy import deepcopy
from random import Random

from attrs import frozen

SKUS = ("MUG", "CUP", "PLATE", "BOWL")
OPENING = {location: dict.fromkeys(SKUS, 50_000) for location in ("main", "north", "south")}
NIGHTS = 4

_STYLES = ("plain", "options", "remember", "remember", "remember always", "preview", "layout")
_DRIFTS = (
    "new column",
    "lost column",
    "order",
    "separator",
    "renamed quantity",
    "new words",
    "dates",
    "thousands",
    "locale",
    "new locations",
    "two kinds",
    "title",
    "encoding",
)
_FORMS = ("csv",) * 8 + ("json", "json", "sheet per day", "sheet per branch", "chosen sheet")
_UNKNOWN_HEADINGS = {"sku": "Teil", "amount": "Zahl"}


@frozen
class Night:
    file_name: str
    content: bytes
    arguments: list[str]
    stock: dict[str, dict[str, int]]
    """The right stock after this night, by location and SKU."""


class Job:
    def __init__(self, seed: int) -> None:
        self._random = random = Random(seed)
        self.seed = seed
        self.style = random.choice(_STYLES)
        self.kind = random.choice(("receive", "adjust", "set", "orders"))
        self.form = random.choice(_FORMS)
        self.drifts = random.sample(_DRIFTS, random.randint(1, 3))
        self._has_words = random.random() < 0.7
        self._has_locations = random.random() < 0.3
        self._has_packs = random.random() < 0.1
        self._states_decimal = random.random() < 0.3
        self._mapped = random.choice((["sku"], ["sku"], ["sku", "amount"]))
        if self.style == "plain" or (self.style == "preview" and random.random() < 0.5):
            self._mapped = []
        self._headings = {
            "sku": random.choice(("sku", "Item code", "Artikelnummer")),
            "amount": random.choice(("Qty", "Menge", "quantity")),
            "reference": random.choice(("Order", "Invoice", "Receipt")),
            "location": random.choice(("location", "Warehouse")),
            "new": random.choice(("Price", "Supplier", "Colour", "Note")),
        }
        for field in self._mapped:
            self._headings[field] = _UNKNOWN_HEADINGS[field]
        self._stock = deepcopy(OPENING)
        self._last_orders: list[dict[str, object]] = []
        self.nights = [self._night(number) for number in range(NIGHTS)]

    def __str__(self) -> str:
        return f"job {self.seed}: {self.style}, {self.kind}, {self.form}, {self.drifts}"

    def _night(self, number: int) -> Night:
        # The first file is the ordinary one. Later, each drift comes and goes.
        drifts = [drift for drift in self.drifts if number and self._random.random() < 0.7]
        kind = self.kind
        if "two kinds" in drifts and kind != "orders":
            kind = "adjust" if kind == "receive" else "receive"
        branch = "main"
        if self.form in ("sheet per branch", "chosen sheet"):
            branch = ("north", "south")[number % 2]
        is_preview = number == 0 and self.style in ("preview", "layout")
        skus = self._random.sample(SKUS, self._random.randint(2, 4))
        lines = [self._line(sku, kind, number, branch, drifts) for sku in skus]
        if is_preview:
            self._stock = deepcopy(OPENING)
        elif kind == "orders" and branch == "main":  # Exports of orders overlap.
            repeated = [line for line in self._last_orders if line.keys() == lines[0].keys()]
            self._last_orders = lines
            lines = repeated + lines
        rows = self._rows(lines, number, drifts)
        name, content = self._file(rows, number, branch, drifts)
        arguments = [name, "--kind", kind, *self._options(number, kind)]
        if is_preview:
            arguments.append("--dry-run")
        if self.form == "chosen sheet":
            arguments += ["--sheet", branch]
        return Night(name, content, arguments, deepcopy(self._stock))

    def _line(self, sku, kind, night, location, drifts) -> dict[str, object]:
        """Move the goods of one line, and return its fields."""
        random = self._random
        units = random.randint(2, 90)
        if "thousands" in drifts:
            units = 1000 * random.randint(1, 3)
        line = {"sku": sku, "amount": units}
        if location == "main" and (self._has_locations or "new locations" in drifts):
            location = random.choice([*OPENING]) if night else "main"
            line["location"] = location
        if self._has_packs:
            line["Pack size"] = random.choice((1, 2)) if night else 1
            if kind != "set":  # A stock list counts units, and only describes the packs.
                units *= line["Pack size"]
        if kind == "set":
            self._stock[location][sku] = units
            return line
        sign = -1 if kind == "orders" else 1
        if kind == "orders":
            line["reference"] = f"A{night}{random.randint(1000, 9999)}"
            line["Date"] = 13 + night
        if self._has_words:
            heading, signs = self._words(kind, is_varied="new words" in drifts)
            line[heading] = random.choice([*signs])
            sign = signs[line[heading]]
        self._stock[location][sku] += sign * units
        return line

    def _words(self, kind, *, is_varied) -> tuple[str, dict[str, int]]:
        """Return the heading of the column of words, and the sign that each word gives a line."""
        if kind == "orders":
            varied = {"shipped": -1, "versendet": -1, "delivered": -1, "storniert": 0}
            return "Status", varied if is_varied else {"paid": -1}
        if kind == "receive":
            return "Status", {"delivered": 1, "complete": 1} if is_varied else {"received": 1}
        # Half of the jobs begin with files that hide the meaning of the column.
        has_both = is_varied or self.seed % 2
        return "Type", {"IN": 1, "OUT": -1} if has_both else {"IN": 1}

    def _rows(self, lines, night, drifts) -> list[list[object]]:
        """Return the headings, and the cells of each line."""
        headings = dict(self._headings)
        if "renamed quantity" in drifts and "amount" not in self._mapped:
            headings["amount"] = "Anzahl"
        records = [self._cells(line, night, drifts) for line in lines]
        fields = [*records[0]]
        if "order" in drifts:
            self._random.shuffle(fields)
        rows = [[headings.get(field, field) for field in fields]]
        for record in records:
            rows.append([record[field] for field in fields])
        return rows

    def _cells(self, line, night, drifts) -> dict[str, object]:
        cells = dict(line)
        if "lost column" not in drifts:
            cells["Description"] = f"Größe {line['sku'].lower()}"
        if "new column" in drifts:
            cells["new"] = 4 if self._headings["new"] == "Price" else "blue"
        if "Date" in line:
            spelling = "{}.03.2026" if "dates" in drifts else "2026-03-{}"
            cells["Date"] = spelling.format(line["Date"])
        if self.form == "csv" and {"thousands", "locale"} & {*self.drifts}:
            # Only numbers with decimals reveal the decimal mark.
            has_decimals = night == 0 or "locale" in drifts
            cells["amount"] = format(line["amount"], ",.2f" if has_decimals else ",")
            if "locale" not in drifts:
                cells["amount"] = cells["amount"].translate(str.maketrans(",.", ".,"))
        return cells

    def _file(self, rows, night, branch, drifts) -> tuple[str, bytes]:
        if self.form == "json":
            objects = [dict(zip(rows[0], row, strict=True)) for row in rows[1:]]
            return "night.json", json.dumps(objects).encode()
        if "title" in drifts:
            rows = [[f"Report of day {night}"], *rows]
        if self.form == "csv":
            text = io.StringIO()
            csv.writer(text, delimiter="\t" if "separator" in drifts else ";").writerows(rows)
            encoding = "cp1252" if "encoding" in drifts else "utf-8"
            return "night.csv", text.getvalue().encode(encoding)
        sheets = {
            "sheet per day": [f"Day {night + 1}"],
            "sheet per branch": [branch],
            "chosen sheet": ["north", "south"],
        }
        return "night.xlsx", _workbook(sheets[self.form], rows)

    def _options(self, night, kind) -> list[str]:
        if self.style == "plain":
            return []
        roles = {"sku": "sku", "amount": "on_hand" if kind == "set" else "quantity"}
        answers = []
        for field in self._mapped:
            answers += ["--map", f"{self._headings[field]}={roles[field]}"]
        if self._states_decimal:
            answers += ["--decimal", ","]
        if self.style == "options":
            return answers
        if night == 0 or self.style == "remember always":
            return [*answers, "--remember", "acme"]
        if self.style == "layout":
            return ["--layout", f"distinv/layouts/acme.{kind}.toml"]
        return ["--remember", "acme"]


def _workbook(sheet_names, rows) -> bytes:
    from xlsxwriter import Workbook

    content = io.BytesIO()
    with Workbook(content) as workbook:
        for name in sheet_names:
            sheet = workbook.add_worksheet(name)
            for number, row in enumerate(rows):
                sheet.write_row(number, 0, row)
    return content.getvalue()
