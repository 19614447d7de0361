"""The advice for a correction that is rejected because some of its units are gone."""

from collections.abc import Sequence

from distinv.errors import DistinvError
from distinv.inventory.protocol import reasons
from distinv.inventory.protocol.commands import NeverLate, Operation, Reverse, ReverseLines

_SOLD_SINCE = (
    "If that command was a mistake, pass happened=True, or --happened on the command line. The "
    "units that are no longer there then become a shortfall."
)


def explain_sold_units(operations: Sequence[Operation], error: DistinvError) -> None:
    """Name the way out if a correction is refused because some of its units are gone."""
    if not 0 <= error.operation < len(operations):
        return
    operation = operations[error.operation]
    if not isinstance(operation, Reverse | ReverseLines) or operation.about.has_happened:
        return
    if _may_correct(operation):
        error.add_note(_SOLD_SINCE)


def _may_correct(operation: Reverse | ReverseLines) -> bool:
    if isinstance(operation, ReverseLines) and operation.is_elsewhere:
        return False
    if isinstance(operation.about.stated_time, NeverLate):
        return False
    return reasons.meaning_of(operation.about.reason) != reasons.RETURNED
