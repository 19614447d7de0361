"""The suggestions for reordering in the reference model. `catalog` sets the reorder points."""

from distinv.testing.reference.declarations import query
from distinv.testing.reference.rejections import find
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.state import ReorderTerms, State


@query(lambda draw, state: draw.prefix() | {"location": draw.one(None, draw.location())})
def list_reorders(state: State, prefix: str = "", location: str | None = None) -> list[Row]:
    if location is None:
        points = state.reorder_points
    else:
        find(state.locations, location, "unknown_location")
        points = {sku: point for (sku, at), point in state.local_points.items() if at == location}
    rows = []
    for sku in sorted(sku for sku in points if sku.startswith(prefix)):
        terms = state.reorder_terms.get((sku, location), ReorderTerms())
        row: Row = {"sku": sku, "location": location, "reorder_point": points[sku]}
        row |= terms._asdict() | _outlook(state, sku, location)
        row["suggested"] = _suggested(row["projected"], points[sku], terms)
        if location is None and state.items[sku]["discontinued"]:
            row["suggested"] = 0  # A branch may still get it from another location.
        rows.append(row)
    return rows


def _outlook(state: State, sku: str, location: str | None) -> Row:
    """Return the figures of a level, or of a whole item. Unsellable levels add only orders."""
    projected = incoming = 0
    for level in matching(state.levels.values(), sku=sku, location=location):
        if location or state.locations.get(level["location"], {}).get("sellable"):
            projected += level["projected"]
            incoming += level["incoming"]
        else:
            projected += level["incoming"] - level["in_transit"]
            incoming += level["incoming"] - level["in_transit"]
    return {"projected": projected, "incoming": incoming}


def _suggested(projected: int, point: int, terms: ReorderTerms) -> int:
    if projected > point:
        return 0
    target = point + 1 if terms.up_to is None else max(terms.up_to, point)
    units = 0
    while projected + units < target:
        units += terms.multiple
    return units
