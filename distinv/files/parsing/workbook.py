"""Read the sheets of a workbook as rows, using `workbook_loader` in a child process."""

from __future__ import annotations

import os
import pickle
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from importlib.util import find_spec
from io import BytesIO
from pathlib import Path
from typing import IO

from distinv.errors import ConfigError, InvalidRequest, StorageError
from distinv.files.parsing import workbook_loader as loader
from distinv.files.parsing.cells import CellRow, Rows
from distinv.files.parsing.encodings import legacy_encoding
from distinv.files.questions import answer, asking
from distinv.model import Question

_NO_CODE_PAGE = re.compile(rb"(?s)\xd0\xcf.*?\x09\x08\x08\0\0\x05\x05\0(?!.{0,400}\x42\0\x02\0)")
"""Matches an Excel 95 workbook that does not state its encoding. Calamine assumes Windows-1252."""
_BYTES = {ord(bytes([at]).decode("cp1252", "ignore") or chr(at)): at for at in range(128, 160)}


def sheets(path: Path, wanted: str | None, encoding: str | None, *, guess: bool) -> dict[str, Rows]:
    """Return the visible sheets by name, or only the `wanted` sheet.

    Raises InvalidRequest for an unreadable workbook, ConfigError if the `excel` extra is missing,
    and StorageError for an I/O error.
    """
    if find_spec("python_calamine") is None:
        raise ConfigError(
            f"{str(path)!r} is a spreadsheet; install support for it with pip install "
            "'distinv[excel]', or save it as CSV UTF-8"
        )
    chunks: dict[str, list[bytes]] = {}
    name = ""
    try:
        with path.open("rb") as file:
            for kind, value in _load(file, wanted):
                if kind == "sheet":
                    name, chunks[value] = value, []
                elif kind == "rows":
                    chunks[name].append(value)
                elif kind == "choose":
                    cause, names = value
                    ways = [answer(f"read sheet {each!r:.60}", sheet=each) for each in names]
                    raise asking(Question("sheet", "", f"the spreadsheet {cause}", tuple(ways)))
                elif kind == "error":
                    what = f"sheet {name!r:.60} of" if name else "the spreadsheet"
                    raise InvalidRequest(f"cannot read {what} {str(path)!r}: {value}.")
        with path.open("rb") as file:
            if _NO_CODE_PAGE.match(file.read(1 << 20)):
                return {name: _recoded(each, encoding, guess) for name, each in chunks.items()}
    except OSError as error:
        raise StorageError(f"cannot load {str(path)!r}: {error}") from None
    return {name: partial(_rows, each, "") for name, each in chunks.items()}


def _recoded(chunks: Sequence[bytes], encoding: str | None, guess: bool) -> Rows:
    rows, note = [row for chunk in chunks for row in pickle.loads(chunk)], ""
    texts = [cell for row in rows for cell in row[1] if type(cell) is str and not cell.isascii()]
    if raw := {text: text.translate(_BYTES).encode("latin-1", "replace") for text in texts}:
        encoding, note = legacy_encoding(b"\n".join([*raw.values(), b""]), encoding, guess=guess)
        for _, cells, *_ in rows:
            cells[:] = [raw[at].decode(encoding) if at in raw else at for at in cells]
    return partial(_rows, [pickle.dumps(rows)], note)


def _rows(chunks: Sequence[bytes], note: str, heading: int, width: int) -> Iterator[CellRow]:
    hidden = ""
    for chunk in chunks:
        for line, cells, is_export, is_marked, is_hidden in pickle.loads(chunk):
            if line <= heading:
                continue
            if is_hidden and not hidden:
                hidden = f"rows that are hidden or filtered out were read too (see line {line})"
            yield CellRow(line, cells, "", is_export, is_marked, hidden if is_hidden else note)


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
    """Yield the loader's records, from a child process if possible. Raises OSError."""
    if (python := _interpreter()) is None:
        yield from loader.load_untrusted(file, wanted)
        return
    # -S starts faster, and keeps `sitecustomize` from writing to the output.
    paths = [*map(str, sys.path), str(Path(__file__).parents[3])]
    sheet = None if wanted is None else str(wanted)[:1_000]
    program = (
        f"import sys; sys.path[:] = {paths!a}; from {loader.__name__} import main; main({sheet!a})"
    )
    # The child limits its own CPU time. This timeout covers platforms where it cannot.
    timeout = 10 * loader.cpu_seconds(loader.unpacked_bytes_max(os.fstat(file.fileno()).st_size))
    try:
        child = subprocess.run(
            [python, "-S", "-c", program], stdin=file, capture_output=True, timeout=timeout
        )
    except subprocess.TimeoutExpired:
        yield "error", loader.TOO_LARGE
        return
    output = BytesIO(child.stdout)
    with suppress(EOFError, pickle.UnpicklingError):
        while (record := pickle.load(output))[0] != "end":
            yield record
        return
    out_of_time = sys.platform != "win32" and child.returncode == -signal.SIGXCPU
    if out_of_time or b"memory allocation" in child.stderr:
        yield "error", loader.TOO_LARGE
    else:
        detail = child.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        cause = f"the workbook reader exited with status {child.returncode} {detail:.200}"
        yield "error", cause.strip()
