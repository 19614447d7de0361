"""The choices that a person makes about one file, at a terminal or on the page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from attrs import evolve, fields_dict

from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.questions import asking
from distinv.files.reading.layouts.dated_sheets import is_period
from distinv.files.reading.rows.options import overridden
from distinv.files.reading.saved.comparing import only_gained_unknown_columns, roles_in
from distinv.files.reading.saved.matching import Match, exact_match, nearest_match
from distinv.files.reading.saved.saved_layouts import SavedLayouts, file_name_of
from distinv.import_options import ImportOptions
from distinv.import_report import ImportReport
from distinv.layout import IGNORE, Layout
from distinv.model import MAIN, Answer, Question

if TYPE_CHECKING:
    from distinv.files.reading.layouts.draft import LayoutDraft

_REOPENING = {"kind", "encoding", "separator", "sheet"}
"""Options that change a file's headings or their possible roles."""
_LAYOUT_ONLY = ("location", "scans")
"""The choices for which `import_file` has no option, so that only a layout can carry them."""


def combined(earlier: Mapping[str, Any], later: Mapping[str, Any]) -> dict[str, Any]:
    """Combine import options. `later` wins, but mappings merge so that earlier answers survive."""
    return Answer("", later).added_to(earlier)


def draft_of(
    file: Path, locations: Sequence[str], options: Mapping[str, Any], *, is_lenient: bool = True
) -> LayoutDraft:
    """Suggest a layout, given arguments of `import_file`. Raises InvalidRequest."""
    from distinv.files.reading.layouts.draft import draft  # Slow to load, and often not needed.

    reading = {name: options[name] for name in fields_dict(ImportOptions) if name in options}
    reading["guess"] = True
    return draft(file, options["kind"], locations, is_lenient=is_lenient, **reading)


def confirmed(report: ImportReport) -> ImportReport:
    """Return the report of a file that a person has accepted, and whose doubts they have seen."""
    return evolve(report, doubts=(), notes=notes_without(report.doubts, report))


def notes_without(questions: Sequence[Question], report: ImportReport) -> tuple[str, ...]:
    """Return the report's notes, except for those that repeat one of these questions."""
    texts = {question.text for question in questions}
    return tuple(note for note in report.notes if note not in texts)


