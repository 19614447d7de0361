"""The warehouse of `worst_day.py`. It has no journal like a till's, only its paperwork."""

from collections import Counter
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import cycle

from distinv import InventoryClient, Receipt

LOCATION = "warehouse"
DELIVERED = 12
TRANSFERRED = 5


@dataclass(frozen=True)
class Paper:
    reference: str
    kind: str
    sku: str
    quantity: int
    written_at: datetime

    async def enter(self, inventory: InventoryClient) -> Receipt:
        """Book the paper. It has no idempotency key, so a second entry would spoil the books."""
        lines = {self.sku: self.quantity}
        if self.kind == "delivery":
            return await inventory.receive(
                lines, location=LOCATION, reference=self.reference, occurred_at=self.written_at
            )
        if self.kind == "transfer":
            return await inventory.transfer(
                lines, LOCATION, "main", reference=self.reference, occurred_at=self.written_at
            )
        return await inventory.set_on_hand(
            self.sku,
            self.quantity,
            location=LOCATION,
            force=True,
            reason="count",
            reference=self.reference,
            occurred_at=self.written_at,
        )


class Warehouse:
    def __init__(self, shelf: Counter[str]) -> None:
        self._shelf = shelf
        """The physical units of the whole shop, including those on the warehouse's racks."""
        self._racks: Counter[str] = Counter()
        self._tasks = cycle(
            [(kind, sku) for sku in sorted(shelf) for kind in ("delivery", "count", "transfer")]
        )
        self.papers: list[Paper] = []

    def work(self) -> Paper:
        """Do the next task, and return its paper."""
        kind, sku = next(self._tasks)
        if kind == "delivery":
            quantity = DELIVERED
            self._racks[sku] += quantity
            self._shelf[sku] += quantity
        elif kind == "transfer":
            quantity = TRANSFERRED
            self._racks[sku] -= quantity
        else:  # The count finds one unit missing.
            self._racks[sku] -= 1
            self._shelf[sku] -= 1
            quantity = self._racks[sku]
        paper = Paper(f"{kind}-{len(self.papers) + 1}", kind, sku, quantity, datetime.now(UTC))
        self.papers.append(paper)
        return paper

    async def enter_missing(self, inventory: InventoryClient) -> list[Paper]:
        """Enter the papers that the ledger lacks, and return them."""
        booked = {entry.reference async for entry in inventory.iter_ledger(location=LOCATION)}
        missing = [paper for paper in self.papers if paper.reference not in booked]
        for paper in missing:
            await paper.enter(inventory)
        return missing

    async def differences(self, inventory: InventoryClient) -> list[str]:
        """Compare the racks with the books, because the shop's totals do not show a transfer."""
        books: Counter[str] = Counter()
        async for level in inventory.iter_levels(location=LOCATION):
            books[level.sku] = level.on_hand
        return [
            f"{sku}: {self._racks[sku]} in the warehouse, {books[sku]} in its books"
            for sku in sorted({*books, *self._racks})
            if books[sku] != self._racks[sku]
        ]
