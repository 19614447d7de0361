"""Turn the bytes of a file into text.

chardet detects the encoding of a file that is not UTF-8. It often misjudges a few rows, so any
result but Unicode or Windows-1252 is a question.
"""

import codecs
import hashlib
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BytesIO, TextIOWrapper
from itertools import islice
from pathlib import Path
from typing import BinaryIO, TextIO

from attrs import frozen

from distinv._util.messages import Message, text_of
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.formats.binary import reject_binary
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
_WORDS_COMPARED = 50
_NOT_FOR_FILES = ("idna", "punycode", "raw-unicode-escape", "undefined", "unicode-escape", "utf-7")
"""Python codecs that are rejected because they take quadratic time or produce lone surrogates."""
_WESTERN = "cp1252"
_UNICODE = ("utf-8", "utf-16-le", "utf-16-be")
_CODE_PAGES = {
    "cp1252": Message("Western European"),
    "cp1250": Message("Central European"),
    "cp1251": Message("Cyrillic"),
    "cp932": Message("Japanese"),
    "gb18030": Message("Simplified Chinese"),
    "cp950": Message("Traditional Chinese"),
    "cp949": Message("Korean"),
    "cp1254": Message("Turkish"),
    "cp1253": Message("Greek"),
    "cp1257": Message("Baltic"),
    "cp1255": Message("Hebrew"),
    "cp1256": Message("Arabic"),
    "cp874": Message("Thai"),
    "cp850": Message("Western European DOS"),
    "mac_roman": Message("Western European Mac"),
}
_OFFERED = {"utf-8": "Unicode", **_CODE_PAGES}
"""The encodings that a question offers. The option `encoding` also accepts others."""
_WORD = re.compile(r"[^\s;,|\"]+")


@frozen
class Content:
    """Result of scanning all the bytes of a file."""

    encoding: str | None
    """Name of the text encoding, or None for a spreadsheet."""
    digest: str
    """SHA-256 digest, in hexadecimal. It covers both the file's bytes and the import's purpose."""
    start: str = ""
    """The first characters of the file."""
    note: str | None = None
    """Message that names the encoding, unless it is Unicode."""

    @property
    def is_workbook(self) -> bool:
        return self.encoding is None


def inspect_file(
    path: Path, purpose: str, encoding: str | None, *, guess: bool = True, usual: str = _WESTERN
) -> Content:
    """Compute the digest of a file and detect its encoding.

    Raises InvalidRequest if the file is unreadable, and AnswerNeeded if it seems to be neither in
    Unicode nor in the `usual` encoding. Without `guess`, only Unicode is accepted.
    """
    given = None if encoding is None else _codec_name(encoding)
    try:
        start, digest = _start_and_digest(path, purpose)
        if start.startswith(_SPREADSHEETS):
            return Content(encoding=None, digest=digest)
        encoding = _marked_encoding(start) or given
        # UTF-16 without a byte-order mark can be valid UTF-8, but its headings have zero bytes.
        has_zero_bytes = b"\0" in start.lstrip().partition(b"\n")[0]
        if encoding is None and not has_zero_bytes and is_valid(path, "utf-8"):
            encoding = "utf-8"
        sample = b""
        if has_zero_bytes and encoding in (None, "utf-16"):
            sample = start
            encoding = _marked_encoding(start)
        elif not _is_unicode(encoding):
            sample = _sample(path)
    except OSError as error:
        raise _cannot_read(path, error.strerror) from None
    except ValueError as error:  # The name may contain a NUL or a lone surrogate.
        raise _cannot_read(path, text_of(error)) from None
    start = start[:_START_BYTES]
    detected = encoding or _detect(sample)
    reject_binary(path, start, detected if encoding or _is_unicode(detected) else "utf-8")
    if encoding is None and not has_zero_bytes and _is_mostly_utf8(sample):
        cause = Message(
            "the file is in UTF-8, but line {line} is damaged; type that line again",
            line=_undecodable_line(path, "utf-8"),
        )
        raise _which_encoding(cause, sample, _WESTERN)
    encoding = encoding or _accepted(detected, sample, usual if guess else "")
    return Content(encoding, digest, start.decode(encoding, "replace"), _note(sample, encoding))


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
            cause = Message(
                "the file is not in the encoding {encoding!r}: line {line} cannot be decoded",
                encoding=encoding,
                line=_undecodable_line(path, encoding) or 1,
            )
            sample = _sample(path)
            raise _which_encoding(cause, sample, _detect(sample)) from None
    except OSError as error:
        raise _cannot_read(path, error.strerror) from None


def is_valid(path: Path, encoding: str) -> bool:
    """Return whether a whole file can be decoded. A pipe is not tried, as that would drain it."""
    with suppress(OSError, ValueError):
        return path.is_file() and _undecodable_line(path, encoding) is None
    return False


def _chunks(file: BinaryIO) -> Iterator[bytes]:
    """Yield a file in pieces, which end with a line so that they hold whole characters."""
    while chunk := file.read(_CHUNK_BYTES):
        yield chunk + file.readline(_CHUNK_BYTES)


