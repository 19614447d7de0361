"""Reading of a form that contains one file, without holding the file in memory."""

from functools import partial
from typing import IO

import anyio.to_thread
from python_multipart.exceptions import FormParserError
from python_multipart.multipart import MultipartParser, parse_options_header

from distinv.web.bodies import Upload
from distinv.web.page.frame.visit import Visit
from distinv.web.problems import RequestError

_FIELDS_MAX = 11
_TEXT_BYTES_MAX = 4096
"""Maximum size of a part's header, and of a field other than the file."""


async def read_form(visit: Visit, file: IO[bytes]) -> str:
    """Set `visit.form`, write the form's file to `file`, and return that file's name.

    The name is empty if no file was chosen. Raises RequestError, ClientDisconnect or OSError.
    """
    media_type, options = parse_options_header(visit.headers.get("content-type"))
    if media_type != b"multipart/form-data" or not options.get(b"boundary"):
        raise _invalid()
    try:
        parser = FormParser(options[b"boundary"], file)
    except FormParserError:
        raise _invalid() from None
    body = Upload(visit.request.receive, visit.headers)
    await body.copy_to(lambda data: anyio.to_thread.run_sync(parser.feed, data))
    if not parser.is_complete:
        raise _invalid()
    visit.form = {name: text.decode(errors="replace") for name, text in parser.fields.items()}
    return parser.file_name or ""


class FormParser:
    """Collects the parts that python-multipart finds: a few short fields, and one file."""

    def __init__(self, boundary: bytes, file: IO[bytes]) -> None:
        self.fields: dict[str, bytearray] = {}
        self.file_name: str | None = None
        self.is_complete = False
        self._file = file
        self._header_name = bytearray()
        self._header_value = bytearray()
        self._disposition = b""
        self._field: bytearray | None = None
        """The value of the current field, or None while the file is being read."""
        self._parser = MultipartParser(
            boundary,
            {
                "on_header_field": partial(_append, self._header_name),
                "on_header_value": partial(_append, self._header_value),
                "on_header_end": self._end_header,
                "on_headers_finished": self._start_part,
                "on_part_data": self._store,
                "on_end": self._end,
            },
        )

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body. Raises RequestError, or OSError from the file."""
        try:
            self._parser.write(data)
        except FormParserError:
            raise _invalid() from None

    def _end_header(self) -> None:
        if self._header_name.lower() == b"content-disposition":
            self._disposition = bytes(self._header_value)
        self._header_name.clear()
        self._header_value.clear()

    def _start_part(self) -> None:
        _, options = parse_options_header(self._disposition)
        self._disposition = b""
        name = options.get(b"name", b"").decode(errors="replace")
        if not name or name in self.fields or len(self.fields) == _FIELDS_MAX:
            raise _invalid()
        if b"filename" not in options:
            self._field = self.fields[name] = bytearray()
        elif self.file_name is None:
            self._field = None
            self.file_name = options[b"filename"].decode(errors="replace").replace("%22", '"')
        else:
            raise _invalid()

    def _store(self, data: bytes, start: int, end: int) -> None:
        if self._field is None:
            self._file.write(data[start:end])
        else:
            _append(self._field, data, start, end)

    def _end(self) -> None:
        self.is_complete = True


def _append(text: bytearray, data: bytes, start: int, end: int) -> None:
    text += data[start:end]
    if len(text) > _TEXT_BYTES_MAX:
        raise _invalid()


def _invalid() -> RequestError:
    return RequestError(400, "invalid_request", "Invalid form data. Reload the page.")
