"""Count the work of a call in units that do not depend on the machine or its load."""

import sqlite3
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import msgspec
import pytest


class _Meter:
    def __init__(self) -> None:
        self.work: Counter[str] = Counter()

    def count_step(self) -> None:
        self.work["steps"] += 1

    def count_row(self, cursor: sqlite3.Cursor, row: tuple[Any, ...]) -> tuple[Any, ...]:
        self.work["rows"] += 1
        self.work["bytes"] += sum(len(cell) for cell in row if isinstance(cell, str | bytes))
        return row

    def count_decoded(self, decode: Callable[[bytes], Any], data: bytes) -> Any:
        self.work["bytes"] += len(data)
        return decode(data)

    def count_line(self, frame: Any, event: str, argument: object) -> Any:
        if not frame.f_globals.get("__name__", "").startswith("distinv."):
            return None
        self.work["lines"] += 1
        return self.count_line


def _decoders() -> Iterator[tuple[object, str, Callable[[bytes], Any]]]:
    """Yield the module, name and value of each of the inventory's global `Decoder.decode`s."""
    for module_name, module in list(sys.modules.items()):
        if module_name.startswith("distinv.inventory."):
            for name, value in vars(module).items():
                if isinstance(getattr(value, "__self__", None), msgspec.msgpack.Decoder):
                    yield module, name, value


@contextmanager
def counted_work(database: sqlite3.Connection) -> Iterator[Counter[str]]:
    """Yield the counters of a `with` block. Each finds work that the others miss.

    - `rows` are the rows that SQLite returns.
    - `bytes` are read from those rows or decoded, so a cached record counts each time.
    - `steps` of SQLite's virtual machine include the rows that it filters out.
    - `lines` of Python include the loops over data in memory, such as the locations.
    """
    meter = _Meter()
    tracer = sys.gettrace()
    with pytest.MonkeyPatch.context() as patch:
        for module, name, decode in _decoders():
            patch.setattr(module, name, partial(meter.count_decoded, decode))
        patch.setattr(database, "row_factory", meter.count_row)
        database.set_progress_handler(meter.count_step, 1)
        sys.settrace(meter.count_line)
        try:
            yield meter.work
        finally:
            sys.settrace(tracer)
            database.set_progress_handler(None, 1)
