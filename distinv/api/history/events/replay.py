"""Apply events in the order of time, to find the difference that each overwrite would have made.

Invariant: a replay ends at the real stock. The events alone do, except where the order of entry
has affected the stock: a late movement changes it even if a plain `set_on_hand` has followed. Such
a *remainder* belongs to the time at which it was entered.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from attrs import define

from distinv._util.messages import Message
from distinv.api.history.events.early import EarlyEvents
from distinv.api.history.events.table import Event
from distinv.api.history.movements import Balance
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import causes


class Totals(Protocol):
    """The receiver of a period's figures."""

    def add_opening(self, balance: Balance, units: int) -> None: ...
    def add(self, balance: Balance, cause: str, units: int) -> None: ...


@define
class _Stock:
    """The replay of one level in one measure."""

    balance: Balance
    real: int = 0
    replayed: int = 0
    is_uncertain: bool = False
    """Whether `replayed` lacks early events. An overwrite makes it certain again."""
    entered_us: int = 0
    """The latest time at which any of the events so far was entered."""
    remainder_us: int | None = None
    """The value of `entered_us` at the latest overwrite."""
    remainder_cause: str = causes.COUNTED


class Replay:
    def __init__(
        self, balances: list[Balance], early: EarlyEvents, period_us: range, totals: Totals
    ) -> None:
        """All balances must have their measures."""
        self._start_us = early.start_us
        self._period_us = period_us
        self._totals = totals
        self._stocks: dict[object, _Stock] = {}
        self._of_balance: list[_Stock] = []
        for balance in balances:
            stock = self._stocks.setdefault((balance.level, balance.measure), _Stock(balance))
            self._of_balance.append(stock)
            opening = balance.opening + early.changes[balance.number]
            totals.add_opening(stock.balance, opening)
            stock.replayed += opening
            stock.real += balance.opening + balance.change
            if balance.number in early.uncertain:
                stock.is_uncertain = True

    def apply(self, events: Iterable[Event]) -> bool:
        """Apply the next events, and return whether there were any."""
        event = None
        for event in events:
            if event.time_us < self._start_us:
                continue
            stock = self._of_balance[event.balance]
            if event.entered_us > stock.entered_us:
                stock.entered_us = event.entered_us
            if event.overwrites > 0:
                self._overwrite(stock, event)
            else:
                self._move(stock, event.time_us, event.cause, event.units)
        return event is not None

    def _overwrite(self, stock: _Stock, event: Event) -> None:
        if stock.is_uncertain and event.time_us >= self._period_us.start:
            raise InvalidRequest(
                Message(
                    "the stock of {sku!r} at {location!r} before the count or overwrite at seq "
                    "{seq} depends on archived history; choose a period that starts later, or a "
                    "report by booking date",
                    sku=stock.balance.sku,
                    location=stock.balance.location,
                    seq=event.seq,
                )
            )
        assert event.expected is not None
        self._move(stock, event.time_us, event.cause, event.expected + event.units - stock.replayed)
        stock.is_uncertain = False
        stock.remainder_us = stock.entered_us
        stock.remainder_cause = event.cause

    def _move(self, stock: _Stock, time_us: int, cause: str, units: int) -> None:
        stock.replayed += units
        if time_us < self._period_us.start:
            self._totals.add_opening(stock.balance, units)
        elif time_us < self._period_us.stop:
            self._totals.add(stock.balance, cause, units)

    def finish(self) -> None:
        for stock in self._stocks.values():
            remainder = stock.real - stock.replayed
            if stock.is_uncertain:  # Without an overwrite, the real stock shows the early events.
                self._totals.add_opening(stock.balance, remainder)
            elif remainder:
                time_us = stock.remainder_us or stock.entered_us
                self._move(stock, time_us, stock.remainder_cause, remainder)
