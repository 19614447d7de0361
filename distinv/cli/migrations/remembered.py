"""Read the earlier forms of the files of `--remember`.

Needed by: the mappings that releases 0.2 and 0.3 saved, and the layouts of release 0.4.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from distinv._util.disk.paths import config_folder
from distinv.errors import InvalidRequest
from distinv.layout import IGNORE, Layout
from distinv.model import Question

GUESSED_FROM_CELLS = (IGNORE, "direction", "status", "date", "lot")
"""The roles that an import can give to a column whose heading it does not know."""


def load_old_mappings(name: str) -> dict[str, dict[str, str]]:
    """Return the `columns` and `statuses` that releases up to 0.3 saved, for all kinds."""
    mappings = {}
    for argument in ("columns", "statuses"):
        mapping = _read_mappings(config_folder() / f"{argument}.json").get(name)
        if mapping:
            mappings[argument] = mapping
    return mappings


def _read_mappings(path: Path) -> dict[str, dict[str, str]]:
    """Return the saved mappings in a file, by name. Raises InvalidRequest."""
    try:
        if not path.exists():
            return {}
        return msgspec.json.decode(path.read_bytes(), type=dict[str, dict[str, str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"cannot read {path}: {error}. Fix or delete the file") from None


def unrecorded_roles(layout: Layout, questions: Sequence[Question]) -> dict[str, str]:
    """Return the roles that release 0.4 may have guessed or been given, unless now in question."""
    in_question = {question.subject for question in questions}
    roles = {}
    for label, role in layout.columns.items():
        is_unrecorded = role in GUESSED_FROM_CELLS and not layout.is_guess(f"columns.{label}")
        if is_unrecorded and label not in in_question:
            roles[label] = role
    return roles
