"""The folders in which confirmed layouts are kept, one file for each set of headings."""

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.errors import InvalidRequest, StorageError
from distinv.layout import Layout


def save_layout(layout: Layout, path: Path) -> None:
    """Save a layout, and create its folder. Raises StorageError."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        text = Message("cannot write {path!r}: {cause}", path=str(path), cause=error.strerror)
        raise StorageError(text) from None
    layout.save(path)


def without_source(layout: Layout) -> Layout:
    """Return a layout that can be found by its headings, which two tills share."""
    return evolve(layout, source=None)


def file_name_of(layout: Layout, title_location: str | None) -> str:
    """Return the name under which the layout of these headings is saved.

    Files whose titles or sheets name different locations get separate layouts. The formula must
    never change, or the layouts of earlier releases would not be found.
    """
    key = ascii((sorted(layout.columns), title_location)).encode()
    return f"{layout.kind}-{hashlib.sha256(key).hexdigest()[:16]}.toml"


def files_in(folder: Path, kind: str) -> list[Path]:
    """Return a folder's layout files for one kind of import, the most recently saved last.

    The order lets the newest win among layouts that suit a file equally well.
    """
    try:
        return sorted(folder.glob(f"{kind}-*.toml"), key=os.path.getmtime)
    except OSError:
        return []  # An import must also work without access to the settings.


@frozen
class SavedLayouts:
    """The confirmed layouts of one user."""

    folder: Path
    shared_folder: Path | None = None
    """Layouts that apply unless the user has their own for the same headings. Never written."""

    def paths(self, kind: str) -> dict[str, Path]:
        """Return the layout files for a kind of import, by file name."""
        paths = files_in(self.folder, kind)
        if self.shared_folder is not None:
            paths = files_in(self.shared_folder, kind) + paths  # The later of two names wins.
        return {path.name: path for path in paths}

    def load(self, kind: str) -> dict[Path, Layout]:
        """Return the readable layouts. A damaged one must not stop the import of other files."""
        layouts = {}
        for path in self.paths(kind).values():
            with suppress(InvalidRequest):
                layouts[path] = Layout.load(path)
        return layouts
