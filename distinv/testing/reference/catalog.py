"""Items, barcodes, locations and reorder points in the reference model."""

import re
from typing import Any

from distinv.model import MAIN, TRANSIT
from distinv.testing.reference.declarations import Draw, command, query
from distinv.testing.reference.rejections import Rejection, check_version, find
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.state import DeletedKit, FormerUnit, ReorderTerms, State, Unit
from distinv.wire.versions import Since

_CODES = ("036000291452", "0036000291452", " 036000291452", "4006381333931", "X-1", "07", "7")
"""One UPC-A in three spellings, an EAN-13, and codes in which a leading zero matters."""
_CODE_ATTRIBUTES = ("barcode", "ean", "gtin", "upc")
"""The attributes whose values also count as barcodes, whatever the case of their names."""


def _draw_item(draw: Draw, state: State) -> Row:
    """Draw an item, preferably one without stock, which can be deleted or change its unit."""
    empty = [sku for sku in state.items if not _has_stock(state, sku=sku)]
    sku = draw.one(*empty, *empty, *draw.skus)
    version = state.items.get(sku, {}).get("version", 0)
    return {"sku": sku, "if_version": draw.one(None, None, version, 1)}


def _draw_item_change(draw: Draw, state: State) -> Row:
    changes: list[Row] = [
        {},
        {"discontinued": True},
        {"discontinued": False},
        {"scale": 2},
        {"scale": 0},
        {"unit": "kg"},
        {"name": "mug", "attributes": {"size": 3, "colour": "red", "brand": None}},
        {"attributes": {draw.one("barcode", "EAN", "code"): draw.one(36000291452, *_CODES)}},
        {"barcodes": draw.random.sample(_CODES, draw.one(0, 1, 2))},
        {"barcodes": [draw.one(*_CODES)], "name": "cup"},
    ]
    arguments = _draw_item(draw, state) | draw.one(*changes)
    if state.protocol >= Since.KITS and draw.one(True, False, False, False):
        arguments["components"] = draw_components(draw, arguments["sku"])
        arguments |= draw.one({}, {"reason": "correction"})
    return arguments


def draw_components(draw: Draw, sku: str) -> dict[str, int]:
    parts = [draw.sku() for _ in range(draw.one(0, 1, 1, 2, 2))]
    return {part: draw.one(1, 1, 2, 3) for part in parts if part != sku}


@command(_draw_item_change)
def put_item(state: State, sku: str, if_version: int | None = None, **fields: Any) -> Row:
    """Create an item, or change the fields that are given and not None."""
    defaults: Row = {
        "name": "",
        "unit": "each",
        "scale": 0,
        "attributes": {},
        "discontinued": False,
        "barcodes": [],
    }
    before = state.items.get(sku, defaults)
    check_version(before, if_version)
    given = {name: fields[name] for name in defaults if fields.get(name) is not None}
    after = {"sku": sku, "components": {}, **before, **given, "version": state.seq}
    new_unit = Unit(after["unit"], after["scale"])
    if sku in state.items and state.unit(sku) != new_unit:
        check_no_part(state, sku)
        if new_unit.scale:
            state.check_no_kit(sku)
        _retire_unit(state, sku)
        _convert_reorder_point(state, sku, new_unit)
    state.items[sku] = after
    return state.report("items", after)


def _convert_reorder_point(state: State, sku: str, new_unit: Unit) -> None:
    """Keep the meaning of an item's reorder point when its unit is about to change."""
    if sku not in state.reorder_points:
        return
    old_unit = state.unit(sku)
    if old_unit.name != new_unit.name:
        raise Rejection("rejected")  # Only a change of scale can be converted.
    point = state.reorder_points[sku]
    state.reorder_points[sku] = point * 10**new_unit.scale // 10**old_unit.scale


@command(_draw_item, after="put_item")
def delete_item(state: State, sku: str, if_version: int | None = None) -> None:
    check_version(state.items.get(sku, {}), if_version)
    state.report("items", find(state.items, sku, "unknown_item"))
    _retire_unit(state, sku)
    check_no_part(state, sku)
    retire_kit(state, sku)
    if use := state.kit_uses.pop(sku, None):
        state.deleted_kits[sku] = DeletedKit(state.seq, use, state.components(sku))
    state.reorder_points.pop(sku, None)
    state.signals.pop(sku, None)
    del state.items[sku]


@command(lambda draw, state: {"name": draw.location(), "sellable": draw.one(None, True, False)})
def put_location(state: State, name: str, sellable: bool | None = None) -> Row:
    """Create or change a location. `sellable=None` leaves an existing location as it is."""
    if sellable is None:
        if name in state.locations:
            return state.report("locations", state.locations[name])
        sellable = True
    state.locations[name] = {"name": name, "sellable": sellable, "version": state.seq}
    return state.report("locations", state.locations[name])


def _draw_empty_location(draw: Draw, state: State) -> Row:
    """Draw a location, preferably one without stock, which can be deleted."""
    nameable = [name for name in state.locations if name != TRANSIT]
    empty = [name for name in nameable if not _has_stock(state, location=name)]
    return {"name": draw.one(*empty, *empty, *dict.fromkeys(draw.locations))}


@command(_draw_empty_location, after="put_location")
def delete_location(state: State, name: str) -> None:
    if name == MAIN:
        raise Rejection("invalid_location")
    state.report("locations", find(state.locations, name, "unknown_location"))
    is_source = any(record.incoming and record.source == name for record in state.records.values())
    if _has_stock(state, location=name) or is_source:
        raise Rejection("item_not_empty")
    if any(location == name for _, location in state.local_points):
        raise Rejection("rejected")
    del state.locations[name]


