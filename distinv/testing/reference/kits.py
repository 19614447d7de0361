"""Kits in the reference model: their definition, and the replacement of their lines."""

from collections.abc import Mapping

from distinv.model import Line
from distinv.testing.reference.catalog import check_empty, check_no_part, retire_kit
from distinv.testing.reference.declarations import Definition
from distinv.testing.reference.quantities import Lines
from distinv.testing.reference.rejections import Rejection, find
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import KitUse, State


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
        _start_use(state, sku, sorted(components))
    else:
        retire_kit(state, sku)
    state.items[sku] = item | {"components": dict(components), "version": state.seq}
    return state.report("items", state.items[sku])


SET_COMPONENTS = Definition(set_components, lambda draw, state: {}, kind="put_item")


def _start_use(state: State, sku: str, parts: list[str]) -> None:
    """Let a SKU stand for some parts, unless orders may have taken others under that name."""
    use = state.kit_uses.get(sku)
    if use is not None and use.deleted_at is not None and use.deleted_at <= state.archived_to:
        use = None  # Only the history knows the parts of a deleted kit.
    if use is not None and use.parts == parts:
        state.kit_uses[sku] = use._replace(deleted_at=None)
    elif use is not None and state.has_moved(use):
        raise Rejection("rejected")
    else:
        state.kit_uses[sku] = KitUse(parts, state.seq)


def in_parts(state: State, lines: Lines, *, knows_kits: bool) -> list[Line]:
    """Return the lines with the parts of each kit in its place."""
    if isinstance(lines, Mapping):
        lines = [Line(sku, quantity) for sku, quantity in lines.items()]
    replaced = []
    for line in lines:
        components = state.components(line.sku)
        if not components:
            replaced.append(line)
        elif not knows_kits:
            raise Rejection("invalid_request")
        for part in sorted(components):
            replaced.append(Line(part, line.quantity * components[part], line.location))
    return replaced
