"""Gray frames with codes in them, and videos for Chromium's fake camera."""

import zxingcpp

WIDTH = 640
HEIGHT = 480
FRAMES_PER_S = 5
_WHITE = b"\xff"
_BLUR_PIXELS = 16


def frame(*codes):
    """Return a frame with each (text, format, y) centered at that height. "(01)…" is GS1."""
    pixels = bytearray(_WHITE * WIDTH * HEIGHT)
    for text, name, middle in codes:
        options = {"gs1": True} if text.startswith("(") else {}
        barcode = zxingcpp.create_barcode(text, zxingcpp.BarcodeFormat[name], **options)
        image = memoryview(barcode.to_image(scale=2))
        height, width = image.shape
        rows = image.tobytes()
        for y in range(height):
            start = (middle - height // 2 + y) * WIDTH + (WIDTH - width) // 2
            pixels[start : start + width] = rows[y * width : (y + 1) * width]
    return bytes(pixels)


def blurred(pixels):
    return bytes(sum(pixels[at : at + _BLUR_PIXELS]) // _BLUR_PIXELS for at in range(len(pixels)))


def write_video(path, scenes):
    """Write a Y4M file that shows each (frame, seconds) in turn."""
    no_color = b"\x80" * (WIDTH * HEIGHT // 2)
    with path.open("wb") as file:
        file.write(f"YUV4MPEG2 W{WIDTH} H{HEIGHT} F{FRAMES_PER_S}:1 Ip A1:1 C420jpeg\n".encode())
        for pixels, seconds in scenes:
            file.write((b"FRAME\n" + pixels + no_color) * round(seconds * FRAMES_PER_S))
