"""Reject a file that is neither text nor a supported workbook."""

from pathlib import Path

from distinv._util.messages import Message
from distinv.errors import InvalidRequest

_OLD_EXCEL = (b"\x09\x00\x04\x00", b"\x09\x00\x06\x00", b"\x09\x02\x06\x00", b"\x09\x04\x06\x00")
"""The type and length of the first record in the files of Excel 2 to 4."""
_SIGNATURES = (b"%PDF-", b"\x1f\x8b", b"\x89PNG")
"""Magic numbers of formats whose start can pass for text."""
_CONTROLS = frozenset(map(chr, [*range(0x09), *range(0x0E, 0x1A)]))
"""The control characters other than white space, separators, escapes and the end of a DOS file."""


def reject_binary(path: Path, start: bytes, encoding: str) -> None:
    """Raise InvalidRequest if the first bytes of a file are not text."""
    if start.startswith(_OLD_EXCEL):
        raise InvalidRequest(
            Message(
                "{path!r} is in the format of Excel 2 to 4, which cannot be read; open it in a "
                "spreadsheet program and save it as xlsx or CSV UTF-8",
                path=str(path),
            )
        )
    if start.startswith(_SIGNATURES) or _is_binary(start, encoding):
        raise InvalidRequest(
            Message(
                "{path!r} contains binary data, not text or a supported spreadsheet; unpack it if "
                "it is compressed, or export the data as xlsx or CSV UTF-8",
                path=str(path),
            )
        )


def _is_binary(start: bytes, encoding: str) -> bool:
    """Return whether the control characters are more than padding or the content of some cells."""
    text = start.decode(encoding, "replace")
    first_line = text.lstrip().replace("\r", "\n").partition("\n")[0]
    has_cells = any(separator in first_line for separator in ",;\t|")
    is_legible = has_cells or "\ufffd" not in first_line
    if is_legible and _CONTROLS.isdisjoint(first_line):
        return False
    return "\0" in first_line or len(_CONTROLS.intersection(text)) > 2
