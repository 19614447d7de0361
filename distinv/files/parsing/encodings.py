"""Detect the encoding of a file from its byte-order mark or its content."""

from __future__ import annotations

import codecs
import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BytesIO, TextIOWrapper
from pathlib import Path
from typing import Any, NamedTuple, TextIO

from attrs import frozen

from distinv._util.messages import Message, text_of
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.parsing.binary import reject_binary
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
_START_BYTES = 4_096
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
    "cp1252": Message("Western European"),
    "cp1250": Message("Central European"),
    "cp1251": Message("Cyrillic"),
    "cp932": Message("Japanese"),
    "gb18030": Message("Simplified Chinese"),
    "cp950": Message("Traditional Chinese"),
    "cp949": Message("Korean"),
    "cp850": Message("Western European DOS"),
    "mac_roman": Message("Western European Mac"),
    "cp1254": Message("Turkish"),
    "cp1253": Message("Greek"),
    "cp1257": Message("Baltic"),
    "cp1255": Message("Hebrew"),
    "cp1256": Message("Arabic"),
    "cp874": Message("Thai"),
    "cp852": Message("Central European DOS"),
    "cp866": Message("Cyrillic DOS"),
    "euc_jp": Message("Japanese Unix"),
    "iso8859_2": Message("Central European Unix"),
    "koi8_r": Message("Cyrillic Unix"),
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
"""Matches accented letters and punctuation in UTF-8."""


class _Undecodable(NamedTuple):
    """The first line of a file that is not valid in some encoding."""

    line: int
    sample: bytes
    """A part of the file that starts with this line."""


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
    given = None if encoding is None else _codec_name(encoding)
    try:
        start, digest = _start_and_digest(path, purpose)
        if start.startswith(_SPREADSHEETS):
            return Content("", digest)
        encoding = _evident_encoding(start[:_START_BYTES], given)
        if encoding in _SUPERSETS and _first_error(path, encoding):
            encoding = _SUPERSETS[encoding]
        not_utf8 = None if encoding else _first_error(path, "utf-8")
    except OSError as error:
        raise _cannot_read(path, error.strerror) from None
    except ValueError as error:  # The name may contain a NUL or a lone surrogate.
        raise _cannot_read(path, text_of(error)) from None
    reject_binary(path, start[:_START_BYTES], encoding or "utf-8")
    note = ""
    if not_utf8:
        encoding, note = legacy_encoding(not_utf8.sample, None, start=start, guess=guess)
    encoding = encoding or "utf-8"
    return Content(encoding, digest, start[:_START_BYTES].decode(encoding, "replace"), note)


def _start_and_digest(path: Path, purpose: str) -> tuple[bytes, str]:
    """Return the first bytes of a file and `Content.digest`. Raises InvalidRequest for a pipe.

    The digest identifies the import, so that the same file is not booked twice for one purpose.
    """
    with path.open("rb") as file:
        if not file.seekable():
            raise InvalidRequest(
                Message(
                    "{path!r} can be read only once, but an import must read it several "
                    "times; save it to a regular file first",
                    path=str(path),
                )
            )
        start = file.read(_CHUNK_BYTES)
        digest = hashlib.file_digest(file, lambda: hashlib.sha256(start))
    digest.update(purpose.encode())
    return start, digest.hexdigest()


def _cannot_read(path: Path, cause: str | None) -> InvalidRequest:
    return InvalidRequest(Message("cannot read {path!r}: {cause}", path=str(path), cause=cause))


def _codec_name(encoding: str) -> str:
    """Return Python's name for an encoding that the user gave. Raises InvalidRequest."""
    with suppress(LookupError, ValueError, TypeError):
        # Python knows some code pages only as `cp…`: Windows-31J is cp932, Windows-874 is cp874.
        name = re.sub(r"(?i)31j$", "932", encoding)
        name = re.sub(r"(?i)^windows-?", "cp", name)
        codec = codecs.lookup(name).name
        if codec not in _NOT_FOR_FILES:
            TextIOWrapper(BytesIO(), codec).close()  # This rejects codecs such as base64.
            return codec
    raise InvalidRequest(
        Message(
            "unsupported encoding {encoding!r:.60}; use an encoding such as utf-8, cp1252 or "
            "utf-16",
            encoding=encoding,
        )
    )


