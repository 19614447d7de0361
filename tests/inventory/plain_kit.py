"""Random commands for the product and the blackboard, and answers in the words of the latter."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

import attrs
from hypothesis import strategies as st
from plain_inventory import (
    COUNTS_MAX,
    KEYS_MAX,
    RESERVATIONS_MAX,
    Operation,
    PlainInventory,
    Row,
)

from distinv.api import calls
from distinv.config import Limits
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import parse_session_key
from distinv.model import EPOCH, Line

LIMITS = Limits(
    keys_max=KEYS_MAX,
    reservations_max=RESERVATIONS_MAX,
    counts_max=COUNTS_MAX,
    levels_cached=4,
    page_scan_rows=5,
)
"""So small that random commands meet them."""

OPENING: list[Operation] = [
    *[("put_item", {"sku": sku}) for sku in "ABC"],
    ("put_location", {"name": "back", "sellable": True}),
    ("put_location", {"name": "hidden", "sellable": False}),
    ("receive", {"lines": [Line("A", 9), Line("B", 5, "back")], "location": "main"}),
]

SKUS = st.sampled_from("AABBC")
PLACES = st.sampled_from(["main", "main", "main", "main", "back", "back", "hidden"])
REFERENCES = st.sampled_from([None, "order", "invoice"])
KEYS = st.sampled_from([None] * 12 + ["k1", "k2", "k3", "k4"])
SECONDS = st.sampled_from([1, 3, 5, 60, 60, 60])


def _lines(
    quantities: st.SearchStrategy[int], places: st.SearchStrategy[str | None]
) -> st.SearchStrategy[list[Line]]:
    return st.lists(st.builds(Line, SKUS, quantities, places), min_size=1, max_size=3)


LINES = _lines(st.integers(1, 3), st.sampled_from([None, None, "main", "back"]))
PLACELESS = _lines(st.integers(1, 3), st.none())
DELTAS = _lines(st.sampled_from([-3, -2, -1, 1, 2, 3, 4]), st.none())
COUNTED = _lines(st.sampled_from([0, 0, 1, 2, 4, 9]), st.none())


STOCK = ["receive", "ship", "purchase", "adjust", "set_on_hand", "transfer", "reverse"]
RESERVATIONS = ["extend", "commit", "release", "fulfill"]
STOCKTAKE = ["record_count", "apply_count", "discard_count"]
TRADES = st.lists(
    st.sampled_from(
        [
            STOCK,
            ["reserve", "reserve", *RESERVATIONS],
            ["reserve", "reserve", "open_count", "record_count", *STOCKTAKE],
            ["put_item", "delete_item", "put_location", "delete_location"],
            ["set_thresholds", "ship", "put_location"],
            ["put_item", "put_item", "delete_item", "set_thresholds", "ship", "reverse"],
        ]
    ),
    min_size=1,
    max_size=3,
).map(lambda parts: [name for part in parts for name in part])
"""What a shop does, and what it does not: with fewer commands more comes about that takes several
of them in a row (Groce et al., Swarm Testing, 2012)."""


@st.composite
def operations(draw: st.DrawFn, board: PlainInventory, trade: Sequence[str]) -> Operation:
    """One that means something, most often: it is drawn with a look at the blackboard."""
    name = draw(st.sampled_from(["receive", *trade]))
    if name in RESERVATIONS and not board.reservations:
        name = "reserve"
    elif name in STOCKTAKE and not board.counts:
        name = "open_count"
    arguments = _arguments(draw, name, board)
    if draw(st.booleans()):
        arguments["reference"] = draw(REFERENCES)
        arguments["reason"] = draw(st.sampled_from([None, "damaged"]))
        arguments["note"] = draw(st.sampled_from([None, "by hand"]))
    return name, arguments


def _arguments(draw: st.DrawFn, name: str, board: PlainInventory) -> Row:
    match name:
        case "receive" | "ship" | "purchase":
            lines, place = draw(LINES), draw(PLACES)
            everything = _lines_of_all(board, place)
            if name != "receive" and everything and draw(st.integers(0, 3)) == 0:
                lines = everything
            return {"lines": lines, "location": place}
        case "adjust":
            return {"lines": draw(DELTAS), "location": draw(PLACES)}
        case "transfer":
            source, destination, _ = draw(st.permutations(["main", "back", "hidden"]))
            lines = draw(st.sampled_from([_lines_of_all(board, source), []])) or draw(PLACELESS)
            return {"lines": lines, "source": source, "destination": destination}
        case "reverse":
            moving = [seq for seq, moved in board.moves.items() if any(moved.values())]
            return {"seq": draw(st.sampled_from([*moving, board.seq, board.seq + 1]))}
        case "reserve":
            return {"lines": draw(LINES), "location": draw(PLACES), "ttl": draw(SECONDS)}
        case "extend" | "commit" | "release" | "fulfill":
            given = {"reservation": _number(draw, board.reservations.values())}
            return {**given, "ttl": draw(SECONDS)} if name == "extend" else given
        case "open_count":
            return {"location": draw(PLACES)}
        case "record_count" | "apply_count" | "discard_count":
            given = {"count": _number(draw, board.counts.values())}
            if name == "record_count":
                given["lines"] = draw(COUNTED)
            elif name == "apply_count":
                given["on_shortage"] = draw(st.sampled_from(["release_held", "reject"]))
            return given
        case "put_location":
            return {"name": draw(PLACES), "sellable": draw(st.none() | st.booleans())}
        case "delete_location":
            return {"name": draw(st.sampled_from([*_empty(board, 1), "back", "hidden", "main"]))}
        case "set_thresholds":
            return {"sku": draw(SKUS), "reorder_point": draw(st.sampled_from([None, 0, 2, 5]))}
        case "set_on_hand":
            return _set_on_hand(draw, board.level(draw(SKUS), draw(PLACES)))
    return _item(draw, name, board)


def _set_on_hand(draw: st.DrawFn, level: Row) -> Row:
    conditions: list[Row] = [
        {"force": True},
        {"if_version": level["version"]},
        {"if_on_hand": level["on_hand"]},
        {"if_on_hand": 3},
    ]
    return {
        "sku": level["sku"],
        "location": level["location"],
        "quantity": draw(st.integers(0, 9)),
        **draw(st.sampled_from(conditions)),
    }


def _item(draw: st.DrawFn, name: str, board: PlainInventory) -> Row:
    sku = draw(st.sampled_from([*_empty(board, 0), *"ABC"]))
    version = board.items.get(sku, {}).get("version", 0)
    item = {"sku": sku, "if_version": draw(st.sampled_from([None, None, version, 1]))}
    changes: list[Row] = [
        {},
        {"discontinued": True},
        {"discontinued": False},
        {"scale": 2},
        {"scale": 0},
        {"unit": "kg"},
        {"name": "mug", "attributes": {"size": 3, "colour": "red"}},
    ]
    return {**item, **draw(st.sampled_from(changes))} if name == "put_item" else item


def _lines_of_all(board: PlainInventory, place: str) -> list[Line]:
    """All that could leave a location."""
    free = {row["sku"]: row["available"] for row in board.stock() if row["location"] == place}
    return [Line(sku, quantity) for sku, quantity in free.items() if quantity]


def _empty(board: PlainInventory, part: int) -> list[str]:
    """What could be deleted: skus (`part` 0), or locations."""
    stocked = {level[part] for level, row in board.levels.items() if row["on_hand"]}
    names = board.places if part else board.items
    return 2 * [name for name in names if name not in {*stocked, "main"}]


def _number(draw: st.DrawFn, rows: Iterable[Row]) -> int:
    """Most often that of one that is not over."""
    numbers = [row["id"] for row in rows]
    live = [row["id"] for row in rows if row["state"] in ("held", "committed", "open")]
    return draw(st.sampled_from([*live * 3, *numbers, len(numbers) + 1]))


def reworded(operation: Operation) -> Operation:
    """What a retry may look like: its lines in another order, another note."""
    name, arguments = operation
    arguments = {**arguments, "note": "once more"}
    if "lines" in arguments:
        arguments["lines"] = arguments["lines"][::-1]
    return name, arguments


def calls_of(several: Iterable[Operation]) -> list[calls.Call[Any]]:
    """What `execute` takes."""
    return [getattr(calls, name)(**arguments) for name, arguments in several]


def plain(value: Any) -> Any:
    """What the product returns or raises, as it would stand on the blackboard."""
    if attrs.has(type(value)):
        names = [each.name for each in attrs.fields(type(value)) if each.eq]
        return plain({name: getattr(value, name) for name in names})
    if isinstance(value, DistinvError):
        return {"code": value.code, **plain(vars(value))}
    if isinstance(value, Mapping):
        return {name: plain(each) for name, each in value.items()}
    if isinstance(value, tuple):
        return [plain(each) for each in value]
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(microseconds=1)
    if isinstance(value, str) and parse_session_key(value) is not None:
        return None  # the key of a command that was given none
    return value


def told(changes: Iterable[Any]) -> list[Row]:
    """What a watch tells, but for the tokens."""
    rows = [plain(change) for change in changes]
    for row in rows:
        del row["token"]
    return rows


def everything(listing: Callable[..., Any], **arguments: Any) -> list[Row]:
    """All pages of a list, which comes to an end."""
    rows, after = [], None
    for _ in range(1_000):
        page = listing(after=after, **arguments)
        rows += plain(page.items)
        if page.next is None:
            return rows
        after = page.next
    raise AssertionError("there is always another page")
