"""Reports of the exceptions that servers and clients survive, or reduce to one line.

A trial, such as the demo, must fail if a plugin raises in any of its processes. The trial names a
directory in an environment variable, and each process writes its tracebacks there at once, because
it may be killed before its log is written. Outside a trial, reporting does nothing.
"""

import logging
import os
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from zlib import crc32

from distinv.errors import DistinvError

DIRECTORY_VARIABLE = "DISTINV_TRACEBACKS"


def format_traceback(error: BaseException) -> str:
    """Return the traceback as valid Unicode, even if it quotes an undecodable file name."""
    text = "".join(traceback.format_exception(error)).rstrip()
    return text.encode(errors="backslashreplace").decode()


def report_exception(error: BaseException) -> None:
    """Report an exception to the running trial, once for each line of code that raises."""
    directory = os.environ.get(DIRECTORY_VARIABLE)
    if not directory:
        return
    origin = error.__cause__ or error
    place = ascii(traceback.extract_tb(origin.__traceback__)[-1:])
    path = Path(directory, f"{crc32(place.encode()):08x}.txt")
    text = format_traceback(error)
    with suppress(OSError), path.open("x", encoding="utf-8") as file:
        file.write(text)


def report_if_unexpected(error: BaseException) -> None:
    """Report an exception of code that does I/O, unless a network or disk fault explains it."""
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            report_if_unexpected(member)
    elif isinstance(error, Exception) and not isinstance(error, OSError | DistinvError):
        report_exception(error)


@contextmanager
def reporting_unexpected() -> Iterator[None]:
    """Pass an exception of the block to `report_if_unexpected`, and let it propagate."""
    try:
        yield
    except Exception as error:
        report_if_unexpected(error)
        raise


@contextmanager
def reporting_background_exceptions() -> Iterator[None]:
    """Report the exceptions of threads, asyncio timers and tasks, which reach no caller."""
    previous_hook = threading.excepthook

    def on_thread_exception(arguments: threading.ExceptHookArgs) -> None:
        if arguments.exc_value is not None:
            report_if_unexpected(arguments.exc_value)
        previous_hook(arguments)

    def on_asyncio_record(record: logging.LogRecord) -> bool:
        if record.exc_info and record.exc_info[1] is not None:
            report_if_unexpected(record.exc_info[1])
        return True

    threading.excepthook = on_thread_exception
    logging.getLogger("asyncio").addFilter(on_asyncio_record)
    try:
        yield
    finally:
        logging.getLogger("asyncio").removeFilter(on_asyncio_record)
        threading.excepthook = previous_hook
