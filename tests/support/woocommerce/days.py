"""A seeded day of a shop with a till and a web shop, against a tally of its real shelves.

The tally shares no code with distinv or the fake. These invariants hold:

1. Once the link has settled and the owner has answered truthfully, each level equals its shelf,
   and the reserved units are those of the orders that wait. Only a count that lies between two
   unbooked refunds of one order may need a recount, and the link asks about that order.
2. At the same times, the web shop offers of each product exactly what the tally can sell.
3. Once a round has followed a sale, no product is offered beyond distinv's figure, even while
   questions are open. The exceptions are a mass sell-out that awaits acceptance, and units that an
   edit or the trash has really freed, of which distinv learns at the next check.
4. The link asks only about orders that were cancelled after shipping, reopened or refunded
   twice, or that left during a round, and once about kits.

A count hides earlier errors, so the day compares often. The errors that it looks for are silent:
goods that move shortly before a count, but are booked after it, or the reverse.
"""

from collections import Counter
from datetime import datetime
from random import Random

import anyio
import httpx
from anyio.abc import TaskGroup
from attrs import Factory, define
from starlette.requests import Request
from starlette.responses import Response

from distinv.woocommerce.state import OpenQuestion
from tests.support.woocommerce.linked import Linked, now

GOODS = ["MUG", "TEA", "00417", "SHIRT-S", "SHIRT-M"]
KITS = {"GIFT": {"MUG": 2, "TEA": 1}}
LOCATIONS = ["main", "store"]
WAITING = ("pending", "on-hold", "processing")
CHECK_S = 8
"""The link's minute is shortened, because an idle cluster costs processor time."""
_SPELLS = 5
_EVENTS_PER_SPELL = 24


def parts_of(lines: Counter[str]) -> Counter[str]:
    parts: Counter[str] = Counter()
    for sku, quantity in lines.items():
        for part, units in KITS.get(sku, {sku: 1}).items():
            parts[part] += units * quantity
    return parts


@define
class Sale:
    """The truth about a web order."""

    id: int
    kept: Counter[str]
    """The ordered units, less the restocked ones."""
    status: str
    has_left: bool = False
    is_back: bool = False
    is_reopened: bool = False
    refunds: int = 0
    returns: list[datetime] = Factory(list)
    """The times at which goods have come back since the last comparison."""


