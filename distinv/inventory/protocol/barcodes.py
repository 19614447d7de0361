"""The codes by which an item can be found. Servers and clients must derive them identically."""

from collections.abc import Iterable, Mapping

from distinv.model import AttributeValue

BARCODES_MAX = 100
"""Maximum number of barcodes per item."""
BARCODE_ATTRIBUTES = ("barcode", "ean", "gtin", "upc")
"""Attributes whose values also count as barcodes. Their names are not case-sensitive."""


def codes_of(
    sku: str, attributes: Mapping[str, AttributeValue], barcodes: Iterable[str]
) -> list[str]:
    """Return an item's distinct codes in normal form. A SKU that looks like a GTIN is one too."""
    codes = [*barcodes, sku] if _is_gtin(sku) else [*barcodes]
    for name, value in attributes.items():
        if value and name.lower() in BARCODE_ATTRIBUTES:
            codes.append(str(value))
    return [code for code in dict.fromkeys(map(normal_form, codes)) if code]


def normal_form(code: str) -> str:
    """Strip white space, and pad a GTIN to 14 digits.

    A UPC-A therefore equals the EAN-13 with a leading zero.
    """
    code = code.strip()
    return code.zfill(14) if _is_gtin(code) else code


def _is_gtin(code: str) -> bool:
    # A UPC-A has only 11 digits if a spreadsheet has dropped its leading zero.
    return code.isascii() and code.isdigit() and (len(code) == 8 or 11 <= len(code) <= 14)
