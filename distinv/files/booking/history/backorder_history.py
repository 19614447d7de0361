"""Follow the backorders of waiting orders through the history, for `undo_backorders`."""

from collections import Counter

from attrs import Factory, define

from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.names import Kind
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import State


@define
class OrderChange:
    """The changes of one order's backorder that remain to be undone."""

    memo: WaitingMemo | None
    """The memo before the import, or None if the order did not wait."""
    memo_after: WaitingMemo | None = None
    owed: Counter[LevelKey] = Factory(Counter)
    """The units to reserve again, or if negative to release."""


class BackorderChanges:
    """The changes by one run of an import, by reference."""

    def __init__(self) -> None:
        self.orders: dict[str, OrderChange] = {}
        self.shipments: dict[int, str] = {}
        """The order that each of the run's commands has fulfilled, by seq."""
        self.sold: set[str] = set()
        """The orders that the run has sold directly, and that a later import may have converted."""


class BackorderHistory:
    """Follows the backorders of all imports through the history."""

    def __init__(self) -> None:
        self.waiting: dict[str, WaitingOrder] = {}

    def read_own(self, command: PastCommand, changes: BackorderChanges) -> None:
        """Read a command of the import."""
        if is_conversion(command):
            self.read_other(command, changes)
            return
        for effect in command.effects:
            reference = effect.about.reference
            if effect.kind == Kind.SHIP:
                changes.sold.add(reference)
            before = self.waiting.get(reference)
            if not self._follow(effect):
                continue
            after = self.waiting.get(reference)
            memo_before = before.memo if before else None
            change = changes.orders.setdefault(reference, OrderChange(memo_before))
            change.memo_after = after.memo if after else None
            if effect.kind == Kind.FULFILL:
                changes.shipments[command.seq] = reference
            else:
                change.owed.update(before.units if before else ())
                change.owed.subtract(after.units if after else ())

    def read_undo(self, command: PastCommand, changes: BackorderChanges) -> None:
        """Read a command of the import's undo."""
        for effect in command.effects:
            if reference := changes.shipments.get(effect.reverses):
                for line in effect.lines:
                    changes.orders[reference].owed[line.sku, line.location] += line.delta
            elif self._follow(effect) and effect.reservation:
                changes.sold.discard(effect.reservation.reference)
                if change := changes.orders.get(effect.reservation.reference):
                    change.owed.clear()
                    change.memo_after = None

    def read_other(self, command: PastCommand, changes: BackorderChanges) -> None:
        """Read any other command. A new sale or backorder takes the place of a released one."""
        for effect in command.effects:
            change = changes.orders.get(effect.about.reference)
            if change and effect.kind in (Kind.SHIP, Kind.BACKORDER):
                change.owed = Counter({level: n for level, n in change.owed.items() if n < 0})
            self._follow(effect)

    def _follow(self, effect: PastEffect) -> bool:
        """Track the open backorders of imports. Return whether the effect concerns one."""
        row = effect.reservation
        if row is None or not effect.is_operation:
            return False
        memo = WaitingMemo.decode(row.memo)
        if memo is None:
            return False
        if row.state in (State.WAITING, State.COMMITTED):
            units = Counter({(sku, location): quantity for sku, location, quantity in row.lines})
            self.waiting[row.reference] = WaitingOrder(
                row.reference, row.id, row.version, units, memo
            )
        else:
            self.waiting.pop(row.reference, None)
        return True


def is_conversion(command: PastCommand) -> bool:
    """Return whether an import's command takes a sale back in order to reserve its goods."""
    reverses = any(effect.reverses for effect in command.effects)
    return reverses and any(effect.kind == Kind.BACKORDER for effect in command.effects)