def _undecodable_line(path: Path, encoding: str) -> int | None:
    """Return the number of the first line that cannot be decoded, if there is one."""
    decoder = codecs.getincrementaldecoder(encoding)()
    line = 1
    with path.open("rb") as file:
        for chunk in _chunks(file):
            try:
                line += decoder.decode(chunk, final=not file.peek(1)).count("\n")
            except UnicodeError as error:
                return line + chunk[: getattr(error, "start", 0)].count(b"\n")
    return None


def _sample(path: Path) -> bytes:
    """Return the first lines that are not ASCII, since no others tell code pages apart."""
    sample = b""
    with path.open("rb") as file:
        for chunk in _chunks(file):
            lines = chunk.splitlines(keepends=True)
            sample += b"".join([line for line in lines if not line.isascii()])
            if len(sample) >= _CHUNK_BYTES:
                break
    return sample


def _marked_encoding(start: bytes) -> str | None:
    """Return the encoding that a byte-order mark states.

    The mark overrides a given encoding, because the file may have been saved again since.
    """
    return next((name for bom, name in _BOMS if start.startswith(bom)), None)


def _is_unicode(encoding: str | None) -> bool:
    return encoding is not None and encoding.startswith("utf")


def _is_mostly_utf8(sample: bytes) -> bool:
    """Return whether the stray bytes are no more than the valid characters outside ASCII."""
    text = sample.decode(errors="replace")
    stray = text.count("\N{REPLACEMENT CHARACTER}")
    outside_ascii = len(text) - len(text.encode("ascii", errors="ignore"))
    return 2 * stray <= outside_ascii


def _detect(sample: bytes) -> str:
    """Return chardet's result, or "" if it has none."""
    import chardet  # Loading it is slow, and most files are UTF-8.

    result = chardet.detect(
        sample,
        max_bytes=_CHUNK_BYTES,
        include_encodings=(*_UNICODE, *_CODE_PAGES),
        compat_names=False,
    )
    return result["encoding"] or ""


def _accepted(detected: str, sample: bytes, usual: str) -> str:
    """Return the encoding for a result of chardet. Raises AnswerNeeded if a person must choose."""
    if _is_unicode(detected):
        return detected
    # Code pages overlap. For `Käse`, chardet may name any of those that give the same text.
    text = _decoded(sample, detected)
    if text and text == _decoded(sample, usual):
        return usual
    cause = Message("the file is not valid UTF-8, and its encoding is uncertain")
    raise _which_encoding(cause, sample, detected)


def legacy_encoding(sample: bytes, given: str | None, *, guess: bool) -> tuple[str, str | None]:
    """Return the encoding of the text in an old workbook, and the note that names it.

    Raises AnswerNeeded if the `given` encoding does not fit, or if a person must choose one.
    """
    if given:
        encoding = _codec_name(given)
    else:
        encoding = _accepted(_detect(sample), sample, _WESTERN if guess else "")
    try:
        sample.decode(encoding)
    except UnicodeError:
        cause = Message("the file is not in the encoding {encoding!r}", encoding=encoding)
        raise _which_encoding(cause, sample, _detect(sample)) from None
    return encoding, _note(sample, encoding)


def misreadings(name: str) -> list[str]:
    """Return what a name becomes if its encoding is mistaken for Windows-1252.

    An import can thus recognize a garbled SKU or location, instead of creating it as a new one.
    """
    if name.isascii():
        return []
    encoded = [name.encode(encoding, "replace") for encoding in _OFFERED]
    return [data.decode(_WESTERN, "replace") for data in encoded if not data.isascii()]


def _note(sample: bytes, encoding: str) -> str | None:
    """Return the note for the preview, or None for a file in Unicode or plain ASCII."""
    if _is_unicode(encoding) or not sample:
        return None
    return Message(
        "read as {encoding}; check that this word was decoded correctly: {word}",
        encoding="Windows-1252" if encoding == _WESTERN else encoding,
        word=_example(sample.decode(encoding, "replace")),
    )


def _example(text: str) -> str:
    """Return a long word that is not ASCII, by which a person can judge the encoding."""
    words = (found[0] for found in _WORD.finditer(text) if not found[0].isascii())
    longest = max(islice(words, _WORDS_COMPARED), key=len, default="")
    return "".join(filter(str.isprintable, longest[:40]))


def _decoded(sample: bytes, encoding: str) -> str:
    """Decode a sample, or return "" if it is invalid or there is no such encoding."""
    try:
        return sample.decode(encoding)
    except UnicodeError, LookupError:
        return ""


def _which_encoding(cause: str, sample: bytes, detected: str) -> AnswerNeeded:
    """Ask for the encoding, showing a word of the sample in each encoding that can decode it."""
    encoding_by_text: dict[str, str] = {}
    for encoding in _OFFERED:
        if text := _decoded(sample, encoding):
            encoding_by_text.setdefault(text, encoding)
    likeliest = _decoded(sample, detected)
    answers = []
    for text in sorted(encoding_by_text, key=lambda text: text != likeliest):
        encoding = encoding_by_text[text]
        label = Message("read it as {name} ({word})", name=_OFFERED[encoding], word=_example(text))
        answers.append(answer(label, encoding=encoding))
    question = Message(
        '{cause}. Save it as "CSV UTF-8", or choose the encoding that shows its text correctly',
        cause=cause,
    )
    return asking(Question("encoding", "", question, tuple(answers)))