def _draw_reorder_point(draw: Draw, state: State) -> Row:
    point = draw.one(None, None, 0, 2, 5, 12)
    return {
        "sku": draw.sku(),
        "reorder_point": point,
        "location": draw.one(None, draw.location()),
        "up_to": None if point is None else draw.one(None, None, point, point + 4),
        "multiple": draw.one(None, None, 1, 6),
    }


@command(_draw_reorder_point)
def set_reorder_point(
    state: State,
    sku: str,
    reorder_point: int | None,
    location: str | None = None,
    up_to: int | None = None,
    multiple: int | None = None,
) -> None:
    """Set the reorder point of an item or a level. None removes it with its terms and signals."""
    state.check_known([(sku, location or MAIN)])
    if reorder_point is None:
        state.reorder_terms.pop((sku, location), None)
    else:
        state.check_no_kit(sku)
        if (location, up_to, multiple) != (None, None, None):
            before = state.reorder_terms.get((sku, location), ReorderTerms())
            up_to = before.up_to if up_to is None else up_to
            state.reorder_terms[sku, location] = ReorderTerms(up_to, multiple or before.multiple)
    if location is None:
        state.about["kind"] = "set_thresholds"
        _set_item_point(state, sku, reorder_point)
        return
    state.about["kind"] = "set_reorder_rule"
    if reorder_point is None:
        state.local_points.pop((sku, location), None)
    else:
        state.local_points[sku, location] = reorder_point


def _set_item_point(state: State, sku: str, reorder_point: int | None) -> None:
    if reorder_point is None:
        state.reorder_points.pop(sku, None)
        state.signals.pop(sku, None)
    else:
        state.reorder_points[sku] = reorder_point
    state.report("thresholds", state.threshold(sku))


def _has_stock(state: State, **filters: str) -> bool:
    """Return whether units are on hand, on backorder, short or expected at a matching level."""
    rows = matching(state.levels.values(), **filters)
    return any(
        row["on_hand"] or row["waiting"] or row["shortfall"] or row["incoming"] for row in rows
    )


def check_empty(state: State, sku: str) -> None:
    """Reject if any quantity depends on an item's unit, other than its own reorder point."""
    if _has_stock(state, sku=sku):
        raise Rejection("item_not_empty")
    if any(other == sku for other, _ in state.reorder_terms):
        raise Rejection("rejected")


def check_no_part(state: State, sku: str) -> None:
    if any(sku in item["components"] for item in state.items.values()):
        raise Rejection("rejected")


def retire_kit(state: State, sku: str) -> None:
    """Forget the parts of an item that stops being a kit, unless they have moved meanwhile."""
    if sku in state.kit_uses and not state.has_moved(state.kit_uses[sku]):
        del state.kit_uses[sku]


def _retire_unit(state: State, sku: str) -> None:
    """End the use of an item's unit, which requires that no stock is measured in it.

    The unit is remembered, so that old quantities are never read as if they were in a new unit.
    """
    check_empty(state, sku)
    retired = FormerUnit(state.seq, state.unit(sku))
    state.former_units[sku] = (*state.former_units.get(sku, ()), retired)


# --- queries ----------------------------------------------------------------------------------


@query(lambda draw, state: {"sku": draw.sku()})
def get_item(state: State, sku: str) -> Row:
    return find(state.items, sku, "unknown_item")


@query(lambda draw, state: draw.prefix())
def list_items(state: State, prefix: str = "") -> list[Row]:
    return [state.items[sku] for sku in sorted(state.items) if sku.startswith(prefix)]


@query()
def list_locations(state: State) -> list[Row]:
    return [state.locations[name] for name in sorted(state.locations)]


@query(lambda draw, state: draw.prefix())
def list_low_stock(state: State, prefix: str = "") -> list[Row]:
    rows = list_reorder_points(state, prefix)
    return [row for row in rows if row["available"] <= row["reorder_point"]]


@query(lambda draw, state: draw.prefix())
def list_reorder_points(state: State, prefix: str = "") -> list[Row]:
    return [state.threshold(sku) for sku in sorted(state.reorder_points) if sku.startswith(prefix)]


@query(lambda draw, state: {"sku": draw.sku()})
def get_reorder_point(state: State, sku: str) -> int | None:
    find(state.items, sku, "unknown_item")
    return state.reorder_points.get(sku)


@query(lambda draw, state: {"code": draw.one(*_CODES)})
def find_items(state: State, code: str) -> list[Row]:
    """Return the items that have this barcode, in any of its spellings."""
    return [item for item in list_items(state) if _normalized(code) in _codes_of(item)]


def _codes_of(item: Row) -> list[int | str]:
    """Return the normalized codes by which a scanner can find an item."""
    codes = [_normalized(barcode) for barcode in item["barcodes"]]
    for name, value in item["attributes"].items():
        if name.lower() in _CODE_ATTRIBUTES:
            codes.append(_normalized(str(value)))
    sku = _normalized(item["sku"])
    if isinstance(sku, int):  # The SKU is itself a GTIN.
        codes.append(sku)
    return codes


def _normalized(code: str) -> int | str:
    """Return a GTIN as a number, so that leading zeros do not matter, and other codes as text."""
    code = code.strip()
    if re.fullmatch("[0-9]{8}|[0-9]{11,14}", code):
        return int(code)
    return code
