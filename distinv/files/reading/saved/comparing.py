"""Compare a saved layout with the one that is suggested for a file whose headings have changed."""

from collections.abc import Mapping

from attrs import evolve

from distinv.files.reading.rows.columns import positions_of
from distinv.layout import IGNORE, Layout

DESCRIPTIVE_ROLES = frozenset((IGNORE, "name", "name_part", "note"))
"""The roles that have no effect on the stock."""
_SETTINGS = (
    "encoding",
    "decimal",
    "in_units",
    "repeated_lines",
    "stock_figures",
    "time",
    "against",
)
"""The settings besides the answers that describe a file's source, whichever columns it has."""


def roles_in(layout: Layout, roles: Mapping[str, str]) -> dict[str, str]:
    """Return the `roles` of the layout's headings, in its spelling, as `QTY` may now be `Qty`."""
    headings = list(layout.columns)
    positions = positions_of(roles, headings)
    return {headings[position]: roles[label] for label, position in positions.items()}


def similarity(saved: Layout, suggested: Layout) -> float:
    """Return the share of headings that both layouts have, or 0 if they are for unrelated files.

    This finds a confirmed layout again after an export has gained or lost a column.
    """
    shared = roles_in(saved, suggested.columns)
    if len(shared) < 2 or not saved.heading_row:
        return 0  # Almost all files share one heading, or the names of numbered columns.
    if _is_from_another_source(saved, suggested) or cannot_read(saved, suggested):
        return 0
    share = len(shared) / (len(saved.columns) + len(suggested.columns) - len(shared))
    essential = {label for label, role in saved.columns.items() if role not in DESCRIPTIVE_ROLES}
    if share >= 0.5 or essential <= shared.keys():
        return share
    return 0


def _is_from_another_source(saved: Layout, suggested: Layout) -> bool:
    """Return whether a file names its SKUs otherwise, and also lacks a column that was read.

    A changed export rarely does both. Any further new heading may be that column, renamed.
    """
    known = roles_in(suggested, saved.columns)
    new_roles = [role for label, role in suggested.columns.items() if label not in known]
    present = roles_in(saved, suggested.columns)
    absent_roles = {role for label, role in saved.columns.items() if label not in present}
    return new_roles == ["sku"] and absent_roles - DESCRIPTIVE_ROLES > {"sku"}


def only_gained_unknown_columns(saved: Layout, suggested: Layout) -> bool:
    """Return whether a file has all the saved headings, and further ones that suggest no role."""
    from distinv.files.reading.layouts.draft import roles_by_heading  # Slow to load.

    known = roles_in(suggested, saved.columns)
    gained = suggested.columns.keys() - known.keys()
    if not gained or len(known) < len(saved.columns):
        return False
    return gained.isdisjoint(roles_by_heading(list(suggested.columns), suggested.kind, ()))


def disputed_columns(saved: Layout, suggested: Layout) -> list[str]:
    """Return the shared headings whose two roles could give different stock.

    A new guess must not replace such a saved role, whereas `name` against `note` does no harm.
    """
    disputed = []
    for label, saved_role in roles_in(suggested, saved.columns).items():
        both_roles = {saved_role, suggested.columns[label]}
        if len(both_roles) == 2 and not both_roles <= DESCRIPTIVE_ROLES:
            disputed.append(label)
    return disputed


def lost_columns(saved: Layout, suggested: Layout) -> list[str]:
    """Return the saved headings that affect the stock, but are gone and have no replacement.

    A new guess would not miss them: without its `Type` column, every `OUT` line would add stock.
    """
    present = roles_in(saved, suggested.columns)
    dispensable_roles = DESCRIPTIVE_ROLES | set(suggested.columns.values())
    if saved.kind == "receive" and set(saved.statuses.values()) == {"in"}:
        dispensable_roles |= {"direction", "status"}  # No word there has ever excluded a line.
    tested = {label for rule in saved.skip for label in rule.headings}
    lost = []
    for label, role in saved.columns.items():
        is_needed = role not in dispensable_roles or label in tested
        if is_needed and label not in present:
            lost.append(label)
    return lost


def cannot_read(saved: Layout, suggested: Layout) -> bool:
    """Return whether a file lacks a column of the saved layout that no answer could replace."""
    lost = lost_columns(saved, suggested)
    tested = {label for rule in saved.skip for label in rule.headings}
    if saved.grouped and not tested.isdisjoint(lost):
        return True  # The file does not come from the shop system whose rules the layout has.
    has_new_headings = len(roles_in(suggested, saved.columns)) < len(suggested.columns)
    if has_new_headings:
        return False
    lost_roles = {saved.columns[label] for label in lost}
    if saved.kind == "orders" and "reference" in lost_roles:
        return True
    return not lost_roles.isdisjoint(("sku", "quantity", "on_hand"))


def carried_over(saved: Layout, suggested: Layout, kept_roles: Mapping[str, str]) -> Layout:
    """Return the suggested layout, completed by what was saved for earlier files of its source.

    `kept_roles` are the saved roles that replace the suggested ones. Each entry that is carried
    over stays a guess or a decision, as it was in `saved`.
    """
    settings = saved.answers() | suggested.answers()
    for name in _SETTINGS:
        if getattr(suggested, name) is None or saved.is_decision(name):
            settings[name] = getattr(saved, name)
    if saved.location:
        settings["location"] = saved.location
    roles = roles_in(suggested, kept_roles)
    entries = set(settings)
    entries.update(f"columns.{label}" for label in roles)
    entries.update(f"statuses.{word}" for word in saved.statuses)

    guessed = {entry: value for entry, value in suggested.guessed.items() if entry not in entries}
    guessed |= {entry: value for entry, value in saved.guessed.items() if entry in entries}
    decided = {*suggested.decided, *entries.intersection(saved.decided)}
    rules = [rule for rule in saved.skip if set(rule.headings) <= suggested.columns.keys()]
    rules += [rule for rule in suggested.skip if rule not in rules]
    return evolve(
        suggested,
        columns={**suggested.columns, **roles},
        statuses={**suggested.statuses, **saved.statuses},
        words={**suggested.words, **saved.words},
        times={**suggested.times, **saved.times},
        titles={**suggested.titles, **saved.titles},
        skip=tuple(rules),
        unlisted_items=saved.unlisted_items,
        guessed=guessed,
        decided=tuple(sorted(decided)),
        **settings,
    )
