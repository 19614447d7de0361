"""`Link`: the owner's decisions about a web shop, and the loop that runs its rounds."""

from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import anyio
from attrs import frozen

from distinv._util.messages import Message, text_of
from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.errors import DistinvError, HistoryMismatch, InvalidRequest
from distinv.files.export.web_shops.comparison import Change
from distinv.woocommerce.api import Shop, ShopError
from distinv.woocommerce.orders import Orders, with_answer
from distinv.woocommerce.products import Products
from distinv.woocommerce.rounds import CHECK_S, LOGGER, Rounds
from distinv.woocommerce.state import (
    DEFAULT_SOURCE,
    Confirmation,
    Decisions,
    LinkFiles,
    OpenQuestion,
    ProductName,
    Status,
    default_folder,
)

_PAUSE_S = 0.5
"""The least time between two rounds, so that busy tills do not flood the web shop."""


@frozen
class Preview:
    confirmation: Confirmation
    changes: list[Change]
    """The figures to write. They lack the orders that are not booked yet."""
    left_out: dict[str, list[ProductName]]
    orders: int
    questions: list[OpenQuestion]


class Link:
    """Books a web shop's orders, and keeps its figures equal to what distinv can sell."""

    def __init__(
        self,
        shop: Shop,
        inventory: InventoryClient,
        stock: LiveStock,
        folder: Path | None = None,
        interval: float = 5,
    ) -> None:
        self.shop = shop
        self._inventory = inventory
        self._stock = stock
        self._interval = interval
        self._cluster = backend_of(inventory).cluster_name
        self.files = LinkFiles.of(folder or default_folder(), self._cluster, shop.url)
        self._status: Status | None = None
        self._rounds: Rounds | None = None

    @property
    def status(self) -> Status:
        """The status of this object's rounds, or else the one that another process has written."""
        return self.files.status(self._status)

    @property
    def confirmation(self) -> Confirmation | None:
        decisions = self.files.decisions()
        return decisions.confirmation if decisions else None

    async def preview(
        self, source: str | None = None, location: str | None = None, start: datetime | None = None
    ) -> Preview:
        """Return what a confirmation would do. An argument that is None keeps its saved value."""
        await self._stock.catch_up()
        if saved := self.confirmation:
            source = saved.source if source is None else source
            location = saved.location if location is None else location
            start = start or saved.start
        if start is None or start.tzinfo is None or start > datetime.now(UTC):
            raise InvalidRequest(Message("the link needs a start time in the past, with its zone"))
        settings = Confirmation(
            self._cluster,
            self._stock.copy.cluster,
            self.shop.url,
            source or DEFAULT_SOURCE,
            location or "",
            start,
        )
        self._check(settings)
        products = Products(self.shop, self._stock, settings.location)
        orders = Orders(self.shop, self._inventory, products, settings, datetime.now(UTC))
        await orders.read(is_check=True)
        if not source:
            await orders.check_not_imported()
        await products.reload()
        await orders.book(orders.unbooked, {}, dry_run=True)
        changes = await products.changes(orders.held_units())
        questions = orders.open_questions()
        return Preview(settings, changes, products.left_out(), len(orders.known), questions)

    async def confirm(self, confirmation: Confirmation) -> None:
        """Start the link with the settings of a preview. Raises InvalidRequest."""
        await self._stock.catch_up()
        self._check(confirmation)
        if confirmation != self.confirmation:
            self.files.save(Decisions(confirmation, datetime.now(UTC)))

    def _check(self, new: Confirmation) -> None:
        if (new.cluster_id, new.url) != (self._stock.copy.cluster, self.shop.url):
            raise InvalidRequest(Message("this preview is outdated; make a new one"))
        if new.location and not self._stock.copy.is_sellable(new.location):
            raise InvalidRequest(Message("the link's location must exist, and be sellable"))
        old = self.confirmation or new
        if (old.source, old.location, old.start) != (new.source, new.location, new.start):
            raise InvalidRequest(
                Message("end the link before you change its source, location or start time")
            )

    def answer(self, question_id: str, index: int) -> None:
        """Save the answer with this index, for the next round. Raises InvalidRequest."""
        decisions = self.files.decisions()
        question = next((each for each in self.status.questions if each.id == question_id), None)
        if decisions is None or question is None or index not in range(len(question.answers)):
            raise InvalidRequest(Message("this question is not open, or has no such answer"))
        earlier = decisions.answers.get(question.topic, {})
        decisions.answers[question.topic] = with_answer(earlier, question.answers[index].options)
        self.files.save(decisions)

    def accept(self, products: Iterable[int]) -> None:
        """Let the next round take the products with these ids off sale."""
        if decisions := self.files.decisions():
            decisions.accepted = list(products)
            decisions.accepted_at = datetime.now(UTC)
            self.files.save(decisions)

    async def once(self) -> Status:
        """Run one full round. Raises ShopError, DistinvError or OSError."""
        self._rounds = None
        await self._round()
        return self.status

    async def run(self) -> None:
        """Run rounds until cancelled. An error is reported in the status, and delays the next."""
        failures = 0
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._report_regularly)
            while True:
                try:
                    await self._round()
                    failures = 0
                    await anyio.sleep(_PAUSE_S)
                    with anyio.move_on_after(self._interval - _PAUSE_S):
                        await (self._rounds.next_sale() if self._rounds else anyio.sleep_forever())
                except Exception as error:  # Not even a bug may stop the server that runs the link.
                    if not isinstance(error, ShopError | DistinvError | OSError):
                        LOGGER.exception("the link to %s has failed", self.shop.url)
                    backoff_s = min(self._interval * 2**failures, CHECK_S)
                    failures = min(failures + 1, 10)
                    await anyio.sleep(max(backoff_s, getattr(error, "retry_after_s", 0)))

    async def _report_regularly(self) -> None:
        while True:
            await anyio.sleep(CHECK_S / 2)
            with suppress(OSError, DistinvError):  # The rounds report these.
                self.files.save(self.status)

    async def _round(self) -> None:
        status = self._status = self._status or Status()
        try:
            decisions = self.files.decisions()
            status = self._status = self.files.status(status if self._rounds else None)
            if decisions is None:
                self._rounds = None
                return
            if self._rounds is None or self._rounds.status is not status:
                self._rounds = Rounds(self.shop, self._inventory, self._stock, decisions, status)
            await self._rounds.run(decisions)
            status.problem = ""
        except Exception as error:
            if isinstance(error, HistoryMismatch):
                status.is_restored = status.awaits_confirmation = True
            if status.problem != str(error):
                LOGGER.warning("the link to %s is interrupted: %s", self.shop.url, error)
            status.problem = text_of(error)
            raise
        finally:
            self.files.save(status)
