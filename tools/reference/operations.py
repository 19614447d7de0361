"""The two tables in the handwritten manual that have a row for each command or operation."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from random import Random
from typing import get_args

from distinv.api import calls
from distinv.inventory.protocol.commands import (
    OPERATION_SINCE,
    AmendIfUnchanged,
    CloseOrder,
    Operation,
)
from distinv.testing.reference.model import OPENING, ReferenceModel, build
from distinv.testing.reference.operations import COMMANDS, Draw
from distinv.web.app import OPERATIONS
from reference.markdown import table

DOCS = Path(__file__).parents[2] / "docs"
_SEEDS = 40
"""Number of examples per command. tests/operations checks that they include every operation."""
_EVERYDAY = ("purchase", "ship", "reserve", "commit", "fulfill", "release", "receive", "reverse")
"""The commands that lead the table of rights."""
_OPERATION_IDS = {"set_reorder_point": "set_thresholds"}
"""The commands whose routes have another name."""


def _tag(operation: type) -> int:
    return operation.__struct_config__.tag


@cache
def _operations_of(command: str) -> list[type]:
    """Return the operations that a builder creates from the model's examples, oldest first."""
    found = set()
    for seed in range(_SEEDS):
        model = ReferenceModel()
        for step in OPENING:
            model.execute([step])
        steps = model.example(command, Draw(Random(seed), ttls=(600,)))
        found.update(map(type, build(steps[-1:]).operations))
    if command == "amend":
        found.add(AmendIfUnchanged)  # This needs a `Reservation`, and the examples use ids.
    if command == "close_incoming":
        found.add(CloseOrder)  # The examples begin with a dispatch, and so close shipments.
    return sorted(found, key=_tag)


def _commands() -> list[str]:
    """Return the names of the commands, by topic."""
    return [name for name in calls.__all__ if name in COMMANDS]


def _rights() -> Iterator[tuple[str, ...]]:
    routes = {each.name: f"`{each.method} {each.path}`" for each in OPERATIONS}
    others = [name for name in _commands() if name not in _EVERYDAY]
    for name in [*_EVERYDAY, *others]:
        oldest = _operations_of(name)[0]
        across = oldest.across.name.lower().replace("_", " ")
        route = routes.get(_OPERATION_IDS.get(name, name), "none")
        yield f"`{name}`", f"`{oldest.right}`", route, across


def _tags() -> Iterator[tuple[str, ...]]:
    for each in get_args(Operation):
        methods = ", ".join(f"`{name}`" for name in _commands() if each in _operations_of(name))
        yield str(_tag(each)), f"`{each.__name__}`", str(OPERATION_SINCE[each]), methods or "none"


TABLES = {
    "reference/commands.md": (("Command", "Right", "Route", "Across partitions"), _rights),
    "extend/protocol.md": (("Tag", "Operation", "Protocol", "Methods"), _tags),
}


def with_current_table(page: str) -> str:
    """Return the text of a page, with new rows under the header of its table."""
    header, rows = TABLES[page]
    new = table(header, rows()) + "\n"
    old = re.escape(new.splitlines()[0]) + r"\n(\|.*\n)+"
    text, count = re.subn(old, lambda _: new, (DOCS / page).read_text("utf-8"))
    if count != 1:
        raise ValueError(f"{page} must have one table with the columns {', '.join(header)}")
    return text
