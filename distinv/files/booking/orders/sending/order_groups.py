"""Divide the orders that change earlier bookings into groups, whose orders are booked together.

The stock must end as if the orders were booked one by one, which is what the preview simulates. An
order therefore waits for those that concern the same sale, and for returned goods that it may need.
"""

from collections import Counter
from collections.abc import Sequence, Set

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import NotFound
from distinv.files.booking.jobs.importing import in_parts
from distinv.files.booking.orders.comparing.order_plan import OrderPlan
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.booking.stock.figures import free_units
from distinv.files.booking.stock.preview import sum_by_level
from distinv.inventory.protocol.rules import LIMITS


def references_of(order: FileOrder) -> list[str]:
    """Return the references whose entries decide an order's plan."""
    return [order.reference, *order.sales_named()]


async def scarce_skus(backend: Backend, plans: Sequence[OrderPlan]) -> set[str]:
    """Return the items whose sales may depend on the goods that these plans take back."""
    returned = {back.sku for plan in plans for back in plan.back}
    needed = sum_by_level([row for plan in plans for row in plan.sale if row.sku in returned])
    scarce = set()
    for keys in in_parts(needed, lambda key: 1, LIMITS.lines_per_command):
        try:
            levels = await backend.query(query_builders.level_rows(keys))
        except NotFound:  # The sale of what was just deleted will report that.
            return returned
        for level in levels:
            if free_units(level) - level.waiting < needed[level.sku, level.location]:
                scarce.add(level.sku)
    return scarce


def independent_groups(
    planned: Sequence[tuple[FileOrder, OrderPlan]], scarce: Set[str]
) -> list[list[FileOrder]]:
    """Put each order into the earliest group that follows all that it depends on."""
    groups: list[list[FileOrder]] = []
    earliest_by_reference: Counter[str] = Counter()
    earliest_by_sku: Counter[str] = Counter()
    for order, plan in planned:
        references = references_of(order)
        needed = {row.sku for row in plan.sale if row.sku in scarce}
        bounds = [earliest_by_reference[reference] for reference in references]
        bounds += [earliest_by_sku[sku] for sku in needed]
        group = max(bounds)
        if group == len(groups):
            groups.append([])
        groups[group].append(order)
        for reference in references:
            earliest_by_reference[reference] = group + 1
        for sku in needed:
            earliest_by_sku[sku] = group  # A later sale must not take these units first.
        for back in plan.back:
            earliest_by_sku[back.sku] = max(earliest_by_sku[back.sku], group + 1)
    return groups
