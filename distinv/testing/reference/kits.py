"""Kits in the reference model: their definition, and the replacement of their lines."""

from collections import Counter
from collections.abc import Mapping

from distinv.model import Line
from distinv.testing.reference.catalog import check_empty, check_no_part, retire_kit
from distinv.testing.reference.declarations import Definition
from distinv.testing.reference.quantities import Lines
from distinv.testing.reference.rejections import Rejection, find
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import KitUse, State
from distinv.wire.versions import Since


def set_components(state: State, sku: str, components: Mapping[str, int]) -> Row:
    """The second operation of a `put_item` with `components`."""
    item = state.items[sku]
    if components:
        if item["scale"] or sku in state.reorder_points:
            raise Rejection("rejected")
        check_empty(state, sku)
        check_no_part(state, sku)
        for part in sorted(components):
            find(state.items, part, "unknown_item")
            state.check_no_kit(part)
        _start_use(state, sku, dict(components))
    else:
        retire_kit(state, sku)
    state.items[sku] = item | {"components": dict(components), "version": state.seq}
    return state.report("items", state.items[sku])


SET_COMPONENTS = Definition(set_components, lambda draw, state: {}, kind="put_item")


def _start_use(state: State, sku: str, components: dict[str, int]) -> None:
    """Let a SKU stand for some parts, unless orders may have taken others under that name."""
    parts = sorted(components)
    earlier = state.components(sku)
    use = state.kit_uses.get(sku)
    may_resize = state.protocol < Since.CORRECTED_KITS
    if components == earlier or (may_resize and use is not None and use.parts == parts):
        return
    if use is None or not state.has_moved(use):
        deleted = state.deleted_kits.get(sku)
        if deleted is None or deleted.seq <= state.archived_to:  # Only the history knows it.
            state.kit_uses[sku] = KitUse(parts, state.seq)
            return
        _, use, earlier = deleted
    if may_resize:
        is_allowed = use.parts == parts
    else:
        is_allowed = components == earlier or state.about["reason"].lower() == "correction"
    if not is_allowed:
        raise Rejection("rejected")
    state.kit_uses[sku] = KitUse(parts, use.since_seq)


def in_parts(state: State, lines: Lines, sold: Counter[str], *, knows_kits: bool) -> list[Line]:
    """Return the lines with the parts of each kit in its place.

    The `sold` units of a kit left before it became one, so they keep their SKU.
    """
    if isinstance(lines, Mapping):
        lines = [Line(sku, quantity) for sku, quantity in lines.items()]
    replaced = []
    for line in lines:
        components = state.components(line.sku)
        if not components:
            replaced.append(line)
            continue
        if not knows_kits:
            raise Rejection("invalid_request")
        kits = line.quantity
        if sold[line.sku]:
            own = min(kits, sold[line.sku])
            sold = sold - Counter({line.sku: own})
            replaced.append(Line(line.sku, own, line.location))
            kits -= own
            if not kits:
                continue
        for part in sorted(components):
            replaced.append(Line(part, kits * components[part], line.location))
    return replaced
