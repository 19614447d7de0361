"""Read a QR code from a command's output, as a camera would from a dark terminal."""

import re

import zxingcpp

_HALVES = {" ": (0, 0), "▀": (255, 0), "▄": (0, 255), "█": (255, 255)}
"""The brightness of the upper and the lower half of each character."""
_PIXELS = 4


def decode(output: str) -> str:
    """Return the text of the code with which the output ends."""
    lines = re.sub(r"\x1b\[[0-9;]*m", "", output).splitlines()
    rows = lines[next(at for at, line in enumerate(lines) if line.startswith("█")) :]
    pixels = bytearray()
    for row in rows:
        for half in 0, 1:
            pixels += bytes(_HALVES[char][half] for char in row for _ in range(_PIXELS)) * _PIXELS
    image = memoryview(pixels).cast("B", (2 * _PIXELS * len(rows), _PIXELS * len(rows[0])))
    # Otherwise, a few codes also pass for a barcode of another format.
    (code,) = zxingcpp.read_barcodes(image, formats=zxingcpp.BarcodeFormat.QRCode)
    return code.text
