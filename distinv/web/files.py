"""File import and export. The file is the body of the request or of the response."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import anyio
from starlette.responses import Response

from distinv.errors import AnswerNeeded, DistinvError, InvalidRequest
from distinv.files.questions import asking, respelled, respelled_report
from distinv.model import ImportReport
from distinv.web.bodies import Upload
from distinv.web.import_options import ImportOptions, as_query
from distinv.web.operations import Call, operation, query_arguments
from distinv.web.problems import RequestError
from distinv.web.requests import ExportOptions
from distinv.web.temporary import StoredFile, temporary_path

IMPORTS_MAX = 8
"""Maximum number of concurrent imports. Each needs a temporary file and a worker thread."""
EXPORT_MEDIA = {
    "csv": "text/csv",
    "jsonl": "application/jsonl",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
}


@operation("POST", "/imports/{kind}")
async def import_file(call: Call, query: ImportOptions, file: Upload) -> ImportReport:
    """Import a file of items, stock or orders, or preview the changes with `dry_run`.

    Rejected lines do not cause an error status, so check the report's `outcome`.
    """
    kind = _one_of(call.name, "items", "receive", "adjust", "set", "orders", "count")
    arguments = query.arguments()
    try:
        with temporary_path(f"file.{query.format or 'csv'}") as path:
            # Store nothing until a server has accepted the credential.
            await call.client.list_locations()
            await _store(file, path)
            report = await call.client.import_file(
                path, kind=kind, import_id=call.idempotency_key, **arguments
            )
    except AnswerNeeded as error:
        raise asking(*[respelled(each, as_query) for each in error.questions]) from None
    return respelled_report(report, as_query)


def cut_short(error: DistinvError) -> RequestError:
    return RequestError(
        504,
        "import_cut_short",
        f"The file may have been partly imported ({error.code}). Send the same file again with "
        "the same Idempotency-Key; no line will be applied twice.",
    )


@operation("GET", "/exports/{what}", media="text/csv")
async def export(call: Call, query: ExportOptions) -> Response:
    """Export a consistent snapshot of all stock (`levels`) or all `items`."""
    what = _one_of(call.name, "levels", "items")
    with temporary_path(f"{what}.{query.format}") as path:
        await call.client.export(path, what=what, **query_arguments(query))
        return StoredFile(path.open("rb")).download(path.name, EXPORT_MEDIA[query.format])


def _one_of(name: str, *known: str) -> Any:
    if name not in known:
        raise InvalidRequest(f"Invalid value {name!r:.40}: expected one of {', '.join(known)}.")
    return name


async def _store(upload: Upload, path: Path) -> None:
    try:
        async with await anyio.open_file(path, "wb") as file:
            await upload.copy_to(file.write)
    except OSError as error:
        detail = f"Cannot store the upload in the temporary directory: {error.strerror}."
        raise RequestError(507, "cannot_store", detail) from None
