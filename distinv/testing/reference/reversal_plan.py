"""The meaning of the arguments of `reverse`: which units go where, and whether goods really move.

In a *return*, goods really move. A *correction* undoes an entry that was wrong from the start.
"""

from collections.abc import Collection

from attrs import frozen

from distinv.model import TRANSIT
from distinv.testing.reference import allowances
from distinv.testing.reference.declarations import is_sale_kind
from distinv.testing.reference.quantities import (
    NO_LOCATION,
    LevelKey,
    Lines,
    Part,
    Parts,
    Quantities,
    placed,
    sums,
)
from distinv.testing.reference.rejections import Rejection, check_within
from distinv.testing.reference.state import Effects, State
from distinv.wire.versions import Since


@frozen
class Reversal:
    """A checked `reverse` that has yet to be booked."""

    seq: int
    original: Effects
    """The effects of the command at `seq`."""
    of_sale: bool
    """Whether only shipped goods are taken back."""
    is_movement: bool
    """Whether the reversal has a time of its own, and not that of the original."""
    wanted: Parts
    """The units to reverse."""
    deltas: Quantities
    """The change to book at each level."""
    left_before: Parts
    """The original's allowance before the reversal."""

    @property
    def left_after(self) -> Parts:
        return {part: units - self.wanted.get(part, 0) for part, units in self.left_before.items()}


def plan_reversal(
    state: State, seq: int, lines: Lines | None, location: str | None, restock: bool
) -> Reversal:
    """Check the arguments of `reverse`, and fill in its default reason and reference."""
    original = state.history[seq]
    asked = sums(lines or (), NO_LOCATION)
    goes_elsewhere = location is not None or not restock
    of_sale = _is_of_sale(state, original, asked, goes_elsewhere)
    if not of_sale:
        unpacked = {entry["sku"] for entry in original.entries if entry["reason"] == "unpacked"}
        if any(sku in unpacked for sku, _ in asked):
            raise Rejection("rejected")  # The sale would stay returned.
        asked = _at_both_ends(original, asked)
    left = allowances.left(state, seq)
    if not left:
        raise Rejection("invalid_request")  # The command moved no stock.
    if allowances.is_used_up(state, seq) and allowances.completed_by(state, seq):
        raise Rejection("already_exists")
    if goes_elsewhere and not of_sale:
        raise Rejection("invalid_request")  # `location` and `restock` are only for returns.
    wanted = _wanted_units(state, seq, asked, left, of_sale)
    if of_sale:
        is_in_parts = bool(asked) or left != allowances.sizes(state, seq)
        if is_in_parts or goes_elsewhere:
            state.about["reason"] = state.effects.given_reasons[-1] or "returned"
        _inherit_reference(state, original)
    is_movement = _is_movement(state, of_sale, goes_elsewhere)
    deltas = _deltas(state, seq, wanted, location, restock, of_sale=of_sale)
    return Reversal(seq, original, of_sale, is_movement, wanted, deltas, left)


def plan_return(
    state: State, seq: int, units: Quantities, location: str | None, restock: bool
) -> Reversal:
    """Plan the reversal of shipped units that `take_back` has chosen."""
    wanted = {Part(key, is_shipped=True): count for key, count in units.items()}
    is_movement = _is_movement(state, True, location is not None or not restock)
    deltas = _deltas(state, seq, wanted, location, restock, of_sale=True)
    left = allowances.left(state, seq)
    return Reversal(seq, state.history[seq], True, is_movement, wanted, deltas, left)


# --- return or correction ---------------------------------------------------------------------


def _is_of_sale(state: State, original: Effects, asked: Quantities, goes_elsewhere: bool) -> bool:
    """Return whether a reversal concerns only the goods that a command shipped.

    A command may also have other movements, as an exchange does. The arguments then decide.
    """
    if allowances.is_pure_sale(original):
        return True
    sold = allowances.shipped(original)
    if not sold:
        return False
    if goes_elsewhere:
        return True
    is_returned = state.about["reason"] == "returned"
    is_exchange = _is_exchange(state, original)
    if not asked:
        return is_exchange and is_returned  # A plain reversal undoes the whole command.
    if not all(_refers_to(line, sold) for line in asked):
        return False
    if is_exchange or is_returned:
        return True
    # If the command added more of a SKU than it shipped, the lines mean the added units.
    return all(_net_change(original, sku) <= 0 for sku, _ in asked)


def _is_exchange(state: State, original: Effects) -> bool:
    """Return whether a command that shipped goods also took some back."""
    reasons = [reason.lower() for reason in original.given_reasons if reason]
    return bool(original.undone) or "returned" in reasons


def _net_change(effects: Effects, sku: str) -> int:
    """Return the change that a command booked for an item, over all locations."""
    return sum(delta for (booked_sku, _), delta in effects.booked.items() if booked_sku == sku)


def _is_movement(state: State, of_sale: bool, goes_elsewhere: bool) -> bool:
    """Return whether a reversal is booked like any movement, and not as a correction."""
    if goes_elsewhere or state.about["late"] == "apply":
        return True
    reason: str = state.about["reason"]
    # Any reason other than these two means a return for a sale, and a correction otherwise.
    if of_sale:
        return reason != "correction"
    return reason == "returned"


