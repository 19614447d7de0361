"""Read the web shop's orders, and let the importer book those that have changed."""

import csv
from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from hashlib import sha256
from itertools import batched
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from msgspec.structs import replace

from distinv._util.messages import Message, text_of
from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.booking.history.backorders import waiting_orders
from distinv.files.reading.rows.missing_skus import sku_of_name
from distinv.files.reading.rows.spans import PARTLY
from distinv.model import MAIN, Answer, Question
from distinv.woocommerce.api import OPEN, OVERLAP, STANDARD, Order, Shop
from distinv.woocommerce.products import Products
from distinv.woocommerce.state import NO_SOURCE, STOPPED_AFTER, Choice, Confirmation, OpenQuestion

_WIDE_OVERLAP = timedelta(hours=2)
"""`modified_after` is an hour late if it names a time that daylight saving skips."""
_ORDERS_PER_FILE = 100
_OPTIONS: dict[str, Any] = {
    "kind": "orders",
    "happened": True,
    "on_error": "skip",
    "file_name": "WooCommerce",
    "missing_orders": "unchanged",
    "missing_skus": "name",
    "returns": "listed",
    "columns": {
        "Product name": "",
        "Order date": "date",
        "Date shipped": "occurred_at",
        "Fulfillment status": "status",
        "returned_at": "returned_at",
    },
    "statuses": {"refunded": "sold"},  # Only the restocked units come back.
    "came_back": {"voided-shipments": "yes"},  # The file is never older than the ledger.
}
_ABOUT_ALL_ORDERS = ("status", "ordered_units", "kit_parts")
_RENUMBERING = {"reference_prefix", "daily_numbers", "source", "columns"}
"""Answers with these options would book an order under a second reference."""
_LEAVE = Choice(Message("book nothing, because I correct the stock by hand"), {"leave": True})
_EARLY = Message("this order was completed before the start, but its goods may have come back")
_WAS_IT_EARLY = Question(
    "early",
    "",
    Message("this order was placed before the start, and its goods may have left before it too"),
    (Answer(Message("book it, because its goods were still in stock then"), {"is_new": True}),),
)
_UNSAFE_MEANINGS = {"skip", "return"}
"""As the meaning of a plugin's status, these would put the goods of open orders back on sale."""


