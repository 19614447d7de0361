"""Barcodes in files: the form of a cell that lists them, and their use in place of SKUs."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from distinv.errors import InvalidRequest
from distinv.files.parsing.marked_cells import ERRORS
from distinv.files.reading.cell_formats import clean, describe_damage, is_blank
from distinv.inventory.protocol.barcodes import codes_of
from distinv.inventory.protocol.gtins import gtin_of, has_check_digit, spellings
from distinv.inventory.protocol.outcomes import ItemRow

_SEPARATOR = re.compile(r"[,;|\r\n]")
_GTIN = re.compile(r"[0-9]{8}|[0-9]{11,14}")
_PLACEHOLDER = re.compile(r"0+|does not apply|nicht zutreffend", re.IGNORECASE)
"""Matches what shops enter if a system demands a barcode and the item has none."""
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
    if isinstance(cell, str) and cell.lstrip().startswith("["):
        with suppress(ValueError, RecursionError):
            cell = json.loads(cell)
    if isinstance(cell, list) and all(type(each) in (str, int) for each in cell):
        return [str(each) for each in cell]
    if type(cell) not in (str, int, float):
        raise InvalidRequest(f"a barcode must be text, not {cell!r:.60}")
    text = str(cell).strip() if is_literal else clean(str(cell))
    _check_undamaged(text)  # The comma in 4,00638E+12 separates nothing.
    codes = []
    for part in map(str.strip, _SEPARATOR.split(text)):
        words = part.split()
        if all(map(_GTIN.fullmatch, words)):
            codes += words
        elif (len(part) > 14 or not part.isdigit()) and (gtin := gtin_of(part)):
            codes.append(gtin)
        elif not is_blank(part) and not _PLACEHOLDER.fullmatch(part):
            codes.append(part.partition(".")[0] if _WHOLE_FLOAT.fullmatch(part) else part)
    for code in codes:
        _check_undamaged(code)
    return [code for code in codes if code.strip("0")] or None


def _check_undamaged(code: str) -> None:
    is_rounded = _ROUNDED.fullmatch(code) and code.strip("0") and not has_check_digit(code)
    if is_rounded or code in ERRORS or (describe_damage(code) and not _WHOLE_FLOAT.fullmatch(code)):
        raise InvalidRequest(
            f"the spreadsheet program has damaged the barcode {code!r:.60}. Format the column as "
            "text, enter the barcodes again, and save the file"
        )


def cell_of(barcodes: Sequence[str]) -> str:
    """Return a cell that `barcodes_in` reads as exactly these barcodes."""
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
        self._owners: dict[str, list[str]] = {at: [] for code in codes for at in spellings(code)}
        self._has_barcodes = self._has_gtin_skus = False

    def note(self, items: Iterable[ItemRow]) -> None:
        """Search a part of the catalog."""
        for item in items:
            self._has_barcodes |= bool(item.barcodes)
            self._has_gtin_skus |= bool(_GTIN.fullmatch(item.sku))
            for code in codes_of(item.sku, item.attributes, item.barcodes):
                if code in self._owners:
                    self._owners[code].append(item.sku)

    def _find(self, code: str) -> list[str]:
        return next(filter(None, map(self._owners.get, spellings(code))), [])

    def owners(self, *, creates: bool) -> dict[str, list[str]]:
        """Return the SKUs of the items that have each code, for the codes that are barcodes.

        If the import `creates` items, an unknown code counts as a barcode only if it is unlikely
        to be a new SKU.
        """
        is_suspect = not creates or (
            not self._has_gtin_skus and (self._has_barcodes or any(self._owners.values()))
        )
        return {
            code: skus
            for code in self._codes
            if (skus := self._find(code)) or (is_suspect and _GTIN.fullmatch(code))
        }
