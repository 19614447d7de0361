"""The unit and scale that items had at an earlier seq.

Most items still have them. For the others, the server looks up the former ones. Protocols 1 and 2
did not record those, so the server marks an item as *doubtful* if it may have changed under them.
The item's next change then usually proves its unit. Otherwise, its previous change does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from attrs import define

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastEffect
from distinv.api.history.features import Feature, supports
from distinv.api.history.reading import archived_to, command_pages
from distinv.api.history.stock import NO_SKU
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.queries import (
    EntryKey,
    FormerUnitsQuery,
    LevelListQuery,
    Moment,
    PastLevelListQuery,
    PastLevels,
    Pin,
)
from distinv.model import MAIN


class Measure(NamedTuple):
    unit: str
    scale: int

    @classmethod
    def of(cls, item: ItemRow) -> Measure:
        return cls(item.unit, item.scale)


class PastItem(NamedTuple):
    name: str
    """The item's latest name. For a deleted item, it is not that of a new item with the SKU."""
    measure: Measure
    doubtful_until: int = 0
    """The last seq that may have changed the measure unrecorded, or 0 if the measure is certain."""


async def items_at(
    backend: Backend, seq: int, skus: Iterable[str], stock_of: Callable[[str], dict[str, int]]
) -> dict[str, PastItem]:
    """Return items that existed at `seq`. `stock_of` returns an item's stock by location then.

    Raises InvalidRequest if the history cannot prove the measure of an item.
    """
    items = await _recorded_items(backend, seq, set(skus))
    doubts = {}
    for sku, item in items.items():
        if item.doubtful_until or not item.measure.unit:
            doubts[sku] = _Doubt(item, stock_of(sku))
    return items | await _resolve(backend, seq, doubts)


async def names_at(backend: Backend, seq: int, skus: Iterable[str]) -> dict[str, str]:
    """Return the `PastItem.name` of items that existed at `seq`, or "" if it is unknown."""
    items = await _recorded_items(backend, seq, set(skus))
    return {sku: item.name for sku, item in items.items()}


# --- what the server has recorded -------------------------------------------------------------


async def _recorded_items(backend: Backend, seq: int, skus: set[str]) -> dict[str, PastItem]:
    items: dict[str, PastItem] = {}
    edited = []
    after = None
    while len(items) < len(skus):
        rows, after = await backend.query(query_builders.item_rows("", after, paging.PAGE_ROWS))
        for row in rows:
            if row.sku in skus:
                items[row.sku] = PastItem(row.name, Measure.of(row))
                if row.version > seq:
                    edited.append(row.sku)
        if after is None:
            break
    deleted = sorted(skus - items.keys())
    changed = deleted + await _possibly_replaced(backend, seq, edited)
    former = await backend.run_each(lambda backend, sku: _look_up(backend, seq, sku), changed)
    items.update(zip(changed, former, strict=True))
    return items


async def _possibly_replaced(backend: Backend, seq: int, skus: list[str]) -> list[str]:
    """Return those of the items that may have been deleted or had another measure since `seq`."""
    if len(skus) <= 1 or not supports(backend, Feature.LEDGER_FACTS):
        return skus
    if (await _look_up(backend, seq, skus[0])).doubtful_until:
        return skus  # The seq is older than the records, so every edited item is doubtful.
    replaced = []
    for start in range(0, len(skus), paging.PAGE_ROWS):
        part = skus[start : start + paging.PAGE_ROWS]
        query = FormerUnitsQuery(tuple(EntryKey(seq + 1, sku, MAIN, 0, 0) for sku in part))
        measures = await backend.query(PreparedQuery(query, lambda answer: answer.measures))
        replaced += [sku for sku, former in zip(part, measures, strict=True) if former]
    return replaced


async def _look_up(backend: Backend, seq: int, sku: str) -> PastItem:
    """Ask for one item. Before release 0.5, a server sends it only together with a level."""
    after = None
    if supports(backend, Feature.LEDGER_FACTS):
        after = NO_SKU, ""  # This saves the search for a level.
    pins: tuple[Pin, ...] = ()
    while True:
        listing = LevelListQuery(sku, None, None, after, 1)
        query = PastLevelListQuery(listing, Moment(seq, is_time=False), pins, with_items=True)
        page: PastLevels = await backend.query(PreparedQuery(query, lambda answer: answer))
        for row in page.items:
            if row.sku == sku:
                # Older clients reject additional fields, so the doubt travels as the version.
                return PastItem(row.name, Measure.of(row), doubtful_until=row.version)
        if page.next is None:
            return PastItem("", Measure("", 0))
        after = page.next
        pins = page.pins


# --- what the history proves ------------------------------------------------------------------


@define
class _Doubt:
    item: PastItem
    on_hand: dict[str, int]
    """The stock by location. The search updates it as it follows the history."""


async def _resolve(backend: Backend, seq: int, doubts: dict[str, _Doubt]) -> dict[str, PastItem]:
    proofs = await _later_proofs(backend, seq, doubts)
    if unproven := doubts.keys() - proofs.keys():
        proofs |= await _previous_changes(backend, seq, unproven)
    items = {}
    for sku, doubt in doubts.items():
        if sku not in proofs:
            raise InvalidRequest(
                Message(
                    "cannot tell which unit {sku!r} had at seq {seq}, because the earlier history "
                    "is archived; choose a later date, or export the levels as plain csv",
                    sku=sku,
                    seq=seq,
                )
            )
        proof = proofs[sku]
        items[sku] = PastItem(doubt.item.name or proof.name, proof.measure)
    return items


async def _later_proofs(
    backend: Backend, seq: int, doubts: dict[str, _Doubt]
) -> dict[str, PastItem]:
    """Follow the history until each item has changed, or until the server's records begin."""
    last_seq = max((doubt.item.doubtful_until for doubt in doubts.values()), default=0)
    unchanged = dict(doubts)
    proofs = {}
    async for commands in command_pages(backend, seq, last_seq):
        for command in commands:
            for effect in command.effects:
                if row := _follow(effect, unchanged):
                    proofs[row.sku] = PastItem(row.name, Measure.of(row))
        if not unchanged:
            break
    for sku, doubt in unchanged.items():
        if doubt.item.measure.unit:
            proofs[sku] = doubt.item
    return proofs


def _follow(effect: PastEffect, unchanged: dict[str, _Doubt]) -> ItemRow | None:
    """Apply an effect to `unchanged`. Return its item if that must still have the same unit."""
    for line in effect.lines:
        if line.sku in unchanged:
            unchanged[line.sku].on_hand[line.location] = line.on_hand
    if effect.item is None or effect.item.sku not in unchanged:
        return None
    doubt = unchanged.pop(effect.item.sku)
    # A deletion records the item as it was, and an item with stock cannot change its unit.
    if effect.kind == Kind.DELETE_ITEM or any(doubt.on_hand.values()):
        return effect.item
    return None


async def _previous_changes(backend: Backend, seq: int, skus: set[str]) -> dict[str, PastItem]:
    """Return each item's last change up to `seq`. The history can only be read forward."""
    latest = {}
    async for commands in command_pages(backend, await archived_to(backend), seq):
        for command in commands:
            for effect in command.effects:
                row = effect.item
                if row is not None and row.sku in skus:
                    latest[row.sku] = PastItem(row.name, Measure.of(row))
    return latest
