"""Follow how much of each command is reversed, from commands that are read in any order."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from distinv.files.booking.import_history import import_in_note, with_restoring
from distinv.files.checking.preview import Key
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import SALE_KINDS, Effect, Kind, PartlyReversed, Reversed
from distinv.inventory.protocol.queries import HistoryRow


class ReversalTotals:
    def __init__(self) -> None:
        self._totals: dict[int, dict[tuple[int, int], Reversed | PartlyReversed]] = {}
        """The totals of each command, by the seq and index of the effect that states them."""
        self._withdrawn: set[int] = set()
        self._signs: dict[tuple[int, str, str], int] = {}
        """The sign of the totals of what an exchange shipped. Its return has the other sign."""

    def read(self, row: HistoryRow) -> Iterator[tuple[int, Effect, Reversed | PartlyReversed]]:
        """Note a command's totals, and yield its reversals that do not just withdraw another."""
        moved, shipped = Counter[Key](), set[Key]()
        for at, (effect, restores) in enumerate(with_restoring(effects_of(row))):
            for line in effect.lines if effect.kind != Kind.ALREADY_COUNTED else ():
                moved[key := (line.sku, line.location)] += line.delta
                shipped.update([key] if effect.kind in SALE_KINDS else ())
            if isinstance(subject := effect.subject, Reversed | PartlyReversed):
                self._totals.setdefault(subject.seq, {})[row.seq, at] = subject
                # An import books a return by reversing an undo from before protocol 4.
                if effect.lines and (not restores or import_in_note(effect.about.note)):
                    yield at, effect, subject
                elif effect.lines:
                    self._withdrawn.add(subject.seq)
        self._signs |= {(row.seq, *key): -1 if moved[key] > 0 else 1 for key in shipped}

    def withdrawals(self, seq: int) -> list[int]:
        """Return the seqs of the commands that have withdrawn or reinstated a reversal."""
        return [by for by, _ in self._totals[seq]] if seq in self._withdrawn else []

    def of(
        self,
        seq: int,
        units: Counter[Key],
        before: tuple[int, int] | None = None,
        *,
        is_sale: bool = True,
    ) -> Counter[Key]:
        """Return the reversed part of the units that a command has sold, or else taken back."""
        known = [at for at in self._totals.get(seq, ()) if before is None or at < before]
        subject = self._totals[seq][max(known)] if known else PartlyReversed(seq, ())
        if isinstance(subject, Reversed):
            return units.copy()
        done: Counter[Key] = Counter()
        for sku, location, total in subject.lines:
            sign = self._signs.get((seq, sku, location))
            if total > 0 if sign is None else (total * sign > 0) == is_sale:
                done[sku, location] = abs(total)
        return done & units
