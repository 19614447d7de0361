"""Temporary files for imports and downloads."""

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import IO
from weakref import finalize

from attrs import evolve
from starlette.responses import Response, StreamingResponse

from distinv._util.messages import set_text, text_of, with_paths
from distinv._util.platforms import positional_io
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.plain_texts import keeping_messages

_PART_BYTES = 64 << 10


class StoredFile:
    """A file without a name on disk, which is freed when nothing refers to it any more."""

    def __init__(self, file: IO[bytes] | None = None) -> None:
        self.file = file or TemporaryFile()  # noqa: SIM115
        finalize(self, self.file.close)
        self.finish()

    def finish(self) -> None:
        """End the writing. Raises OSError."""
        self.file.flush()
        self.size = self.file.seek(0, os.SEEK_END)

    def download(self, name: str, media: str) -> Response:
        """Return a response that sends the file. `name` must be safe to put in a header."""

        async def parts() -> AsyncIterator[bytes]:
            for offset in range(0, self.size, _PART_BYTES):
                yield positional_io.pread(self.file.fileno(), _PART_BYTES, offset)

        headers = {
            "Cache-Control": "no-store",
            "Content-Disposition": f'attachment; filename="{name}"',
            "Content-Length": str(self.size),
            "X-Content-Type-Options": "nosniff",
        }
        return StreamingResponse(parts(), headers=headers, media_type=media)


@contextmanager
def temporary_path(name: str, known_as: str = "") -> Iterator[Path]:
    """Yield a path in a temporary directory. Errors call the file `known_as`, or else `name`.

    Within the block, an import returns and raises messages that still have their values.
    """
    # On Windows, a virus scanner can prevent the cleanup. That must not fail a booked import.
    directory = TemporaryDirectory(prefix="distinv-", ignore_cleanup_errors=True)
    with directory as folder, keeping_messages():
        path = Path(folder, name)

        def shown_as(mentioned: str) -> str:
            # Visitors must not see the server's folders, such as that of the saved layouts.
            if known_as and mentioned == str(path):
                return known_as
            return Path(mentioned).name

        try:
            yield path
        except InvalidRequest as error:
            set_text(error, with_paths(text_of(error), shown_as))
            if isinstance(error, AnswerNeeded):
                error.questions = tuple(
                    evolve(question, text=with_paths(question.text, shown_as))
                    for question in error.questions
                )
            raise
