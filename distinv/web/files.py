"""Files in and out: a file is the body of its request, and the answer to another one."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp

import anyio
import anyio.to_thread
from starlette.responses import StreamingResponse

from distinv.errors import OutcomeUnknown, Unavailable
from distinv.model import ImportReport
from distinv.web.operations import Call, operation
from distinv.web.problems import Refused
from distinv.web.requests import ExportOptions, ImportOptions, export_kind, file_kind

FILE_BYTES_MAX = 64 << 20
FILE_TIMEOUT_S = 600
PART_BYTES = 64 << 10
EXPORT_MEDIA = {
    "csv": "text/csv",
    "jsonl": "application/jsonl",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
}


@operation("POST", "/imports/{kind}")
async def import_file(
    call: Call, query: ImportOptions, file: AsyncGenerator[bytes, None]
) -> ImportReport:
    """Apply a file of items, receipts, orders …, or with `dry_run` say what it would change."""
    folder = Path(await anyio.to_thread.run_sync(mkdtemp))
    try:
        path = folder / f"file.{query.format or 'csv'}"
        await _write(path, file)
        return await call.client.import_file(
            path,
            kind=file_kind(call.name),
            format=query.format,
            import_id=call.idempotency_key,
            on_error=query.on_error,
            dry_run=query.dry_run,
            create=query.create,
            in_units=query.in_units,
            decimal=query.decimal,
            encoding=query.encoding,
            separator=query.separator,
            count=query.count,
        )
    except (Unavailable, OutcomeUnknown) as error:
        raise Refused(
            504,
            "import_cut_short",
            f"A part of it may be applied ({error}) Send the same file again, with the same "
            "Idempotency-Key: what was applied is not applied again.",
        ) from None
    finally:
        rmtree(folder)  # also when cancelled


@operation("GET", "/exports/{what}", media="text/csv")
async def export(call: Call, query: ExportOptions) -> str:
    """All stock (`levels`) or all `items`, as they are at one moment."""
    what = export_kind(call.name)
    folder = Path(await anyio.to_thread.run_sync(mkdtemp))
    path = folder / f"{what}.{query.format}"
    try:
        await call.client.export(
            path,
            what=what,
            format=query.format,
            for_excel=query.for_excel,
            separator=query.separator,
        )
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


async def _read(path: Path) -> AsyncGenerator[bytes, None]:
    """Each request makes its own file, so none is ever continued; it is gone when it is read."""
    try:
        async with await anyio.open_file(path, "rb") as file:
            while part := await file.read(PART_BYTES):
                yield part
    finally:
        rmtree(path.parent)


async def _write(path: Path, content: AsyncGenerator[bytes, None]) -> None:
    size = 0
    try:
        with anyio.fail_after(FILE_TIMEOUT_S):
            async with await anyio.open_file(path, "wb") as file, aclosing(content) as parts:
                async for part in parts:
                    size += len(part)
                    if size > FILE_BYTES_MAX:
                        raise Refused(
                            413, "too_large", f"A file has at most {FILE_BYTES_MAX:,} bytes."
                        )
                    await file.write(part)
    except TimeoutError:
        raise Refused(408, "too_slow", "The file did not come in time.") from None
