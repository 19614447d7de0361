"""Convert a retailer's invoice lines to inventory commands.

The input is in the format of the UCI "Online Retail" data set (Chen, D. (2015), UCI Machine
Learning Repository, CC BY 4.0): a CSV file, optionally gzipped, with one row per invoice line and
the columns `InvoiceNo, StockCode, Description, Quantity, InvoiceDate, UnitPrice, CustomerID,
Country`. `generate` creates a small file in this format from a seed.

Each invoice becomes one movement:

- Lines for services (postage, fees, vouchers, …) are dropped, as are invoices with no other lines.
  Invoices numbered `A…` (bad debts) are skipped.
- An invoice numbered `C…` is a return, and becomes a `receive` with the reason `returned`. The
  data does not say which sale a return belongs to, so `reverse` cannot be used.
- An invoice with no prices and no customer becomes an `adjust` with signed quantities. A negative
  quantity is a write-off.
- Any other invoice becomes a `purchase`.

The SKU is the stock code in upper case, lines with the same SKU are summed, and the reference is
the invoice number.
"""

import csv
import gzip
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from random import Random
from typing import IO, Any, Literal, TypeAlias

from attrs import field, frozen

COLUMNS = (
    "InvoiceNo",
    "StockCode",
    "Description",
    "Quantity",
    "InvoiceDate",
    "UnitPrice",
    "CustomerID",
    "Country",
)

SERVICES = frozenset(
    ["POST", "DOT", "M", "C2", "D", "S", "B", "PADS", "BANK CHARGES", "AMAZONFEE", "CRUK"]
)


@frozen
class InvoiceLine:
    invoice: str
    code: str
    """The stock code, in upper case."""
    description: str
    quantity: int
    free: bool
    customer: str

    @property
    def is_service(self) -> bool:
        return self.code in SERVICES or self.code.startswith("GIFT_")


MovementKind: TypeAlias = Literal["purchase", "receive", "adjust", "reserve", "fulfill", "release"]


@frozen
class Movement:
    """One command, sent by calling the client method named `kind` with `lines` and `options`.

    `fulfill` and `release` take a reservation instead; `lines` then holds the reservation's lines.
    """

    kind: MovementKind
    reference: str
    lines: dict[str, int]
    """Quantities by SKU. Only `adjust` allows negative quantities."""
    options: dict[str, Any] = field(factory=dict)
    """Keyword arguments for the call: `reference`, and `reason` if it is not the default."""

    def effect(self) -> dict[str, int]:
        """Return the change in units on hand, by SKU."""
        return self._times(_ON_HAND.get(self.kind, 0))

    def reserved_change(self) -> dict[str, int]:
        """Return the change in reserved units, by SKU."""
        return self._times(_RESERVED.get(self.kind, 0))

    def outflow(self) -> dict[str, int]:
        """Return the units removed from stock, by SKU."""
        return {sku: -delta for sku, delta in self.effect().items() if delta < 0}

    def _times(self, sign: int) -> dict[str, int]:
        return {sku: sign * quantity for sku, quantity in self.lines.items() if sign}


_ON_HAND = {"purchase": -1, "receive": 1, "adjust": 1, "fulfill": -1}
_RESERVED = {"reserve": 1, "fulfill": -1, "release": -1}


def read_lines(path: str | os.PathLike[str]) -> Iterator[InvoiceLine]:
    """Yield the invoice lines of a CSV file, decompressing it if its name ends in `.gz`."""
    with _open_text(Path(path)) as text:
        for row in csv.DictReader(text):
            yield InvoiceLine(
                invoice=row["InvoiceNo"].strip(),
                code=row["StockCode"].strip().upper(),
                description=row["Description"].strip(),
                quantity=int(row["Quantity"]),
                free=float(row["UnitPrice"]) == 0,
                customer=row["CustomerID"].strip(),
            )


def _open_text(path: Path) -> IO[str]:
    if path.suffix == ".gz":
        return gzip.open(path, "rt", encoding="utf-8-sig", newline="")
    return path.open(encoding="utf-8-sig", newline="")


def invoices(lines: Iterable[InvoiceLine]) -> dict[str, list[InvoiceLine]]:
    """Group lines by invoice, in order of first appearance."""
    grouped: dict[str, list[InvoiceLine]] = {}
    for line in lines:
        grouped.setdefault(line.invoice, []).append(line)
    return grouped


