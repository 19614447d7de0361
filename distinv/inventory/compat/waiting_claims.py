"""The levels at which claims of tills wait, derived from the open reservations.

Only tills of release 0.7 make claims.

Such a level may be empty in the books although its goods are being sold, so a stocktake must not
overlook it. The level of a committed claim has stock anyway.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from distinv.inventory.protocol.outcomes import ReservationRow, State
from distinv.inventory.protocol.till_references import is_of_till

_WAITING = State.WAITING  # Every change of a reservation is tested, and the lookup is slow.


class WaitingClaims:
    def __init__(self, reservations: Iterable[ReservationRow]) -> None:
        self._claims: dict[str, Counter[str]] = {}
        """The number of waiting claims, by location and SKU."""
        for row in reservations:
            self.count(row, 1)

    def count(self, row: ReservationRow, change: int) -> None:
        """Add (1) or remove (-1) a reservation, if it is a waiting claim."""
        if row.state != _WAITING or not is_of_till(row.reference):
            return
        for sku, location, _ in row.lines:
            claims = self._claims.setdefault(location, Counter())
            claims[sku] += change
            if not claims[sku]:
                del claims[sku]
            if not claims:
                del self._claims[location]

    def skus_at(self, location: str) -> frozenset[str]:
        return frozenset(self._claims.get(location, ()))
