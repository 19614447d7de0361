"""Barcodes in files: the form of a cell that lists them, and their use in place of SKUs."""

import json
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.checking.named_items import NEW_SKU
from distinv.files.parsing.marked_cells import ERRORS
from distinv.files.reading.cell_formats import clean, describe_damage, is_blank
from distinv.files.words import words_for
from distinv.inventory.protocol.barcodes import codes_of
from distinv.inventory.protocol.gtins import gtin_of, has_check_digit, spellings
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Item

_SEPARATOR = re.compile(r"[,;|\r\n]")
_GTIN = re.compile(r"[0-9]{8}|[0-9]{11,14}")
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
    for part in _SEPARATOR.split(text):
        for code in _codes_in(part.strip()):
            _check_undamaged(code)
            if code.strip("0"):  # A code of only zeros is a placeholder.
                codes.append(code)
    return codes or None


def _codes_in(part: str) -> list[str]:
    """Return the barcodes in the text between two separators, as a scanner would read them."""
    words = part.split()
    if all(map(_GTIN.fullmatch, words)):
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


class CodeLookup:
    """Finds the items whose barcodes a file gives in place of SKUs."""

    def __init__(self, codes: Sequence[str]) -> None:
        """`codes` are the file's codes that are not the SKU of any item."""
        self._codes = codes
        self._owners: dict[str, list[str]] = {}
        """The SKUs of the items that have each spelling of the codes as a barcode."""
        self._has_barcodes = False
        self._has_gtin_skus = False

    @cached_property
    def _spellings(self) -> set[str]:
        """All spellings of the codes. A catalog without barcodes never needs them."""
        return {spelling for code in self._codes for spelling in spellings(code)}

    def note(self, items: Iterable[ItemRow | Item]) -> None:
        """Search a part of the catalog for the codes, and learn how the shop uses barcodes."""
        for item in items:
            self._has_barcodes |= bool(item.barcodes)
            sku = str(item.attributes.get(NEW_SKU, item.sku))
            self._has_gtin_skus |= bool(_GTIN.fullmatch(sku))
            for code in codes_of(item.sku, item.attributes, item.barcodes):
                if code in self._spellings:
                    self._owners.setdefault(code, []).append(item.sku)

    def _find(self, code: str) -> list[str]:
        """Return the SKUs for the most exact spelling of a code that any item has.

        A UPC also matches its EAN with a leading zero, but an item with the exact code must win.
        """
        for spelling in spellings(code):
            if skus := self._owners.get(spelling):
                return skus
        return []

    def owners(self, *, creates: bool) -> dict[str, list[str]]:
        """Return the SKUs of the items that have each code, for the codes that are barcodes.

        If the import `creates` items, an unknown code counts as a barcode only if it is unlikely
        to be a new SKU.
        """
        uses_barcodes = self._has_barcodes or bool(self._owners)
        gtin_may_be_new_sku = creates and (self._has_gtin_skus or not uses_barcodes)
        owners = {}
        for code in self._codes:
            if self._owners and (skus := self._find(code)):
                owners[code] = skus
            elif not gtin_may_be_new_sku and _GTIN.fullmatch(code):
                owners[code] = []  # This is a barcode that no item has.
        return owners
