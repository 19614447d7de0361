"""Run `distinv import` by the layout that is given, remembered, confirmed or guessed."""

from __future__ import annotations

import argparse
import logging
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from distinv.cli.connection import with_client
from distinv.cli.files.confirming import Unattended, confirm
from distinv.cli.output import say
from distinv.cli.progress import progress_bar
from distinv.errors import AnswerNeeded, InvalidRequest, StorageError
from distinv.files.layout_review import LayoutReview, config_folder, save_layout
from distinv.layout import Layout
from distinv.model import Answer, ImportReport

Show = Callable[[ImportReport], None]


def import_by_layout(
    options: argparse.Namespace, given: dict[str, Any], show: Show
) -> ImportReport:
    """Import the file with the `given` arguments of `import_file`. `show` prints a preview."""
    if _is_attended(options):
        with suppress(Unattended):
            return _run(options, given, show)
        say("note: nobody answered; pass --layout or --guess to skip the wait", to=sys.stderr)
    return _run(options, given, None)


def _run(options: argparse.Namespace, given: dict[str, Any], show: Show | None) -> ImportReport:
    """Choose the layout and import. Without `show`, there is no person to ask."""
    if not options.remember:
        return _import(options, given if options.layout else _reviewed(options, given, show))
    name = quote(os.fsencode(options.remember), safe="")
    path = config_folder() / "layouts" / f"{name}.{given['kind']}.toml"
    old = _old_mappings(config_folder(), options.remember)
    saved = Layout.load(path) if os.path.exists(path) and not options.layout else None
    if saved:
        try:
            report = _import(options, {"layout": saved} | given)
        except AnswerNeeded as error:
            if not old or error.questions[0].kind not in ("column", "missing_column"):
                raise
            # A mapping of an earlier release also suits files with other headings.
            known = old | {"statuses": saved.statuses}
            report = _import(options, Answer("", given).added_to(known))
    elif old or options.layout:
        report = _import(options, given if options.layout else Answer("", given).added_to(old))
    elif options.dry_run or show or {*given} & {*Layout.__annotations__} - {"kind"}:
        report = _import(options, _reviewed(options, given, show))
    else:
        raise InvalidRequest(
            f"no layout is saved as {options.remember!r} for this kind; add --dry-run to check and "
            "save one"
        )
    if report.layout != saved:
        _save(report, path)
    return report


def _is_attended(options: argparse.Namespace) -> bool:
    """Return whether the command runs in the foreground of a terminal, and may prompt."""
    if sys.platform == "win32":  # `select` cannot wait for a key there, so a script would hang.
        return False
    with suppress(OSError):  # Only the controlling terminal has a foreground.
        if os.tcgetpgrp(0) != os.getpgrp():
            return False
    return os.isatty(0) and sys.stdout.isatty() and not (options.json or options.guess)


def _reviewed(
    options: argparse.Namespace, given: dict[str, Any], show: Show | None
) -> dict[str, Any]:
    """Add the layout that a person confirms now, or has confirmed for these headings before."""
    review = LayoutReview(given, config_folder() / "layouts" / "confirmed")
    if options.guess or options.columns or not (show or review.saved()):
        return given
    locations = with_client(options, lambda client: client.list_locations())
    open_file = partial(review.open, Path(options.file), [each.name for each in locations])

    def preview() -> ImportReport:
        open_file()
        return _import(options, review.arguments | {"dry_run": True, "refused_to": None})

    if show is None:
        open_file()
        if not review.is_saved:
            return given
        if not review.is_settled:
            raise InvalidRequest(
                "the layout that was confirmed for such files has no headings or sets a location; "
                f"use it with --layout {review.path}, or ignore it with --guess"
            )
    elif report := confirm(review, preview, show):
        _save(report, review.path)
        return review.arguments
    if review.is_saved:
        say(f"note: using the layout in {review.path}", to=sys.stderr)
    return review.arguments


def _import(options: argparse.Namespace, arguments: dict[str, Any]) -> ImportReport:
    # The library's warning about guesses gives advice for Python programs.
    (logger := logging.getLogger("distinv.files")).addFilter(mute := lambda record: False)
    try:
        with progress_bar(counts=True) as show:
            progress = None if show is None else partial(show, f"importing {options.file}")
            return with_client(
                options, lambda at: at.import_file(options.file, progress=progress, **arguments)
            )
    finally:
        logger.removeFilter(mute)


def _save(report: ImportReport, path: Path) -> None:
    assert report.layout is not None
    try:
        save_layout(report.layout, path)
        say(f"note: saved the layout in {path}", to=sys.stderr)
    except StorageError as error:
        say(f"warning: the layout was not saved: {error}", to=sys.stderr)


def _old_mappings(folder: Path, name: str) -> dict[str, dict[str, str]]:
    """Return the `columns` and `statuses` that `--remember` saved up to release 0.3."""
    kept = {what: _read_kept(folder / f"{what}.json") for what in ("columns", "statuses")}
    return {what: each[name] for what, each in kept.items() if each.get(name)}


def _read_kept(path: Path) -> dict[str, dict[str, str]]:
    """Return the saved mappings in a file, by name. Raises InvalidRequest."""
    try:
        if not path.exists():
            return {}
        return msgspec.json.decode(path.read_bytes(), type=dict[str, dict[str, str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"cannot read {path}: {error}. Fix or delete the file") from None
