"""Reservations and backorders in the reference model.

An open reservation is *held* until a deadline, *committed* without one, or *waiting* for its goods
as a backorder. Its `lines` are the open units, and `fulfilled` the units that have been shipped.
"""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Any

from distinv.model import MAIN, Line
from distinv.testing.reference.counting import book, uncounted
from distinv.testing.reference.declarations import Definition, Draw, command, query
from distinv.testing.reference.quantities import (
    NO_LOCATION,
    LevelKey,
    Lines,
    Quantities,
    added,
    lines_of,
    negated,
    placed,
    quantities_of,
    sums,
)
from distinv.testing.reference.rejections import (
    Rejection,
    check_enough,
    check_version,
    check_within,
    find,
)
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.shortfalls import cover
from distinv.testing.reference.sourcing import allocate, draw_sourced_order
from distinv.testing.reference.state import Parcel, State
from distinv.wire.versions import Since

_STATES = ("held", "committed", "waiting", "fulfilled", "released", "expired")


def _draw_reservation(draw: Draw, state: State) -> Row:
    return {"reservation": draw.id(state.reservations)}


def _draw_new_reservation(draw: Draw, state: State) -> Row:
    ending: Row = draw.one({"ttl": draw.ttl()}, {"ttl": draw.ttl()}, {"commit": True})
    return draw_sourced_order(draw, state) | ending


@command(_draw_new_reservation)
def reserve(
    state: State,
    lines: Lines,
    ttl: float = 900,
    location: str = MAIN,
    locations: Sequence[str] | None = None,
    split: bool = True,
    keep: int = 0,
    commit: bool = False,
) -> Row:
    wanted = allocate(state, lines, location, locations, split, keep)
    if commit:
        return _create(state, wanted, "committed")
    return _create(state, wanted, "held", _deadline(state, ttl))


def _draw_backorder(draw: Draw, state: State) -> Row:
    """Often order a little more than is available, so that a small delivery makes it ready."""
    order = draw.order()
    sku = draw.sku()
    available = state.level((sku, order["location"]))["available"]
    beyond = [Line(sku, available + draw.one(1, 2))]
    at_most = draw.one(None, None, 5, "incoming")
    return order | {"lines": draw.one(order["lines"], beyond), "at_most": at_most}


@command(_draw_backorder)
def backorder(
    state: State, lines: Lines, location: str = MAIN, at_most: int | str | None = None
) -> Row:
    """Order goods that need not be in stock. `at_most` caps the waiting units of each level."""
    wanted = state.known_sums(lines, location)
    _check_may_wait(state, wanted, at_most)
    row = _create(state, wanted, "waiting")
    if at_most is not None:
        state.caps[row["id"]] = at_most
    return row


def _draw_amendment(draw: Draw, state: State) -> Row:
    """Draw small changes to a reservation's quantities, and sometimes other lines."""
    reservation = draw.id(state.reservations)
    row = state.reservations.get(reservation, {"lines": [], "version": 0})
    lines = []
    for (sku, location), quantity in quantities_of(row["lines"]).items():
        new_quantity = max(0, quantity + draw.one(-2, -1, 0, 1, 2))
        lines.append(Line(sku, new_quantity, draw.one(None, location)))
    is_empty = not any(line.quantity for line in lines)
    if is_empty or draw.one(False, False, True):
        lines = lines[1:] + draw.lines(located=True)
    return {
        "reservation": reservation,
        "lines": lines,
        "location": draw.one(None, None, None, draw.location()),
        "if_version": draw.one(None, None, None, row["version"], row["version"], 1),
    }


@command(_draw_amendment, after="reserve")
def amend(
    state: State,
    reservation: int,
    lines: Lines,
    location: str | None = None,
    if_version: int | None = None,
) -> Row:
    """Replace the open lines of a reservation. Only the increases need stock."""
    row = _open_reservation(state, reservation)
    check_version(row, if_version)
    before = quantities_of(row["lines"])
    after = placed(sums(lines, location or NO_LOCATION), before, _default_location(row))
    changes = added(negated(before), after)
    if any(changes.values()):
        _check_may_change(state, row)
    state.check_known(changes)
    increases = {key: more for key, more in changes.items() if more > 0}
    if row["state"] == "waiting":
        _check_may_wait(state, increases, state.caps.get(reservation))
    else:
        state.check_for_sale(increases)
    return _put(state, row, changes, lines=lines_of(added(before, changes)))


def _draw_amendment_as_read(draw: Draw, state: State) -> Row:
    arguments = _draw_amendment(draw, state)
    del arguments["if_version"]
    row = state.reservations.get(arguments["reservation"], {"lines": []})
    current = [Line(**line) for line in row["lines"]]
    return arguments | {"as_read": draw.one(current, current[::-1], current[1:])}


