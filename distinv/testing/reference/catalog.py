"""Items, barcodes, locations and reorder points in the reference model."""

from __future__ import annotations

import re
from typing import Any

from distinv.model import MAIN
from distinv.testing.reference.declarations import COMMANDS, Draw, command, query
from distinv.testing.reference.state import Rejection, Row, State, check_version, find, matching
from distinv.wire.versions import Since

_CODES = ("036000291452", "0036000291452", " 036000291452", "4006381333931", "X-1", "07", "7")
"""One UPC-A in three spellings, an EAN-13, and codes in which a leading zero matters."""


def _draw_item(draw: Draw, state: State) -> Row:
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
    return _draw_item(draw, state) | draw.one(*changes)


@command(_draw_item_change)
def put_item(state: State, sku: str, if_version: int | None = None, **fields: Any) -> Row:
    new = {"name": "", "unit": "each", "scale": 0, "attributes": {}, "discontinued": False}
    new["barcodes"] = []
    before: Row = state.items.get(sku, new)
    check_version(before, if_version)
    given = {name: fields[name] for name in new if fields.get(name) is not None}
    after = {"sku": sku, **before, **given, "version": state.seq}
    if sku in state.items and state.unit(sku) != (after["unit"], after["scale"]):
        _retire_unit(state, sku)
        if sku in state.reorder_points and state.protocol >= Since.UNITS:
            if before["unit"] != after["unit"]:
                raise Rejection("rejected")
            point = state.reorder_points[sku]
            state.reorder_points[sku] = point * 10 ** after["scale"] // 10 ** before["scale"]
    state.items[sku] = after
    return state.report("items", after)


@command(_draw_item, after="put_item")
def delete_item(state: State, sku: str, if_version: int | None = None) -> None:
    check_version(state.items.get(sku, {}), if_version)
    state.report("items", find(state.items, sku, "unknown_item"))
    _retire_unit(state, sku)
    state.reorder_points.pop(sku, None)
    state.signals.pop(sku, None)
    del state.items[sku]


@command(lambda draw, state: {"name": draw.location(), "sellable": draw.one(None, True, False)})
def put_location(state: State, name: str, sellable: bool | None = True) -> Row:
    if sellable is not None or name not in state.locations:
        row = {"name": name, "sellable": sellable is not False, "version": state.seq}
        state.locations[name] = row
    return state.report("locations", state.locations[name])


def _draw_empty_location(draw: Draw, state: State) -> Row:
    empty = [name for name in state.locations if not _has_stock(state, location=name)]
    return {"name": draw.one(*empty, *empty, *dict.fromkeys(draw.locations))}


@command(_draw_empty_location, after="put_location")
def delete_location(state: State, name: str) -> None:
    if name == MAIN:
        raise Rejection("invalid_location")
    state.report("locations", find(state.locations, name, "unknown_location"))
    if _has_stock(state, location=name):
        raise Rejection("item_not_empty")
    del state.locations[name]


@command(lambda draw, state: {"sku": draw.sku(), "reorder_point": draw.one(None, 0, 2, 5)})
def set_thresholds(state: State, sku: str, reorder_point: int | None) -> None:
    find(state.items, sku, "unknown_item")
    if reorder_point is None:
        state.reorder_points.pop(sku, None)
        state.signals.pop(sku, None)
    else:
        state.reorder_points[sku] = reorder_point
    state.report("thresholds", state.threshold(sku))


COMMANDS["set_reorder_point"] = COMMANDS["set_thresholds"]


def _has_stock(state: State, **filters: str) -> bool:
    """Return whether units are on hand or on backorder at any of the matching levels."""
    rows = matching(state.levels.values(), **filters)
    return any(row["on_hand"] or row["waiting"] for row in rows)


def _retire_unit(state: State, sku: str) -> None:
    if _has_stock(state, sku=sku):
        raise Rejection("item_not_empty")
    if state.protocol >= Since.UNITS:
        state.former_units[sku] = (*state.former_units.get(sku, ()), (state.seq, state.unit(sku)))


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
    return [row for row in list_items(state) if _code(code) in map(_code, _codes_of(row))]


def _codes_of(item: Row) -> list[str]:
    names = ("barcode", "ean", "gtin", "upc")
    values = [str(each) for name, each in item["attributes"].items() if name.lower() in names]
    return [*item["barcodes"], *values, *[item["sku"]] * isinstance(_code(item["sku"]), int)]


def _code(text: str) -> int | str:
    """Return a GTIN as a number, so that leading zeros do not matter, and other codes as text."""
    return int(text) if re.fullmatch("[0-9]{8}|[0-9]{11,14}", text.strip()) else text.strip()
