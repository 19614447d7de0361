"""Detect the encoding of a file from its byte-order mark or its content."""

from __future__ import annotations

import codecs
import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import Any, TextIO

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
    "iso8859_2": "Central European Unix",
    "koi8_r": "Cyrillic Unix",
}
"""The encodings that are guessed or offered, with the most common first."""
_CHARDET_NAMES = {"big5hkscs": "cp950", "euc_jis_2004": "euc_jp"}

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


def inspect_file(path: Path, purpose: str, encoding: str | None, *, guess: bool = True) -> Content:
    """Compute the digest of a file and detect its encoding.

    Raises InvalidRequest if the file is unreadable or its encoding cannot be determined.
    """
    given, note = None if encoding is None else _codec_name(encoding), ""
    try:
        with path.open("rb") as file:
            if not file.seekable():
                raise InvalidRequest(
                    f"{str(path)!r} can be read only once, but an import must read it several "
                    "times; save it to a regular file first"
                )
            start = file.read(_CHUNK_BYTES)
            digest = hashlib.file_digest(file, lambda: hashlib.sha256(start))
        digest.update(purpose.encode())
        if start.startswith(_SPREADSHEETS):
            return Content("", digest.hexdigest())
        encoding = _evident_encoding(start[:4096], given)
        if encoding in _SUPERSETS and _first_error(path, encoding):
            encoding = _SUPERSETS[encoding]
        invalid = None if encoding else _first_error(path, "utf-8")
    except (OSError, ValueError) as error:  # The name may contain a NUL or a lone surrogate.
        cause = getattr(error, "strerror", error)
        raise InvalidRequest(f"cannot read {str(path)!r}: {cause}") from None
    if invalid:
        encoding, note = legacy_encoding(invalid[1], None, start=start, guess=guess)
    encoding = encoding or "utf-8"
    return Content(encoding, digest.hexdigest(), start[:4096].decode(encoding, "replace"), note)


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
            line, sample = _first_error(path, encoding) or (1, b"")
            cause = f"the file is not in the encoding {encoding!r}: line {line} cannot be decoded"
            raise _which_encoding(cause, sample) from None
    except OSError as error:
        raise InvalidRequest(f"cannot read {str(path)!r}: {error.strerror}") from None


def is_valid(path: Path, encoding: str) -> bool:
    with suppress(OSError, ValueError):
        return path.is_file() and _first_error(path, encoding) is None
    return False


def _first_error(path: Path, encoding: str) -> tuple[int, bytes] | None:
    """Return the number of the first undecodable line, and a sample that starts with that line."""
    decoder, line = codecs.getincrementaldecoder(encoding)(), 1
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES) + file.readline(_CHUNK_BYTES):
            try:
                line += decoder.decode(chunk, final=not file.peek(1)).count("\n")
            except UnicodeError as error:
                valid = chunk[: getattr(error, "start", 0)]
                return line + valid.count(b"\n"), chunk[valid.rfind(b"\n") + 1 :]
    return None


def _evident_encoding(start: bytes, given: str | None) -> str | None:
    """Return the encoding that the first bytes reveal, or else the given one."""
    for bom, name in _BOMS:
        if start.startswith(bom):
            return name
    zeros = start[0::2].count(0), start[1::2].count(0)
    # In UTF-16, ASCII characters have a zero byte.
    if given in (None, "utf-16") and max(zeros) > len(start) // 20:
        return "utf-16-be" if zeros[0] > zeros[1] else "utf-16-le"
    return given


def legacy_encoding(
    sample: bytes, given: str | None, *, start: bytes = b"", guess: bool = True
) -> tuple[str, str]:
    """Return the encoding of a sample, and a note if it was guessed. Raises AnswerNeeded."""
    if given:
        if not _decoded(sample, encoding := _codec_name(given)):
            raise _which_encoding(f"the file is not in the encoding {encoding!r}", sample)
        return encoding, ""
    if not guess or not (encoding := _guess(sample, start + sample)):
        cause = "the file is not valid UTF-8, and its encoding cannot be detected"
        raise _which_encoding(cause, sample)
    word = _example(_decoded(sample, encoding))
    name = "Windows-1252" if encoding == "cp1252" else encoding
    return encoding, f"read as {name}; check that this word was decoded correctly: {word}"


