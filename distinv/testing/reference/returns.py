"""The command `take_back` in the reference model: reversals of the shipments of one order."""

from collections import Counter

from distinv.model import MAIN
from distinv.testing.reference import allowances
from distinv.testing.reference.declarations import Draw, Operation, command, is_sale_kind
from distinv.testing.reference.kits import in_parts
from distinv.testing.reference.quantities import (
    NO_LOCATION,
    LevelKey,
    Lines,
    Part,
    by_sku,
    placed,
    sums,
)
from distinv.testing.reference.rejections import Rejection, check_within
from distinv.testing.reference.reversal_plan import plan_return
from distinv.testing.reference.reversals import book_reversal
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import Effects, State

_NO_SALE_REASONS = ("damaged", "expired", "shrinkage", "own use", "transfer", "returned")
_PUT_BACK_REASONS = ("returned", "cancelled", "canceled")
_COMMANDS_MAX = 500
"""The number of commands that can share an order's reference."""


def draw_shipments(draw: Draw) -> list[Operation]:
    """Draw one or two sales for a few orders, which thus share commands and get several parcels.

    Sometimes, goods are also received as a return of such an order.
    """
    sales: list[Operation] = []
    for _ in range(draw.one(1, 1, 2)):
        order = draw.one("order", "order-2")
        sales.append(("purchase", draw.order() | {"reference": order, "happened": True}))
    if draw.one(True, False, False, False):
        sales.append(("receive", draw.order() | {"reference": order, "reason": "returned"}))
    return sales


def _draw_return(draw: Draw, state: State) -> Row:
    """Draw the arguments of `take_back`, usually for an order that has goods left."""
    recent = list(state.history.values())[-30:]
    orders = sorted({order for effects in recent for order in _references_of_sales(effects)})
    returnable = [order for order in orders if _total(_parcels(state, order))]
    order = draw.random.choice(draw.one(returnable, returnable, returnable, orders) or ["order"])
    arguments: Row = {"order": order}
    arguments |= draw.one({}, {"lines": draw.part(_total(_parcels(state, order)))})
    arguments |= draw.one({}, {}, {"location": draw.location()}, {"restock": False})
    return arguments | draw.one({}, {}, {}, {"reason": "Correction"})


@command(_draw_return, reason="returned", after="ship", may_have_happened=True)
def take_back(
    state: State,
    order: str,
    lines: Lines | None = None,
    location: str | None = None,
    restock: bool = True,
) -> None:
    """Reverse the shipments of an order, newest first, until they cover the lines."""
    if _count_commands(state, order) > _COMMANDS_MAX:
        raise Rejection("too_many_lines")
    parcels = _parcels(state, order)
    if not parcels:
        raise Rejection("not_found")
    wanted = _wanted(state, order, lines, _total(parcels))
    is_correction = state.about["reason"].lower() == "correction"
    if state.books_once and not is_correction:
        _check_not_imported(state, order, by_sku(wanted), has_lines=bool(lines))
    if location is not None and is_correction:
        if {shipped_from for _, shipped_from in wanted} != {location}:
            raise Rejection("rejected")
        location = None
    state.about["kind"] = "reverse"
    state.about["reference"] = state.about["reference"] or order
    for seq, units in parcels.items():
        if share := units & wanted:
            wanted -= share
            reversal = plan_return(state, seq, share, location, restock)
            book_reversal(state, reversal, goes_elsewhere=location is not None or not restock)


def _wanted(
    state: State, order: str, lines: Lines | None, left: Counter[LevelKey]
) -> Counter[LevelKey]:
    """Return the units to take back, by the level that they left."""
    received = _received(state, order)
    if not lines:
        if _has_archived_parcel(state, order) or received & by_sku(left):
            raise Rejection("rejected")
        if not left:
            raise Rejection("quantity_exceeded", shortages=[])
        return left
    parts = in_parts(state, lines, by_sku(left), knows_kits=True)
    wanted = Counter(placed(sums(parts, NO_LOCATION), left, MAIN))
    if state.books_once and not _has_archived_parcel(state, order):
        _check_not_received(wanted, left, received)
    check_within(wanted, left)
    return wanted


def _count_commands(state: State, reference: str) -> int:
    """Return the number of commands that have a reference, whether or not they have moved goods."""
    return sum(
        any(about["reference"] == reference for about in effects.operations + effects.entries)
        for effects in state.history.values()
    )


def _is_for(order: str, about: Row) -> bool:
    """Return whether an operation or its ledger entry sent goods to the customer of an order."""
    is_sale = is_sale_kind(about["kind"]) and about["reason"].lower() not in _NO_SALE_REASONS
    return is_sale and about["reference"] == order


def _references_of_sales(effects: Effects) -> set[str]:
    sales = [about for about in effects.operations if is_sale_kind(about["kind"])]
    return {about["reference"] for about in sales if about["reference"]}


