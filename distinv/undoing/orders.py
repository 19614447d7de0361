"""The parts of a command that concern reservations and stocktakes, or belong to another program.

A mistaken reservation can be released. No other step in a reservation's life can be taken back.
"""

import shlex
from collections.abc import Iterator

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.till_references import is_of_till
from distinv.files.booking.history.marks import sender_of
from distinv.inventory.protocol.checkout_references import CHECKOUT_PREFIX
from distinv.inventory.protocol.kinds import RESERVING, Kind
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import CountState, ReservationRow, State
from distinv.undoing.selection import Leftover, is_own
from distinv.undoing.stock import name_levels, name_overwrite


def has_owner(command: PastCommand) -> bool:
    """Return whether another program must take a command back."""
    return sender_of(command).writes_marks or bool(_advice_by_reference(command))


def owner_advice(command: PastCommand, overwritten: set[LevelKey]) -> str:
    """Return the remedy for a command that has an owner.

    `overwritten` has the command's levels that a stock list or `set_on_hand` has replaced since.
    """
    origin = sender_of(command)
    if origin.writes_marks:  # A corrected file would take the undone orders for cancelled ones.
        marks = [origin.mark_of(effect.about, is_sale=True) for effect in command.operations]
        import_id = next((mark.import_id for mark in marks if mark.import_id), "ID")
        levels = [(line.sku, line.location) for each in command.effects for line in each.lines]
        advice = (
            f"{name_levels(dict.fromkeys(levels))} stays, because it belongs to an import of "
            f"orders; run `distinv import --undo {shlex.quote(import_id)}`"
        )
        return _with_recount(advice, overwritten)
    advice = _with_recount(_advice_by_reference(command), overwritten)
    if not any(effect.reverses for effect in command.operations):
        return advice
    # A reversal has the reference of its sale, whoever has sent it.
    by_hand = "count its items" if overwritten else f"run `distinv reverse {command.seq}`"
    return f"if a person has entered it, {by_hand}. Otherwise, {advice}"


def _with_recount(advice: str, overwritten: set[LevelKey]) -> str:
    """Add a count if needed. The owner must correct its records, even if that moves the stock."""
    if not overwritten:
        return advice
    return f"{advice}. Count the items afterwards, because {name_overwrite(overwritten)}"


def _advice_by_reference(command: PastCommand) -> str:
    for effect in command.operations:
        reserved_for = "" if effect.reservation is None else effect.reservation.reference
        for reference in effect.about.reference, reserved_for:
            if is_of_till(reference):
                return f"it belongs to a till's receipt ({reference}); call `void` on that `Till`"
            if reference.startswith(CHECKOUT_PREFIX):
                return (
                    f"it belongs to an order of a `Checkout` ({reference}); cancel or change that "
                    "order in your shop, and let the `Checkout` book the difference"
                )
    return ""


def _creates_reservation(command: PastCommand, effect: PastEffect) -> bool:
    if effect.kind not in RESERVING or effect.reservation is None:
        return False
    # An operation of a later release that changes a held reservation also appears as `RESERVE`.
    return effect.reservation.created_us == command.time_us


class OrderHistory:
    """The reservations and stocktakes that selected commands have touched."""

    def __init__(self) -> None:
        self._mistaken: set[int] = set()
        """The reservations that selected commands have created."""
        self._used_by: dict[int, int] = {}
        """For each of them, the first other command that has committed, changed or shipped it."""
        self._void_stocktakes: set[int] = set()
        """The stocktakes that were discarded, or that a selected command has applied."""

    def add(self, command: PastCommand, *, is_selected: bool) -> None:
        for effect in command.operations:
            if (stocktake := effect.stocktake) is not None:
                is_mistakenly_applied = is_selected and effect.kind == Kind.APPLY_COUNT
                is_rightly_discarded = not is_selected and stocktake.state == CountState.DISCARDED
                # In both cases, the stocktake ends up without an effect on the stock, so its steps
                # need no remedy. A discard that is itself a mistake has lost real counts.
                if is_mistakenly_applied or is_rightly_discarded:
                    self._void_stocktakes.add(stocktake.id)
            if (reservation := effect.reservation) is None:
                continue
            if is_selected and _creates_reservation(command, effect):
                self._mistaken.add(reservation.id)
            # If a real command has used a mistaken reservation, for example by committing it after
            # a payment, the order may be real and must stay. A release is no sign of that.
            # Other reservations are skipped only to save memory: nothing looks them up.
            if is_selected or is_own(command) or reservation.id not in self._mistaken:
                continue
            if effect.kind != Kind.RELEASE:
                self._used_by.setdefault(reservation.id, command.seq)

    def to_release(self, command: PastCommand) -> list[int]:
        """Return the reservations that the command has created, unless others have used them."""
        return [
            effect.reservation.id
            for effect in command.operations
            if _creates_reservation(command, effect)
            and effect.reservation is not None
            and effect.reservation.id not in self._used_by
        ]

    def leftovers(self, command: PastCommand) -> Iterator[Leftover]:
        for effect in command.operations:
            if reason := self._reason(command, effect):
                yield Leftover(command.seq, reason)

    def _reason(self, command: PastCommand, effect: PastEffect) -> str:
        if effect.kind == Kind.ARCHIVE:
            return "archived history cannot be put back; keep the archive's file"
        if (reservation := effect.reservation) is not None:
            return self._reservation_reason(command, effect, reservation)
        stocktake = effect.stocktake
        if stocktake is None or stocktake.id in self._void_stocktakes:
            return ""
        levels = [(line.sku, stocktake.location) for line in stocktake.lines]
        subject = name_levels(levels) if levels else "its lines"
        return (
            f"its {effect.kind_name} in stocktake {stocktake.id} stays. Check {subject}: count "
            "again, discard the stocktake, or undo the command that has applied it"
        )

    def _reservation_reason(
        self, command: PastCommand, effect: PastEffect, reservation: ReservationRow
    ) -> str:
        lines = (*reservation.lines, *reservation.fulfilled)
        levels = dict.fromkeys((sku, location) for sku, location, _quantity in lines)
        levels.update(dict.fromkeys((line.sku, line.location) for line in effect.lines))
        name = f"reservation {reservation.id}"
        if reservation.reference:
            name += f" ({reservation.reference})"
        name += f" on {name_levels(levels)}"
        if reservation.id in self._used_by and _creates_reservation(command, effect):
            return (
                f"{name} stays, because seq {self._used_by[reservation.id]} has used it since. "
                "If the order is not real, select that seq too"
            )
        # A mistake has created this reservation, and other commands have at most released it. The
        # run releases it if it is still open.
        if reservation.id in self._mistaken and reservation.id not in self._used_by:
            return ""
        # The reservation has ended, or has shipped a part. The correction of a shipment puts the
        # goods back, but does not reserve them again.
        if reservation.state >= State.FULFILLED or effect.kind == Kind.FULFILL:
            return f"{name} is not opened again. If the order still needs goods, reserve them again"
        return f"the {effect.kind_name} of {name} stays. Amend or release it if necessary"
