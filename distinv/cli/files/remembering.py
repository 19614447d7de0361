"""The layouts that `--remember NAME` saves, one for each kind of import.

Unless a person has confirmed such a layout, only the options that they gave are binding. If a later
file contradicts the rest, it is guessed again, exactly as without `--remember`.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, get_args
from urllib.parse import quote

from attrs import evolve, frozen

from distinv._util.disk.paths import config_folder
from distinv.cli.migrations.remembered import (
    GUESSED_FROM_CELLS,
    load_old_mappings,
    unrecorded_roles,
)
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import folded
from distinv.files.formats.encodings import is_valid
from distinv.files.formats.workbook import sheets
from distinv.files.questions import asking
from distinv.files.reading.rows.import_rows import ImportKind
from distinv.files.reading.saved.comparing import carried_over, lost_columns, roles_in
from distinv.files.reading.saved.review import combined, draft_of
from distinv.layout import IGNORE, Layout
from distinv.model import Question

_MOVEMENT_MEANINGS: tuple[str, ...] = ("in", "out", "skip")
_ORDER_MEANINGS = ("sold", "cancel", "return", "skip")


@frozen
class Remembered:
    """What is saved under one name, for one kind of import."""

    name: str
    kind: str

    @property
    def path(self) -> Path:
        file_name = quote(os.fsencode(self.name), safe="")
        return config_folder() / "layouts" / f"{file_name}.{self.kind}.toml"

    @property
    def is_confirmed(self) -> bool:
        """Whether a person has checked the guesses too. An empty file beside the layout says so."""
        return os.path.exists(self.path.with_suffix(".confirmed"))

    def mark(self, *, is_confirmed: bool) -> None:
        marker = self.path.with_suffix(".confirmed")
        with suppress(OSError):  # Saving the layout in that folder has already warned.
            if is_confirmed:
                marker.touch()
            else:
                marker.unlink(missing_ok=True)

    def load(self) -> Layout | None:
        """Return the saved layout, if there is one. Raises InvalidRequest."""
        return Layout.load(self.path) if os.path.exists(self.path) else None

    def other_kinds(self) -> list[Layout]:
        """Return the readable layouts that have this name, but another kind."""
        layouts = []
        for kind in get_args(ImportKind):
            with suppress(InvalidRequest):
                if kind != self.kind and (layout := evolve(self, kind=kind).load()):
                    layouts.append(layout)
        return layouts


@frozen
class NextFile:
    """A file for which no remembered layout fits as it is."""

    remembered: Remembered
    path: Path
    locations: Sequence[str]
    given: Mapping[str, Any]
    """The arguments of `import_file` from the command line."""

    def shared_mappings(self) -> dict[str, Any]:
        """Return the `columns` and `statuses` of this name's other kinds, if they fit."""
        mappings: dict[str, Any] = {}
        for layout in self.remembered.other_kinds():
            with suppress(InvalidRequest):  # That kind's files have other columns.
                mappings = combined(mappings, self._mappings_from(layout))
        return mappings

    def _mappings_from(self, other: Layout) -> dict[str, Any]:
        """Return the options behind another kind's layout. Raises InvalidRequest if unsuitable."""
        columns = self._decided_roles(other)
        options = combined({"columns": columns}, self.given)
        draft = draft_of(self.path, self.locations, options)
        if len(roles_in(draft.layout, columns)) < len(columns):
            return {}
        meanings = _ORDER_MEANINGS if self.remembered.kind == "orders" else _MOVEMENT_MEANINGS
        if self.remembered.kind == "expect":  # A delivery adds the goods that were "received".
            meanings = ("skip",)
        statuses = {}
        for word, meaning in other.statuses.items():
            if meaning in meanings and not other.is_guess(f"statuses.{word}"):
                statuses[word] = meaning
        return {"columns": columns, "statuses": statuses}

    def guess_again(self, saved: Layout, questions: Sequence[Question]) -> Layout | None:
        """Return `saved` with new guesses, after an import by it has asked these questions.

        Return None if the file contradicts a decision, so that the questions stand. Raises
        AnswerNeeded if the new headings are ambiguous.
        """
        if not saved.heading_row:
            return None  # There are no headings to guess from.
        saved = _without_outdated_settings(saved, questions)
        decided_roles = self._decided_roles(saved)
        options = combined(self._options_behind(saved), {"columns": decided_roles})
        try:
            draft = draft_of(self.path, self.locations, combined(options, self.given))
        except InvalidRequest:
            return None
        if not draft.is_complete and not draft.questions:
            return None
        if self._misses_a_column(saved, draft.layout):
            return None
        if draft.questions:
            raise asking(*draft.questions)
        kept_roles = unrecorded_roles(saved, questions) | decided_roles
        # The import itself derives the location from the sheet, or asks about the title.
        suggested = evolve(draft.layout, location=None)
        return carried_over(saved, suggested, kept_roles)

    def _options_behind(self, saved: Layout) -> dict[str, Any]:
        """Return the options that were given, or that release 0.4 may have been given."""
        shared = self.shared_mappings()
        for label in saved.columns:  # Another kind explains only the columns that are new here.
            shared.get("columns", {}).pop(label, None)
        options = combined(shared, saved.decisions())
        options.pop("encoding", None)
        # A change to or from UTF-8 is evident in the file, and outweighs the saved encoding.
        needs_code_page = saved.encoding != "utf-8" and not is_valid(self.path, "utf-8")
        if needs_code_page and not saved.is_guess("encoding"):
            options["encoding"] = saved.encoding
        options.pop("sheet", None)
        if saved.sheet and saved.format == "xlsx" and not saved.is_guess("sheet"):
            with suppress(InvalidRequest):  # A sheet that is named after its day will be gone.
                sheets(self.path, saved.sheet, encoding=saved.encoding, guess=True)
                options["sheet"] = saved.sheet
        return options

    def _decided_roles(self, layout: Layout) -> dict[str, str]:
        """Return the roles that a person gave.

        Release 0.4 did not record that. Its roles count as given if no guess could explain them.
        """
        from distinv.files.reading.layouts.draft import roles_by_heading

        by_heading = roles_by_heading(list(layout.columns), layout.kind, self.locations)
        mapped = roles_in(layout, load_old_mappings(self.remembered.name).get("columns", {}))
        decided = {}
        for label, role in layout.columns.items():
            entry = f"columns.{label}"
            possible_guesses = [by_heading[label]] if label in by_heading else GUESSED_FROM_CELLS
            is_unexplained = role not in possible_guesses and not layout.is_guess(entry)
            if layout.is_decision(entry) or label in mapped or is_unexplained:
                decided[label] = role
        return decided

    def _misses_a_column(self, saved: Layout, suggested: Layout) -> bool:
        """Return whether the file lacks a column that a new guess must not do without."""
        lost = lost_columns(saved, suggested)
        if not lost:
            return False
        if not self._decided_roles(saved) and not saved.statuses:
            return True  # Without options, the layout was saved only to pin its columns.
        if not saved.grouped and any(set(rule.headings) & set(lost) for rule in saved.skip):
            return True  # A person wrote that rule.
        # A column was probably renamed if an unknown heading has taken its place.
        for old_label, new_label in zip(saved.columns, suggested.columns, strict=False):
            is_unknown = new_label not in saved.columns and suggested.columns[new_label] == IGNORE
            if old_label in lost and is_unknown and new_label not in suggested.prices:
                return True
        return False


def _without_outdated_settings(layout: Layout, questions: Sequence[Question]) -> Layout:
    """Remove the settings that described an earlier file, so that this one speaks for itself."""
    is_located_by_sheet = folded(layout.location or "") == folded(layout.sheet or "")
    if is_located_by_sheet or layout.is_guess("location"):
        layout = evolve(layout, location=None)
    in_question = {question.kind for question in questions}
    if "sheet" in in_question:
        layout = evolve(layout, sheet=None)
    if "encoding" in in_question and not layout.is_decision("encoding"):
        layout = evolve(layout, encoding=None)
    # A guess that is merely removed would count as edited, and so as a decision.
    entries = layout.entries()
    guessed = {entry: value for entry, value in layout.guessed.items() if entry in entries}
    return evolve(layout, guessed=guessed)
