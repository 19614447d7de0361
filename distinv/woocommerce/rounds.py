"""A round reads orders, reads products, books, catches up, and then writes.

- Nothing is booked or written unless the cluster is the one that the owner has confirmed.
- All state in memory is a cache. After an error, the next round reads again before it writes.
- A figure rises only if it was the same before and after the orders were read, and if no unbooked
  order has its item. Otherwise, distinv may lack a sale that the web shop has made.
"""

import logging
from datetime import UTC, datetime

import anyio

from distinv._util.messages import Message
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.errors import HistoryMismatch
from distinv.files.export.web_shops.comparison import Change
from distinv.woocommerce.api import Shop
from distinv.woocommerce.orders import Orders
from distinv.woocommerce.products import Products, name_of
from distinv.woocommerce.state import Decisions, Status

LOGGER = logging.getLogger("distinv.woocommerce")
CHECK_S = 60
"""A check reads the orders thoroughly, retries the unbooked ones, and looks for edits."""
_RELOAD_S = 3600


class Rounds:
    """The rounds under one confirmation, which report to `status`."""

    def __init__(
        self,
        shop: Shop,
        inventory: InventoryClient,
        stock: LiveStock,
        decisions: Decisions,
        status: Status,
    ) -> None:
        self.status = status
        self._stock = stock
        self._decisions = decisions
        location = decisions.confirmation.location
        self._figures = stock.for_sale(locations=[location] if location else None)
        self._products = Products(shop, stock, location)
        self._orders = Orders(
            shop, inventory, self._products, decisions.confirmation, decisions.confirmed_at
        )
        self._orders.checked_at = status.reread_from or decisions.confirmation.start
        self._checked_s = self._reloaded_s = float("-inf")
        self._is_settling = False
        """WooCommerce saves a status before it changes the stock, so the next round must look."""

    async def next_sale(self) -> None:
        """Return when the figure of a linked item has changed. Cancelling this loses nothing."""
        async for figures in self._figures:
            ids = self._products.ids
            if changed := [ids[sku] for sku in figures if sku in ids]:
                self._products.outdated.update(changed)
                return

    async def _catch_up(self) -> None:
        await self._stock.catch_up()
        if self._stock.copy.cluster != self._decisions.confirmation.cluster_id:
            raise HistoryMismatch(Message("the cluster was restored, so confirm a new preview"))
        with anyio.move_on_after(0.01):
            await self.next_sale()

    async def run(self, decisions: Decisions) -> None:
        """Run one round."""
        orders, products, status = self._orders, self._products, self.status
        now_s = anyio.current_time()
        if decisions != self._decisions:
            self._checked_s = float("-inf")
        self._decisions = decisions
        is_check = now_s - self._checked_s >= CHECK_S
        await self._catch_up()
        if is_check and (products.needs_reload or now_s - self._reloaded_s >= _RELOAD_S):
            await products.reload()
            self._reloaded_s = now_s
        await orders.read(is_check=is_check)
        due = set(orders.unbooked) if is_check else orders.unbooked - orders.questions.keys()
        if is_check or due or products.outdated or self._is_settling:
            self._is_settling = True
            moved = await products.read(is_check=is_check)
            if due:
                await orders.book(due, decisions.answers, dry_run=False)
            await self._catch_up()
            await self._report(is_check=is_check)
            changes = self._without_sell_out(await self._safe_changes(moved))
            await products.write(changes)
            status.left_out = products.left_out()
            self._is_settling = bool(due or changes)
        if is_check:
            self._checked_s = now_s
        status.used_acceptance = decisions.accepted_at
        status.last_good_round = datetime.now(UTC)
        status.is_restored = status.awaits_confirmation = False

    async def _report(self, *, is_check: bool) -> None:
        orders, status = self._orders, self.status
        questions = orders.open_questions()
        for question in questions:
            if question not in status.questions:
                LOGGER.warning("order %s needs an answer: %s", question.order, question.text)
        status.questions = questions
        if not is_check:
            return
        if not orders.unbooked:
            status.reread_from = orders.checked_at
        stranded = sorted(await orders.waiting() - orders.known.keys())
        if stranded and stranded != status.stranded:
            LOGGER.warning("these orders wait only in distinv: %s", ", ".join(stranded))
        status.stranded = stranded

    async def _safe_changes(self, moved: set[int]) -> list[Change]:
        orders, products = self._orders, self._products
        lines = [line for key in orders.unbooked for line in orders.known[key].line_items]
        unsure = moved | {line.product for line in lines}
        unsure_parts = {sku for key in unsure for sku in products.parts(key)}
        return [
            change
            for change in await products.changes(orders.held_units())
            if change.effect != "rises" or not products.parts(change.listing.row) & unsure_parts
        ]

    def _without_sell_out(self, changes: list[Change]) -> list[Change]:
        is_used = self._decisions.accepted_at == self.status.used_acceptance
        accepted = set() if is_used else set(self._decisions.accepted)
        ending = [change.listing for change in changes if change.effect == "off_sale"]
        waiting = {listing.row: listing for listing in ending if listing.row not in accepted}
        if not self._products.is_mass(waiting):
            waiting = {}
        if waiting and not self.status.sell_out:
            LOGGER.warning("%d products would sell out, which needs your acceptance", len(waiting))
        self.status.sell_out = list(map(name_of, waiting.values()))
        return [change for change in changes if change.listing.row not in waiting]
