"""Choose the confirmed layout for a file: that of its headings, or else of the most similar ones.

A file with similar headings is either a changed export from the same source, which needs the
person's corrections, or comes from another source, which must not get them. If both readings are
plausible and give different stock, the match has a doubt. Further columns with unknown headings are
no sign of another source.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.files.reading.saved.comparing import (
    DESCRIPTIVE_ROLES,
    carried_over,
    disputed_columns,
    lost_columns,
    only_gained_unknown_columns,
    roles_in,
    similarity,
)
from distinv.files.reading.saved.saved_layouts import file_name_of
from distinv.layout import Layout
from distinv.model import MAIN

if TYPE_CHECKING:
    from distinv.files.reading.layouts.draft import LayoutDraft


@frozen(kw_only=True)
class Match:
    """A confirmed layout, prepared for the present file."""

    path: Path
    layout: Layout
    is_exact: bool
    """Whether the layout was confirmed for the same headings."""
    has_only_known_columns: bool = False
    """Whether the file's headings name the roles of all its columns, so that none is guessed."""
    doubt: str = ""
    """The reason why the layout must not be used without a person, if there is one."""


def exact_match(path: Path, draft: LayoutDraft) -> Match:
    """Load the layout that was confirmed for the draft's headings. Raises InvalidRequest."""
    layout = Layout.load(path)
    if layout.sheet != draft.layout.sheet or layout.is_decision("sheet"):
        # A person may import each sheet in turn, so the review decides whether a choice holds.
        layout = evolve(layout, sheet=None)
    layout = _without_foreign_number_format(layout, draft)
    return Match(path=path, layout=layout, is_exact=True, doubt=_doubt_of_origin(layout, draft))


def _without_foreign_number_format(saved: Layout, draft: LayoutDraft) -> Layout:
    """Drop the number format if the file has distinv's own headings, which any source can use."""
    if draft.unconfirmed or saved.grouped:
        return saved
    return evolve(saved, in_units=None, decimal=None)


def nearest_match(layouts: Mapping[Path, Layout], draft: LayoutDraft) -> Match | None:
    """Return the confirmed layout whose headings most resemble the draft's, if any concerns it."""
    nearest = _most_similar(layouts, draft)
    if not nearest:
        return None
    *rivals, path = nearest
    saved = evolve(layouts[path], sheet=None)
    if path.name == file_name_of(saved, saved.location):
        saved = evolve(saved, location=None)  # The location came from that file's title.

    is_extended = only_gained_unknown_columns(saved, draft.layout)
    corrected = [] if is_extended else _corrected_guesses(saved, draft)
    # Among equally similar layouts, a correction in any one of them is a reason to ask.
    for rival in rivals:
        disputed = disputed_columns(layouts[rival], saved)
        corrected += [label for label in disputed if label in draft.layout.columns]
    if corrected:
        doubt = Message(
            "the headings differ from those of a confirmed layout, in which the role of "
            "{label!r:.60} was corrected",
            label=corrected[0],
        )
        return Match(path=path, layout=saved, is_exact=False, doubt=doubt)
    if draft.is_certain and not is_extended:
        return _answers_only(path, saved, draft)
    layout = _adapted(saved, draft)
    return Match(path=path, layout=layout, is_exact=False, doubt=_doubt_of_origin(saved, draft))


def _answers_only(path: Path, saved: Layout, draft: LayoutDraft) -> Match | None:
    """Keep the answers for a file that has only gained columns, and explains all of them itself."""
    has_all_headings = len(roles_in(draft.layout, saved.columns)) == len(saved.columns)
    saved = evolve(_without_foreign_number_format(saved, draft), location=None)
    has_answers = any(name != "columns" for name in saved.decisions())
    if not has_all_headings or not has_answers:
        return None
    layout = carried_over(saved, draft.layout, kept_roles={})
    return Match(path=path, layout=layout, is_exact=False, has_only_known_columns=True)


def _most_similar(layouts: Mapping[Path, Layout], draft: LayoutDraft) -> list[Path]:
    """Return the paths of the layouts that tie for the greatest similarity, unless that is 0."""
    shares = {path: similarity(layout, draft.layout) for path, layout in layouts.items()}
    best_share = max(shares.values(), default=0)
    if not best_share:
        return []
    return [path for path, share in shares.items() if share == best_share]


def _adapted(saved: Layout, draft: LayoutDraft) -> Layout:
    """Carry a confirmed layout over to the draft's headings, if that needs no decision."""
    has_conflict = disputed_columns(saved, draft.layout) or lost_columns(saved, draft.layout)
    if has_conflict or draft.questions:
        return saved  # By this layout, the import asks about each changed heading that matters.
    return carried_over(saved, draft.layout, saved.columns)


def _corrected_guesses(saved: Layout, draft: LayoutDraft) -> list[str]:
    """Return the columns that the draft would book, but that a person gave another role.

    Guessing again would undo the correction, for example by adding a `Qty` that must be subtracted.
    """
    corrected = []
    for label in disputed_columns(saved, draft.layout):
        is_booked = draft.layout.columns[label] not in DESCRIPTIVE_ROLES
        entry = f"columns.{label}"
        is_mapped_now = draft.layout.is_decision(entry)  # An option outranks both.
        if is_booked and not is_mapped_now and not saved.is_guess(entry):
            corrected.append(label)
    return corrected


def _doubt_of_origin(layout: Layout, draft: LayoutDraft) -> str:
    """Return why headings cannot show that the layout is meant for this file, or else "".

    Two branches send the same headings, and all files without headings look alike.
    """
    if layout.heading_row and _reads_heading_with_location(layout, draft):
        return ""
    located_roles = [role for role in layout.columns.values() if "@" in role]
    location = layout.location
    if len(located_roles) == 1:  # With a column for each location, the headings do show it.
        location = located_roles[0].partition("@")[2]
    if location == MAIN and layout.titles.get(draft.title_location or "") == MAIN:
        location = None  # A person has answered that this title does not locate the goods.
    if layout.heading_row and location in (None, draft.title_location):
        return ""
    return Message(
        "the layout that was confirmed for such files has no headings or sets a location"
    )


def _reads_heading_with_location(layout: Layout, draft: LayoutDraft) -> bool:
    """Return whether the stock is under a heading like `In stock [Harbour]`, unique to a branch."""
    for label, role in roles_in(draft.layout, layout.columns).items():
        if role.startswith("on_hand") and "@" in draft.layout.columns[label]:
            return True
    return False
