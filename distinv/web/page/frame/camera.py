"""Decoding of the frames that camera.js sends, for browsers that lack a `BarcodeDetector`."""

import math
import re

import anyio
from starlette.responses import JSONResponse, Response
from zxingcpp import Barcode, BarcodeFormat, BarcodeFormats, TextMode, read_barcodes

from distinv.credentials import CREDENTIAL_PREFIX
from distinv.inventory.protocol.gtins import gtin_of
from distinv.inventory.protocol.rules import LIMITS
from distinv.web.bodies import read_body
from distinv.web.page.frame.visit import Visit
from distinv.web.problems import RequestError, busy

FRAME_SIDE_MAX = 640
FRAMES_MAX = 16
"""Maximum number of frames that are being decoded, or are waiting for that."""
_FORMATS = (
    BarcodeFormat.EANUPC,
    BarcodeFormat.Code128,
    BarcodeFormat.Code39Std,  # The extended form would read the SKU "A/B" as other characters.
    BarcodeFormat.ITF14,  # With any other length, a part of a code could pass for a whole one.
    BarcodeFormat.QRCode,
    BarcodeFormat.DataMatrix,
)
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")


class FrameReader:
    def __init__(self) -> None:
        self._thread = anyio.CapacityLimiter(1)  # The other cores must stay free for bookings.
        self._senders: set[tuple[str, int]] = set()
        """The visitor and the tab of each frame here. Several phones can share a credential."""

    async def read(self, visit: Visit) -> Response:
        pixels = await read_body(visit.request.receive, visit.headers, FRAME_SIDE_MAX**2)
        size = visit.number("width"), visit.number("height")
        if not pixels or len(pixels) != math.prod(size) or max(size) > FRAME_SIDE_MAX:
            raise RequestError(400, "invalid_request", "The frame has an invalid size.")
        sender = visit.owner, visit.number("tab")
        if sender in self._senders or len(self._senders) >= FRAMES_MAX:
            raise busy("There are too many camera frames. Try again later.")
        self._senders.add(sender)
        try:
            codes = await anyio.to_thread.run_sync(codes_in, pixels, *size, limiter=self._thread)
        finally:
            self._senders.remove(sender)
        return JSONResponse(codes)


def codes_in(pixels: bytes, width: int, height: int) -> list[str]:
    """Return the codes in a gray image, starting with the one nearest its center."""

    def distance(barcode: Barcode) -> float:
        start, end = barcode.position.top_left, barcode.position.bottom_right
        return math.hypot((start.x + end.x - width) / 2, (start.y + end.y - height) / 2)

    image = memoryview(pixels).cast("B", (height, width))
    formats = BarcodeFormats(_FORMATS)  # A global one would be reported as a leak at exit.
    # Light codes on a dark ground are rare, and the search for them takes a quarter more time.
    barcodes = read_barcodes(image, formats, try_invert=False, text_mode=TextMode.Plain)
    return [_text_to_enter(barcode.text) for barcode in sorted(barcodes, key=distance)]


def _text_to_enter(text: str) -> str:
    """Return "" if a text cannot stand for an item."""
    if "/ui/sign-in#" in text or CREDENTIAL_PREFIX in text:
        return ""  # An unknown code is shown, put into addresses, and may be saved as a barcode.
    text = text.rstrip("\r\n\t")
    if len(text) > LIMITS.sku_chars or _CONTROL_CHARACTER.search(text):
        return gtin_of(text) or ""  # A GS1 code can be long, and can contain separators.
    return text