def amend_as_read(
    state: State, reservation: int, as_read: Lines, lines: Lines, location: str | None = None
) -> Row:
    """Amend with a `Reservation` whose lines are `as_read`. Other commands take only its id."""
    row = _open_reservation(state, reservation)
    if sums(as_read, MAIN) != quantities_of(row["lines"]):
        raise Rejection("stale_version", current=row["version"])
    return amend(state, reservation, lines, location)


AMEND_AS_READ = Definition(amend_as_read, _draw_amendment_as_read, kind="amend")


def _draw_memo(draw: Draw, state: State) -> Row:
    return _draw_reservation(draw, state) | {"memo": draw.one(b"", b"first", b"second")}


def set_memo(state: State, reservation: int, memo: bytes) -> Row:
    """Give a reservation a new version. No public result shows the memo, so it is not kept."""
    row = _open_reservation(state, reservation)
    if row["state"] == "held":
        raise Rejection("rejected")
    return _put(state, row, {})


SET_MEMO = Definition(set_memo, _draw_memo, kind="amend")
"""This command is not in `COMMANDS`, because it has no public builder."""


@command(lambda draw, state: _draw_reservation(draw, state) | {"ttl": draw.ttl()}, after="reserve")
def extend(state: State, reservation: int, ttl: float = 900) -> Row:
    """Postpone the expiry of a held reservation. The others do not expire, and stay as they are."""
    row = _open_reservation(state, reservation)
    if row["state"] == "held":
        expires_at = max(row["expires_at"], _deadline(state, ttl))
        return _put(state, row, {}, expires_at=expires_at)
    return state.report("reservations", row)


@command(_draw_reservation, after="reserve")
def commit(state: State, reservation: int) -> Row:
    """Make a reservation permanent. Committing it again changes nothing."""
    row = _open_reservation(state, reservation)
    if row["state"] == "committed":
        return state.report("reservations", row)
    _check_may_change(state, row)
    wanted = quantities_of(row["lines"])
    _check_arrived(state, row, wanted)
    return _put(state, row, wanted, state="committed", expires_at=None)


def _draw_part(draw: Draw, state: State) -> Row:
    """Draw a reservation, and usually some of its open lines."""
    reservation = draw.id(state.reservations)
    row = state.reservations.get(reservation, {"lines": []})
    lines = draw.part(quantities_of(row["lines"]))
    return {"reservation": reservation} | draw.one({}, {"lines": lines}, {"lines": lines})


def _draw_release(draw: Draw, state: State) -> Row:
    part = _draw_part(draw, state)
    return draw.one(part, part, {"reservation": part["reservation"], "if_held": True})


@command(_draw_release, after="reserve")
def release(
    state: State, reservation: int, lines: Lines | None = None, if_held: bool = False
) -> Row:
    """Free some open units of a reservation, or all of them."""
    if if_held and _open_reservation(state, reservation)["state"] != "held":
        raise Rejection("rejected")
    if lines is not None:
        row = _open_reservation(state, reservation)
        _check_may_change(state, row)
        # The least preferred locations are released first.
        part = _named_units(row, lines, row["lines"][::-1])
        return _put(state, row, part, **_without(row, part, "released"))
    row = get_reservation(state, reservation)
    if row["state"] == "fulfilled":
        raise Rejection("reservation_closed", state="fulfilled")
    if row["state"] in ("released", "expired"):
        return state.report("reservations", row)  # The units are free already, as the caller wants.
    _check_may_change(state, row)
    return end(state, row, "released")


@command(_draw_part, reason="sold", after="reserve", is_sale=True, may_have_happened=True)
def fulfill(state: State, reservation: int, lines: Lines | None = None) -> Row:
    """Ship some open units of a reservation, or all of them."""
    row = _open_reservation(state, reservation)
    _check_may_change(state, row)
    if lines is None:
        part = quantities_of(row["lines"])
    else:
        part = _named_units(row, lines, row["lines"])
    if state.has_happened and row["state"] == "waiting":
        cover(state, uncounted(state, part))
    else:
        _check_arrived(state, row, uncounted(state, part))
    fields = _without(row, part, "fulfilled")
    if lines is None and not row["fulfilled"]:
        del fields["lines"]  # A reservation that ends as a whole keeps its lines.
    fulfilled = lines_of(added(quantities_of(row["fulfilled"]), part))
    parcel = Parcel(reservation, row["created_at"], state.about, is_first=not row["fulfilled"])
    state.effects.parcels.append(parcel)
    row = _put(state, row, {}, fulfilled=fulfilled, **fields)
    if not state.about["reference"]:
        state.about["reference"] = row["reference"]
    book(state, negated(part))
    return row


def end(state: State, row: Row, last_state: str) -> Row:
    """Free all open units of a reservation. If nothing was shipped, it keeps its lines."""
    lines = [] if row["fulfilled"] else row["lines"]
    freed = quantities_of(row["lines"])
    return _put(state, row, freed, state=last_state, expires_at=None, lines=lines)