def _parcels(state: State, order: str) -> dict[int, Counter[LevelKey]]:
    """Return the units that are left of each shipment of an order, by seq and newest first."""
    parcels = {}
    for seq, effects in reversed(state.history.items()):
        shipped: Counter[LevelKey] = Counter()
        for entry in effects.entries:
            if _is_for(order, entry):
                shipped[entry["sku"], entry["location"]] -= entry["delta"]
        if not shipped:
            continue
        parcels[seq] = Counter[LevelKey]()
        for part, left in allowances.left(state, seq).items():
            if part.is_shipped:
                unclaimed = shipped[part.level] - _charged(state, seq, order, part)
                parcels[seq] += Counter({part.level: min(left, unclaimed)})
    return parcels


def _charged(state: State, seq: int, order: str, part: Part) -> int:
    """Return the reversed units of a shipment, less those that name another of its orders."""
    others = _references_of_sales(state.history[seq]) - {order}
    size = allowances.sizes(state, seq)[part]
    returns_of_others = set()
    taken = of_others = 0
    for total in state.reversed_totals.get(seq, ()):
        change = (size if total.units is None else total.units[part]) - taken
        taken += change
        if total.reference in others:
            returns_of_others.add(total.by_seq)
            of_others += max(0, change)
        if returns_of_others & set(state.history.get(total.by_seq, state.effects).undone):
            of_others = max(0, of_others + min(0, change))
    return max(0, taken - of_others)


def _total(parcels: dict[int, Counter[LevelKey]]) -> Counter[LevelKey]:
    return sum(parcels.values(), Counter())


def _received(state: State, order: str) -> Counter[str]:
    """Return the units that were received or adjusted as returns of an order."""
    units: Counter[str] = Counter()
    for seq, effects in state.history.items():
        entries = [entry for entry in effects.entries if entry["kind"] in ("receive", "adjust")]
        own = [entry for entry in entries if entry["reason"].lower() in _PUT_BACK_REASONS]
        units += _still_added(state, seq, own, order)
    return units


def _still_added(state: State, seq: int, entries: list[Row], reference: str) -> Counter[str]:
    """Return the increases under a reference, as far as their command has not been reversed."""
    added: Counter[str] = Counter()
    for entry in entries:
        if entry["reference"] == reference and entry["delta"] > 0:
            added[entry["sku"]] += entry["delta"]
    if not added or not state.books_once:
        return added
    deltas = allowances.part_deltas(state, seq)
    left = allowances.left(state, seq)
    return added & by_sku({part.level: left[part] for part in left if deltas[part] >= 0})


def _check_not_received(
    wanted: Counter[LevelKey], left: Counter[LevelKey], received: Counter[str]
) -> None:
    """Check each received item as a whole, under the last of its wanted levels."""
    levels = {sku: (sku, location) for sku, location in wanted if received[sku]}
    asked = by_sku(wanted)
    allowed = by_sku(left) - received
    asked_at = {level: asked[sku] for sku, level in levels.items()}
    check_within(asked_at, {level: allowed[sku] for sku, level in levels.items()})


def _check_not_imported(state: State, order: str, asked: Counter[str], *, has_lines: bool) -> None:
    """Reject goods that an import of orders has returned under the same reference."""
    reference = state.about["reference"] or order
    imported = _imported_returns(state, order, reference)
    has_own_reference = reference != order
    if has_own_reference and imported & asked:
        raise Rejection("rejected")
    # All returns of an order can share its number, so there a larger one is another return.
    is_any_line_imported = any(units <= imported[sku] for sku, units in asked.items())
    if has_lines and is_any_line_imported:
        raise Rejection("rejected")


def _imported_returns(state: State, order: str, reference: str) -> Counter[str]:
    """Return the units that imports of orders have put back under a reference, by item."""
    sales = _parcels(state, order)
    imported: Counter[str] = Counter()
    for seq, effects in state.history.items():
        if effects.key.startswith("import-order/"):
            of_order = [index for index, origin in effects.origins.items() if origin.seq in sales]
            entries = [effects.entries[index] for index in of_order]
            entries += [entry for entry in effects.entries if entry["kind"] == "receive"]
            own = [entry for entry in entries if entry["reason"] == "returned"]
            imported += _still_added(state, seq, own, reference)
    return imported


def _has_archived_parcel(state: State, order: str) -> bool:
    """Return whether a reservation of the order has shipped, but its first parcel is unknown."""
    parcels = [parcel for effects in state.history.values() for parcel in effects.parcels]
    own = [parcel for parcel in parcels if _is_for(order, parcel.about)]
    begun = {parcel.reservation for parcel in own if parcel.is_first}
    old = [parcel for parcel in own if parcel.reserved_us <= state.archived_to_us]
    return bool(state.archived_to) and any(parcel.reservation not in begun for parcel in old)
