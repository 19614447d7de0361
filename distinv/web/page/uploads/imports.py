"""Undoing an import: one that was uploaded here, or one that the history lists."""

from contextlib import suppress
from typing import NamedTuple

import anyio
from starlette.responses import Response

from distinv.api.backend import backend_of
from distinv.errors import DistinvError, NotFound, OutcomeUnknown, PermissionDenied, Unavailable
from distinv.files.booking.history.reimport import has_begun, id_after_undos
from distinv.files.booking.undo.undo import undo_import
from distinv.model import UndoReport
from distinv.web.guards import ConcurrencyLimit
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit
from distinv.web.page.goods import queued
from distinv.web.page.uploads.recent_imports import RecentImport, RecentImports
from distinv.web.page.uploads.upload_form import RIGHTS
from distinv.web.problems import RequestError


class Undone(NamedTuple):
    report: UndoReport
    can_undo_rest: bool
    """Whether the undo has left units that it could take back as a shortfall."""


async def undo(visit: Visit, import_id: str, after: int = 0, *, happened: bool = False) -> Undone:
    """Take back the import's commands that follow the seq `after`. Raises DistinvError."""
    backend = backend_of(visit.client)
    report = await undo_import(backend, import_id, dry_run=False, after=after, happened=happened)
    can_undo_rest = False
    if report.remaining and not happened and queued.can_report(visit):
        rest = await undo_import(backend, import_id, dry_run=True, after=after, happened=True)
        can_undo_rest = bool(rest.changes)
    await visit.catch_up(report.seq)
    return Undone(report, can_undo_rest)


async def check_not_booked_again(visit: Visit, import_id: str, kind: str) -> None:
    """Raise FormError if a later import of an undone file may rely on the units that are left."""
    _ = visit.language
    backend = backend_of(visit.client)
    next_id, undone = await id_after_undos(backend, import_id.partition("~")[0], kind)
    if import_id in undone[:-1] or await has_begun(backend, next_id):
        raise FormError(_("This file has been booked again since, so the rest stays booked."))


def may_undo(visit: Visit, found: RecentImport) -> bool:
    """Return whether the credential allows a whole undo. The servers check each of its commands."""
    if found.kind == "count":
        return False
    if found.kind == "items":
        return visit.may("catalogue")
    if found.kind == "orders" and not visit.may("sell"):
        return False  # The undo may have to release or restore reservations.
    is_limited = visit.claims is not None and bool(visit.claims.locations)
    # The import may name a location that has been deleted since.
    return visit.may("count", found.locations if is_limited else ())


def replaceable_kinds(visit: Visit) -> list[str]:
    """Return the kinds of import that the visitor may replace with a corrected file."""
    if backend_of(visit.client).is_partitioned or not visit.may("count"):
        return []
    return [kind for kind in ("receive", "adjust") if visit.may(RIGHTS[kind])]


class ListedImports:
    """The views of the imports that the history lists."""

    def __init__(self, limit: ConcurrencyLimit) -> None:
        self.recent = RecentImports()
        self._limit = limit

    async def search(self, visit: Visit) -> bool:
        """Bring `recent` up to date as far as one request may. Return False in an outage."""
        backend = backend_of(visit.client)
        if backend.is_partitioned or not visit.may("read"):
            return True
        if not visit.stock.is_current:
            return False
        copy = visit.stock.copy
        with anyio.move_on_after(READ_TIMEOUT_S), suppress(Unavailable, OutcomeUnknown):
            await self.recent.search(backend, copy.cluster, copy.seq)
            return True
        return bool(self.recent.unread_to)

    async def show(self, visit: Visit) -> Response:
        return self._render(visit, await self._find(visit))

    async def undo(self, visit: Visit) -> Response:
        _ = visit.language
        found = await self._find(visit)
        try:
            if not may_undo(visit, found):
                raise PermissionDenied(_("You may not undo this import."))
            with self._limit:
                if found.is_undone:
                    await check_not_booked_again(visit, found.id, found.kind)
                happened = visit.form.get("action") == "undo_rest"
                found.undo, found.can_undo_rest = await undo(visit, found.id, happened=happened)
        except (DistinvError, FormError, RequestError) as error:
            visit.fail(error)
            return self._render(visit, found)
        return visit.redirect("/ui/import", id=found.id)

    async def _find(self, visit: Visit) -> RecentImport:
        _ = visit.language
        is_available = await self.search(visit)
        for found in self.recent.newest:
            if found.id == visit.query.get("id") and visit.may("read"):
                return found
        if not is_available:
            raise Unavailable
        raise NotFound(_("This is not one of the recent imports. Open Files to see them."))

    def _render(self, visit: Visit, found: RecentImport) -> Response:
        copy = visit.stock.copy
        return visit.render(
            "uploads/import",
            found=found,
            may_undo=may_undo(visit, found) and not found.is_replaced,
            replaceable=replaceable_kinds(visit),
            oversold_at=[name for name in sorted(found.locations) if copy.has_oversold_goods(name)],
        )