def ready_backorders(state: State) -> list[int]:
    """Return the ids of the backorders whose goods are there. Older backorders are served first."""
    ready = []
    claimed: Counter[LevelKey] = Counter()
    for row in matching(state.open_rows("reservations"), state="waiting"):
        wanted = quantities_of(row["lines"])
        claimed.update(wanted)
        if all(claimed[key] <= state.free(key) for key in wanted):
            ready.append(row["id"])
    return ready


def _create(state: State, wanted: Quantities, first_state: str, until: int | None = None) -> Row:
    """Store a new reservation for these units, which expires at the time `until` if given."""
    row = {
        "id": state.next_id("reservations"),
        "lines": [],
        "fulfilled": [],
        "created_at": state.time_us,
        "reference": state.about["reference"],
        "actor": state.actor,
    }
    return _put(state, row, wanted, state=first_state, expires_at=until, lines=lines_of(wanted))


def _put(state: State, before: Row, touched: Quantities, /, **fields: Any) -> Row:
    """Store a reservation with changed `fields`, and update the levels in `touched`."""
    row = state.put("reservations", before | fields)
    if len(row["lines"]) > len(before["lines"]):
        open_lines = sum(len(other["lines"]) for other in state.open_rows("reservations"))
        if open_lines > state.limits.reservations_max:
            raise Rejection("rejected")
    if row["lines"] != before["lines"]:
        state.effects.requeued.add(row["id"])
    for key in touched:
        state.touch(key)
    return state.report("reservations", row)


def _default_location(row: Row) -> str:
    """Return the location for a SKU that a reservation does not have yet."""
    return str(row["lines"][0]["location"])


def _named_units(row: Row, lines: Lines, open_lines: list[Row]) -> Quantities:
    """Return the open units that `lines` name, or reject if the reservation has fewer.

    A line without a location is taken from `open_lines` in their order.
    """
    open_units = quantities_of(open_lines)
    part = placed(sums(lines, NO_LOCATION), open_units, _default_location(row))
    check_within(part, open_units)
    return part


def _without(row: Row, part: Quantities, last_state: str) -> Row:
    """Return the fields of a reservation that change when `part` is no longer open."""
    rest = added(quantities_of(row["lines"]), negated(part))
    if rest:
        return {"lines": lines_of(rest)}
    return {"lines": [], "state": last_state, "expires_at": None}


def _check_may_change(state: State, row: Row) -> None:
    """Reject a request for a checkout's order, unless the command has already amended that."""
    is_order = row["state"] != "held" and re.match("checkout:[^:]*:", row["reference"] or "")
    is_foreign_request = row["version"] != state.seq and not state.has_happened
    if is_order and is_foreign_request and state.protocol >= Since.CHECKOUT_ORDERS:
        raise Rejection("rejected")


def _check_may_wait(state: State, wanted: Quantities, at_most: int | str | None) -> None:
    """Reject a backorder for goods that will never be for sale, or that exceeds its cap."""
    for sku, location in wanted:
        state.check_sellable([(sku, location)])
        if state.items[sku]["discontinued"]:
            raise Rejection("item_discontinued")
    if at_most == "incoming":
        check_enough(wanted, lambda key: max(0, state.level(key)["projected"]))
    elif at_most is not None:
        check_enough(wanted, lambda key: max(0, at_most - state.level(key)["waiting"]))


def _check_arrived(state: State, row: Row, wanted: Quantities) -> None:
    """Reject the use of a backorder's goods unless they are there. Other states own theirs."""
    if row["state"] == "waiting":
        state.check_sellable(wanted)
        state.check_free(wanted)


def _deadline(state: State, ttl: float) -> int:
    return state.time_us + round(ttl * 1_000_000)


def _open_reservation(state: State, reservation: int) -> Row:
    """Return a reservation, or raise Rejection if it is closed or expired.

    A reservation counts as expired as soon as its expiry time has passed.
    """
    row = get_reservation(state, reservation)
    overdue = row["state"] == "held" and row["expires_at"] <= state.time_us
    if overdue or row["state"] == "expired":
        raise Rejection("reservation_expired", state="expired")
    if row["state"] in ("fulfilled", "released"):
        raise Rejection("reservation_closed", state=row["state"])
    return row


# --- queries ----------------------------------------------------------------------------------


@query(_draw_reservation)
def get_reservation(state: State, reservation: int) -> Row:
    return find(state.reservations, reservation, "unknown_reservation")


@query(lambda draw, state: draw.search() | {"state": draw.one(None, *_STATES)})
def list_reservations(
    state: State, /, sku: str | None = None, newest_first: bool = False, **filters: str | None
) -> list[Row]:
    """Return the matching reservations. `sku` matches both open and shipped lines."""
    rows = matching(state.reservations.values(), **filters)
    if sku is not None:
        rows = [row for row in rows if matching(row["lines"] + row["fulfilled"], sku=sku)]
    if newest_first:
        rows.reverse()
    return rows