class Day:
    def __init__(self, world: Linked, tasks: TaskGroup, seed: int) -> None:
        world.interval = 1.5
        self.world = world
        self.web = world.web
        self.tasks = tasks
        self.seed = seed
        self.random = Random(seed)
        self.faults = Random(seed)
        self.sent = self.random.choice([LOCATIONS, ["store"]])
        self.packing = self.sent[0]
        self.shelves = {location: Counter[str]() for location in LOCATIONS}
        self.sales: list[Sale] = []
        self.products: dict[str, int] = {}
        self.link = world.link()
        self.life: anyio.CancelScope | None = None
        self.is_stormy = False
        self.questions: Counter[str] = Counter()

    async def run(self) -> None:
        await self.open()
        rush = _SPELLS - self.random.choice([1, 1, 2])  # Each later restart rereads its orders.
        for spell in range(_SPELLS):
            self.is_stormy = self.random.random() < 0.4
            if self.random.random() < 0.5:
                self.kill_link()
            if spell == rush:
                await self.rush()
            for _ in range(_EVENTS_PER_SPELL):
                await self.event()
                await anyio.sleep(self.random.choice([0, 0, 0.2, 1]))
            await self.settle()
            await self.compare()
        self.kill_link()

    async def open(self) -> None:
        till = self.world.till
        await till.put_location("store")
        shirt = self.web.add_product("SHIRT", None)
        for sku in [*GOODS, *KITS]:
            await till.put_item(sku, components=KITS.get(sku))
            parent = shirt if sku.startswith("SHIRT") else 0
            self.products[sku] = self.web.add_product(sku, self.random.randint(0, 9), parent=parent)
        for sku in GOODS:
            for location in LOCATIONS:
                await self.receive(sku, location, self.random.randint(5, 25))
        source = self.random.choice(["none", "web"])
        await self.world.confirmed(source, "" if self.sent == LOCATIONS else self.packing)
        self.web.before = self.delay
        self.web.after = self.lose
        await self.settle()

    async def event(self) -> None:
        weights = {
            self.order: 8,
            self.advance: 12,
            self.refund: 6,
            self.cancel: 2,
            self.edit: 1,
            self.reopen: 1,
            self.trash: 1,
            self.sell: 4,
            self.count: 5,
            self.deliver: 2,
            self.move: 1,
            self.restart_link: 0.7,
            self.kill_leader: 0.2,
        }
        await self.random.choices(list(weights), list(weights.values()))[0]()

    # --- faults ---------------------------------------------------------------------------------

    async def delay(self, request: Request) -> Response | None:
        await anyio.sleep(self.faults.choice([0, 0, 0, 0.2]))
        if self.is_stormy and self.faults.random() < 0.05:
            return Response(status_code=429, headers={"retry-after": "2"})
        return None

    async def lose(self, request: Request) -> None:
        await anyio.sleep(self.faults.choice([0, 0, 0, 0.2]))
        if self.is_stormy and self.faults.random() < (0.4 if request.method == "POST" else 0.03):
            raise httpx.ReadTimeout("the response was lost")

    def kill_link(self) -> None:
        if self.life is not None:
            self.life.cancel()
        self.life = None

    def start_link(self) -> None:
        async def live(scope: anyio.CancelScope) -> None:
            with scope:
                await self.link.run()

        self.link = self.world.link()
        self.life = anyio.CancelScope()
        self.tasks.start_soon(live, self.life)

    async def restart_link(self) -> None:
        self.kill_link()
        self.start_link()

    async def kill_leader(self) -> None:
        await self.world.cluster.restart(await self.world.cluster.leader())

    # --- the shop -------------------------------------------------------------------------------

    async def receive(self, sku: str, location: str, units: int) -> None:
        await self.world.till.receive({sku: units}, location=location)
        self.shelves[location][sku] += units

    async def deliver(self) -> None:
        await self.receive(self.random.choice(GOODS), self.packing, self.random.randint(1, 12))

    async def move(self) -> None:
        source, destination = self.random.sample(LOCATIONS, 2)
        lines = Counter({self.random.choice(GOODS): self.random.randint(1, 3)})
        if lines <= self.shelves[source]:
            await self.world.till.transfer(lines, source, destination, happened=True)
            self.shelves[source] -= lines
            self.shelves[destination] += lines

    async def sell(self) -> None:
        location = self.random.choice(LOCATIONS)
        lines = Counter({self.random.choice(list(self.products)): self.random.randint(1, 3)})
        if not parts_of(lines) <= self.shelves[location]:
            return
        await self.world.till.ship(lines, location=location, happened=True)
        self.shelves[location] -= parts_of(lines)
        if self.life is not None and not self.is_stormy and self.random.random() < 0.5:
            await self.rounds(2)
            await self.check_nothing_is_overoffered()

    async def count(self) -> None:
        sku = self.random.choice(GOODS)
        location = self.random.choice([self.packing, *LOCATIONS])
        if self.shelves[location][sku] and self.random.random() < 0.3:
            self.shelves[location][sku] -= 1  # A theft.
        await self.recount(sku, location)

    async def recount(self, sku: str, location: str) -> None:
        units = self.shelves[location][sku]
        await self.world.till.set_on_hand(sku, units, location=location, force=True)
        await anyio.sleep(1)  # The web shop's dates have whole seconds.

    # --- the web shop ---------------------------------------------------------------------------

    def pick(self, *statuses: str) -> Sale | None:
        fitting = [sale for sale in self.sales if sale.status in statuses]
        return self.random.choice(fitting[-5:]) if fitting else None

    async def set_status(self, sale: Sale, status: str) -> None:
        sale.is_reopened |= sale.status in ("cancelled", "failed") and status == "processing"
        sale.status = status
        self.web.save_status(sale.id, status)
        await anyio.sleep(self.random.choice([0, 0, 0.5]))
        self.web.update_stock(sale.id)

    def place(self, lines: Counter[str], status: str) -> Sale:
        via = self.random.choice(["checkout", "checkout", "admin"])
        key = self.web.place({self.products[sku]: lines[sku] for sku in lines}, status, via)
        self.sales.append(Sale(key, lines, status))
        return self.sales[-1]

    async def order(self) -> None:
        skus = self.random.sample(list(self.products), self.random.randint(1, 3))
        lines = Counter({sku: self.random.randint(1, 3) for sku in skus})
        if all(self.web.offered(self.products[sku]) >= lines[sku] for sku in lines):
            sale = self.place(lines, "pending")
            await self.set_status(sale, self.random.choice([*WAITING, "processing"]))

    async def rush(self) -> None:
        """Change more orders than one page has."""
        sku = self.random.choice(GOODS)
        await self.receive(sku, self.packing, 110)
        for _ in range(105):
            sale = self.place(Counter({sku: 1}), "processing")
            self.ship(sale)
            self.web.set_status(sale.id, "completed")

    def ship(self, sale: Sale) -> None:
        self.shelves[self.packing] -= parts_of(sale.kept)
        sale.has_left = True
        if sale.returns:
            sale.returns = [now()]  # Units that never left count as back at once.
        sale.status = "completed"

    async def advance(self) -> None:
        sale = self.pick(*WAITING, "failed")
        if sale is None:
            return
        if sale.status != "processing":
            may_fail = sale.status == "pending" and self.random.random() < 0.3
            await self.set_status(sale, "failed" if may_fail else "processing")
        elif parts_of(sale.kept) <= self.shelves[self.packing]:
            self.ship(sale)
            await self.set_status(sale, "completed")

    def take_back(self, sale: Sale, lines: Counter[str]) -> None:
        self.shelves[self.packing] += parts_of(lines)
        sale.returns.append(now())

    async def refund(self) -> None:
        sale = self.pick("completed") if self.random.random() < 0.7 else self.pick("processing")
        if sale is None:
            return
        restocked: Counter[str] = Counter()
        if sale.kept and self.random.random() < 0.8:
            sku = self.random.choice(list(sale.kept))
            restocked[sku] = self.random.randint(1, sale.kept[sku])
        self.web.refund(sale.id, {self.products[sku]: restocked[sku] for sku in restocked})
        sale.refunds += 1
        sale.kept -= restocked
        if restocked:
            self.take_back(sale, restocked if sale.has_left else Counter())
        if not sale.kept or self.random.random() < 0.2:
            await self.set_status(sale, "refunded")

    async def cancel(self) -> None:
        sale = self.pick(*WAITING) if self.random.random() < 0.7 else self.pick("completed")
        if sale is None:
            return
        if sale.has_left and self.random.random() < 0.5:
            sale.is_back = True
            self.take_back(sale, sale.kept)
        await self.set_status(sale, "cancelled")

    async def edit(self) -> None:
        sale = self.pick("pending", "on-hold")
        if sale is not None and not sale.refunds:
            sku = self.random.choice(list(sale.kept))
            sale.kept[sku] = self.random.randint(1, 4)
            self.web.edit_line(sale.id, self.products[sku], sale.kept[sku])
            await anyio.sleep(self.random.choice([0, 2]))

    async def reopen(self) -> None:
        sale = self.pick("cancelled")
        if sale is not None and not sale.has_left:
            await self.set_status(sale, "processing")

    async def trash(self) -> None:
        if sale := self.pick(*WAITING, "completed", "cancelled"):
            await self.set_status(sale, "trash")

    # --- the owner ------------------------------------------------------------------------------

    async def rounds(self, number: int) -> None:
        for _ in range(number):
            last = self.link.status.last_good_round
            with anyio.move_on_after(300) as waiting:
                while self.link.status.last_good_round == last:
                    await anyio.sleep(0.25)
            assert not waiting.cancel_called, self.link.status.problem

    async def settle(self) -> None:
        """Let the link work until it has read the trash and the edits, and asks nothing."""
        self.is_stormy = False
        if self.life is None:
            self.start_link()
            await self.rounds(1)
        else:
            await anyio.sleep(CHECK_S)
        for _ in range(10):
            await self.rounds(2)
            status = self.link.status
            await self.check_nothing_is_overoffered()
            if not status.questions and not status.sell_out:
                return
            owner = self.world.link()  # The owner decides in another process.
            if status.sell_out:
                owner.accept([product.id for product in status.sell_out])
            recounts = set[str]()
            for question in status.questions:
                owner.answer(question.id, self.truth(question, recounts))
            await self.rounds(2)
            for sku in sorted(recounts):
                await self.recount(sku, self.packing)
        raise AssertionError(f"the link keeps asking: {self.link.status.questions}")

    def truth(self, question: OpenQuestion, recounts: set[str]) -> int:
        """Return the index of the true answer."""
        sale = next(each for each in self.sales if question.order.endswith(str(each.id)))
        is_cancelled = self.web.orders[sale.id].status == "cancelled" or (
            sale.status == "trash" and self.web.orders[sale.id].before_trash == "cancelled"
        )
        options = [answer.options for answer in question.answers]
        if {"kit_parts": "extra"} in options:
            self.questions["kit and its parts"] += 1
            return options.index({"kit_parts": "extra"})
        if {"changed_orders": "update"} in options and sale.is_reopened:
            self.questions["reopened and shipped between two rounds"] += 1
            return options.index({"changed_orders": "update"})
        if "possibly with the same goods" in question.text and is_cancelled and sale.is_back:
            self.questions["cancelled goods after a delivery"] += 1
            return 0
        if "came_back" in options[0] and is_cancelled and sale.has_left:
            self.questions["cancelled after shipping"] += 1
            return options.index({"came_back": {question.order: "yes" if sale.is_back else "no"}})
        assert "moved" in options[0], (question, sale)
        times = sale.returns
        if f"order:{question.order}" in options[0]["moved"]:
            self.questions["shipped while it was booked as waiting"] += 1
            times = [self.web.orders[sale.id].completed]
        else:
            assert sale.refunds > 1 or (is_cancelled and sale.has_left), (question, sale)
            self.questions["returned before or after a count"] += 1
        for index, option in enumerate(options):
            for span in option.get("moved", {}).values():
                if all(_lies_in(time, span) for time in times):
                    return index
        self.questions["of these, with a recount"] += 1
        ordered = [line.name for line in self.web.orders[sale.id].lines]
        recounts.update(parts_of(Counter(ordered)))
        return 0

    # --- the invariants -------------------------------------------------------------------------

    def figures(self, free: dict[str, int]) -> dict[str, int]:
        return {
            sku: max(
                0, min(free[part] // units for part, units in parts_of(Counter([sku])).items())
            )
            for sku in self.products
        }

    def offers(self) -> dict[str, int]:
        return {sku: self.web.offered(key) for sku, key in self.products.items()}

    async def check_nothing_is_overoffered(self) -> None:
        free = dict.fromkeys(GOODS, 0)
        for level in await self.world.till.list_levels():
            if level.location in self.sent:
                claimed = level.shortfall + level.waiting + level.reserved + level.committed
                free[level.sku] += level.on_hand - claimed
        excused = [product.sku for product in self.link.status.sell_out]
        figures = self.figures(free)
        true = self.true_figures()
        for sku, offered in self.offers().items():
            assert offered <= max(figures[sku], true[sku]) or sku in excused, (self.seed, sku)

    def waiting(self) -> Counter[str]:
        return sum(
            [parts_of(sale.kept) for sale in self.sales if sale.status in WAITING], Counter()
        )

    def true_figures(self) -> dict[str, int]:
        free = sum([self.shelves[location] for location in self.sent], Counter()) - self.waiting()
        return self.figures(free)

    async def compare(self) -> None:
        waiting = self.waiting()
        for sale in self.sales:
            if sale.has_left:
                sale.returns.clear()
        for location in LOCATIONS:
            for sku in GOODS:
                level = await self.world.till.level(sku, location)
                booked = level.on_hand - level.shortfall, level.waiting + level.committed
                true = self.shelves[location][sku], waiting[sku] if location == self.packing else 0
                assert booked == true, (self.seed, sku, location)
        assert self.offers() == self.true_figures(), self.seed
        assert not self.link.status.stranded


def _lies_in(time: datetime, span: str) -> bool:
    for part in span.split(", "):
        side, limit = part.split(" ", 1)
        if (time < datetime.fromisoformat(limit)) != (side == "before"):
            return False
    return True
