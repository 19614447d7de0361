"""Read and write a cell that lists barcodes."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import clean, describe_damage, is_blank
from distinv.files.formats.marked_cells import ERRORS
from distinv.files.words import words_for
from distinv.inventory.protocol.gtins import gtin_of, has_check_digit

_PART = re.compile(r"(?:\\[\\:;]|[^,;|\r\n])+")
_ESCAPE = re.compile(r"\\([\\:;])")
_SHOPIFY_PREFIX = re.compile(r"\A(?:ean|upc|gtin|isbn|asin):\s*", re.IGNORECASE)
"""The type before a barcode. This is the syntax of Shopify's export, and has no translations."""
GTIN = re.compile(r"[0-9]{8}|[0-9]{11,14}")
_PLACEHOLDERS = words_for("cell_no_barcode").exact
_WHOLE_FLOAT = re.compile(r"[0-9]{6,15}\.0+")
_ROUNDED = re.compile(r"[0-9]{6}0{6,8}|[0-9]{15}0{2,}")
"""Matches a number that may have lost its last digits, in scientific notation or in a float."""


def barcodes_in(cells: Any, *, is_literal: bool) -> list[str] | None:
    """Return the barcodes in a cell or a tuple of cells, or None if the cells are empty.

    Raises InvalidRequest if a spreadsheet has damaged a barcode.
    """
    cells = cells if isinstance(cells, tuple) else [cells]
    found = [_split(cell, is_literal=is_literal) for cell in cells]
    if all(codes is None for codes in found):
        return None
    return [code for codes in found for code in codes or ()]


def _split(cell: Any, *, is_literal: bool) -> list[str] | None:
    """Return the barcodes in one cell, which holds either a JSON list or separated codes.

    A cell without codes gives None, which keeps an item's barcodes. Only `[]` removes them.
    """
    if isinstance(cell, str) and cell.lstrip().startswith("["):
        with suppress(ValueError, RecursionError):
            cell = json.loads(cell)
    if isinstance(cell, list) and all(type(code) in (str, int) for code in cell):
        return [str(code) for code in cell]
    if type(cell) not in (str, int, float):
        raise InvalidRequest(Message("a barcode must be text, not {cell!r:.60}", cell=cell))
    text = str(cell).strip() if is_literal else clean(str(cell))
    _check_undamaged(text)  # The comma in 4,00638E+12 separates nothing.
    codes = []
    for part in _PART.findall(text):
        if not is_literal:  # Shopify writes types and escapes, as in `ean:1; A\:B`.
            part = _ESCAPE.sub(r"\1", _SHOPIFY_PREFIX.sub("", part.strip()))
        for code in _codes_in(part.strip()):
            _check_undamaged(code)
            if code.strip("0"):  # A code of only zeros is a placeholder.
                codes.append(code)
    return codes or None


def _codes_in(part: str) -> list[str]:
    """Return the barcodes in the text between two separators, as a scanner would read them."""
    words = part.split()
    if all(map(GTIN.fullmatch, words)):
        return words  # Spaces separate only GTINs, since other codes may contain spaces.
    is_bare_number = part.isdigit() and len(part) <= 14
    if not is_bare_number and (gtin := gtin_of(part)):
        return [gtin]  # The text is, for example, a hyphenated ISBN or a GS1 code with a lot.
    if is_blank(part) or not part.strip("0") or part.casefold() in _PLACEHOLDERS:
        return []
    if _WHOLE_FLOAT.fullmatch(part):
        return [part.partition(".")[0]]
    return [part]


def _check_undamaged(code: str) -> None:
    """Raise InvalidRequest if a spreadsheet has changed a code so that it cannot be recovered."""
    if _WHOLE_FLOAT.fullmatch(code):
        return  # An appended ".0" loses no digits.
    is_rounded = _ROUNDED.fullmatch(code) and not has_check_digit(code)
    if is_rounded or code in ERRORS or describe_damage(code):
        raise InvalidRequest(
            Message(
                "the spreadsheet program has damaged the barcode {code!r:.60}. Format the column "
                "as text, enter the barcodes again, and save the file",
                code=code,
            )
        )


def cell_of(barcodes: Sequence[str]) -> str:
    """Return a cell for an export, which `barcodes_in` reads as exactly these barcodes.

    The cell is `a|b` if that survives an import, and otherwise a JSON list.
    """
    text = "|".join(barcodes)
    with suppress(InvalidRequest):
        if not barcodes or barcodes_in(text, is_literal=False) == [*barcodes]:
            return text
    return json.dumps([*barcodes], ensure_ascii=False)
