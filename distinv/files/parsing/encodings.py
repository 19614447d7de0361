"""Detect the encoding of a file from its byte-order mark or its content."""

from __future__ import annotations

import codecs
import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from io import BytesIO, TextIOWrapper
from itertools import islice
from pathlib import Path
from typing import TextIO

from attrs import frozen

from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.questions import answer, asking
from distinv.model import Question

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
_SUPERSETS = {
    "shift_jis": "cp932",
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "euc_kr": "cp949",
    "big5": "cp950",
    "tis-620": "cp874",
}
"""Encodings whose names are commonly used for a Windows code page with more characters."""
_CANDIDATES = {
    "cp1252": "Western European",
    "cp1250": "Central European",
    "cp1251": "Cyrillic",
    "cp932": "Japanese",
    "gb18030": "Simplified Chinese",
    "cp950": "Traditional Chinese",
    "cp949": "Korean",
    "cp850": "Western European DOS",
    "mac_roman": "Western European Mac",
    "cp1254": "Turkish",
    "cp1253": "Greek",
    "cp1257": "Baltic",
    "cp1255": "Hebrew",
    "cp1256": "Arabic",
    "cp874": "Thai",
    "cp852": "Central European DOS",
    "cp866": "Cyrillic DOS",
    "euc_jp": "Japanese Unix",
}
"""The encodings that are offered if none can be detected, with the most common first."""
_CHARDET_NAMES = {"big5hkscs": "cp950", "euc_jis_2004": "euc_jp"}
_SAMPLE_BYTES = 1 << 16

_WORD = re.compile(r"(?<![^\s;,|\"])[^\s;,|\"]*[^\x00-\x7f][^\s;,|\"]*")
"""Matches a word that contains a non-ASCII character.

The lookbehind keeps the matching time linear for long words.
"""
_NOT_WESTERN = re.compile(
    # These patterns suggest that another code page was decoded as Windows-1252: a symbol between or
    # after letters, a capital after a lowercase letter, or three accented letters in a row.
    r"[^\W\d_][‚„“”†‡ˆ‰‹›•˜¡¢£¤¥¦§¨©«¬¯°±¶¸»¼½¾¿¹²³ªº][^\W\d_]"
    r"|[^\W\d_][‚„†‡ˆ‹¤¦¨¬¯¸¡¿]|[a-z][À-ÖØ-ÞŠŒŽŸ]|[À-ÿŠŒŽšœžŸ]{3}"
    # Two Chinese or Korean characters yield four different symbols or letters.
    r"|([\xa1-\xff])(?!\1)[\xa1-\xff]{3}"
)
_WESTERN = re.compile(
    # Western text has one of these: an accented letter or a symbol between ASCII characters, or two
    # accented letters within a word. Short words of other scripts yield none of them.
    r"(?<![^\0-\x7f])(?:[«°µ×Øø€àèé]|(?<=[A-Za-z\d])[\xa0-ÿ]|[À-ÿ](?=[A-Za-z])|[\xa0-¿](?![@-~]))"
    r"(?![^\0-\x7f])"
    r"|[A-Za-z][ß-ÿ]{2}(?:[a-z]|\b)|[A-Z][À-Þ]{2}[A-Z]"
    # Japanese characters start with one of the remaining bytes, and often end in an ASCII letter.
    r"|(?<=[a-z\d])[’”“…™œšž](?![^\0-\x7f])|\s[–—•]\s|[ŒŠŽœ][a-z]{2}"
)
_EASTERN = re.compile(
    r"[ýþðÝÞÐ]|[ìù][a-z]|[ÌÙ][A-Z]|\b[³£¯][a-zó]{2}|[a-z]{3}¹|[aeoó]³"
    r"|(?i:\bè(?![rvm]e|s\b)[a-z]|è[aáeíko]|ø[áí]|ê(?:cz|k)|ñ(?:sk|c)|œ[clmnprw]|[áéí][a-z]*õ(?!e))"
)
"""Matches letters that are rare in Western text, but whose bytes are common in other languages."""
_KANA = re.compile(r"[ぁ-ヿ]{2}")
"""Matches Japanese syllables, which text in other encodings hardly ever yields in pairs."""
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
        encoding = _codec_name(encoding)
    digest = hashlib.sha256()
    decoder = codecs.getincrementaldecoder("utf-8")()
    sample: bytes | None = None
    """A sample of the file that starts at the first line that is not valid UTF-8."""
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
                        sample = chunk[chunk.rfind(b"\n", 0, error.start) + 1 :]
                chunk = file.read(_CHUNK_BYTES)
            if sample is None:
                try:
                    decoder.decode(b"", final=True)
                except UnicodeDecodeError:
                    sample = start[start.rfind(b"\n") + 1 :]
    except OSError as error:
        raise InvalidRequest(f"cannot read {str(path)!r}: {error.strerror}") from None
    except ValueError as error:  # The name contains a NUL or a lone surrogate.
        raise InvalidRequest(f"cannot read {str(path)!r}: {error}") from None
    digest.update(purpose.encode())
    encoding, note = _encoding_of(start, sample, encoding)
    if encoding in _SUPERSETS and _bad_line(path, encoding):
        encoding = _SUPERSETS[encoding]
    text = start[:4096].decode(encoding, "replace") if encoding else ""
    return Content(encoding, digest.hexdigest(), text, note)


