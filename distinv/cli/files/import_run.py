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
    if options.remember:
        return _run_remembering(options, given, show)
    if options.layout:
        return _import(options, given)
    return _import(options, _reviewed(options, given, show))


def _run_remembering(
    options: argparse.Namespace, given: dict[str, Any], show: Show | None
) -> ImportReport:
    """Import by the layout that `--remember` names, and save the layout that was used there."""
    file_name = quote(os.fsencode(options.remember), safe="")
    path = config_folder() / "layouts" / f"{file_name}.{given['kind']}.toml"
    old_mappings = _old_mappings(config_folder(), options.remember)
    saved = None
    if options.layout:  # An explicit layout replaces the saved one.
        report = _import(options, given)
    elif os.path.exists(path):
        saved = Layout.load(path)
        report = _import_by_saved(options, given, saved, old_mappings)
    elif old_mappings:
        report = _import(options, _overriding(old_mappings, given))
    elif options.dry_run or show or _describes_layout(given):
        report = _import(options, _reviewed(options, given, show))
    else:
        # The name may be mistyped, and nobody would check the guesses before they are booked.
        raise InvalidRequest(
            f"no layout is saved as {options.remember!r} for this kind; add --dry-run to check and "
            "save one"
        )
    if report.layout != saved:
        _save(report, path)
    return report


def _import_by_saved(
    options: argparse.Namespace, given: dict[str, Any], saved: Layout, old_mappings: dict[str, Any]
) -> ImportReport:
    """Import by a saved layout, or by the old mappings if the file's columns do not fit it."""
    try:
        return _import(options, {"layout": saved} | given)
    except AnswerNeeded as error:
        if not old_mappings or error.questions[0].kind not in ("column", "missing_column"):
            raise
        # A mapping of an earlier release also suits files with other headings.
        remembered = old_mappings | {"statuses": saved.statuses}
        return _import(options, _overriding(remembered, given))


def _overriding(remembered: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Combine two sets of arguments. Mappings are merged, and `given` takes precedence."""
    return Answer("", given).added_to(remembered)


def _describes_layout(given: dict[str, Any]) -> bool:
    """Return whether the arguments set any part of a layout, other than the obligatory kind."""
    return any(name in Layout.__annotations__ for name in given if name != "kind")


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
    if options.guess or options.columns:
        return given
    if show is None and not review.saved():
        return given  # Nobody can confirm a layout now, and nobody has done so before.
    locations = with_client(options, lambda client: client.list_locations())
    location_names = [location.name for location in locations]
    open_file = partial(review.open, Path(options.file), location_names)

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
    """Call `import_file` with a progress bar."""

    def mute(record: logging.LogRecord) -> bool:
        return False

    # The library's warning about guesses gives advice for Python programs.
    logger = logging.getLogger("distinv.files")
    logger.addFilter(mute)
    try:
        with progress_bar(counts=True) as show:
            progress = None if show is None else partial(show, f"importing {options.file}")
            return with_client(
                options,
                lambda client: client.import_file(options.file, progress=progress, **arguments),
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
    mappings = {}
    for argument in ("columns", "statuses"):
        mapping = _read_kept(folder / f"{argument}.json").get(name)
        if mapping:
            mappings[argument] = mapping
    return mappings


def _read_kept(path: Path) -> dict[str, dict[str, str]]:
    """Return the saved mappings in a file, by name. Raises InvalidRequest."""
    try:
        if not path.exists():
            return {}
        return msgspec.json.decode(path.read_bytes(), type=dict[str, dict[str, str]])
    except (OSError, msgspec.DecodeError) as error:
        raise InvalidRequest(f"cannot read {path}: {error}. Fix or delete the file") from None
