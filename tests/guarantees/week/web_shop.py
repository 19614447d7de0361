"""A random week of a Shopify shop with a count of four hours. The model does not use distinv."""

from collections import Counter
from collections.abc import Iterator
from datetime import datetime, timedelta
from random import Random

from attrs import frozen

from week.shelf import DAY, DAYS

HOUR = timedelta(hours=1)
SKUS = [f"S{number:03}" for number in range(400)]
OPENING_STOCK = 100
COUNT_START = DAYS[3] + 10 * HOUR
COUNT_END = COUNT_START + 4 * HOUR
HEADINGS = (
    "Name,Financial Status,Fulfillment Status,Fulfilled at,Cancelled at,Created at,"
    "Lineitem quantity,Lineitem sku,Lineitem requires shipping,Lineitem fulfillment status"
)
_ORDERS_PER_DAY = 150


@frozen
class Line:
    sku: str
    quantity: int
    is_removed: bool
    """Whether the line is removed from its order before the rest is shipped."""


@frozen
class Order:
    name: str
    lines: list[Line]
    placed_at: datetime
    edited_at: datetime
    closed_at: datetime
    """The time at which the order is shipped or cancelled."""
    is_cancelled: bool

    def ships(self, line: Line) -> bool:
        return not self.is_cancelled and not line.is_removed

    def awaits(self, line: Line, now: datetime) -> bool:
        """Return whether the goods of a line are on the shelf, and due to be shipped."""
        until = self.edited_at if line.is_removed else self.closed_at
        return self.placed_at <= now < until

    def exported(self, now: datetime) -> Iterator[str]:
        """Yield the rows as Shopify writes them. Only the first has the order's statuses."""
        is_closed = self.closed_at <= now
        statuses = "paid,unfulfilled,,"
        if is_closed and self.is_cancelled:
            statuses = f"refunded,unfulfilled,,{_written(self.closed_at)}"
        elif is_closed:
            statuses = f"paid,fulfilled,{_written(self.closed_at)},"
        for line in self.lines:
            status = "fulfilled" if is_closed and self.ships(line) else "pending"
            goods = f"{line.quantity},{line.sku},true,{status}"
            yield f"{self.name},{statuses},{_written(self.placed_at)},{goods}"
            statuses = ",,,"


@frozen
class Week:
    orders: list[Order]
    stolen: Counter[str]
    """The units that vanish before the count, which must discover their loss."""
    counted_at: dict[str, datetime]

    def export(self, now: datetime) -> str:
        placed = [order for order in self.orders if order.placed_at <= now]
        return "\n".join([HEADINGS, *[row for order in placed for row in order.exported(now)]])

    def lines_of(self, sku: str) -> list[tuple[Order, Line]]:
        return [(order, line) for order in self.orders for line in order.lines if line.sku == sku]

    def on_shelf(self, sku: str, now: datetime) -> int:
        units = OPENING_STOCK - self.stolen[sku]
        for order, line in self.lines_of(sku):
            if order.ships(line) and order.closed_at <= now:
                units -= line.quantity
        return units


def draw_web_shop(seed: int) -> Week:
    """Return a week whose orders are all closed within two further days."""
    random = Random(seed)
    orders: list[Order] = []
    for day in DAYS[:7]:
        for _ in range(_ORDERS_PER_DAY):
            placed_at = day + timedelta(minutes=random.randrange(8 * 60, 22 * 60), seconds=1)
            orders.append(_draw_order(random, f"#{1001 + len(orders)}", placed_at))
    step = (COUNT_END - COUNT_START) / len(SKUS)
    counted_at = {sku: COUNT_START + number * step for number, sku in enumerate(SKUS, 1)}
    return Week(orders, Counter(random.sample(SKUS, 40)), counted_at)


def _draw_order(random: Random, name: str, placed_at: datetime) -> Order:
    skus = random.sample(SKUS, random.randint(1, 3))
    is_cancelled = random.random() < 0.05
    removed_sku = None
    if len(skus) > 1 and not is_cancelled and random.random() < 0.1:
        removed_sku = random.choice(skus)
    lines = [Line(sku, random.randint(1, 3), is_removed=sku == removed_sku) for sku in skus]
    longest = random.choice([2 * HOUR, DAY, 2 * DAY])
    wait = timedelta(minutes=random.randrange(10, longest // timedelta(minutes=1), 2))
    return Order(name, lines, placed_at, placed_at + wait / 2, placed_at + wait, is_cancelled)


def _written(time: datetime) -> str:
    return f"{time:%Y-%m-%d %H:%M:%S %z}"
