"""Reporting of plugins that fail to start."""

from collections.abc import Iterator
from contextlib import contextmanager

from distinv._util.plugin_errors.exception_reports import report_exception, report_if_unexpected
from distinv.errors import DistinvError, PluginError


@contextmanager
def blaming(kind: str, name: str = "plugin") -> Iterator[None]:
    """Convert an unexpected exception from a plugin into a one-line PluginError."""
    try:
        yield
    except DistinvError:
        raise
    except Exception as error:
        if kind in ("election", "multicast"):  # These do no I/O, so nothing explains an OSError.
            report_exception(error)
        else:
            report_if_unexpected(error)
        text = " ".join(f"{type(error).__name__}: {error}".split())
        raise PluginError(f"the {kind} {name} failed to start: {text}") from error
