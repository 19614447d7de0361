"""The layouts that visitors confirm by booking a file, and withdraw by undoing it.

Each credential has its own layouts. Credentials with the same name and locations share them, so a
renewed credential keeps its layouts.
"""

import hashlib
import itertools
from collections.abc import Iterable
from pathlib import Path

from attrs import define, field

from distinv._util.disk.paths import config_folder
from distinv.credentials.claims import Claims
from distinv.errors import InvalidRequest
from distinv.files.reading.saved.saved_layouts import (
    SavedLayouts,
    files_in,
    save_layout,
    without_source,
)
from distinv.layout import Layout

LAYOUTS_MAX = 200
"""Number of layouts for each credential and kind. The least recently used one is deleted."""
_CHANGE_NUMBERS = itertools.count()


def layouts_of(claims: Claims | None) -> SavedLayouts:
    """Return the layouts of a credential. Without claims, visitors act with the cluster key."""
    # The page has a folder of its own, so that visitors cannot change a scheduled import. Release
    # 0.4 saved the layouts of all visitors directly in it.
    page_folder = config_folder() / "layouts" / "page"
    owner = "cluster-key"
    if claims is not None:
        # A renewed credential keeps its layouts. Branches may use one name for their clerks.
        identity = ascii((claims.name, sorted(claims.locations))).encode()
        owner = hashlib.sha256(identity).hexdigest()[:32]
    return SavedLayouts(page_folder / owner, shared_folder=page_folder)


@define
class LayoutChange:
    """The layout that a booking saved, and the one that it replaced."""

    path: Path
    saved: Layout
    replaced: Layout | None
    number: int = field(factory=lambda: next(_CHANGE_NUMBERS))
    """Rises with each booking. Files need not be booked in the order of their upload."""

    def undo(self, all_changes: Iterable[LayoutChange]) -> None:
        """Bring back the replaced layout, unless a later booking has corrected the saved one.

        Raises StorageError or OSError.
        """
        for change in all_changes:
            is_later = change.path == self.path and change.number > self.number
            # Undoing that booking as well must not bring back the layout that is withdrawn now.
            if is_later and self._is_kept_in(change.replaced):
                change.replaced = self.replaced
        if not self._is_kept_in(_load(self.path)):
            return
        if self.replaced is None:
            self.path.unlink(missing_ok=True)
        else:
            save_layout(self.replaced, self.path)

    def _is_kept_in(self, later: Layout | None) -> bool:
        """Return whether a later layout still has all the choices of the saved one."""
        if later is None:
            return False
        return _choices(self.saved).items() <= _choices(later).items()


def save(layout: Layout, path: Path) -> LayoutChange:
    """Save a layout, and delete the oldest beyond the limit. Raises StorageError or OSError."""
    change = LayoutChange(path, layout, replaced=_load(path))
    save_layout(without_source(layout), path)
    for old_path in files_in(path.parent, layout.kind)[:-LAYOUTS_MAX]:
        old_path.unlink(missing_ok=True)
    return change


def _choices(layout: Layout) -> dict[str, object]:
    """Return the roles and answers in a layout, without details that vary from file to file."""
    choices: dict[str, object] = {}
    settings = layout.decisions() | {"columns": layout.columns, "location": layout.location}
    settings.pop("sheet", None)
    for name, value in settings.items():
        if isinstance(value, dict):
            choices |= {f"{name}.{key}": entry for key, entry in value.items()}
        else:
            choices[name] = value
    return choices


def _load(path: Path) -> Layout | None:
    """Return the layout in a file, or None if it is missing or damaged."""
    try:
        return Layout.load(path)
    except InvalidRequest:
        return None
