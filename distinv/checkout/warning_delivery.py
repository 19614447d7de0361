"""Delivery of the checkout's warnings to its caller, who may be in another process."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

LOGGER = logging.getLogger("distinv.client")
collector: ContextVar[list[str] | None] = ContextVar("warnings", default=None)


def warn_caller(message: str) -> None:
    """Log a warning, or collect it if the caller is remote."""
    warnings = collector.get()
    if warnings is None:
        LOGGER.warning("%s", message)
    else:
        warnings.append(message.encode("ascii", "backslashreplace").decode())  # For an HTTP header.


@contextmanager
def collecting_warnings(warnings: list[str]) -> Iterator[None]:
    """Append this task's warnings to a list instead of issuing them, for a remote caller."""
    token = collector.set(warnings)
    try:
        yield
    finally:
        collector.reset(token)