@contextmanager
def open_text(path: Path, encoding: str, newline: str | None = None) -> Iterator[TextIO]:
    """Open a text file for reading, converting I/O and decoding errors to InvalidRequest."""
    try:
        try:
            with path.open(encoding=encoding, newline=newline) as file:
                yield file
        except UnicodeError:
            found = _first_error(path, encoding) or _Undecodable(1, b"")
            cause = Message(
                "the file is not in the encoding {encoding!r}: line {line} cannot be decoded",
                encoding=encoding,
                line=found.line,
            )
            raise _which_encoding(cause, found.sample) from None
    except OSError as error:
        raise _cannot_read(path, error.strerror) from None


def is_valid(path: Path, encoding: str) -> bool:
    """Return whether a whole file can be decoded. A pipe is not tried, as that would drain it."""
    with suppress(OSError, ValueError):
        return path.is_file() and _first_error(path, encoding) is None
    return False


def _first_error(path: Path, encoding: str) -> _Undecodable | None:
    """Find the first line that cannot be decoded, without loading the whole file."""
    decoder = codecs.getincrementaldecoder(encoding)()
    line = 1
    with path.open("rb") as file:
        # Each chunk is extended to the end of its line, so that a sample has whole characters.
        while chunk := file.read(_CHUNK_BYTES) + file.readline(_CHUNK_BYTES):
            try:
                text = decoder.decode(chunk, final=not file.peek(1))
            except UnicodeError as error:
                valid = chunk[: getattr(error, "start", 0)]
                line_start = valid.rfind(b"\n") + 1
                return _Undecodable(line + valid.count(b"\n"), chunk[line_start:])
            line += text.count("\n")
    return None


def _evident_encoding(start: bytes, given: str | None) -> str | None:
    """Return the encoding that the first bytes reveal, or else the given one.

    The bytes win, because a file may have been saved as Unicode since its encoding was chosen.
    """
    for bom, name in _BOMS:
        if start.startswith(bom):
            return name
    # In UTF-16, ASCII characters have a zero byte, whose position shows the byte order.
    even_zeros = start[0::2].count(0)
    odd_zeros = start[1::2].count(0)
    if given in (None, "utf-16") and max(even_zeros, odd_zeros) > len(start) // 20:
        return "utf-16-be" if even_zeros > odd_zeros else "utf-16-le"
    return given


def legacy_encoding(
    sample: bytes, given: str | None, *, start: bytes = b"", guess: bool = True
) -> tuple[str, str]:
    """Return the encoding of a sample that is not UTF-8, and a note if it was guessed.

    `start` is the beginning of the same file. Raises AnswerNeeded if the `given` encoding does not
    fit, or if no guess is safe or allowed.
    """
    if given:
        encoding = _codec_name(given)
        if encoding in _SUPERSETS and not _decoded(sample, encoding):
            encoding = _SUPERSETS[encoding]
        if not _decoded(sample, encoding):
            cause = Message("the file is not in the encoding {encoding!r}", encoding=encoding)
            raise _which_encoding(cause, sample)
        return encoding, ""
    encoding = _guess(sample, start + sample) if guess else ""
    if not encoding:
        cause = Message("the file is not valid UTF-8, and its encoding cannot be detected")
        raise _which_encoding(cause, sample)
    note = Message(
        "read as {encoding}; check that this word was decoded correctly: {word}",
        encoding="Windows-1252" if encoding == "cp1252" else encoding,
        word=_example(_decoded(sample, encoding)),
    )
    return encoding, note


def _guess(sample: bytes, context: bytes) -> str:
    """Return the likely encoding of a sample, or "". `context` is more of the same file.

    A wrong guess would garble SKUs, so weak evidence gives "", and the user is asked.
    """
    scores = _scores(sample)
    best, second = [*scores.values(), 0, 0][:2]
    # A word or two give scores near zero, whose order means little.
    has_clear_winner = best > second + 0.1
    # No code page is right for a file of which some lines are in UTF-8.
    is_mixed = any(_decoded(line, "utf-8") for line in context.splitlines() if not line.isascii())
    if has_clear_winner and not is_mixed:
        return next(iter(scores))
    # These two encodings are recognized without chardet, and in a single word.
    if _KANA.search(_decoded(sample, "cp932")):
        return "cp932"
    if _is_western(sample, scores) and not _UTF8.search(context):
        return "cp1252"
    return ""