class Orders:
    """The open and the recent orders, by reference. Booking one again changes nothing."""

    def __init__(
        self,
        shop: Shop,
        inventory: InventoryClient,
        products: Products,
        settings: Confirmation,
        confirmed_at: datetime,
    ) -> None:
        self._shop = shop
        self._inventory = inventory
        self._products = products
        self._settings = settings
        self._confirmed_at = confirmed_at
        self._source = None if settings.source == NO_SOURCE else settings.source
        self._prefix = f"{self._source}/" if self._source else ""
        self._read_at = self.checked_at = settings.start
        self._refunds: dict[int, list[datetime]] = {}
        self.known: dict[str, Order] = {}
        self.unbooked: set[str] = set()
        self.questions: dict[str, OpenQuestion] = {}
        """The reason for each order in `unbooked` that has been tried."""

    async def read(self, *, is_check: bool) -> None:
        after = self.checked_at - _WIDE_OVERLAP if is_check else self._read_at - OVERLAP
        listed, read_at = await self._shop.orders(after, is_thorough=is_check)
        if is_check:  # An order can wait in a plugin's status, which no list of open ones has.
            waiting = {reference.removeprefix(self._prefix) for reference in await self.waiting()}
            unlisted = waiting - {order.number for order in listed}
            listed += await self._shop.orders_numbered(sorted(unlisted))
        orders = {self._prefix + order.number: order for order in listed if order.line_items}
        changed = {key for key, order in orders.items() if order != self.known.get(key)}
        for reference in sorted(changed):
            order = orders[reference]
            if any(line.restocked for line in order.line_items):
                self._refunds[order.id] = await self._shop.refund_times(order.id)
        self._read_at = read_at
        self.unbooked |= changed
        for reference in self.questions.keys() & changed:
            del self.questions[reference]
        if is_check:
            self.known = {reference: self.known[reference] for reference in self.unbooked - changed}
            self.checked_at = read_at
        self.known |= orders
        for key in self._refunds.keys() - {order.id for order in self.known.values()}:
            del self._refunds[key]

    def open_questions(self) -> list[OpenQuestion]:
        return list({question.id: question for question in self.questions.values()}.values())

    def held_units(self) -> Counter[int]:
        held: Counter[int] = Counter()
        for order in self.known.values():
            for line in order.line_items if order.is_held(self._read_at) else ():
                held[line.product] += int(line.quantity)
        return held

    async def waiting(self) -> set[str]:
        """Return the references of this shop's orders that are reserved in distinv."""
        orders = await waiting_orders(backend_of(self._inventory))
        return {order.reference for order in orders if order.memo.source == self._prefix}

    async def check_not_imported(self) -> None:
        """Raise InvalidRequest if files may have booked these orders under another source."""
        reserved = await waiting_orders(backend_of(self._inventory))
        others = [order for order in reserved if order.memo.source != self._prefix]
        numbers = {order.reference.removeprefix(order.memo.source) for order in others}
        for order in self.known.values():
            if order.number in numbers or await self._is_in_ledger(order.number):
                text = Message(
                    "distinv already has an order {number}; if you have imported this web shop's "
                    'orders, enter their source, or "none"; otherwise enter "woocommerce"',
                    number=order.number,
                )
                raise InvalidRequest(text)

    async def _is_in_ledger(self, reference: str) -> bool:
        return bool(list(await self._inventory.ledger(reference=reference, limit=1)))

    async def book(self, references: set[str], answers: dict[str, Any], *, dry_run: bool) -> None:
        """Import orders. Each either leaves `unbooked`, or gets a question."""
        common = with_answer(_OPTIONS, answers.get("", {}))
        common |= {"source": self._source, "dry_run": dry_run}
        orders = {reference: self.known[reference] for reference in sorted(references)}
        # An answer about a cancelled parcel must not cover the units that a refund has restocked.
        # These go first, as of a completed order. That is skipped once the cancellation is booked.
        parcels = {
            reference: replace(order, status="completed")
            for reference, order in orders.items()
            if order.stage == "cancelled" and order.shipped and order.id in self._refunds
        }
        questions = await self._book(parcels, common | {"changed_orders": "skip"}, answers)
        rest = {reference: orders[reference] for reference in orders if reference not in questions}
        questions |= await self._book(rest, common, answers)
        for reference in orders.keys() - questions.keys():
            self.unbooked.discard(reference)
            self.questions.pop(reference, None)
        self.questions |= questions

    async def _book(
        self, orders: dict[str, Order], common: dict[str, Any], answers: dict[str, Any]
    ) -> dict[str, OpenQuestion]:
        """Import the orders that need the same options together, and return the questions."""
        waiting = await self.waiting() if orders else set()
        problems: dict[str, Question] = {}
        files: dict[str, tuple[dict[str, Any], list[Order]]] = {}
        for reference, order in orders.items():
            own = dict(answers.get(_topic(order), {}))
            if "leave" in own:
                continue
            is_new = own.pop("is_new", False) or not self._may_have_left_early(order)
            if is_new or reference in waiting or await self._is_in_ledger(reference):
                options = with_answer(common | self._options(reference, order, waiting), own)
                files.setdefault(repr(options), (options, []))[1].append(order)
            elif not self._has_left_early(order):
                problems[reference] = _WAS_IT_EARLY
            elif self._may_be_back(order):
                problems[reference] = Question("early", "", _EARLY)
        for options, group in files.values():
            for part in batched(group, _ORDERS_PER_FILE, strict=False):
                problems |= await self._import(part, options)
        return {key: _open_question(key, orders[key], problems[key]) for key in problems}

    def _has_left_early(self, order: Order) -> bool:
        return order.shipped is not None and order.shipped < self._settings.start

    def _may_have_left_early(self, order: Order) -> bool:
        """Return whether the stock may lack an order's goods since before the start."""
        if self._has_left_early(order):
            return True
        if order.ordered >= self._settings.start:
            return False
        if order.shipped is None:
            is_reopened = order.date_completed_gmt is not None
            return is_reopened or order.stage not in STANDARD
        # The first rounds would have reserved an order that was still open.
        return order.shipped > self._confirmed_at + STOPPED_AFTER

    def _may_be_back(self, order: Order) -> bool:
        times = self._refunds.get(order.id, [])
        if order.stage == "cancelled":
            times = [order.modified]
        return any(time >= self._settings.start for time in times)

    def _options(self, reference: str, order: Order, waiting: set[str]) -> dict[str, Any]:
        options: dict[str, Any] = {}
        # Lines show their product's current SKU. A rename or a deletion must take back no sale.
        has_products = all(line.product for line in order.line_items)
        # Without a source, the sale that has an open order's number may be a till's.
        is_own = reference in waiting or (order.stage in OPEN and self._source is not None)
        if has_products and is_own:
            options["changed_orders"] = "update"
        times = self._return_times(order)
        if len(times) > 1:  # The API does not say which refund has restocked which units.
            span = f"after {times[0].isoformat()}, before {times[-1]:%FT%T}.999Z"
            options["moved"] = {f"return:{reference}": span}
        return options

    async def _import(
        self, orders: Sequence[Order], options: dict[str, Any]
    ) -> dict[str, Question]:
        rows = [row for order in orders for row in self._rows(order)]
        codes = {row["sku"] or sku_of_name(row["Product name"]) for row in rows}
        unlisted = sorted(self._products.unknown(codes))
        problems: dict[str, Question] = {}
        with TemporaryDirectory() as folder:
            path = Path(folder, "orders.csv")
            with path.open("w", encoding="utf-8", newline="") as file:
                writer = csv.DictWriter(file, list(rows[0]), quoting=csv.QUOTE_ALL)
                writer.writeheader()
                writer.writerows(rows)
            try:
                report = await self._inventory.import_file(path, unlisted_items=unlisted, **options)
                needs_split = report.refused > len(report.errors)
                # The other lines of a rejected order only refer to the one with the question.
                for line in sorted(report.errors, key=lambda line: line.question is not None):
                    reference = self._prefix + rows[line.line - 2]["reference"]
                    problems[reference] = line.question or Question("rejected", "", line.message)
            except (AnswerNeeded, InvalidRequest) as error:
                needs_split = True
                asked = getattr(error, "questions", ()) or [Question("", "", text_of(error))]
                problems[self._prefix + orders[0].number] = asked[0]
        if needs_split and len(orders) > 1:  # One order's problem must stop no other.
            problems = {}
            for order in orders:
                problems |= await self._import([order], options)
        return problems

    def _rows(self, order: Order) -> list[dict[str, Any]]:
        times = self._return_times(order)
        about = {
            "reference": order.number,
            "status": order.stage,
            "Fulfillment status": "",
            "Order date": order.ordered.isoformat(),
            "Date shipped": order.shipped.isoformat() if order.shipped else "",
            "returned_at": times[0].isoformat() if len(times) == 1 else "",
            "location": self._settings.location or MAIN,
        }
        if order.stage in ("cancelled", "refunded"):  # These hide whether the parcel has left.
            about["Fulfillment status"] = "fulfilled" if order.shipped else "unfulfilled"
        rows = []
        for line in order.line_items:
            sku, name = self._products.identity(line.product) or (line.sku or "", line.name)
            amounts = {"quantity": line.quantity, "returned_quantity": line.restocked}
            rows.append({"sku": sku, "Product name": " ".join(name.split())} | amounts | about)
        return rows

    def _return_times(self, order: Order) -> list[datetime]:
        """Return the times at which the restocked units may have come back, the earliest first."""
        times = sorted(self._refunds.get(order.id, ()))
        if order.stage == "cancelled":
            return []
        if order.stage in OPEN:  # The units have never left, so any of the times will do.
            return times[:1]
        return sorted({max(time, order.shipped or time) for time in times})


