"""A command's ledger entries with counted quantities, of which the ledger has only variances."""

from collections.abc import Collection
from datetime import datetime
from functools import cache
from sys import intern
from typing import NamedTuple

from msgspec.structs import replace

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastCommand, PastEffect, commands_in
from distinv.api.history.names import Kind
from distinv.errors import UnknownCount
from distinv.model import LedgerEntry

_STOCKTAKES_KEPT = 64


class CountedFigure(NamedTuple):
    """The stock that a count has stated."""

    quantity: int
    is_superseded: bool = False


class Entered(NamedTuple):
    entry: LedgerEntry
    figure: CountedFigure | None = None
    """None for a movement, and for a count whose quantity is no longer known."""


async def read_entered(
    backend: Backend, seq: int, skus: Collection[str], timeout: float
) -> list[Entered]:
    """Return a command's entries for some SKUs, in order and without the server's facts.

    The list is empty if the command is archived or lost.
    """
    entered: list[Entered] = []
    for command in await _commands_at(backend, seq, timeout):
        for effect in command.effects:
            lines = tuple(line for line in effect.lines if line.sku in skus)
            if not lines:
                continue
            figures = await _figures_of(backend, effect, timeout)
            part = replace(command, effects=(replace(effect, lines=lines),), facts=())
            entered += [Entered(entry, figures.get(entry.sku)) for entry in part.entries()]
    return entered


class StocktakeCache:
    """The figures of applied stocktakes, which never change and can only be read as a whole."""

    def __init__(self) -> None:
        self._by_command: dict[tuple[int, datetime], list[dict[str, CountedFigure]]] = {}

    async def figures(
        self, backend: Backend, entry: LedgerEntry, timeout: float
    ) -> list[dict[str, CountedFigure]]:
        """Return the figures by SKU of each stocktake that an entry's command has applied."""
        key = entry.seq, entry.at  # A restore reuses seqs.
        stocktakes = self._by_command.pop(key, None)
        if not stocktakes:
            stocktakes = [
                await _figures_of(backend, effect, timeout)
                for command in await _commands_at(backend, entry.seq, timeout)
                for effect in command.effects
                if effect.kind == Kind.APPLY_COUNT
            ]
        self._by_command[key] = stocktakes
        if len(self._by_command) > _STOCKTAKES_KEPT:
            del self._by_command[next(iter(self._by_command))]
        return stocktakes


async def _commands_at(backend: Backend, seq: int, timeout: float) -> list[PastCommand]:
    query = replace(query_builders.command_at(seq), options={"timeout": timeout})
    return commands_in(await backend.query(query), seq)


async def _figures_of(
    backend: Backend, effect: PastEffect, timeout: float
) -> dict[str, CountedFigure]:
    if effect.kind == Kind.SET_ON_HAND:
        return {
            line.sku: CountedFigure(recount.quantity, recount.is_superseded)
            for line, recount in zip(effect.lines, effect.recounts)
        }
    if effect.kind != Kind.APPLY_COUNT or effect.stocktake is None:
        return {}
    try:
        count = await backend.query(query_builders.get_count(effect.stocktake.id, timeout=timeout))
    except UnknownCount:
        return {}
    shared_figure = cache(CountedFigure)  # Sharing figures and SKUs keeps a `StocktakeCache` small.
    return {intern(line.sku): shared_figure(line.counted, line.superseded) for line in count.lines}
