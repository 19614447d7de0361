"""The status of the daily backups, and the download of a new backup."""

import os
from functools import partial

import anyio
from starlette.responses import Response

from distinv._util import platforms
from distinv.backups.fetching import fetch_backup
from distinv.backups.status import BackupStatus
from distinv.errors import DistinvError, PermissionDenied, StorageError
from distinv.web.downloads import while_connected
from distinv.web.page.frame.foreign_errors import cannot_store, describe_errno
from distinv.web.page.frame.visit import PageRoute, Visit
from distinv.web.problems import RequestError
from distinv.web.temporary import StoredFile, temporary_path


def routes() -> list[PageRoute]:
    # Another site can make a browser follow a link, but the page rejects its forms.
    return [PageRoute("POST", "/ui/backup", partial(_download, anyio.Lock()))]


def status_of(visit: Visit) -> BackupStatus | None:
    """Return the status that `distinv serve --web` reports, or None on any other page."""
    read_status = getattr(visit.request.app.state, "read_backup_status", None)
    return None if read_status is None else read_status()


def problem_of(visit: Visit, status: BackupStatus | None) -> str:
    """Return the reason why the latest backup has failed, or "" if it has not."""
    _ = visit.language
    if status is None or not status.problem:
        return ""
    if _.is_english:
        return status.problem
    if cause := describe_errno(_, status.errno):
        return _("Reason: {cause}.", cause=cause)
    return _("The server’s log has the reason.")


def may_back_up(visit: Visit) -> bool:
    """Return whether to offer a backup. The servers enforce the same rule."""
    if visit.claims is not None and visit.claims.locations:
        return False
    return visit.may("operate")


async def _download(lock: anyio.Lock, visit: Visit) -> Response:
    _ = visit.language
    if not may_back_up(visit):  # Such a visitor must not keep the lock from others.
        raise PermissionDenied(_("You may not download a backup."))
    if lock.locked():
        problem = _("Another backup is being prepared. Try again when it is finished.")
        raise RequestError(429, "invalid_request", problem)
    async with lock:
        return await while_connected(visit.request.receive, partial(_prepare, visit))


async def _prepare(visit: Visit) -> Response:
    _ = visit.language
    try:
        with temporary_path("shop.backup") as path:
            backup = await fetch_backup(visit.client, path)
            if backup.is_empty:  # The owner might save it over a good one.
                problem = _("There are no items, so there is nothing to back up.")
                raise RequestError(409, "invalid_request", problem)
            stored = StoredFile(open(platforms.open_file(path, os.O_RDONLY), "rb"))  # noqa: SIM115
    except StorageError as error:
        if isinstance(error.__cause__, OSError):
            raise cannot_store(_, error.__cause__) from None
        raise
    except DistinvError:  # A timeout is also an OSError.
        raise
    except OSError as error:
        raise cannot_store(_, error) from None
    return stored.download(backup.file_name, "application/octet-stream")
