"""Read SKU=QUANTITY arguments, and convert their amounts to the item's smallest unit.

For flour in kg with three decimals, `25` could mean 25 kg or 25 g. It is refused unless
`--smallest-unit` is given, while `25kg` and `25.0` are 25 kg.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from attrs import frozen

from distinv.errors import InvalidQuantity, InvalidRequest, PermissionDenied, UnknownItem

if TYPE_CHECKING:
    from distinv.api.backend import Backend
    from distinv.client.client import InventoryClient
    from distinv.model import Item, Line

_AMOUNT = re.compile(r"(?P<number>[+-]?[0-9]{1,99}(\.[0-9]{1,99})?)( ?(?P<unit>[^\W\d_].*))?")


@frozen
class TypedLine:
    """A line as the user wrote it."""

    sku: str
    number: str
    unit: str | None = None
    location: str | None = None

    @property
    def is_bare(self) -> bool:
        """Whether the quantity has neither a decimal point nor a unit."""
        return "." not in self.number and self.unit is None


def parse_line(text: str) -> TypedLine:
    """Parse SKU=QUANTITY or SKU=QUANTITY@LOCATION. Raises InvalidRequest or InvalidQuantity."""
    sku, equals, rest = text.rpartition("=")
    quantity, at, location = rest.partition("@")
    if not equals:
        raise InvalidRequest(f"{text!r} is not SKU=QUANTITY, such as 85123A=6")
    amount = _AMOUNT.fullmatch(quantity)
    if amount is None:
        raise InvalidQuantity(
            f"quantity {quantity!r} for {sku} is not a whole number, or an amount such as 1.25kg"
        )
    if at and not location:
        raise InvalidRequest(f"{text!r} has no location after the @, as in 85123A=6@berlin")
    return TypedLine(sku, amount["number"], amount["unit"], location or None)


async def convert_lines(
    options: argparse.Namespace, client: InventoryClient, typed: Sequence[TypedLine]
) -> list[Line]:
    """Return the lines with their quantities in the smallest unit."""
    from distinv.model import Line

    if options.smallest_unit:
        return [Line(line.sku, _whole_quantity(line), line.location) for line in typed]
    items = await _find_items(client, [line.sku for line in typed])
    for item in items.values():
        _check_limits(options, item)
    return [Line(line.sku, _quantity(line, items.get(line.sku)), line.location) for line in typed]


async def _find_items(client: InventoryClient, skus: list[str]) -> dict[str, Item]:
    from distinv.api import query_builders
    from distinv.api.backend import backend_of

    async def find(backend: Backend, sku: str) -> Item | None:
        try:
            return await backend.cluster_of(sku).query(query_builders.get_item(sku))
        except UnknownItem:
            return None

    try:
        found = await backend_of(client).run_each(find, list(dict.fromkeys(skus)))
    except PermissionDenied as error:
        error.add_note(
            "The command looks up the items' units. With a credential that may not read, pass "
            "--smallest-unit."
        )
        raise
    return {item.sku: item for item in found if item is not None}


def _whole_quantity(line: TypedLine) -> int:
    if not line.is_bare:
        raise InvalidQuantity(
            f"with --smallest-unit, the quantity of {line.sku} must be a whole number, with no unit"
        )
    return int(line.number)


def _quantity(line: TypedLine, item: Item | None) -> int:
    if item is None:
        if line.is_bare:
            return int(line.number)  # The servers reject the command, or replay it by its key.
        raise UnknownItem(
            f"There is no item {line.sku!r}: create it with `distinv items put` first."
        )
    if line.unit not in (None, item.unit):
        raise InvalidQuantity(f"the unit of {item.sku} is {item.unit!r}, not {line.unit!r}")
    if not item.scale and "." in line.number:  # In many countries, 1.000 is a thousand.
        raise InvalidQuantity(f"quantity {line.number!r} for {item.sku} is not a whole number")
    if item.scale and line.is_bare and int(line.number) != 0:
        raise InvalidQuantity(
            f"{item.sku}={line.number} is ambiguous, because the item has decimals: write "
            f"{item.sku}={line.number}.0 for {line.number} {item.unit}, or pass --smallest-unit "
            f"for {item.from_units(int(line.number)):f} {item.unit}"
        )
    return item.to_units(line.number)


def _check_limits(options: argparse.Namespace, item: Item) -> None:
    """Refuse `--keep 2` beside `FLOUR=5kg`, where it would mean 2 g."""
    for option, name in ("--keep", "keep"), ("--at-most", "at_most"):
        if item.scale and getattr(options, name, None) not in (None, 0, "incoming"):
            raise InvalidQuantity(
                f"{option} is in the smallest unit, and {item.sku} has decimals: pass "
                "--smallest-unit, and write all quantities in that unit"
            )
