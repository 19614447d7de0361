"""Four weeks of a shop: the goods that move, and the files that tills, suppliers and staff write.

This knows nothing of the importer. Files come late, overlap, have typing errors, and come twice.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from random import Random
from typing import NamedTuple

from attrs import evolve, frozen

from support.files.owner import Facts, Goods

MINUTE = timedelta(minutes=1)
HOUR = timedelta(hours=1)
DAY = timedelta(days=1)
MONDAY = datetime(2026, 1, 5).astimezone()
WEEKS = 4
OPENING = 9
CLOSING = 18
SATURDAY = 5
OPEN_DAYS = [day for day in range(7 * WEEKS) if day % 7 <= SATURDAY]
SKUS = [f"ITEM-{number:02}" for number in range(30)]
FIRST_STOCK = 900
UNREADABLE = "3O"

TILL_STYLES = {
    "live": "books each sale at once",
    "receipts": "exports timed lines with receipt numbers",
    "restarting": "does the same, but its numbers restart each day",
    "timed": "exports timed lines without numbers, sometimes at noon too",
    "days": "exports each day's totals",
    "days at noon": "does the same, and sometimes exports the day so far",
    "days in parts": "exports the totals since its last export, with their day",
    "undated": "exports a day's totals without a date",
    "undated weekly": "exports a week's totals without a date",
    "growing": "exports the week's lines so far, without dates",
}
TIMED_STYLES = ("receipts", "restarting", "timed")
SEPARATE_STYLES = ("days in parts", "undated", "undated weekly")


def at(day: int, hour: float = 0) -> datetime:
    return MONDAY + day * DAY + round(hour * 60) * MINUTE


def table(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "".join(",".join(map(str, row)) + "\n" for row in [headings, *rows])


class Move(NamedTuple):
    time: datetime
    sku: str
    change: int


class Sale(NamedTuple):
    time: datetime
    sku: str
    units: int
    receipt: int
    """The number within its day."""


@frozen(kw_only=True)
class Paper:
    """A file of movements. Its `kind` is that of the import, or "live" for a sale without one."""

    kind: str
    entered: datetime
    saved: datetime
    text: str
    facts: Facts
    has_times: bool = False
    has_typo: bool = False
    mends_rejected_lines: bool = False
    """Whether the owner corrects the file of rejected lines, instead of importing `text`."""
    note: str = ""
    """Is equal for a delivery note and its correction."""
    uses_replaces: bool = False
    """Whether the owner remembers to name the import that this file corrects."""


@frozen(kw_only=True)
class StockCount:
    form: str
    """A stocktake, a list, a list with a `titled` time or an `edited` column, or an export."""
    counted: datetime
    entered: datetime
    saved: datetime
    exported: datetime
    """The time of the export into which staff type their figures, if that is the form."""
    skus: Sequence[str]


class Story:
    def __init__(self, seed: int) -> None:
        self.random = random = Random(seed)
        self.mistakes = Random(f"mistakes {seed}")
        self.style = list(TILL_STYLES)[seed % len(TILL_STYLES)]
        self.moves: list[Move] = []
        self.papers: list[Paper] = []
        self.counts: list[StockCount] = []
        is_nightly = random.random() < 0.6
        receipts_per_day = random.choice([6, 15])
        for number in range(2 if random.random() < 0.25 else 1):
            Till(self, number, is_nightly).trade(receipts_per_day)
        Supplier(self, 0, has_standing_order=random.random() < 0.5).deliver()
        Supplier(self, 1, has_standing_order=False).deliver()
        for week in range(WEEKS):
            if random.random() < 0.8:
                self._count(week)
        self._repeat_some_files()

    def on_shelf(self, sku: str, time: datetime) -> int:
        changes = [move.change for move in self.moves if move.sku == sku and move.time <= time]
        return FIRST_STOCK + sum(changes)

    def _count(self, week: int) -> None:
        random = self.random
        counted = at(7 * week + random.randint(0, SATURDAY), random.choice([8, 8, 13.5, 19, 19]))
        skus = sorted(random.sample(SKUS, random.choice([5, 10, 30])))
        for sku in skus:
            if random.random() < 0.3:  # The count finds a loss.
                self.moves.append(Move(counted - MINUTE / 4, sku, -random.randint(1, 3)))
        late = random.choice([0 * HOUR, 0 * HOUR, 3 * HOUR, 20 * HOUR, 2 * DAY])
        entered = counted + late + 6 * MINUTE
        forms = ["stocktake", "typed", "list", "list", "titled", "edited", "export"]
        count = StockCount(
            form=random.choice(forms),
            counted=counted,
            entered=entered,
            saved=random.choice([counted + MINUTE, entered - MINUTE]),
            exported=counted - random.choice([0 * DAY, DAY]) - 20 * MINUTE,
            skus=skus,
        )
        self.counts.append(count)

    def _repeat_some_files(self) -> None:
        """Somebody is unsure whether a file was imported."""
        for paper in list(self.papers):
            is_plain = paper.kind != "live" and not paper.note
            if is_plain and self.random.random() < 0.03:
                later = self.random.choice([0, 1, 9]) * DAY + 3 * MINUTE
                self.papers.append(evolve(paper, entered=paper.entered + later))


class Till:
    def __init__(self, story: Story, number: int, is_nightly: bool) -> None:
        self.story = story
        self.random = story.random
        self.style = story.style
        self.number = number
        self.is_nightly = is_nightly
        self.days_repeated = self.random.choice([0, 1, 2])
        self.export_times = self._draw_export_times()

    def trade(self, receipts_per_day: int) -> None:
        sales = [sale for day in OPEN_DAYS for sale in self._draw_sales(day, receipts_per_day)]
        self.story.moves += [Move(sale.time, sale.sku, -sale.units) for sale in sales]
        if self.style == "live":
            self.story.papers += map(self._live_sale, sales)
            return
        previous = MONDAY
        for time in self.export_times:
            start = self._start_of_export(time, previous)
            if listed := [sale for sale in sales if start <= sale.time < time]:
                self.story.papers.append(self._export(listed, time))
            previous = time

    def _draw_export_times(self) -> list[datetime]:
        if self.style == "undated weekly":
            return [at(day, 18.5) for day in OPEN_DAYS if day % 7 == SATURDAY]
        times = [at(day, 18.5) for day in OPEN_DAYS]
        if self.style in ("days at noon", "days in parts", "timed"):
            times += [at(day, 12) for day in OPEN_DAYS if self.random.random() < 0.3]
        return sorted(times)

    def _draw_sales(self, day: int, usual_receipts: int) -> Iterable[Sale]:
        random = self.random
        popularity = [1 / (rank + 2) for rank in range(len(SKUS))]
        receipts = random.randint(usual_receipts // 2, usual_receipts * 3 // 2)
        minutes = random.sample(range(1, (CLOSING - OPENING) * 60 - 1), receipts)
        for receipt, minute in enumerate(sorted(minutes), 1):
            time = at(day, OPENING) + (minute + 0.5) * MINUTE
            for sku in sorted(set(random.choices(SKUS, popularity, k=random.choice([1, 1, 2])))):
                yield Sale(time, sku, random.choice([1, 1, 1, 2, 3]), receipt)

    def _start_of_export(self, time: datetime, previous: datetime) -> datetime:
        day = (time - MONDAY).days
        if self.style in SEPARATE_STYLES:
            return previous
        if self.style == "growing":
            return at(day - day % 7)
        return at(day - self.days_repeated)

    def _live_sale(self, sale: Sale) -> Paper:
        goods = Goods(sale, sale.sku, sale.units, sale.time, sale.time)
        facts = Facts(source="live", goods=[goods])
        return Paper(kind="live", entered=sale.time, saved=sale.time, text="", facts=facts)

    def _export(self, sales: Sequence[Sale], time: datetime) -> Paper:
        day = (time - MONDAY).days
        if time == at(day, 12):
            entered = time + 10 * MINUTE
        else:
            entered = at(day, 22) if self.is_nightly else at(day + 1, 8.5)
        facts = Facts(
            source=f"till {self.number}",
            goods=[self._goods_of(sale) for sale in sales],
            true_dates="Day" if self.style.startswith("days") else "Date",
            hours=f"{OPENING:02}:00-{CLOSING}:00",
            has_daily_numbers=self.style == "restarting",
            sales_reports="separate" if self.style in SEPARATE_STYLES else "cumulative",
        )
        return Paper(
            kind="orders",
            entered=entered + self.number * MINUTE,
            saved=time if self.random.random() < 0.7 else entered,  # A copy has a later time.
            text=self._text_of(sales),
            facts=facts,
            has_times=self.style in TIMED_STYLES,
        )

    def _goods_of(self, sale: Sale) -> Goods:
        """The owner knows only the opening hours, and between which exports a sale was made."""
        day = (sale.time - MONDAY).days
        limits = [at(day, OPENING), at(day, CLOSING), *self.export_times]
        earliest = max(time for time in limits if time < sale.time)
        latest = min(time for time in limits if time > sale.time)
        has_days = self.style in TIMED_STYLES or self.style.startswith("days")
        written_day = f"{sale.time:%F}" if has_days else ""
        return Goods((self.number, sale), sale.sku, sale.units, earliest, latest, written_day)

    def _text_of(self, sales: Sequence[Sale]) -> str:
        if self.style == "growing":
            return table(["SKU", "Qty"], [(sale.sku, sale.units) for sale in sales])
        if self.style == "timed":
            rows = [(f"{sale.time:%F %R}", sale.sku, sale.units) for sale in sales]
            return table(["Date", "SKU", "Qty"], rows)
        if self.style in TIMED_STYLES:
            rows = [
                (self._receipt_of(sale), f"{sale.time:%F %R}", sale.sku, sale.units)
                for sale in sales
            ]
            return table(["Receipt", "Date", "SKU", "Qty"], rows)
        has_days = self.style.startswith("days")
        totals = Counter()
        for sale in sales:
            key = (f"{sale.time:%F}", sale.sku) if has_days else (sale.sku,)
            totals[key] += sale.units
        headings = ["Day", "SKU", "Qty"] if has_days else ["SKU", "Qty"]
        return table(headings, [(*key, units) for key, units in sorted(totals.items())])

    def _receipt_of(self, sale: Sale) -> str:
        if self.style == "restarting":
            return str(sale.receipt)
        return f"{self.number + 1}{(sale.time - MONDAY).days:02}{sale.receipt:02}"


class Delivery(NamedTuple):
    day: int
    arrived: datetime
    lines: Mapping[str, int]
    order: str
    order_day: int
    number: str
    days_off: int = 0
    """The error in the date that the note states."""


class Supplier:
    def __init__(self, story: Story, number: int, *, has_standing_order: bool) -> None:
        self.story = story
        self.random = random = story.random
        self.number = number
        self.number_heading = random.choice(["Delivery note", "Delivery note", "PO", ""])
        headings = ["Delivered on", "Delivered on", "title", "Date", "Order date", "Best before"]
        self.date_heading = random.choice([*headings, "", ""])
        self.skus = random.sample(SKUS, 12)
        self.standing_order = self._draw_lines() if has_standing_order else None

    def deliver(self) -> None:
        random = self.random
        first_part = None
        for day in self._draw_days():
            arrived = at(day, random.uniform(7, 16)) + MINUTE / 3
            number = f"DN-{self.number}{day}"
            if first_part:
                half = {sku: units // 2 for sku, units in first_part.lines.items()}
                lines = random.choice([first_part.lines, half])
                delivery = first_part._replace(day=day, arrived=arrived, lines=lines, number=number)
                first_part = None
            else:
                lines = self.standing_order or self._draw_lines()
                order = f"PO-{self.number}{day}"
                delivery = Delivery(day, arrived, lines, order, day - random.randint(2, 6), number)
                if not self.standing_order and random.random() < 0.15:
                    first_part = delivery
            self.story.moves += [Move(arrived, sku, units) for sku, units in lines.items()]
            self.story.papers += self._papers_of(delivery)

    def _draw_days(self) -> Iterable[int]:
        for week in range(WEEKS):
            if self.standing_order:
                weekdays = [0, 3]
            else:
                weekdays = self.random.sample(range(SATURDAY + 1), self.random.choice([1, 2]))
            yield from (7 * week + weekday for weekday in sorted(weekdays))

    def _draw_lines(self) -> dict[str, int]:
        skus = sorted(self.random.sample(self.skus, self.random.randint(1, 6)))
        return {sku: self.random.choice([6, 10, 12, 20, 24, 36]) for sku in skus}

    def _papers_of(self, delivery: Delivery) -> list[Paper]:
        """Return the note, and its correction if it has a typing error."""
        random = self.random
        lines = delivery.lines
        delays = [20 * MINUTE, 5 * HOUR, DAY, 3 * DAY, 10 * DAY]
        entered = delivery.arrived + random.choices(delays, [45, 20, 20, 12, 3])[0]
        if random.random() >= 0.15:
            if self.story.mistakes.random() < 0.3:
                return self._with_mistake(delivery, entered)
            return [self._note(delivery, lines, entered)]
        sku = random.choice(list(lines))
        is_unreadable = len(lines) > 1 and random.random() < 0.6
        typo = UNREADABLE if is_unreadable else lines[sku] + 9
        mistyped = evolve(self._note(delivery, {**lines, sku: typo}, entered), has_typo=True)
        later = entered + random.choice([10 * MINUTE, DAY, 3 * DAY])
        if is_unreadable and random.random() < 0.5:
            rest = self._note(delivery, {sku: lines[sku]}, later)
            corrected = evolve(rest, mends_rejected_lines=True)
        else:
            corrected = self._note(delivery, lines, later)
        name = f"{self.number}-{delivery.day}"
        return [evolve(mistyped, note=name), evolve(corrected, note=name)]

    def _with_mistake(self, delivery: Delivery, entered: datetime) -> list[Paper]:
        """Return a note with a wrong number, date, SKU or all quantities, and its correction."""
        random = self.story.mistakes
        lines = delivery.lines
        wrong_sku = random.choice([sku for sku in self.skus if sku not in lines])
        mistaken = random.choice(list(lines))
        with_wrong_sku = {wrong_sku if sku == mistaken else sku: lines[sku] for sku in lines}
        versions = [
            delivery._replace(lines=with_wrong_sku),
            delivery._replace(lines={sku: 10 * units for sku, units in lines.items()}),
        ]
        if self.number_heading:
            versions.append(
                delivery._replace(number=delivery.number + "0", order=delivery.order + "0")
            )
        if self.date_heading not in ("", "Best before"):
            versions.append(delivery._replace(days_off=-random.randint(1, 3)))
        version = random.choice(versions)
        name = f"{self.number}-{delivery.day}"
        wrong = evolve(self._note(version, version.lines, entered), note=name)
        later = entered + random.choice([10 * MINUTE, 5 * HOUR, DAY, 3 * DAY])
        right = self._note(delivery, lines, later)
        facts = evolve(right.facts, corrects=wrong.facts)
        return [wrong, evolve(right, note=name, facts=facts, uses_replaces=random.random() < 0.5)]

    def _note(self, delivery: Delivery, lines: Mapping[str, object], entered: datetime) -> Paper:
        arrived = delivery.arrived
        goods = [
            Goods((self.number, delivery.day, sku), sku, units, arrived, arrived)
            for sku, units in lines.items()
            if units != UNREADABLE
        ]
        true_dates = "Delivered on" if self.date_heading == "Delivered on" else ""
        facts = Facts(source=f"supplier {self.number}", goods=goods, true_dates=true_dates)
        text = self._text_of(delivery, lines)
        return Paper(
            kind="receive", entered=entered, saved=entered - MINUTE, text=text, facts=facts
        )

    def _text_of(self, delivery: Delivery, lines: Mapping[str, object]) -> str:
        cells = {}
        if self.number_heading == "PO":
            cells["PO"] = delivery.order
        elif self.number_heading:
            cells[self.number_heading] = delivery.number
        days = {
            "Delivered on": delivery.day,
            "Date": delivery.day - 1,
            "Order date": delivery.order_day,
            "Best before": delivery.day + 90,
        }
        if self.date_heading in days:
            cells[self.date_heading] = f"{at(days[self.date_heading] + delivery.days_off):%F}"
        stated = delivery.arrived + delivery.days_off * DAY
        title = f"Delivered on {stated:%F}\n" if self.date_heading == "title" else ""
        rows = [(*cells.values(), sku, units) for sku, units in lines.items()]
        return title + table([*cells, "SKU", "Qty"], rows)
