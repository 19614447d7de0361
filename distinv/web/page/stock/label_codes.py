"""The code on an item's label. Its sizes are in the dots of a label printer with 203 dpi."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from zxingcpp import Barcode, BarcodeFormat, create_barcode

from distinv.api.stock_copy import StockCopy
from distinv.inventory.protocol.barcodes import BARCODE_ATTRIBUTES
from distinv.model import Item

_MODULE_DOTS = range(2, 6)
"""The possible widths of a module. With a fraction, a printer would round some bars up."""
_BARS_DOTS = 432
_SQUARE_DOTS = 184
"""The side of a QR code. Like the bars' width, it includes the quiet zone and fits every label."""
_RETAIL_FORMATS = {
    8: [BarcodeFormat.EAN8, BarcodeFormat.UPCE],
    12: [BarcodeFormat.UPCA],
    13: [BarcodeFormat.EAN13],
}
"""The formats by their number of digits. The library would pad a shorter number."""
_UNTYPABLE = re.compile(r"[\x00-\x1f\x7f-\x9f]|^\s|\s$")
"""A scanner acts as a keyboard, so a tab would end its scan. The page drops outer spaces."""


class Label(NamedTuple):
    item: Item
    text: str
    is_square: bool
    svg: str


def label_for(copy: StockCopy, item: Item) -> Label | None:
    """Draw the first barcode that finds only this item, or else its SKU, or else return None."""
    for text, retail in _candidates(item):
        if _UNTYPABLE.search(text):
            continue
        for symbol in _symbols(text, retail):
            scans = [text, symbol.text]
            if symbol.format in retail and len(symbol.text) == 13:
                scans.append(symbol.text.removeprefix("0"))  # Most scanners send 12 for a UPC.
            is_square = symbol.format == BarcodeFormat.QRCode
            _rows, columns = symbol.to_image().shape
            dots = min((_SQUARE_DOTS if is_square else _BARS_DOTS) // columns, _MODULE_DOTS[-1])
            if dots in _MODULE_DOTS and all(copy.scanned(scan) == [item.sku] for scan in scans):
                svg = symbol.to_svg(scale=dots)
                return Label(item, text, is_square, svg[svg.index("<svg") :])
    return None


def _candidates(item: Item) -> Iterator[tuple[str, list[BarcodeFormat]]]:
    """Yield each text that a label could have, and the retail formats to try for it."""
    named = [value for name, value in item.attributes.items() if name.lower() in BARCODE_ATTRIBUTES]
    for barcode in filter(None, [*item.barcodes, *named]):
        text = str(barcode).strip()
        yield text, _RETAIL_FORMATS.get(len(text), []) if text.isdecimal() else []
    yield item.sku, []


def _symbols(text: str, retail: list[BarcodeFormat]) -> Iterator[Barcode]:
    """Yield a text in each format that can hold it. Bars come first, because lasers read no QR."""
    # Beyond ASCII, scanners disagree about Code 128, and would have to guess a QR code's encoding.
    formats = [*retail, BarcodeFormat.Code128] if text.isascii() else []
    options = {} if text.isascii() else {"eci": "UTF-8"}
    for each in [*formats, BarcodeFormat.QRCode]:
        with suppress(ValueError):  # The check digit is wrong, or the text is too long.
            yield create_barcode(text, each, **options)