class LayoutReview:
    """The choices for one file. Call `open`, preview with `arguments`, `change`, and repeat.

    The person's answers are kept as options of `import_file`. The import records options as
    decisions in its layout, and so tells them from guesses.
    """

    def __init__(self, options: Mapping[str, Any], saved_layouts: SavedLayouts) -> None:
        self.options = dict(options)
        self.saved_layouts = saved_layouts
        self.path = saved_layouts.folder
        """The file in which to save the layout, once the headings are known."""
        self.samples: Mapping[str, Sequence[str]] = {}
        self.roles: Sequence[str] = ()
        """The roles to choose from."""
        self.sheet_question: Question | None = None
        """The question that `recall_sheet` has answered, for a person who wants another sheet."""
        self._given_columns = options.get("columns")
        self._forget_headings()

    def _forget_headings(self) -> None:
        """Reset everything that depends on the file's headings, so that `open` starts over."""
        self.layout: Layout | None = None
        self.match: Match | None = None
        self.columns: dict[str, str] = {}
        """The role of each column, in an order that stays the same while the person edits."""
        self.uses: Mapping[str, str] = {}
        """The `column_uses` of the latest preview. A question leaves them unknown."""
        self.guesses: set[str] = set()
        self.is_built_in = False
        """Whether every heading is known, and the person has changed no role."""
        self.options["columns"] = self._given_columns
        self._layout_choices: dict[str, Any] = {}
        self._needs_layout = False
        self._title_location: str | None = None

    @property
    def arguments(self) -> dict[str, Any]:
        """The keyword arguments of `import_file` that follow from the choices.

        A layout is passed only if necessary, so that the import asks exactly what it would ask in
        an unattended run.
        """
        if self._needs_layout:
            return self.options | {"layout": self.layout, "guess": True}
        if self.is_built_in:
            return self.options
        return self.options | {"guess": True}  # The person checks the guesses.

    @property
    def amount(self) -> str:
        """The role of the quantity column, or "" if this kind of import has none."""
        return next((role for role in self.roles if role in ("quantity", "on_hand")), "")

    @property
    def is_settled(self) -> bool:
        """Whether the columns need no confirmation, because they are known or were confirmed."""
        if self.match is None:
            return self.is_built_in
        return self.match.is_exact and not self.match.doubt

    def open(self, file: Path, locations: Sequence[str]) -> None:
        """Bring the layout up to date with the choices. Raises InvalidRequest or AnswerNeeded."""
        self.uses = {}
        is_first = self.layout is None
        if is_first:
            self.find_saved(file, locations)
        if self.match is not None:
            return  # `change` edits a saved layout directly, so there is nothing to guess.
        draft = draft_of(file, locations, self.options)
        if is_first:
            self._describe(draft)
            self.is_built_in = draft.is_certain
        self._use(draft.layout)
        has_numbered_roles = not draft.layout.heading_row and bool(self._chosen_roles)
        proposes_location = draft.layout.location and not self.is_built_in
        self._needs_layout = bool(self._layout_choices or proposes_location or has_numbered_roles)
        if self._needs_layout:
            self._ask_open_questions(draft)
            if not (draft.is_complete or has_numbered_roles or self._layout_choices.get("scans")):
                # An import would reject the incomplete layout, so ask for the missing column here.
                draft_of(file, locations, self.options, is_lenient=False)

    def _ask_open_questions(self, draft: LayoutDraft) -> None:
        """Raise the questions about headings, which an import by a layout takes as answered."""
        questions = list(draft.questions)
        if self._layout_choices.get("location"):
            questions = [question for question in questions if question.kind != "location"]
        if questions:
            raise asking(*questions)

    def recall_sheet(self, file: Path, locations: Sequence[str]) -> str:
        """Select and return the sheet that a person chose in such a workbook, or else return "".

        The choice of a week or of a branch is not recalled, because it holds for one import only.
        """
        if self.options.get("sheet"):
            return ""
        chosen = []
        for path, layout in self.saved_layouts.load(self.options["kind"]).items():
            if not layout.sheet or not layout.is_decision("sheet") or is_period(layout.sheet):
                continue
            with suppress(InvalidRequest):  # This file lacks the sheet.
                found = draft_of(file, locations, self.options | {"sheet": layout.sheet}).layout
                is_same = path.name == file_name_of(found, title_location=None)
                is_extended = not layout.location and only_gained_unknown_columns(layout, found)
                if found.sheet and (is_same or is_extended):
                    chosen.append(layout.sheet)
        if len(set(chosen)) != 1:
            return ""
        try:
            draft_of(file, locations, self.options)
        except AnswerNeeded as error:
            if error.questions[0].kind == "sheet":
                self.sheet_question = error.questions[0]
        except InvalidRequest:
            pass  # Only the chosen sheet has to be readable.
        self.options["sheet"] = chosen[0]
        return chosen[0]

    def find_saved(self, file: Path, locations: Sequence[str]) -> None:
        """Set `match` if a confirmed layout suits the file. Raises InvalidRequest if damaged."""
        paths = self.saved_layouts.paths(self.options["kind"])
        if not paths:
            return
        layouts = self.saved_layouts.load(self.options["kind"])
        encodings = [self.options.get("encoding")]
        if encodings == [None]:
            # The headings may be legible only in the encoding that was chosen for them.
            encodings += [layout.encoding for layout in layouts.values()]
        drafts = []
        for encoding in dict.fromkeys(encodings):
            draft = self._try_draft(file, locations, encoding)
            if draft is None:
                continue
            if path := paths.get(file_name_of(draft.layout, draft.title_location)):
                self._adopt(exact_match(path, draft), draft)
                return
            drafts.append(draft)
        for draft in drafts:
            if match := nearest_match(layouts, draft):
                self._adopt(match, draft)
                return

    def _try_draft(
        self, file: Path, locations: Sequence[str], encoding: str | None
    ) -> LayoutDraft | None:
        """Return the draft by which to look up a layout, or None if the file is unreadable."""
        options = self.options | {"encoding": encoding}
        with suppress(InvalidRequest):
            return draft_of(file, locations, options)
        if self._chosen_roles:
            # The answer about a missing column names a heading that only the saved layout has.
            with suppress(InvalidRequest):
                return draft_of(file, locations, options | {"columns": None})
        return None

    def _describe(self, draft: LayoutDraft) -> None:
        """Keep what the person needs to see of a newly opened file."""
        self.samples = draft.samples
        self.roles = draft.roles
        self._title_location = draft.title_location
        self.guesses = set(draft.unconfirmed)
        self.path = self.saved_layouts.folder / file_name_of(draft.layout, draft.title_location)

    def _adopt(self, match: Match, draft: LayoutDraft) -> None:
        """Read the file by a confirmed layout. Columns that it lacks are shown as ignored."""
        self._describe(draft)
        self.match = match
        self._needs_layout = True
        self._use(match.layout)
        known = roles_in(draft.layout, match.layout.columns)
        self.guesses -= known.keys()
        for label in draft.layout.columns:
            if label not in known:
                self.columns.setdefault(label, IGNORE)

    def _use(self, layout: Layout) -> None:
        """Make this the current layout, and reapply the person's choices, which a draft lacks."""
        layout = evolve(layout, **self._layout_choices)
        layout = layout.with_decisions(self._layout_choices.keys() & _LAYOUT_ONLY)
        self.layout = overridden(layout, ImportOptions(columns=self._chosen_roles), self.amount)
        self.show_roles_of(self.layout)

    def show_roles_of(self, layout: Layout | None) -> None:
        """Update `columns`. Pass a report's layout, because the rows can reveal further roles."""
        if layout is not None:
            self.columns.update(layout.columns)

    @property
    def _chosen_roles(self) -> Mapping[str, str]:
        """The roles that the person gave to headings. A list of columns has no headings."""
        columns = self.options["columns"]
        return columns if isinstance(columns, Mapping) else {}

    def change(self, changes: Mapping[str, Any]) -> None:
        """Apply options of `import_file`, or the layout's `location` and `scans`."""
        options = {name: value for name, value in changes.items() if name not in _LAYOUT_ONLY}
        self.sheet_question = None  # A person who changes anything has seen the sheets on offer.
        drops_headings = isinstance(options.get("columns"), Sequence)
        if drops_headings or _REOPENING & options.keys():
            self._forget_headings()
        if self.layout is None:
            self.options = combined(self.options, options)
            return
        for name in _LAYOUT_ONLY:
            if name in changes and changes[name] != getattr(self.layout, name):
                self._layout_choices[name] = changes[name]
                self.is_built_in = False
        if self._title_location and "location" in self._layout_choices:
            # The person's location also answers the import's question about the title.
            chosen_location = self._layout_choices["location"] or MAIN
            self._layout_choices["titles"] = {self._title_location: chosen_location}
        if roles := options.pop("columns", None):
            self._choose_roles(self.layout, roles)
        self.options = combined(self.options, options)
        self._use(self.layout)

    def _choose_roles(self, layout: Layout, roles: Mapping[str, str]) -> None:
        """Record new roles. A column that loses its role to another is thereby chosen to ignore."""
        changed_layout = overridden(layout, ImportOptions(columns=roles), self.amount)
        chosen = {**self._chosen_roles, **roles}
        for label, role in changed_layout.columns.items():
            # Numbered columns cannot be guessed again, so all their roles must be kept.
            if role != layout.columns.get(label) or not layout.heading_row:
                chosen[label] = role
        self.options["columns"] = chosen
        self.guesses -= chosen.keys()
        self.is_built_in = False
