"""The objects that all steps of a settlement share."""

from collections.abc import Iterable

from attrs import Factory, define, evolve, frozen

from distinv.api.backend import Backend
from distinv.checkout.order_writer import OrderWriter
from distinv.checkout.orders import Order
from distinv.checkout.statements import Statement
from distinv.checkout.supply import Supply
from distinv.checkout.warning_delivery import warn_caller
from distinv.errors import DistinvError
from distinv.model import Line


@frozen
class Shop:
    """The settings that all orders of a shop share."""

    supply: Supply
    safety_stock: int
    since_us: int | None

    @property
    def backend(self) -> Backend:
        return self.supply.backend

    def using(self, backend: Backend) -> Shop:
        return evolve(self, supply=evolve(self.supply, backend=backend))


@define
class SettlementContext:
    """One attempt to settle an order."""

    shop: Shop
    statement: Statement
    writer: OrderWriter
    warnings: list[str] = Factory(list)
    """The warnings of this attempt and earlier ones. A dry run only collects them."""
    errors: list[DistinvError] = Factory(list)
    refused_skus: set[str] = Factory(set)
    """The items whose parcels have an error. Their reservations stay as they are."""

    @property
    def order(self) -> Order:
        """The order after the last command."""
        return self.writer.order

    @property
    def backend(self) -> Backend:
        return self.shop.backend

    @property
    def supply(self) -> Supply:
        return self.shop.supply

    def refuse(self, lines: Iterable[Line], error: DistinvError) -> None:
        """Raise the error of a request. For a report, save it until the other lines are done."""
        if not self.statement.rules.parcels_are_facts:
            raise error
        self.errors.append(error)
        self.refused_skus.update(line.sku for line in lines)

    def warn(self, message: str) -> None:
        if message in self.warnings:
            return
        self.warnings.append(message)
        if not self.writer.is_dry_run:
            warn_caller(f"{self.order.reference}: {message}")
