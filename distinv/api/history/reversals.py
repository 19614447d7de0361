"""How much of a command is reversed at present, by whichever client or import."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.names import RETURNED
from distinv.api.history.reading import read_command


class Reversal(NamedTuple):
    totals: Mapping[tuple[str, str], int] | None
    """The reversed units by SKU and location, or None if nothing of the command is left."""
    is_return: bool
    """Whether the last of its reversals was a return, and not the undo of a mistake."""
    seq: int
    """The seq of the last of its reversals."""

    def units_at(self, sku: str, location: str, moved: int) -> int:
        """Return the reversed units of a line. One that moved nothing counts as a single unit."""
        units = abs(moved) or 1
        if self.totals is None:
            return units
        return min(units, self.totals.get((sku, location), 0))


async def read_reversals(
    backend: Backend, seqs: Iterable[int], timeout: float
) -> dict[int, Reversal]:
    """Return the state of those commands that have ever been reversed, by seq."""
    wanted = sorted(set(seqs))
    if not wanted or backend.is_partitioned:  # Each partition has its own seqs.
        return {}
    last_seqs = await backend.query(query_builders.last_reversals(wanted, timeout))
    last_of = dict(zip(wanted, last_seqs, strict=True))
    reversals = {}
    for command in await backend.run_each(read_command, sorted(set(last_seqs) - {0})):
        if command is None:  # It has just been archived.
            continue
        for effect in command.effects:
            if last_of.get(effect.reverses) == command.seq:
                is_return = effect.about.reason == RETURNED or bool(effect.is_return)
                reversals[effect.reverses] = Reversal(
                    effect.reversed_so_far, is_return, command.seq
                )
    return reversals
