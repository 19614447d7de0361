"""A random week in a shop with two branches, and a model of its books that does not use distinv."""

from collections import Counter
from datetime import datetime, timedelta
from random import Random

from attrs import evolve, frozen

SKUS = ("MUG", "CUP", "POT")
LOCATIONS = ("main", "york")
MONDAY = datetime(2026, 2, 2).astimezone()
MINUTE = timedelta(minutes=1)
DAY = timedelta(days=1)
DAYS = [MONDAY + number * DAY for number in range(9)]
"""The week, and two days in which its last delivery notes are entered."""

_DAILY = ("delivery", "delivery", "sale", "sale", "sale", "move", "write_off", "count", "count")
_EFFECTS = {
    "delivery": ("received", +1),
    "sale": ("sold", -1),
    "order": ("sold", -1),
    "take_back": ("returned", +1),
    "void": ("sold", +1),
    "move": ("transferred", -1),
    "write_off": ("adjusted", -1),
}
"""The column of each movement in a report, and its direction at its location."""


@frozen
class Event:
    kind: str
    reference: str
    lines: dict[str, int]
    location: str
    happened_at: datetime
    entered_at: datetime
    sale: str | None = None
    """The reference of the sale that is taken back or voided."""
    row: dict[str, object] | None = None
    """A web order as the shop now exports it. `lines` has the change of its sold units."""

    @property
    def destination(self):
        return "york" if self.location == "main" else "main"

    def changes(self):
        """Yield the level, the report's column and the change of stock for each moved line."""
        if self.kind == "count":
            return
        column, sign = _EFFECTS[self.kind]
        for sku, quantity in self.lines.items():
            yield (sku, self.location), column, sign * quantity
            if self.kind == "move":
                yield (sku, self.destination), column, quantity


def draw_week(seed):
    """Return a week's events, in the order in which they are entered."""
    random = Random(seed)
    events = []
    for day in DAYS[:7]:
        now = day + timedelta(hours=8)
        for kind in random.sample(_DAILY, len(_DAILY)):
            now += random.choice([1, 1, 50]) * MINUTE
            event = _draw_event(random, kind, f"N{len(events)}", now, stock_after(events))
            if event.lines:
                events.append(event)
        events += _draw_return_and_mistake(random, events, day)
    return sorted(events, key=lambda event: event.entered_at)


def _draw_event(random, kind, reference, now, shelf):
    location = random.choice(LOCATIONS)
    lines = {}
    for sku in random.sample(SKUS, 2):
        there = shelf[sku, location]
        if kind == "delivery":
            lines[sku] = random.randint(5, 20)
        elif kind == "count":
            lines[sku] = max(0, there - random.choice([0, 1]))  # A unit may have been stolen.
        elif there:
            lines[sku] = min(there, random.randint(1, 9))  # This often takes the last units.
    delays = [3, 200, 1_440, 2_880] if kind == "delivery" else [0, 0, 3, 200]
    return Event(kind, reference, lines, location, now, now + random.choice(delays) * MINUTE)


def _draw_return_and_mistake(random, events, day):
    sales = [event for event in events if event.kind == "sale" and event.happened_at > day]
    if not sales:
        return []
    sale = random.choice(sales)

    def later(kind, prefix, quantity, hour, of=None):
        lines = {min(sale.lines): quantity}
        time = day + timedelta(hours=hour, minutes=59)
        return Event(kind, prefix + sale.reference, lines, sale.location, time, time, of)

    returned = later("take_back", "B", 1, 19, of=sale.reference)
    mistake = later("sale", "M", 40, 9)
    void = later("void", "V", 40, 10, of=mistake.reference)
    return [evolve(returned, entered_at=returned.entered_at + 0.75 * DAY), mistake, void]


def _without_mistakes(events):
    voided = {event.sale for event in events if event.kind == "void"}
    return [event for event in events if event.kind != "void" and event.reference not in voided]


def stock_after(events):
    """Return each level's last count plus what happened after it. A shortfall is negative."""
    stock = Counter()
    for event in sorted(_without_mistakes(events), key=lambda event: event.happened_at):
        if event.kind == "count":
            for sku, quantity in event.lines.items():
                stock[sku, event.location] = quantity
        for level, _, change in event.changes():
            stock[level] += change
    return stock


def expected_report(events, day, dated_by):
    """Return a day's figures by level and column."""
    time = "entered_at"
    if dated_by == "event":
        time = "happened_at"
        events = _without_mistakes(events)
    before = [event for event in events if getattr(event, time) < day]
    during = [event for event in events if day <= getattr(event, time) < day + DAY]

    report = Counter()
    moved = Counter()
    for event in during:
        for level, column, change in event.changes():
            report[level, column] += -change if column == "sold" else change
            moved[level] += change
    openings = stock_after(before)
    closings = stock_after(before + during)
    for level in openings.keys() | closings.keys() | moved.keys():
        opening = openings[level]
        closing = closings[level]
        report[level, "count_difference"] = closing - opening - moved[level]
        if dated_by == "booking":  # This report shows shortfalls instead of negative stock.
            report[level, "closing_shortfall"] = max(0, -closing)
            report[level, "shortfall"] = max(0, -closing) - max(0, -opening)
            opening = max(0, opening)
            closing = max(0, closing)
        report[level, "opening"] = opening
        report[level, "closing"] = closing
    return {cell: figure for cell, figure in report.items() if figure}
