"""A store that imports a web shop's orders by the hour, and lines of such exports."""

from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from distinv import AnswerNeeded, ImportReport, Question
from support.dated_shop import DatedShop, hour
from support.files.reports import report_of

PLAIN = "reference,sku,quantity,status"
WOO = "Order Number,Order Status,Order Date,SKU,Quantity"
ETSY = "Sale Date,Quantity,Date Shipped,Order ID,SKU"
SHOPIFY = (
    "Name,Financial Status,Fulfillment Status,Fulfilled at,Cancelled at,Created at,"
    "Lineitem quantity,Lineitem sku,Lineitem requires shipping,Lineitem fulfillment status"
)


def stamp(number: float | None) -> str:
    return "" if number is None else hour(number).isoformat()


def woo(status: str, *, number: int = 1, ordered: float = 8) -> str:
    """Return the line of an order for 3 mugs."""
    return f"{number},{status},{stamp(ordered)},MUG,3"


def shopify(
    status: str,
    *items: str,
    number: int = 1,
    shipped: float | None = None,
    cancelled: float | None = None,
) -> list[str]:
    """Return the lines of an order that was placed at 8:00."""
    first = f"paid,{status},{stamp(shipped)},{stamp(cancelled)}"
    details = [first] + [",,,"] * (len(items) - 1)
    return [f"#{number},{each},{stamp(8)},{item}" for each, item in zip(details, items)]


class WaitingShop(DatedShop):
    """A shop that received 20 each of MUG and CUP three days ago."""

    def __init__(self, folder: Path, **options: Any) -> None:
        super().__init__(**options)
        self._folder = folder
        self.put_item("CUP")
        self.receive({"CUP": 20})

    def stock(self, sku: str = "MUG") -> tuple[int, int]:
        """Return the units on hand, and those that wait."""
        level = self.level(sku)
        return level.on_hand, level.waiting

    def count(self, **units: int) -> None:
        stocktake = self.open_count()
        self.record_count(stocktake, units)
        self.apply_count(stocktake)

    def write(self, *lines: str) -> Path:
        path = self._folder / f"orders-{self.seq}-{len(list(self._folder.iterdir()))}.csv"
        path.write_text("\n".join(lines))
        return path

    def questions(self, *lines: str, **options: Any) -> Sequence[Question]:
        """Return the questions of an import, which must book nothing."""
        seq = self.seq
        try:
            questions = report_of(
                self.import_file, self.write(*lines), kind="orders", **options
            ).questions
        except AnswerNeeded as error:
            questions = error.questions
        assert self.seq == seq
        return questions

    def load(self, *lines: str, answers: Sequence[str] = (), **options: Any) -> ImportReport:
        """Import a file with exactly the answers that have these words, and check its preview."""
        for words in answers:
            question = self.questions(*lines, **options)[0]
            (chosen,) = [each for each in question.answers if words in each.label]
            options = chosen.added_to(options)
        path = self.write(*lines)
        before = self._figures()
        preview = self.import_file(path, kind="orders", dry_run=True, **options)
        report = report_of(self.import_file, path, kind="orders", **options)
        assert report.errors == (), report.errors
        assert report.lines == report.applied + report.replayed + report.without_effect
        changes = self._figures()
        changes.subtract(before)
        assert _figures_in(preview) == _figures_in(report) == changes, (preview, report, changes)
        return report

    def load_with_interruption(self, *lines: str, meanwhile: Callable[[Any], object]) -> None:
        """Import a file, and call a function between the preview and the first command."""
        backend = self._backend
        begin = backend.begin_each

        async def interrupted(*arguments: Any) -> Any:
            backend.begin_each = begin
            meanwhile(self)
            return await begin(*arguments)

        backend.begin_each = interrupted
        assert self.import_file(self.write(*lines), kind="orders").errors == ()
        assert backend.begin_each == begin

    def _figures(self) -> Counter[tuple[str, str]]:
        figures: Counter[tuple[str, str]] = Counter()
        for level in self.iter_levels():
            figures["stock", level.sku] += level.on_hand - level.shortfall
            figures["waiting", level.sku] += level.waiting + level.committed
        return figures


def _figures_in(report: ImportReport) -> Counter[tuple[str, str]]:
    figures: Counter[tuple[str, str]] = Counter()
    for change in report.largest_changes:
        figures["stock", change.sku] += change.after - change.before
    for line in report.waiting_changes:
        figures["waiting", line.sku] += line.quantity
    return figures
