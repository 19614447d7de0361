"""The progress bar of long commands, which appears only if standard error is a terminal."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from distinv._util.long_work.progress import Listener, reporting_to
from distinv.cli.output import sanitize


@contextmanager
def showing_progress() -> Iterator[None]:
    """Show the phase of the operation in this block, and the percentage that is done."""
    with progress_bar() as show, reporting_to(show):
        yield


@contextmanager
def progress_bar(*, counts: bool = False) -> Iterator[Listener | None]:
    """Yield a callback that updates a progress bar, or None without a terminal or rich.

    The bar shows amounts if `counts` is set, and otherwise a percentage.
    """
    if not sys.stderr.isatty():
        yield None
        return
    try:
        from rich import progress
        from rich.console import Console
    except ImportError:
        yield None
        return
    columns = (
        progress.TextColumn("{task.description}", markup=False),
        progress.BarColumn(),
        progress.MofNCompleteColumn() if counts else progress.TaskProgressColumn(),
        progress.TimeRemainingColumn(),
    )
    with progress.Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        bar.console.show_cursor()  # A killed command could not show the cursor again.

        def show(phase: str, done: int, total: int | None) -> None:
            title = sanitize(phase, sys.stderr)
            for task in bar.tasks:
                if task.description == title and (total is not None or task.total is None):
                    bar.update(task.id, completed=done, total=total)
                    return
                bar.remove_task(task.id)
            bar.add_task(title, completed=done, total=total)

        yield show
