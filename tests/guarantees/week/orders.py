"""The week's web orders, in a shop that takes their jugs off the shelf when it imports them."""

from datetime import timedelta
from random import Random

from week.shelf import LOCATIONS, MONDAY, Event, stock_after

SKU = "JUG"
STORIES = (
    "place enter count reduce cancel reopen pick",
    "place count enter reduce cancel reopen pick",
    "place count enter count cancel_one reduce pick",
    "place enter reduce cancel count reopen count cancel",
)
"""What happens to each order. `enter` is its first import, and each change is imported at once.

The first story makes the page ask about counted cancellations. The others rely on that answer.
"""


def draw_orders(seed, stories=STORIES):
    """Return the events of the stories, with random times and quantities."""
    random = Random(seed)
    room = Stockroom(random)
    for story in stories:
        for step in story.split():
            room.now += timedelta(hours=random.randint(3, 6))
            getattr(room, step)()
        assert stock_after(room.events)[SKU, room.location] == room.on_shelf, story
    return room.events


class Stockroom:
    """Follows the jugs on the shelf, and one order at a time."""

    def __init__(self, random):
        self._random = random
        self.location = random.choice(LOCATIONS)
        self.now = MONDAY + timedelta(minutes=30)
        self.on_shelf = 50
        self.events = []
        self._waiting = 0
        """The units that are imported, but not yet picked."""
        self._add("delivery", self.on_shelf, self.now)

    def place(self):
        self._is_counted = False
        """Whether the latest count has included the goods of this order."""
        self._sold_at = self.now
        self._row = {
            "reference": f"W{len(self.events)}",
            "sku": SKU,
            "location": self.location,
            "occurred_at": self.now,
            "quantity": self._random.randint(4, 9),
            "cancelled_quantity": 0,
        }

    def enter(self):
        self._row["status"] = "paid"
        self._waiting = self._row["quantity"] - self._row["cancelled_quantity"]
        self._add("order", self._waiting, self._sold_at, row=dict(self._row))

    def count(self):
        """Count the shelf, which lacks the jugs that are set aside for imported orders."""
        self.on_shelf -= self._random.choice([0, 1])  # A jug may have been stolen.
        self._is_counted = not self._waiting
        self._add("count", self.on_shelf - self._waiting, self.now)

    def reduce(self):
        self._row["quantity"] -= 2
        self._free(2)

    def cancel_one(self):
        self._row["cancelled_quantity"] += 1
        self._free(1)

    def cancel(self):
        self._row["status"] = "cancelled"
        self._free(self._waiting)

    def reopen(self):
        self._is_counted = False
        self._sold_at = self.now
        self.enter()

    def pick(self):
        self.on_shelf -= self._waiting
        self._waiting = 0

    def _free(self, units):
        """Put units back as of now. If a count has included them, they were never subtracted."""
        self._waiting -= units
        happened_at = self._sold_at if self._is_counted else self.now
        self._add("order", -units, happened_at, row=dict(self._row))

    def _add(self, kind, units, happened_at, row=None):
        reference = f"J{len(self.events)}"
        event = Event(kind, reference, {SKU: units}, self.location, happened_at, self.now, row=row)
        self.events.append(event)
