"""Read the sheets of a workbook as rows, using `workbook_loader` in a child process."""

import os
import pickle
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from importlib.util import find_spec
from io import BytesIO
from pathlib import Path
from typing import IO

from distinv._util.concurrency.children import subprocess_module
from distinv._util.messages import Message
from distinv.errors import AnswerNeeded, ConfigError, InvalidRequest, StorageError
from distinv.files.formats import workbook_loader as loader
from distinv.files.formats.cells import CellRow, Rows
from distinv.files.formats.encodings import legacy_encoding
from distinv.files.questions import answer, asking
from distinv.model import Question

_NO_CODE_PAGE = re.compile(rb"(?s)\xd0\xcf.*?\x09\x08\x08\0\0\x05\x05\0(?!.{0,400}\x42\0\x02\0)")
"""Matches an Excel 95 workbook that does not state its encoding. Calamine assumes Windows-1252."""
_CP1252_TO_LATIN_1 = {
    ord(bytes([byte]).decode("cp1252", "ignore") or chr(byte)): byte for byte in range(128, 160)
}
"""Maps characters back to their bytes. Python's own codec rejects five that calamine produces."""


def sheets(path: Path, wanted: str | None, *, encoding: str | None, guess: bool) -> dict[str, Rows]:
    """Return the visible sheets by name, or only the `wanted` sheet.

    Raises InvalidRequest for an unreadable workbook, ConfigError if the `excel` extra is missing,
    and StorageError for an I/O error.
    """
    if find_spec("python_calamine") is None:
        raise ConfigError(
            Message(
                "{path!r} is a spreadsheet; install support for it with pip install "
                "'distinv[excel]', or save it as CSV UTF-8",
                path=str(path),
            )
        )
    try:
        loaded = _chunks_by_sheet(path, wanted)
        with path.open("rb") as file:
            lacks_code_page = _NO_CODE_PAGE.match(file.read(1 << 20))
    except OSError as error:
        text = Message("cannot load {path!r}: {cause}", path=str(path), cause=str(error))
        raise StorageError(text) from None
    if lacks_code_page:
        return {name: _recoded(chunks, encoding, guess=guess) for name, chunks in loaded.items()}
    return {name: Rows(partial(_rows, chunks)) for name, chunks in loaded.items()}


def sheet_names(path: Path) -> list[str]:
    """List the sheets without loading any: no sheet has an empty name, so all are offered."""
    try:
        return list(sheets(path, "", encoding=None, guess=True))
    except AnswerNeeded as error:
        return [choice.options["sheet"] for choice in error.questions[0].answers]


def _chunks_by_sheet(path: Path, wanted: str | None) -> dict[str, list[bytes]]:
    """Collect the loader's rows, which stay pickled to save memory, or raise its error."""
    chunks: dict[str, list[bytes]] = {}
    sheet = ""
    with path.open("rb") as file:
        for kind, value in _load(file, wanted):
            if kind == "sheet":
                sheet = value
                chunks[sheet] = []
            elif kind == "rows":
                chunks[sheet].append(value)
            elif kind == "choose":
                cause, names = value
                raise _which_sheet(cause, names)
            elif kind == "error":
                raise _unreadable(path, sheet, value)
    return chunks


def _which_sheet(cause: str, names: Sequence[str]) -> AnswerNeeded:
    """Ask which of these sheets to read."""
    answers = [
        answer(Message("read sheet {choice!r:.60}", choice=name), sheet=name) for name in names
    ]
    return asking(Question("sheet", "", cause, tuple(answers)))


def _unreadable(path: Path, sheet: str, cause: str) -> InvalidRequest:
    """Return the error for a failed load. `sheet` is "" if the loader reached no sheet."""
    if sheet:
        text = Message(
            "cannot read sheet {sheet!r:.60} of {path!r}: {cause}.",
            sheet=sheet,
            path=str(path),
            cause=cause,
        )
    else:
        text = Message(
            "cannot read the spreadsheet {path!r}: {cause}.", path=str(path), cause=cause
        )
    return InvalidRequest(text)


