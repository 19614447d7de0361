"""Detect the encoding of a file from its byte-order mark or its content."""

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

_BOMS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SPREADSHEETS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""Magic numbers of the container formats that workbooks use."""
_CHUNK_BYTES = 1 << 20
_NOT_FOR_FILES = ("idna", "punycode", "raw-unicode-escape", "undefined", "unicode-escape", "utf-7")
"""Python codecs that are rejected because they take quadratic time or produce lone surrogates."""

_WORD = re.compile(r"(?<![^\s;,|\"])[^\s;,|\"]*[^\x00-\x7f][^\s;,|\"]*")
"""Matches a word that contains a non-ASCII character.

The lookbehind keeps the matching time linear for long words.
"""
_NOT_WESTERN = re.compile(
    # These patterns suggest that another code page was decoded as Windows-1252: a symbol between or
    # after letters, a capital after a lowercase letter, or three accented letters in a row.
    r"[^\W\d_][‚„“”†‡ˆ‰‹›•˜¡¢£¤¥¦§¨©«¬¯°±¶¸»¼½¾¿¹²³ªº][^\W\d_]"
    r"|[^\W\d_][‚„†‡ˆ‹¤¦¨¬¯¸¡¿]|[a-z][À-ÖØ-ÞŠŒŽŸ]|[À-ÿŠŒŽšœžŸ]{3}"
)
_UTF8 = re.compile(rb"[\xc3\xc4\xc5][\x80-\xbf]|\xe2[\x80-\xbf]{2}")


@frozen
class Content:
    """Result of scanning all the bytes of a file."""

    encoding: str
    """Name of the text encoding, or empty for a spreadsheet."""
    digest: str
    """SHA-256 digest, in hexadecimal. It covers both the file's bytes and the import's purpose."""
    start: str = ""
    """The first characters of the file."""
    note: str = ""
    """Message that tells the user which encoding was guessed, if any."""


def inspect_file(path: Path, purpose: str, encoding: str | None) -> Content:
    """Compute the digest of a file and detect its encoding.

    Raises InvalidRequest if the file is unreadable or its encoding cannot be determined.
    """
    if encoding is not None:
        _check_encoding(encoding)
    digest = hashlib.sha256()
    decoder = codecs.getincrementaldecoder("utf-8")()
    sample: bytes | None = None
    """A sample of the file that starts shortly before the first invalid UTF-8 byte."""
    try:
        with path.open("rb") as file:
            if not file.seekable():
                raise InvalidRequest(
                    f"{str(path)!r} can be read only once, but an import must read it several "
                    "times; save it to a regular file first"
                )
            start = chunk = file.read(_CHUNK_BYTES)
            while chunk:
                digest.update(chunk)
                if sample is None:
                    try:
                        decoder.decode(chunk)
                    except UnicodeDecodeError as error:
                        sample = chunk[max(0, error.start - 200) :]
                chunk = file.read(_CHUNK_BYTES)
            if sample is None:
                try:
                    decoder.decode(b"", final=True)
                except UnicodeDecodeError:
                    sample = start[-200:]
    except OSError as error:
        raise InvalidRequest(f"cannot read {str(path)!r}: {error.strerror}") from None
    except ValueError as error:  # The name contains a NUL or a lone surrogate.
        raise InvalidRequest(f"cannot read {str(path)!r}: {error}") from None
    digest.update(purpose.encode())
    if encoding is None:
        encoding, note = _encoding_of(start, sample)
    else:
        encoding, note = "" if start.startswith(_SPREADSHEETS) else encoding, ""
    text = start[:4096].decode(encoding, "replace") if encoding else ""
    return Content(encoding, digest.hexdigest(), text, note)


def _check_encoding(encoding: str) -> None:
    with suppress(LookupError, ValueError, TypeError):
        if codecs.lookup(encoding).name not in _NOT_FOR_FILES:
            TextIOWrapper(BytesIO(), encoding).close()  # This rejects codecs such as base64.
            return
    raise InvalidRequest(
        f"unsupported encoding {encoding!r:.60}; use an encoding such as utf-8, cp1252 or utf-16"
    )


@contextmanager
def open_text(path: Path, encoding: str, newline: str | None = None) -> Iterator[TextIO]:
    """Open a text file for reading, converting I/O and decoding errors to InvalidRequest."""
    try:
        try:
            with path.open(encoding=encoding, newline=newline) as file:
                yield file
        except UnicodeError:
            raise InvalidRequest(
                f"the file is not in the encoding {encoding!r}: line {_bad_line(path, encoding)} "
                'cannot be decoded. Save it as "CSV UTF-8", or specify its encoding with '
                "encoding= (--encoding)."
            ) from None
    except OSError as error:
        raise InvalidRequest(f"cannot read {str(path)!r}: {error.strerror}") from None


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


def _encoding_of(start: bytes, sample: bytes | None) -> tuple[str, str]:
    if start.startswith(_SPREADSHEETS):
        return "", ""
    for bom, name in _BOMS:
        if start.startswith(bom):
            return name, ""
    zeros = start[0:4096:2].count(0), start[1:4096:2].count(0)
    if max(zeros) > len(start[:4096]) // 20:  # In UTF-16, ASCII characters have a zero byte.
        return ("utf-16-be" if zeros[0] > zeros[1] else "utf-16-le"), ""
    return ("utf-8", "") if sample is None else _western(sample)


def _western(sample: bytes) -> tuple[str, str]:
    """Choose Windows-1252 if the bytes decode to plausible words, or raise InvalidRequest."""
    try:
        text = sample.decode("cp1252")
    except UnicodeDecodeError:
        text = ""
    words = _WORD.findall(text)
    if not words or any(map(_NOT_WESTERN.search, words)) or _UTF8.search(sample):
        example = _WORD.search(sample.decode("latin-1"))
        shown = example.group() if example else ""
        raise InvalidRequest(
            f"the file is not valid UTF-8 (near {shown!a:.40}), and its encoding cannot be "
            'detected. Save it as "CSV UTF-8", or specify the encoding: encoding="cp1252" '
            "(--encoding cp1252) for Western European Windows, cp1250 for Central European, "
            "cp1251 for Cyrillic, cp850 for DOS, or mac_roman, gb18030 or shift_jis."
        )
    return (
        "cp1252",
        f"read as Windows-1252; check that this word was decoded correctly: {words[0]:.40}",
    )
