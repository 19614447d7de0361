"""Collection of the tracebacks that `exception_reports.py` in `_util` writes during a trial."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from distinv._util.plugin_errors.exception_reports import (
    DIRECTORY_VARIABLE,
    reporting_background_exceptions,
)


class Tracebacks:
    """The exceptions that this process and its children have reported."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._taken: set[Path] = set()

    def take(self) -> list[str]:
        """Return a description of each exception that no earlier call has returned."""
        paths = sorted(set(self._directory.iterdir()) - self._taken)
        self._taken.update(paths)
        return [f"unexpected exception:\n{path.read_text('utf-8', 'replace')}" for path in paths]


@contextmanager
def collecting_tracebacks() -> Iterator[Tracebacks]:
    """Collect the reports of this process, and of the processes that the block starts."""
    previous = os.environ.get(DIRECTORY_VARIABLE)
    with TemporaryDirectory(prefix="tracebacks-", ignore_cleanup_errors=True) as directory:
        os.environ[DIRECTORY_VARIABLE] = directory
        try:
            with reporting_background_exceptions():
                yield Tracebacks(Path(directory))
        finally:
            if previous is None:
                del os.environ[DIRECTORY_VARIABLE]
            else:
                os.environ[DIRECTORY_VARIABLE] = previous
