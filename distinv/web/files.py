"""Files in and out: a file is the body of its request, and the answer to another one."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any

import anyio
import anyio.to_thread
from msgspec.structs import asdict
from starlette.responses import StreamingResponse

from distinv.errors import DistinvError, InvalidRequest
from distinv.model import ImportReport
from distinv.web.bodies import Upload
from distinv.web.operations import Call, operation
from distinv.web.problems import Refused
from distinv.web.requests import ExportOptions, ImportOptions

IMPORTS_MAX = 8
"""At once. Each keeps its file on disk, and a worker thread busy with parsing."""
PART_BYTES = 64 << 10
EXPORT_MEDIA = {
    "csv": "text/csv",
    "jsonl": "application/jsonl",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
}


@operation("POST", "/imports/{kind}")
async def import_file(call: Call, query: ImportOptions, file: Upload) -> ImportReport:
    """Apply a file of items, receipts, orders …, or with `dry_run` say what it would change."""
    kind = _one_of(call.name, "items", "receive", "adjust", "set", "orders", "count")
    folder = Path(await anyio.to_thread.run_sync(mkdtemp))
    try:
        path = folder / f"file.{query.format or 'csv'}"
        await call.client.list_locations()  # store nothing until a server accepts the credential
        await _store(file, path)
        return await call.client.import_file(
            path, kind=kind, import_id=call.idempotency_key, **asdict(query)
        )
    except InvalidRequest as error:
        error.args = (str(error).replace(f"{folder}/", ""),)  # the caller knows no such folder
        raise
    finally:
        rmtree(folder)  # also when cancelled


def cut_short(error: DistinvError) -> Refused:
    return Refused(
        504,
        "import_cut_short",
        f"A part of the file may be applied ({error.code}). Send the same file again, with the "
        "same Idempotency-Key: no line is applied twice.",
    )


@operation("GET", "/exports/{what}", media="text/csv")
async def export(call: Call, query: ExportOptions) -> str:
    """All stock (`levels`) or all `items`, as they are at one moment."""
    what = _one_of(call.name, "levels", "items")
    folder = Path(await anyio.to_thread.run_sync(mkdtemp))
    path = folder / f"{what}.{query.format}"
    try:
        await call.client.export(path, what=what, **asdict(query))
    except BaseException:
        rmtree(folder)
        raise
    return StreamingResponse(  # type: ignore[return-value]
        _read(path),
        media_type=EXPORT_MEDIA[query.format],
        headers={
            "Cache-Control": "no-store",
            "Content-Disposition": f'attachment; filename="{path.name}"',
        },
    )


def _one_of(name: str, *known: str) -> Any:
    if name not in known:
        raise InvalidRequest(f"There is no {name!r:.40}: choose of {', '.join(known)}.")
    return name


async def _read(path: Path) -> AsyncGenerator[bytes, None]:
    """Each request makes its own file, so none is ever continued; it is gone when it is read."""
    try:
        async with await anyio.open_file(path, "rb") as file:
            while part := await file.read(PART_BYTES):
                yield part
    finally:
        rmtree(path.parent)


async def _store(upload: Upload, path: Path) -> None:
    try:
        async with await anyio.open_file(path, "wb") as file:
            await upload.copy_to(file.write)
    except OSError as error:
        detail = f"Cannot store the upload in the temporary directory: {error.strerror}."
        raise Refused(507, "cannot_store", detail) from None
