"""The layout that a person corrects and confirms, at a terminal or on the page, and its storage."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from attrs import evolve, fields_dict

from distinv.errors import InvalidRequest, StorageError
from distinv.files.reading.opening import overridden
from distinv.files.reading.table import ReadingOptions
from distinv.layout import Layout
from distinv.model import Answer

_REOPENING = {"kind", "encoding", "separator", "sheet"}
"""Options that change a file's headings or their possible roles."""


def config_folder() -> Path:
    return Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "distinv")


def save_layout(layout: Layout, path: Path) -> None:
    """Save a layout, and create its folder. Raises StorageError."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise StorageError(f"cannot write {str(path)!r}: {error.strerror}") from None
    layout.save(path)


class LayoutReview:
    """The choices for one file. `options` are arguments of `import_file`, including `kind`."""

    def __init__(self, options: Mapping[str, Any], folder: Path) -> None:
        self.options, self.folder = dict(options), folder
        self.layout: Layout | None = None
        self.samples: Mapping[str, Sequence[str]] = {}
        self.roles: Sequence[str] = ()
        self.guesses: set[str] = set()
        self.path = folder
        """The file for the layout of these headings, once they are known."""
        self.is_saved = self.is_built_in = False
        self._title_location: str | None = None

    @property
    def arguments(self) -> dict[str, Any]:
        """The keyword arguments of `import_file` that follow from the choices."""
        if self.layout is None or self.is_built_in:
            return self.options
        return self.options | {"layout": self.layout, "columns": None}

    @property
    def amount(self) -> str:
        """The role of the quantity column, or "" if this kind of import has none."""
        return next((role for role in self.roles if role in ("quantity", "on_hand")), "")

    @property
    def is_settled(self) -> bool:
        """Whether the file needs no confirmation.

        Equal headings do not show that a file is about the location that was chosen for another.
        """
        if self.layout is None or not self.is_saved:
            return self.is_built_in
        located = [role for role in self.layout.columns.values() if "@" in role]
        is_placed = len(located) == 1 or self.layout.location != self._title_location
        return self.layout.heading_row > 0 and not is_placed

    def saved(self) -> list[Path]:
        """Return the files of the layouts that were confirmed for this kind of import."""
        with suppress(OSError):
            return sorted(self.folder.glob(f"{self.options['kind']}-*.toml"), key=os.path.getmtime)
        return []

    def open(self, file: Path, locations: Sequence[str]) -> None:
        """Find the saved layout for the file's headings, or suggest one. Raises InvalidRequest."""
        if self.layout is not None:
            return
        saved, encodings = self.saved(), [self.options.get("encoding")]
        for path in () if encodings[0] else saved:
            with suppress(InvalidRequest):  # A damaged layout matters only to its own files.
                encodings.append(Layout.load(path).encoding)
        for encoding in dict.fromkeys(encodings) if saved else ():
            try:
                sheet = self._suggest(file, locations, encoding).sheet
            except InvalidRequest:
                continue
            if self.path in saved:
                self.layout = evolve(Layout.load(self.path), sheet=sheet)
                if not (self.guesses or self.layout.grouped):
                    # Files from any source, including exports, have distinv's own headings.
                    self.layout = evolve(self.layout, in_units=None, decimal=None)
                self.change({"columns": self.options.get("columns") or {}})
                self.is_saved, self.guesses = True, set()
                return
        self.layout = self._suggest(file, locations, encodings[0])
        self.is_built_in = not self.guesses

    def _suggest(self, file: Path, locations: Sequence[str], encoding: str | None) -> Layout:
        from distinv.files.suggesting.draft import draft  # Imports by a layout never load this.

        reading = {at: self.options.get(at) for at in fields_dict(ReadingOptions)}
        given: dict[str, Any] = reading | {"encoding": encoding, "guess": True}
        found = draft(file, self.options["kind"], locations, **given)
        self.samples, self.roles, self.guesses = found.samples, found.roles, {*found.unconfirmed}
        self._title_location = found.layout.location
        key = ascii((sorted(found.layout.columns), self._title_location)).encode()
        self.path = self.folder / f"{found.layout.kind}-{hashlib.sha256(key).hexdigest()[:16]}.toml"
        return found.layout

    def change(self, changes: Mapping[str, Any]) -> None:
        """Apply options of `import_file`, or the layout's `location` and `scans`."""
        rest = dict(changes)
        if _REOPENING & {*rest}:
            self.layout, self.is_saved, self.is_built_in = None, False, False
        elif self.layout is not None and {"columns", "location", "scans"} & {*rest}:
            roles = rest.pop("columns", {})
            settings = {name: rest.pop(name) for name in ("location", "scans") if name in rest}
            layout = evolve(self.layout, **settings)
            self.layout = overridden(layout, ReadingOptions(columns=roles), self.amount)
            self.guesses, self.is_built_in = self.guesses - {*roles}, False
        self.options = Answer("", rest).added_to(self.options)
