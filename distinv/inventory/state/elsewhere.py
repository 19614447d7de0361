"""The hint that a SKU which is short at one location is available at others.

The hint is added to a reply and never stored, so it may depend on the client and the release.
"""

from itertools import islice, product

import msgspec

from distinv.inventory.protocol.outcomes import CodedRejection, Shortages, decode_recorded
from distinv.inventory.protocol.rejections import SHORTAGES
from distinv.inventory.state.tables import Tables

_LEVELS_SEARCHED = 128
_LEVELS_NAMED = 3


def with_stock_elsewhere(result: bytes, tables: Tables) -> bytes:
    """Append the hint to the values of an encoded shortage. Raises NotFound for a deleted item."""
    match outcome := decode_recorded(result):
        case CodedRejection(detail=Shortages(rows)) if outcome.reason in SHORTAGES:
            locations = islice(tables.unsorted_locations(), _LEVELS_SEARCHED)
            names = sorted(each.name for each in locations if each.sellable)
            found = [
                f"{available} of {row.sku!r} at {name!r}"
                for row, name in islice(product(rows, names), _LEVELS_SEARCHED)
                if f", {name}, " not in f", {row.location}, "  # A split order lists several.
                and (available := tables.level(row.sku, name).available)
            ]
            if found:
                named = ", ".join([*dict.fromkeys(found)][:_LEVELS_NAMED])
                values = (*outcome.values, f"Other locations have stock: {named}.")
                return msgspec.msgpack.encode(msgspec.structs.replace(outcome, values=values))
    return result
