"""A reversed transfer must not leave a new shortfall at a destination that is not sellable."""

from __future__ import annotations

from distinv.testing.reference.quantities import Quantities
from distinv.testing.reference.rejections import Rejection, shortage_row
from distinv.testing.reference.reversal_plan import Reversal
from distinv.testing.reference.rows import matching
from distinv.testing.reference.state import Overdraft, State
from distinv.wire.versions import Since


def note_overdrafts(state: State, reversal: Reversal, leaving: Quantities) -> None:
    """Note the unsellable destinations that lack the units that are `leaving` them."""
    if state.protocol < Since.REPORTED_MOVES:
        return
    for key, units in leaving.items():
        sku, location = key
        moved = _by_location(reversal, sku, "transfer", "reverse")
        is_destination = moved.get(location, 0) > 0 and min(moved.values()) < 0
        if state.is_sellable(key) or not is_destination:
            continue
        paid_off = -_by_location(reversal, sku, "shortfall").get(location, 0)
        staying = sum(left for part, left in reversal.left_after.items() if part.level == key)
        restored = max(0, paid_off - staying)
        if units > state.free(key) + restored:
            shortage = shortage_row(sku, location, units, state.free(key))
            shortfall_max = state.shortfall(key) + restored
            operation = len(state.effects.operations) - 1
            state.effects.overdrafts.append(Overdraft(key, shortfall_max, shortage, operation))


def check_overdrafts(state: State) -> None:
    """Reject a command whose later operations have not brought the missing units back."""
    unpaid = [
        each for each in state.effects.overdrafts if state.shortfall(each.key) > each.shortfall_max
    ]
    if unpaid:
        shortages = [each.shortage for each in unpaid]
        raise Rejection("insufficient_stock", shortages=shortages, operation=unpaid[0].operation)


def _by_location(reversal: Reversal, sku: str, *kinds: str) -> dict[str, int]:
    """Sum the original's entries of these kinds for one item."""
    sums: dict[str, int] = {}
    for entry in matching(reversal.original.entries, sku=sku):
        if entry["kind"] in kinds:
            sums[entry["location"]] = sums.get(entry["location"], 0) + entry["delta"]
    return sums
