"""Labels as a printer of 203 dpi puts them on paper. `DISTINV_SCREENSHOTS` keeps the pages."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import httpx
import pytest
import zxingcpp
from support.web.browser_shop import IN_BROWSER, chromium, open_shop
from support.web.forms import forms_in

from distinv.inventory.protocol.rules import LIMITS

pytestmark = [
    *IN_BROWSER,
    pytest.mark.skipif(not shutil.which("pdftoppm"), reason="Poppler is not installed"),
]

DOTS_PER_MM = 203 / 25.4
LONG_NAME = ("Hand-thrown stoneware mug, glazed in Prussian blue " * 5)[: LIMITS.name_chars]
ITEMS = {
    "00417": {"name": "Screw"},
    "GRÖSSE-1": {"name": "Größe 1"},
    "Ã©": {},
    "ABCDEFGHIJKLMN": {"name": LONG_NAME},
    "ABCDEFGHIJKLMNO": {"name": "Shortest QR code"},
    "Wx-7" * (LIMITS.sku_chars // 4): {"name": LONG_NAME},
    "😀" * LIMITS.sku_chars: {"name": "Largest QR code"},
    "a b\\<c>": {"name": "كوب أزرق"},
    "EAN-13": {"name": "Pencil", "barcodes": ["4006381333931"]},
    "EAN-8": {"barcodes": ["96385074"]},
    "UPC-A": {"attributes": {"upc": "036000291452"}},
    "UPC-E": {"barcodes": ["04252614"]},
    "GTIN-14" + "W" * 100: {"name": LONG_NAME, "barcodes": ["14006381333938"]},
    "SHORT": {"barcodes": ["12345"]},
    "TYPO": {"barcodes": ["4006381333932"]},
    "TWIN-1": {"barcodes": ["5012345678900"]},
    "TWIN-2": {"barcodes": ["5012345678900"]},
}


class Paper(NamedTuple):
    """The measures of a product, in millimetres."""

    size: tuple[float, float]
    label: tuple[float, float]
    corner: tuple[float, float] = (0, 0)
    pitch: float = 0
    columns: int = 1
    rows: int = 1


PAPERS = {
    "a4": Paper((210, 297), (63.5, 38.1), (7.21, 15.15), 66.04, 3, 7),
    "letter": Paper((215.9, 279.4), (66.675, 25.4), (4.7625, 12.7), 69.85, 3, 10),
    "roll": Paper((57.15, 31.75), (57.15, 31.75)),
}


@pytest.fixture(scope="module")
def shop():
    with chromium() as browser, open_shop(browser) as opened:
        for sku, fields in ITEMS.items():
            opened.catch_up(opened.client.put_item(sku, **fields).version)
        yield opened


def scans_on(page: Path, paper: Paper):
    """Cut a page into its labels, and yield the code on each, or None."""
    _kind, size, _white, pixels = page.read_bytes().split(b"\n", 3)
    width, height = map(int, size.split())
    assert (width / DOTS_PER_MM, height / DOTS_PER_MM) == pytest.approx(paper.size, abs=0.5)
    pixels = pixels.translate(bytes(128) + b"\xff" * 128)  # A label printer has no grey.
    label_width, label_height = (int(mm * DOTS_PER_MM) for mm in paper.label)
    for row in range(paper.rows):
        top = int((paper.corner[1] + row * paper.label[1]) * DOTS_PER_MM)
        for column in range(paper.columns):
            left = int((paper.corner[0] + column * paper.pitch) * DOTS_PER_MM)
            starts = [(top + line) * width + left for line in range(label_height)]
            label = b"".join(pixels[start : start + label_width] for start in starts)
            code = zxingcpp.read_barcode(memoryview(label).cast("B", (label_height, label_width)))
            yield code and code.text


def skus_found(shop, scan):
    """Return the items that the Scan view lists after a scan."""
    html = httpx.post(f"{shop.url}/ui/scan", data={"code": scan}, timeout=60).text
    (draft,) = [form for form in forms_in(html) if form.id == "draft"]
    return [value for name, value in draft.fields.items() if name.startswith("sku.")]


@pytest.mark.parametrize("sheet", PAPERS)
def test_every_printed_label_finds_its_item(shop, tmp_path, sheet):
    paper = PAPERS[sheet]
    used = 0 if sheet == "roll" else 2
    folder = Path(os.environ.get("DISTINV_SCREENSHOTS", tmp_path))
    phone = shop.phone(f"/ui/labels?sheet={sheet}&copies=2&used={used}")
    phone.page.screenshot(path=folder / f"{sheet}.png")
    assert phone.page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    phone.page.emulate_media(color_scheme="dark")
    phone.page.pdf(path=folder / f"{sheet}.pdf", prefer_css_page_size=True)
    subprocess.run(
        ["pdftoppm", "-r", "203", "-gray", f"{sheet}.pdf", sheet], cwd=folder, check=True
    )

    pages = sorted(folder.glob(f"{sheet}-*.pgm"))
    scans = [scan for page in pages for scan in scans_on(page, paper)]
    expected = [None] * used + [[sku] for sku in sorted(ITEMS) for _copy in range(2)]
    expected += [None] * (-len(expected) % (paper.columns * paper.rows))
    found = {scan: skus_found(shop, scan) for scan in set(scans) - {None}}
    assert [found.get(scan) for scan in scans] == expected
