"""Get an import's report, whether the import returns it or stops at rejected lines."""

from collections.abc import Awaitable, Callable
from typing import Any

from distinv import ImportRejected, ImportReport


def report_of(import_file: Callable[..., ImportReport], *path: Any, **options: Any) -> ImportReport:
    try:
        return import_file(*path, **options)
    except ImportRejected as error:
        return error.report


async def awaited_report(importing: Awaitable[ImportReport]) -> ImportReport:
    try:
        return await importing
    except ImportRejected as error:
        return error.report
