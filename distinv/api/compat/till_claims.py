"""The claims of tills: backorders for goods that are sold, but not in the books.

Only tills of release 0.7 make claims. They stay open after an upgrade.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from distinv.api.till_references import is_of_till
from distinv.api.values import reservation_of
from distinv.inventory.protocol.outcomes import ReservationRow
from distinv.model import Reservation


def is_claim(reservation: Reservation) -> bool:
    """Return whether a reservation is or was a claim. A till never holds a cart."""
    return is_of_till(reservation.reference) and reservation.state not in ("held", "expired")


def is_open_claim(reservation: Reservation) -> bool:
    return is_claim(reservation) and reservation.state in ("waiting", "committed")


class Claimed(NamedTuple):
    """The parts of `Level.waiting` and `Level.committed` that belong to claims."""

    waiting: int
    committed: int

    @property
    def total(self) -> int:
        return self.waiting + self.committed


class OpenClaims:
    """The open claims in a `StockCopy`."""

    def __init__(self) -> None:
        self._by_id: dict[int, Reservation] = {}
        self._by_sku: dict[str, dict[int, Reservation]] = {}

    def __len__(self) -> int:
        return len(self._by_id)

    def update(self, rows: Iterable[ReservationRow]) -> None:
        """Record the new state of reservations, and ignore those that are not claims."""
        for row in rows:
            if not is_of_till(row.reference):
                continue
            self._remove(row.id)
            claim = reservation_of(row, row.version)
            if is_open_claim(claim):
                self._by_id[claim.id] = claim
                for line in claim.lines:
                    self._by_sku.setdefault(line.sku, {})[claim.id] = claim

    def _remove(self, claim_id: int) -> None:
        claim = self._by_id.pop(claim_id, None)
        if claim is None:
            return
        for sku in dict.fromkeys(line.sku for line in claim.lines):
            del self._by_sku[sku][claim_id]
            if not self._by_sku[sku]:
                del self._by_sku[sku]

    def oldest_first(self, sku: str = "", location: str = "") -> list[Reservation]:
        """Return the claims for an item at a location. "" stands for all."""
        claims = self._by_sku.get(sku, {}) if sku else self._by_id
        return [
            claims[claim_id]
            for claim_id in sorted(claims)
            if any(location in ("", line.location) for line in claims[claim_id].lines)
        ]

    def units(self, sku: str, location: str = "") -> Claimed:
        """Return the claimed units of an item at a location, or at all locations."""
        by_state = {"waiting": 0, "committed": 0}
        for claim in self._by_sku.get(sku, {}).values():
            for line in claim.lines:
                if line.sku == sku and location in ("", line.location):
                    by_state[claim.state] += line.quantity
        return Claimed(**by_state)
