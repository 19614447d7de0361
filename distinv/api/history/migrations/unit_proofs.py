"""Prove from the history which unit an item had before units were recorded.

Needed by: histories that began under protocol 1 or 2.

Protocols 1 and 2 did not record former units, so the server marks an item as *doubtful* if it may
have changed under them. The item's next change then usually proves its unit. Otherwise, its
previous change does.
"""

from attrs import define

from distinv._util.messages import Message
from distinv.api.backend import Backend
from distinv.api.history.commands import PastEffect
from distinv.api.history.measures import Measure, PastItem
from distinv.api.history.reading import archived_to, command_pages
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.outcomes import ItemRow


@define
class UnitDoubt:
    item: PastItem
    on_hand: dict[str, int]
    """The stock by location. The search updates it as it follows the history."""


async def prove_units(
    backend: Backend, seq: int, doubts: dict[str, UnitDoubt]
) -> dict[str, PastItem]:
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
    backend: Backend, seq: int, doubts: dict[str, UnitDoubt]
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


def _follow(effect: PastEffect, unchanged: dict[str, UnitDoubt]) -> ItemRow | None:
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