def with_answer(options: dict[str, Any], answer: dict[str, Any]) -> dict[str, Any]:
    """Add an answer. One such as "after the count" narrows a span, and keeps its other end."""
    merged = Answer("", answer).added_to(options)
    for name, side in answer.get("moved", {}).items():
        if span := options.get("moved", {}).get(name):
            merged["moved"][name] = f"{span}, {side}"
    return merged


def _open_question(reference: str, order: Order, question: Question) -> OpenQuestion:
    choices = [
        Choice(answer.label, dict(answer.options))
        for answer in question.answers
        if _RENUMBERING.isdisjoint(answer.options)
        if _UNSAFE_MEANINGS.isdisjoint(answer.options.get("statuses", {}).values())
        if PARTLY not in answer.options.get("moved", {}).values()  # It would only ask again.
    ]
    topic = ""
    if question.kind not in _ABOUT_ALL_ORDERS:
        topic = _topic(order)
        choices.append(_LEAVE)
    return OpenQuestion(_digest(topic, choices), topic, reference, question.text, choices)


def _topic(order: Order) -> str:
    """Identify an order's state, so that an answer does not cover its later changes."""
    lines = [(line.product, line.quantity, line.restocked) for line in order.line_items]
    return _digest(order.id, order.stage, order.shipped, lines)


def _digest(*values: object) -> str:
    return sha256(repr(values).encode()).hexdigest()[:12]
