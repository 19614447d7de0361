"""The references that ledger entries without one inherit from the entries that they undo."""

from attrs import frozen

from distinv.testing.reference.declarations import is_sale_kind
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import Effects, State


@frozen(eq=False)
class _Inherited:
    """A reference in a watch, which lacks it if the server is old or has archived the original."""

    reference: str

    def __eq__(self, other: object) -> bool:
        return other in (self.reference, None)

    def __hash__(self) -> int:
        return 0


def listed_entries(state: State, effects: Effects) -> list[Row]:
    """Return a command's entries as the ledger lists them now."""
    if not effects.origins:
        return effects.entries
    return [
        entry | {"reference": _reference(state, effects, index)}
        for index, entry in enumerate(effects.entries)
    ]


def watched_entries(state: State, effects: Effects) -> list[Row]:
    """Return a command's entries as a watch may report them, now or later."""
    entries = []
    for booked, listed in zip(effects.entries, listed_entries(state, effects), strict=True):
        if listed == booked:
            entries.append(booked)
        else:
            entries.append(booked | {"reference": _Inherited(listed["reference"])})
    return entries


def _reference(state: State, effects: Effects, index: int) -> str | None:
    entry = effects.entries[index]
    own: str | None = entry["reference"]
    if own:
        return own
    if entry["kind"] == "already_counted":
        return _of_already_counted(state, effects, entry)
    origin = effects.origins.get(index)
    if origin is None or origin.seq not in state.history:
        return None
    original = state.history[origin.seq]
    undone = _at_level(original, entry, already_counted=False)
    if undone and not origin.is_of_any_location:
        return _only({_reference(state, original, number) for number in undone})
    sales = [sale for sale in original.entries if is_sale_kind(sale["kind"])]
    return _only({sale["reference"] for sale in sales if sale["sku"] == entry["sku"]})


def _of_already_counted(state: State, effects: Effects, entry: Row) -> str | None:
    """Return the reference of the `already_counted` entry that the reversed command has."""
    movements = _at_level(effects, entry, already_counted=False)
    if any(index not in effects.origins for index in movements):
        return None
    seqs = {effects.origins[index].seq for index in movements}
    original = state.history.get(min(seqs)) if len(seqs) == 1 else None
    if original is None:
        return None
    cancelled = _at_level(original, entry, already_counted=True)
    references = {original.entries[index]["reference"] for index in cancelled}
    if references == {None}:
        return _of_already_counted(state, original, entry)
    return _only(references)


def _at_level(effects: Effects, level: Row, *, already_counted: bool) -> list[int]:
    """Return the indexes of a level's `already_counted` entries, or of its movements."""
    return [
        index
        for index, entry in enumerate(effects.entries)
        if (entry["sku"], entry["location"]) == (level["sku"], level["location"])
        if entry["kind"] != "shortfall"
        if (entry["kind"] == "already_counted") == already_counted
    ]


def _only(references: set[str | None]) -> str | None:
    return references.pop() if len(references) == 1 else None