def _guess(sample: bytes, context: bytes) -> str:
    """Return the likely encoding of a sample, or "". `context` is more of the same file."""
    scores = _scores(sample)
    best, second, *_ = *scores.values(), 0, 0
    has_utf8 = any(_decoded(line, "utf-8") for line in context.splitlines() if not line.isascii())
    # A word or two give scores near zero, whose order means little.
    if best > 0.1 + second and not has_utf8:
        return next(iter(scores))
    # These two encodings are recognized without chardet, and in a single word.
    if _KANA.search(_decoded(sample, "cp932")):
        return "cp932"
    words = _WORD.findall(text := _decoded(sample, "cp1252"))
    is_odd = any(map(_NOT_WESTERN.search, words)) or _EASTERN.search(text) or _UTF8.search(context)
    rival = max(scores.get(at, 0) for at in ("cp1250", "cp1254", "cp1257"))
    is_beaten = rival > 0.03 + 2 * scores.get("cp1252", 0)
    return "cp1252" if _WESTERN.search(text) and not is_odd and not is_beaten else ""


def misreadings(name: str) -> list[str]:
    """Return what a name becomes if its code page is mistaken for Windows-1252."""
    encoded = [] if name.isascii() else [name.encode(each, "replace") for each in _CANDIDATES]
    return [data.decode("cp1252", "replace") for data in encoded if not data.isascii()]


def _example(text: str) -> str:
    """Return the longest of the first words that are not ASCII."""
    word: str = max(_WORD.findall(text[:2_000]) or _WORD.findall(text)[:1] or [""], key=len)
    return "".join(filter(str.isprintable, word[:40]))


def _decoded(sample: bytes, encoding: str) -> str:
    """Decode a sample, or return "" if it is invalid."""
    try:
        # A sample of full length may end within a character.
        return codecs.getincrementaldecoder(encoding)().decode(sample, len(sample) < _CHUNK_BYTES)
    except UnicodeError:
        return ""


def _scores(sample: bytes) -> dict[str, float]:
    """Return one encoding for each reading of a sample, ordered by chardet's confidence or 0."""
    cells = b" ".join([at for at in re.split(rb'[\n\t;,"]', sample) if not at.isascii()])
    found: dict[str, float] = {}
    with suppress(ImportError, TypeError):  # Older versions lack these options.
        from chardet import detect_all

        options: Any = {"compat_names": False, "include_encodings": _CANDIDATES}
        for each in detect_all(cells, True, **options) if cells else ():
            name = str(each["encoding"]).replace("-", "_")
            found[_CHARDET_NAMES.get(name, name)] = each["confidence"]
    texts = {name: text for name in _CANDIDATES if (text := _decoded(sample, name))}
    commonest = {text: name for name, text in reversed(texts.items())}
    scores: dict[str, float] = {}
    for name in sorted(texts, key=lambda at: -found.get(at, 0)):
        scores.setdefault(commonest[texts[name]], found.get(name, 0))
    return scores


def _which_encoding(cause: str, sample: bytes) -> AnswerNeeded:
    """Ask for the encoding, showing a word of the sample in each encoding that can decode it."""
    scores = _scores(sample)
    readings = [(name, text) for name in ("utf-8", *scores) if (text := _decoded(sample, name))]
    if not any(scores.values()):
        readings.sort(key=lambda each: bool(_NOT_WESTERN.search(each[1])))
    answers = [
        answer(f"read it as {_CANDIDATES.get(name, 'Unicode')} ({_example(text)})", encoding=name)
        for name, text in readings
    ]
    text = f'{cause}. Save it as "CSV UTF-8", or choose the encoding that shows its text correctly'
    return asking(Question("encoding", "", text, tuple(answers)))
