"""In which encoding a file is: by its mark, by its bytes, or not to be seen."""

from __future__ import annotations

import codecs
import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import TextIO

from attrs import frozen

from distinv.errors import InvalidRequest

_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SPREADSHEETS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""How workbooks begin: they are archives."""
_CHUNK_BYTES = 1 << 20
_NOT_FOR_FILES = ("idna", "punycode", "raw-unicode-escape", "undefined", "unicode-escape", "utf-7")
"""Python's codecs that take quadratic time, or produce lone surrogates."""

_WORD = re.compile(r"(?<![^\s;,|\"])[^\s;,|\"]*[^\x00-\x7f][^\s;,|\"]*")
"""A word with a non-ASCII character. Without the lookbehind, a long word takes quadratic time."""
_NOT_WESTERN = re.compile(
    # What other alphabets and code pages look like, read as Windows-1252: a symbol between two
    # letters or behind one, a capital behind a small letter, or three accented letters in a row.
    r"[^\W\d_][‚„“”†‡ˆ‰‹›•˜¡¢£¤¥¦§¨©«¬¯°±¶¸»¼½¾¿¹²³ªº][^\W\d_]"
    r"|[^\W\d_][‚„†‡ˆ‹¤¦¨¬¯¸¡¿]|[a-z][À-ÖØ-ÞŠŒŽŸ]|[À-ÿŠŒŽšœžŸ]{3}"
)
_UTF8 = re.compile(rb"[\xc3\xc4\xc5][\x80-\xbf]|\xe2[\x80-\xbf]{2}")


@frozen
class Content:
    """What a look at all bytes of a file has shown."""

    encoding: str
    """Empty for a spreadsheet."""
    digest: str
    """SHA-256 of the bytes and of what they are imported as, in hexadecimal."""
    start: str = ""
    """Its first characters."""
    note: str = ""
    """What to tell when the encoding is not certain."""


def look_at(path: Path, purpose: str, encoding: str | None) -> Content:
    """Raises InvalidRequest when it cannot be read, or when nobody can see how."""
    if encoding is not None:
        _check_encoding(encoding)
    digest = hashlib.sha256()
    decoder = codecs.getincrementaldecoder("utf-8")()
    odd: bytes | None = None
    """From the first byte that is not UTF-8 on, or from shortly before it."""
    try:
        with path.open("rb") as file:
            if not file.seekable():
                raise InvalidRequest(
                    f"{str(path)!r} can be read only once, and an import looks through it first: "
                    "write it to a file."
                )
            start = chunk = file.read(_CHUNK_BYTES)
            while chunk:
                digest.update(chunk)
                if odd is None:
                    try:
                        decoder.decode(chunk)
                    except UnicodeDecodeError as error:
                        odd = chunk[max(0, error.start - 200) :]
                chunk = file.read(_CHUNK_BYTES)
            if odd is None:
                try:
                    decoder.decode(b"", final=True)
                except UnicodeDecodeError:
                    odd = start[-200:]
    except OSError as error:
        raise InvalidRequest(f"Cannot read {str(path)!r}: {error.strerror}.") from None
    except ValueError as error:  # a NUL or a lone surrogate in the name
        raise InvalidRequest(f"Cannot read {str(path)!r}: {error}.") from None
    digest.update(purpose.encode())
    if encoding is None:
        encoding, note = _encoding_of(start, odd)
    else:
        encoding, note = "" if start.startswith(_SPREADSHEETS) else encoding, ""
    text = start[:4096].decode(encoding, "replace") if encoding else ""
    return Content(encoding, digest.hexdigest(), text, note)


def _check_encoding(encoding: str) -> None:
    with suppress(LookupError, ValueError, TypeError):
        if codecs.lookup(encoding).name not in _NOT_FOR_FILES:
            TextIOWrapper(BytesIO(), encoding).close()  # rejects codecs such as base64
            return
    raise InvalidRequest(
        f"There is no encoding {encoding!r:.60}: give one such as utf-8, cp1252 or utf-16."
    )


@contextmanager
def open_text(path: Path, encoding: str, newline: str | None = None) -> Iterator[TextIO]:
    """Open a file for reading. Errors in reading or decoding it raise InvalidRequest."""
    try:
        try:
            with path.open(encoding=encoding, newline=newline) as file:
                yield file
        except UnicodeError:
            raise InvalidRequest(
                f"The file is not in the encoding {encoding!r}: line {_bad_line(path, encoding)} "
                'cannot be decoded. Save it as "CSV UTF-8", or give its encoding with encoding= '
                "(--encoding)."
            ) from None
    except OSError as error:
        raise InvalidRequest(f"Cannot read {str(path)!r}: {error.strerror}.") from None


def _bad_line(path: Path, encoding: str) -> int:
    """Find the first line that cannot be decoded."""
    line = 1
    with suppress(UnicodeError), path.open(encoding=encoding, errors="replace") as file:
        while text := file.read(_CHUNK_BYTES):
            before, bad, _ = text.partition("\ufffd")
            line += before.count("\n")
            if bad:
                break
    return line


def _encoding_of(start: bytes, odd: bytes | None) -> tuple[str, str]:
    if start.startswith(_SPREADSHEETS):
        return "", ""
    for mark, name in _MARKS:
        if start.startswith(mark):
            return name, ""
    zeros = start[0:4096:2].count(0), start[1:4096:2].count(0)
    if max(zeros) > len(start[:4096]) // 20:  # every sign of plain English has one in UTF-16
        return ("utf-16-be" if zeros[0] > zeros[1] else "utf-16-le"), ""
    return ("utf-8", "") if odd is None else _western(odd)


def _western(odd: bytes) -> tuple[str, str]:
    """Windows-1252, if what it makes of the bytes looks like words."""
    try:
        text = odd.decode("cp1252")
    except UnicodeDecodeError:
        text = ""
    words = _WORD.findall(text)
    if not words or any(map(_NOT_WESTERN.search, words)) or _UTF8.search(odd):
        example = _WORD.search(odd.decode("latin-1"))
        shown = example.group() if example else ""
        raise InvalidRequest(
            f"The file is not in UTF-8 throughout, and its bytes do not show what it is in "
            f'({shown!a:.40}). Save it as "CSV UTF-8", or say it: encoding="cp1252" (--encoding '
            "cp1252) for Western Europe on Windows, cp1250 for Central Europe, cp1251 for "
            "Cyrillic, cp850 for DOS, mac_roman, gb18030, shift_jis."
        )
    return "cp1252", f"read as Windows-1252: {words[0]:.40}"