def _recoded(chunks: Sequence[bytes], encoding: str | None, *, guess: bool) -> Rows:
    """Undo calamine's decoding of an Excel 95 sheet, and decode it by its real code page."""
    rows: list[loader.SheetRow] = [row for chunk in chunks for row in pickle.loads(chunk)]
    original_bytes: dict[str, bytes] = {}
    for _line, cells, *_flags in rows:
        for cell in cells:
            if type(cell) is str and not cell.isascii():
                latin_1 = cell.translate(_CP1252_TO_LATIN_1)
                original_bytes[cell] = latin_1.encode("latin-1", "replace")
    if not original_bytes:
        return Rows(partial(_rows, chunks))
    sample = b"\n".join(original_bytes.values()) + b"\n"
    encoding, note = legacy_encoding(sample, encoding, guess=guess)
    corrected = {text: data.decode(encoding) for text, data in original_bytes.items()}
    for _line, cells, *_flags in rows:
        cells[:] = [corrected.get(cell, cell) for cell in cells]
    return Rows(partial(_rows, [pickle.dumps(rows)], note=note))


def _rows(
    chunks: Sequence[bytes], width: int | None, *, note: str | None = None
) -> Iterator[CellRow]:
    for chunk in chunks:
        for line, cells, is_export, is_marked, is_hidden in pickle.loads(chunk):
            yield CellRow(
                line, cells, quoted=is_export, marked=is_marked, note=note, hidden=is_hidden
            )


def _interpreter() -> str | None:
    """Return the path of a Python interpreter, or None if none is found.

    Under uWSGI or in a frozen application, `sys.executable` is not an interpreter.
    """
    if getattr(sys, "frozen", False) or "__compiled__" in globals():  # Nuitka sets only this.
        return None
    if Path(sys.executable or "").name.lower().startswith(("python", "pypy")):
        return sys.executable
    installed = Path(sys.exec_prefix, "bin", "python{}.{}".format(*sys.version_info))
    return str(installed) if installed.is_file() else None


def _load(file: IO[bytes], wanted: str | None) -> Iterator[loader.Record]:
    """Yield the loader's records. Raises OSError.

    The loader runs in a child process if possible, because a workbook can crash it.
    """
    python = _interpreter()
    if python is None:
        yield from loader.load_untrusted(file, wanted)
        return
    try:
        child = _run_loader(python, file, wanted)
    except subprocess.TimeoutExpired:
        yield "error", loader.TOO_LARGE
        return
    output = BytesIO(child.stdout)
    while True:
        try:
            kind, value = pickle.load(output)
        except EOFError, pickle.UnpicklingError:
            yield "error", _cause_of_crash(child)
            return
        if kind == "end":
            return
        yield kind, value


def _run_loader(
    python: str, file: IO[bytes], wanted: str | None
) -> subprocess.CompletedProcess[bytes]:
    """Run the loader as a child process, with this process's packages. Raises TimeoutExpired."""
    import_paths = [*map(str, sys.path), str(Path(__file__).parents[3])]
    sheet = None if wanted is None else str(wanted)[:1_000]  # A command line has a size limit.
    program = (
        f"import sys; sys.path[:] = {import_paths!a}; "
        f"from {loader.__name__} import main; main({sheet!a})"
    )
    # The child limits its own CPU time. This timeout covers platforms where it cannot.
    file_bytes = os.fstat(file.fileno()).st_size
    timeout = 10 * loader.cpu_seconds(loader.unpacked_bytes_max(file_bytes))
    # -S starts faster, and keeps `sitecustomize` from writing to the output.
    child: subprocess.CompletedProcess[bytes] = subprocess_module().run(
        [python, "-S", "-c", program], stdin=file, capture_output=True, timeout=timeout
    )
    return child


def _cause_of_crash(child: subprocess.CompletedProcess[bytes]) -> Message:
    """Explain why the loader's output stops before its last record."""
    is_out_of_time = sys.platform != "win32" and child.returncode == -signal.SIGXCPU
    is_out_of_memory = b"memory allocation" in child.stderr  # Rust prints this, and aborts.
    if is_out_of_time or is_out_of_memory:
        return loader.TOO_LARGE
    last_line = child.stderr.decode(errors="replace").strip().rpartition("\n")[2]
    status = f"{child.returncode} {last_line:.200}".strip()
    return Message("the workbook reader exited with status {status}", status=status)