def _inherit_reference(state: State, sale: Effects) -> None:
    """Give a reversal without a reference that of its sale, if the sale has just one."""
    if state.about["reference"]:
        return
    shipments = [operation for operation in sale.operations if is_sale_kind(operation["kind"])]
    references = {shipment["reference"] for shipment in shipments}
    if len(references) == 1:
        state.about["reference"] = references.pop()


# --- units ------------------------------------------------------------------------------------


def _at_both_ends(original: Effects, asked: Quantities) -> Quantities:
    """Add the units in transit that belong to the lines, because no line can name them."""
    moves = [entry for entry in original.entries if entry["kind"] in ("transfer", "reverse")]
    ends = {(entry["sku"], entry["location"]) for entry in moves}
    with_transit = dict(asked)
    for sku in dict.fromkeys(sku for sku, location in asked if (sku, location) in ends):
        named = sum(units for level, units in asked.items() if level[0] == sku and level in ends)
        in_transit = sum(
            abs(entry["delta"])
            for entry in moves
            if (entry["sku"], entry["location"]) == (sku, TRANSIT)
        )
        if units := min(named, in_transit):
            with_transit[sku, TRANSIT] = units
    return with_transit


def _wanted_units(state: State, seq: int, asked: Quantities, left: Parts, of_sale: bool) -> Parts:
    """Return the units to reverse of each part, or reject if too few are left."""
    if of_sale:
        left = {part: units for part, units in left.items() if part.is_shipped}
    if not asked:
        return _everything(left)
    is_transfer = not of_sale and state.history[seq].has_direct_transfer
    if is_transfer and any(location != NO_LOCATION for _, location in asked):
        raise Rejection("invalid_location")  # The line would reverse only one end of the transfer.
    # Of a level's two parts, a line means the one that was not shipped, which comes last.
    meant_parts = {part.level: part for part in left}
    part_deltas = allowances.part_deltas(state, seq)
    moved = {level: part_deltas[part] for level, part in meant_parts.items()}
    left_by_level = {level: left[part] for level, part in meant_parts.items()}
    matched = _match_lines(asked, moved, left_by_level)
    return {meant_parts[level]: units for level, units in matched.items()}


def _everything(left: Parts) -> Parts:
    """Return the parts that still have units to reverse, or reject if there are none."""
    wanted = {part: units for part, units in left.items() if units}
    if not wanted:
        raise Rejection("quantity_exceeded", shortages=[])
    return wanted


def _match_lines(lines: Quantities, moved: Quantities, left: Quantities) -> Quantities:
    """Return the units that `lines` name at each level, or reject if too few are `left`.

    A loose line applies both to the units that went out and to those that came in, so that a part
    of a transfer is reversed at both ends.
    """
    outgoing = {level: units for level, units in left.items() if moved[level] < 0}
    incoming = {level: units for level, units in left.items() if moved[level] >= 0}
    _, default_location = next(iter(moved))
    wanted: Quantities = {}
    for side in outgoing, incoming:
        side_lines = {line: units for line, units in lines.items() if _refers_to(line, side)}
        wanted |= placed(side_lines, side, default_location)
    # Lines that the command did not have are kept, so that the error lists them as shortages.
    unmatched = {line: units for line, units in lines.items() if not _refers_to(line, left)}
    wanted |= placed(unmatched, {}, default_location)
    check_within(wanted, left)
    return wanted


def _refers_to(line: LevelKey, levels: Collection[LevelKey]) -> bool:
    """Return whether a line names one of these levels. A loose line names all of its SKU."""
    sku, location = line
    if location == NO_LOCATION:
        return any(level_sku == sku for level_sku, _ in levels)
    return line in levels


def _deltas(
    state: State, seq: int, wanted: Parts, location: str | None, restock: bool, *, of_sale: bool
) -> Quantities:
    """Return the change to book at each level, which opposes the change of the original."""
    original_deltas = allowances.part_deltas(state, seq)
    deltas: Quantities = {}
    for part, units in wanted.items():
        sku, source = part.level
        original_delta = original_deltas[part]
        if original_delta == 0 and not _is_unchanged_level(state, part.level, seq):
            continue  # A part that changed nothing must not prevent the reversal of the others.
        if original_delta == 0 or not restock:
            delta = 0
        elif original_delta < 0:
            delta = units
        else:
            delta = -units
        key = sku, location or source
        deltas[key] = deltas.get(key, 0) + delta
    state.check_known(deltas)
    is_return = location is not None or not restock or state.about["reason"] != "correction"
    may_unpack = of_sale and is_return and state.protocol >= Since.UNPACKED_RETURNS
    for sku, _ in deltas:
        if not may_unpack:
            state.check_no_kit(sku)
        _check_same_unit(state, seq, sku)
    return deltas


def _is_unchanged_level(state: State, key: LevelKey, seq: int) -> bool:
    """Return whether a level's location and item still exist as they were at `seq`."""
    sku, location = key
    if state.components(sku) and state.protocol >= Since.UNPACKED_RETURNS:
        return False
    return location in state.locations and state.has_kept_unit(sku, seq)


def _check_same_unit(state: State, seq: int, sku: str) -> None:
    """Reject if an item has had another unit since a command moved it.

    The command's quantities could then mean something else today.
    """
    earlier_changes = state.history[seq].unit_changes[sku]
    later_changes = state.former_units.get(sku, ())[earlier_changes:]
    if any(former.unit != state.unit(sku) for former in later_changes):
        raise Rejection("stale_version", current=state.items[sku]["version"])
