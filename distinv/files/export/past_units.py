"""Find the unit and scale that items had at a seq, where the server cannot tell.

Protocols 1 and 2 did not record former units, so the server marks the items that may have changed
under them. An item's next change usually proves its unit. Otherwise, its previous change does.
"""

from __future__ import annotations

from attrs import define
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest
from distinv.files.export.history import history_rows
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import Effect, Kind
from distinv.inventory.protocol.outcomes import ItemRow


def doubtful_until(item: ItemRow) -> int:
    """Return the last seq that may have changed a unit unrecorded, or 0 if the unit is certain.

    `PastLevels` sends it in place of the version, because older clients reject additional fields.
    """
    return item.version


@define
class Doubt:
    item: ItemRow
    """The item as `PastLevels` gave it."""
    on_hand: dict[str, int]
    """The stock by location. The search updates it as it follows the history."""


async def find_units(backend: Backend, seq: int, doubts: dict[str, Doubt]) -> list[ItemRow]:
    """Return the items with their units at `seq`. Raises InvalidRequest if one has no proof."""
    proofs = await _later_proofs(backend, seq, doubts)
    if unproven := doubts.keys() - proofs.keys():
        proofs |= await _previous_changes(backend, seq, unproven)
    items = []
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
        items.append(replace(proof, name=doubt.item.name or proof.name))
    return items


async def _later_proofs(backend: Backend, seq: int, doubts: dict[str, Doubt]) -> dict[str, ItemRow]:
    """Follow the history until each item has changed, or until the server's records begin."""
    last_seq = max((doubtful_until(doubt.item) for doubt in doubts.values()), default=0)
    unchanged = dict(doubts)
    proofs: dict[str, ItemRow] = {}
    async for row in history_rows(backend, seq, last_seq):
        for effect in effects_of(row):
            if proof := _follow(effect, unchanged):
                proofs[proof.sku] = proof
        if not unchanged:
            break
    for sku, doubt in unchanged.items():
        if doubt.item.unit:
            proofs[sku] = doubt.item
    return proofs


def _follow(effect: Effect, unchanged: dict[str, Doubt]) -> ItemRow | None:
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


async def _previous_changes(backend: Backend, seq: int, skus: set[str]) -> dict[str, ItemRow]:
    """Return each item's last change up to `seq`. The history can only be read forward."""
    start = await backend.query(query_builders.history((0, 0), 1))
    latest: dict[str, ItemRow] = {}
    async for row in history_rows(backend, start.archived_to, seq):
        for effect in effects_of(row):
            if effect.item is not None and effect.item.sku in skus:
                latest[effect.item.sku] = effect.item
    return latest
