"""Add the cells of the role `name_part`, such as a size and a color, to a product's name."""

from collections.abc import Iterable

from distinv.files.formats.cell_formats import clean, is_blank
from distinv.files.words import words_for
from distinv.inventory.protocol.rules import LIMITS

_PLACEHOLDERS = words_for("cell_no_variant").exact


def part_in(cell: object) -> str:
    """Return the text that a cell adds to a name. A placeholder such as `Regular` adds none."""
    if not isinstance(cell, str | int | float) or is_blank(cell):
        return ""
    text = " ".join(clean(str(cell), is_code=False).split())
    return "" if text.casefold() in _PLACEHOLDERS else text


def full_name(name: str, cells: Iterable[object]) -> str:
    """Return a name such as `T-shirt - Small / Red`, shortened if it would exceed the limit."""
    parts = [part for part in map(part_in, cells) if part and part != name]
    variant = " / ".join(parts)
    if not name or not variant:
        return name or variant
    ending = " - " + _shortened(variant, LIMITS.name_chars // 2)
    return _shortened(name, LIMITS.name_chars - len(ending)) + ending


def _shortened(text: str, chars_max: int) -> str:
    return text if len(text) <= chars_max else text[: chars_max - 1] + "…"
