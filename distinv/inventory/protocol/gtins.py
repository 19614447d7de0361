"""The ways in which scanners and spreadsheets write a GTIN. No stored state depends on them."""

from __future__ import annotations

import re

from distinv.inventory.protocol.barcodes import normal_form

_AIM_PREFIX = re.compile(r"^\][A-Za-z][0-9]")
_ELEMENT = re.compile(r"(?:^01|\x1d01|\(01\) ?)([0-9]{14})(?=$|[\x1d( ]|[0-9]{2}.)")
_DIGITAL_LINK = re.compile(r"(?i)https?://[^?#]+?/(?:01|gtin)/([0-9]{8,14})(?:$|[/?#])")
_GROUPING = re.compile(r"^ISBN(?:-1[03])?:?|[- \u2010-\u2013]")


def gtin_of(text: str) -> str | None:
    """Return the GTIN in a cell or a scan, or None if it has none with a valid check digit."""
    text = _AIM_PREFIX.sub("", text.strip())
    if found := _DIGITAL_LINK.match(text) or _ELEMENT.search(text):
        text = found[1]
    digits = _GROUPING.sub("", text)
    if not text.isdigit() and _is_isbn_10(digits):
        return next(filter(has_check_digit, [f"978{digits[:9]}{last}" for last in range(10)]))
    # A short number with hyphens is more likely to be a part number.
    if not re.fullmatch("[0-9]{7,14}", digits) or ("-" in text and len(digits) < 12):
        return None
    digits = digits.zfill(8 if len(digits) <= 8 else 12)
    return next(filter(has_check_digit, [_expanded(digits), digits]), None)


def spellings(code: str) -> list[str]:
    """Return the normal forms under which to look up a code. The first that an item has wins."""
    forms = [code, _AIM_PREFIX.sub("", code.strip())]
    if gtin := gtin_of(code):
        upc = gtin.lstrip("0").zfill(12)
        short = (
            upc[:3] + upc[8:11] + upc[3] + upc[11],
            upc[:4] + upc[9:11] + "3" + upc[11],
            upc[:5] + upc[10] + "4" + upc[11],
            upc[:6] + upc[10:],
        )
        same = [gtin, *[each for each in short if _expanded(each) == upc]]
        forms += [*same, *filter(gtin_of, [each.lstrip("0") for each in same])]
    return [*dict.fromkeys(map(normal_form, forms))]


def has_check_digit(code: str) -> bool:
    return not sum([int(digit) * (3 if at % 2 else 1) for at, digit in enumerate(code[::-1])]) % 10


def _is_isbn_10(code: str) -> bool:
    if not re.fullmatch("[0-9]{9}[0-9X]", code):
        return False
    return not sum([at * "0123456789X".index(digit) for at, digit in enumerate(code, 1)]) % 11


def _expanded(code: str) -> str:
    """Return the UPC-A for a UPC-E, and any other code as it is."""
    if len(code) != 8 or code[0] != "0":
        return code
    mode = int(code[6])
    if mode <= 2:
        return f"{code[:3]}{mode}0000{code[3:6]}{code[7]}"
    if mode <= 4:
        return f"{code[: mode + 1]}00000{code[mode + 1 : 6]}{code[7]}"
    return f"{code[:6]}0000{code[6:]}"