def movement(lines: list[InvoiceLine]) -> Movement | None:
    """Return the movement for one invoice, or None if the invoice does not affect stock."""
    reference = lines[0].invoice
    sums: dict[str, int] = {}
    for line in lines:
        if not line.is_service:
            sums[line.code] = sums.get(line.code, 0) + line.quantity
    sums = {sku: quantity for sku, quantity in sums.items() if quantity}
    if not sums or reference.startswith("A"):
        return None
    options = {"reference": reference}
    if reference.startswith("C"):
        taken_back = {sku: abs(quantity) for sku, quantity in sums.items()}
        return Movement("receive", reference, taken_back, {**options, "reason": "returned"})
    if all(line.free and not line.customer for line in lines):
        return Movement("adjust", reference, sums, options)
    return Movement("purchase", reference, sums, options)


def movements(lines: Iterable[InvoiceLine]) -> list[Movement]:
    """Return one movement for each invoice that affects stock, in file order."""
    found = (movement(group) for group in invoices(lines).values())
    return [item for item in found if item is not None]


def names(lines: Iterable[InvoiceLine]) -> dict[str, str]:
    """Return a name for each stocked SKU, taken from its last non-empty description."""
    known: dict[str, str] = {}
    for line in lines:
        if not line.is_service:
            known[line.code] = line.description or known.get(line.code, "")
    return known


def opening_stock(todo: Iterable[Movement]) -> dict[str, int]:
    """Return each SKU's total outflow, which is enough stock for the movements in any order."""
    stock: dict[str, int] = {}
    for item in todo:
        for sku, quantity in item.outflow().items():
            stock[sku] = stock.get(sku, 0) + quantity
    return stock


# --- Sample data ------------------------------------------------------------------------------

_WORDS = ("HEART", "LANTERN", "CAFÉ", "TEA", "HOLDER", "UNION JACK", "PAPER", "CAKE", "BÜRO", "SET")


def generate(
    path: str | os.PathLike[str], *, seed: int = 0, invoice_count: int = 200, sku_count: int = 60
) -> None:
    """Write a sample CSV file with the quirks of the real data set, determined by `seed`."""
    random = Random(seed)
    codes = [_code(random, number) for number in range(sku_count)]
    with Path(path).open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(COLUMNS)
        for number in range(invoice_count):
            writer.writerows(_invoice(random, 536_365 + number, codes))


def _code(random: Random, number: int) -> str:
    """Return a stock code. Every sixth code shares its digits with the previous code."""
    base = 20_000 + 7 * (number - (number % 6 == 5))
    return f"{base}{random.choice('AB') if number % 6 in (4, 5) else ''}"


def _invoice(random: Random, number: int, codes: list[str]) -> list[tuple[object, ...]]:
    kind = random.choices(("sale", "return", "stocktake", "debt"), (80, 12, 7, 1))[0]
    invoice = {"return": f"C{number}", "debt": f"A{number}"}.get(kind, str(number))
    known = kind != "stocktake" and random.random() < 0.8
    customer = random.randint(12_346, 18_287) if known else ""
    when = f"2010-12-{1 + number % 23:02} {8 + number % 10:02}:{number % 60:02}"
    rows: list[tuple[object, ...]] = []
    for _ in range(1 if kind == "stocktake" else min(40, 1 + int(random.expovariate(0.15)))):
        code = random.choice(codes)
        if kind == "debt":
            code = "B"
        elif kind != "stocktake" and random.random() < 0.04:
            code = random.choice(("POST", "DOT", "gift_0001_20", "M"))
        elif random.random() < 0.1:
            code = code.lower()
        quantity = random.choice((1, 2, 3, 6, 6, 12, 24, 48))
        if kind == "return" or (kind == "stocktake" and random.random() < 0.7):
            quantity = -quantity
        price = 0 if kind == "stocktake" else random.choice((0.85, 1.25, 2.55, 4.95))
        words = random.sample(_WORDS, 2) if random.random() < 0.95 else []
        row = (invoice, code, " ".join(words), quantity, when, price, customer, "United Kingdom")
        rows += [row] * (2 if random.random() < 0.03 else 1)
    return rows