def _is_western(sample: bytes, scores: dict[str, float]) -> bool:
    """Return whether a sample makes sense in Windows-1252, which decodes almost any bytes."""
    text = _decoded(sample, "cp1252")
    if any(map(_NOT_WESTERN.search, _WORD.findall(text))) or _EASTERN.search(text):
        return False
    # The other Latin code pages give plausible letters too, so chardet has a veto.
    best_rival = max(scores.get(encoding, 0) for encoding in ("cp1250", "cp1254", "cp1257"))
    if best_rival > 0.03 + 2 * scores.get("cp1252", 0):
        return False
    return bool(_WESTERN.search(text))


def misreadings(name: str) -> list[str]:
    """Return what a name becomes if its code page is mistaken for Windows-1252.

    An import can thus recognize a garbled SKU or location, instead of creating it as a new one.
    """
    if name.isascii():
        return []
    encoded = [name.encode(encoding, "replace") for encoding in _CANDIDATES]
    return [data.decode("cp1252", "replace") for data in encoded if not data.isascii()]


def _example(text: str) -> str:
    """Return a long word that is not ASCII, by which a person can judge the encoding."""
    words: list[str] = _WORD.findall(text[:2_000]) or _WORD.findall(text)[:1]
    longest = max(words, key=len, default="")
    return "".join(filter(str.isprintable, longest[:40]))


def _decoded(sample: bytes, encoding: str) -> str:
    """Decode a sample, or return "" if it is invalid."""
    try:
        # A sample of full length may end within a character.
        return codecs.getincrementaldecoder(encoding)().decode(sample, len(sample) < _CHUNK_BYTES)
    except UnicodeError:
        return ""


def _scores(sample: bytes) -> dict[str, float]:
    """Return the encodings that can decode a sample, with chardet's confidence, best first.

    Encodings that give the same text are no rivals. They appear once, under the most common name
    and with the best confidence.
    """
    confidences = _confidences(sample)
    texts: dict[str, str] = {}
    name_by_text: dict[str, str] = {}
    for encoding in _CANDIDATES:
        if text := _decoded(sample, encoding):
            texts[encoding] = text
            name_by_text.setdefault(text, encoding)
    scores: dict[str, float] = {}
    for encoding in sorted(texts, key=lambda encoding: -confidences.get(encoding, 0)):
        name = name_by_text[texts[encoding]]
        scores.setdefault(name, confidences.get(encoding, 0))
    return scores


def _confidences(sample: bytes) -> dict[str, float]:
    """Return chardet's confidence in each encoding, or nothing if chardet is not installed."""
    # Numbers and ASCII codes would dilute the evidence.
    cells = [cell for cell in re.split(rb'[\n\t;,"]', sample) if not cell.isascii()]
    if not cells:
        return {}
    confidences: dict[str, float] = {}
    with suppress(ImportError, TypeError):  # Older versions lack these options.
        from chardet import detect_all

        options: Any = {"compat_names": False, "include_encodings": _CANDIDATES}
        for result in detect_all(b" ".join(cells), ignore_threshold=True, **options):
            name = str(result["encoding"]).replace("-", "_")
            confidences[_CHARDET_NAMES.get(name, name)] = result["confidence"]
    return confidences


def _which_encoding(cause: str, sample: bytes) -> AnswerNeeded:
    """Ask for the encoding, showing a word of the sample in each encoding that can decode it."""
    scores = _scores(sample)
    texts = {encoding: _decoded(sample, encoding) for encoding in ("utf-8", *scores)}
    offered = [encoding for encoding, text in texts.items() if text]
    if not any(scores.values()):  # Without a ranking, at least put garbled readings last.
        offered.sort(key=lambda encoding: bool(_NOT_WESTERN.search(texts[encoding])))
    answers = []
    for encoding in offered:
        name = _CANDIDATES.get(encoding, "Unicode")
        label = Message("read it as {name} ({word})", name=name, word=_example(texts[encoding]))
        answers.append(answer(label, encoding=encoding))
    text = Message(
        '{cause}. Save it as "CSV UTF-8", or choose the encoding that shows its text correctly',
        cause=cause,
    )
    return asking(Question("encoding", "", text, tuple(answers)))
