"""One PySyncObj server. Arguments: VARIANT DIRECTORY PORT OTHER-PORT…

The server prints "leads" or "follows" whenever its role changes. The line "64 FILE" on standard
input starts 64 callers; "stop" stops them and writes their responses to FILE. The callers are
callbacks on PySyncObj's own thread, which is the fastest way to use it.
"""

import json
import os
import sys
import threading
import time
from functools import partial
from pathlib import Path
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, replicated
from pysyncobj.journal import FileJournal

from benchmarks.harness.workload import PLENTY, SKUS, STRIDE


class Stock(SyncObj):  # type: ignore[misc]
    def __init__(self, port: str, others: list[str], settings: dict[str, Any]) -> None:
        self._levels = dict.fromkeys(SKUS, PLENTY)
        super().__init__(
            f"127.0.0.1:{port}",
            [f"127.0.0.1:{other}" for other in others],
            SyncObjConf(onStateChanged=print_role, **settings),
        )

    @replicated  # type: ignore[untyped-decorator]
    def ship(self, sku: str, quantity: int) -> int:
        self._levels[sku] -= quantity
        return self._levels[sku]


def settings_of(variant: str, journal: str) -> dict[str, Any]:
    """Return the settings for one of `syncobj.VARIANTS`."""
    at_once = {"appendEntriesUseBatch": False}
    if variant == "memory":
        return at_once
    # `flushJournal` should enable syncing, but version 0.3.17 has no such setting and ignores it.
    kept = {"journalFile": journal, "flushJournal": True}
    return kept if variant == "journal" else kept | at_once


def sync_every_entry() -> None:
    """Patch the journal to flush after every entry, which version 0.3.17 never does."""
    add = FileJournal.add

    def add_and_flush(journal: Any, *entry: Any) -> None:
        add(journal, *entry)
        journal.flush()

    FileJournal.add = add_and_flush


def print_role(_: int, now: int) -> None:
    print("leads" if now == 2 else "follows", flush=True)


class Callers:
    def __init__(self, stock: Stock, count: int, output_path: Path) -> None:
        self._stock, self._output_path = stock, output_path
        self._responses: list[tuple[float, float]] = []
        self._stopped = threading.Event()
        for number in range(count):
            self._call(number * STRIDE)

    def _call(self, turn: int) -> None:
        sent_at = time.time()
        answered = partial(self._answered, turn, sent_at)
        self._stock.ship(SKUS[turn % len(SKUS)], 1, callback=answered)

    def _answered(self, turn: int, sent_at: float, _: Any, problem: int) -> None:
        if self._stopped.is_set():
            return
        if not problem:
            now = time.time()
            self._responses.append((now, now - sent_at))
        self._call(turn + 1)

    def stop(self) -> None:
        self._stopped.set()
        whole = self._output_path.with_suffix(".part")
        whole.write_text(json.dumps(list(self._responses)))
        whole.rename(self._output_path)


def main() -> None:
    variant, directory, port, *others = sys.argv[1:]
    if variant == "synced":
        sync_every_entry()
    stock = Stock(port, others, settings_of(variant, f"{directory}/journal-{port}"))
    callers: Callers | None = None
    for line in sys.stdin:
        if line.strip() == "stop":
            assert callers is not None
            callers.stop()
        else:
            count, _, path = line.strip().partition(" ")
            callers = Callers(stock, int(count), Path(path))
    os._exit(0)  # The parent process has exited.


if __name__ == "__main__":
    main()