def _codec_name(encoding: str) -> str:
    """Check an encoding, and return a name for it that Python knows."""
    with suppress(LookupError, ValueError, TypeError):
        name = re.sub(r"(?i)^windows-?", "cp", re.sub(r"(?i)31j$", "932", encoding))
        if (codec := codecs.lookup(name).name) not in _NOT_FOR_FILES:
            TextIOWrapper(BytesIO(), codec).close()  # This rejects codecs such as base64.
            return codec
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
            line = _bad_line(path, encoding) or 1
            with path.open("rb") as raw:
                sample = b"".join(
                    islice(iter(partial(raw.readline, _SAMPLE_BYTES), b""), line - 1, line + 20)
                )
            cause = f"the file is not in the encoding {encoding!r}: line {line} cannot be decoded"
            raise _which_encoding(cause, sample, besides=encoding) from None
    except OSError as error:
        raise InvalidRequest(f"cannot read {str(path)!r}: {error.strerror}") from None


def _bad_line(path: Path, encoding: str) -> int:
    """Return the number of the first line that cannot be decoded, or 0."""
    line = 1
    with suppress(UnicodeError, OSError), path.open(encoding=encoding, errors="replace") as file:
        while text := file.read(_CHUNK_BYTES):
            before, bad, _ = text.partition("\ufffd")
            line += before.count("\n")
            if bad:
                return line
    return 0


def _encoding_of(start: bytes, sample: bytes | None, given: str | None) -> tuple[str, str]:
    """Return the encoding, and a note if it was guessed. A byte-order mark overrides `given`."""
    if start.startswith(_SPREADSHEETS):
        return "", ""
    for bom, name in _BOMS:
        if start.startswith(bom):
            return name, ""
    zeros = start[0:4096:2].count(0), start[1:4096:2].count(0)
    # In UTF-16, ASCII characters have a zero byte.
    if given in (None, "utf-16") and max(zeros) > len(start[:4096]) // 20:
        return ("utf-16-be" if zeros[0] > zeros[1] else "utf-16-le"), ""
    if given is not None or sample is None:
        return given or "utf-8", ""
    if _KANA.search(text := _decoded(sample, "cp932")):
        return "cp932", _guessed("Japanese (cp932)", text)
    words = _WORD.findall(text := _decoded(sample, "cp1252"))
    is_western = _WESTERN.search(text) and not any(map(_NOT_WESTERN.search, words))
    if is_western and not _EASTERN.search(text) and not _UTF8.search(start + sample):
        scores = _scores(sample)
        rivals = [at for at in ("cp1250", "cp1254", "cp1257") if _decoded(sample, at) != text]
        # A word or two give scores near zero, whose order means little.
        if all(scores.get(at, 0) < 0.03 + 2 * scores.get("cp1252", 0) for at in rivals):
            return "cp1252", _guessed("Windows-1252", text)
    raise _which_encoding(
        "the file is not valid UTF-8, and its encoding cannot be detected", sample
    )


def legacy_encoding(text: bytes, given: str | None) -> str:
    """Return the encoding of text that is not Unicode. Raises AnswerNeeded if it is unclear."""
    encoding = _codec_name(given) if given else _encoding_of(b"", text, None)[0]
    if not _decoded(text, encoding):
        raise _which_encoding(f"the file is not in the encoding {encoding!r}", text)
    return encoding


def _guessed(name: str, text: str) -> str:
    return f"read as {name}; check that this word was decoded correctly: {_example(text)}"


def _example(text: str) -> str:
    """Return the longest of the first words that are not ASCII."""
    word: str = max(_WORD.findall(text[:2_000]) or _WORD.findall(text)[:1] or [""], key=len)
    return "".join(filter(str.isprintable, word[:40]))


def _decoded(sample: bytes, encoding: str) -> str:
    """Decode a sample that may end within a character. Return "" if it is invalid."""
    try:
        return codecs.getincrementaldecoder(encoding)().decode(sample)
    except UnicodeError:
        return ""


def _scores(sample: bytes) -> dict[str, float]:
    """Return chardet's confidence in each encoding, if it is installed."""
    words = b" ".join([at for at in re.split(rb'[\n\t;,"]', sample) if not at.isascii()])
    if not words:
        return {}
    with suppress(ImportError, TypeError):  # Older versions lack these options.
        from chardet import detect_all

        found = detect_all(words, True, compat_names=False, include_encodings=_CANDIDATES)
        scores = {str(at["encoding"]).replace("-", "_"): at["confidence"] for at in found}
        return {_CHARDET_NAMES.get(name, name): score for name, score in scores.items()}
    return {}


def _which_encoding(cause: str, sample: bytes, besides: str = "") -> AnswerNeeded:
    """Ask for the encoding, showing a word of the sample in each encoding that can decode it."""
    readings: dict[str, str] = {}
    scores = _scores(sample)
    for encoding in ("utf-8", *sorted(_CANDIDATES, key=lambda at: -scores.get(at, 0))):
        if encoding != besides and (text := _decoded(sample[:_SAMPLE_BYTES], encoding)):
            readings.setdefault(text, encoding)
    answers = [
        answer(f"read it as {_CANDIDATES.get(name, 'Unicode')} ({_example(text)})", encoding=name)
        for text, name in sorted(
            readings.items(), key=lambda each: not scores and bool(_NOT_WESTERN.search(each[0]))
        )
    ]
    text = f'{cause}. Save it as "CSV UTF-8", or choose the encoding that shows its text correctly'
    return asking(Question("encoding", "", text, tuple(answers)))
