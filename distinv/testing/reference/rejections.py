"""The model's way to reject a command or query, and the checks that several of them make."""

from collections.abc import Callable, Mapping
from typing import Any

from distinv.testing.reference.quantities import LevelKey, Quantities
from distinv.testing.reference.rows import Row


class Rejection(Exception):
    """The code and the attributes of the error that the client raises."""

    def __init__(self, code: str, **details: Any) -> None:
        super().__init__(code)
        self.error: Row = {"code": code, **details}


def find[T](table: Mapping[Any, T], key: object, code: str) -> T:
    """Return a table's row, or reject with `code` if there is none."""
    if key not in table:
        raise Rejection(code)
    return table[key]


def shortage_row(sku: str, location: str, requested: int, available: int) -> Row:
    return {"sku": sku, "location": location, "requested": requested, "available": available}


def shortages(wanted: Quantities, supply: Callable[[LevelKey], int]) -> list[Row]:
    """Return a shortage for each level whose supply is less than its wanted quantity."""
    found = []
    for (sku, location), quantity in wanted.items():
        available = supply((sku, location))
        if available < quantity:
            found.append(shortage_row(sku, location, quantity, available))
    return found


def check_enough(
    wanted: Quantities, supply: Callable[[LevelKey], int], code: str = "insufficient_stock"
) -> None:
    """Reject with all shortages, if there are any."""
    if short := shortages(wanted, supply):
        raise Rejection(code, shortages=short)


def check_within(wanted: Quantities, left: Quantities) -> None:
    """Reject a request for more units than are left of a reservation or an earlier command."""
    check_enough(wanted, lambda key: left.get(key, 0), "quantity_exceeded")


def check_version(row: Row, if_version: int | None) -> None:
    """Reject if the caller expects another version. A row that does not exist has version 0."""
    current = row.get("version", 0)
    if if_version is not None and if_version != current:
        raise Rejection("stale_version", current=current)
