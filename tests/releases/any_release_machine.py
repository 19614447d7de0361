"""A script for any release on the path, which applies logs and prints what it stores.

It reads a list of logs from standard input, and writes one list of observations for each.
"""

from __future__ import annotations

import sys

import msgspec

from distinv.entry import Entry
from distinv.inventory.apply.machine import StateMachine

TABLES = ("ledger", "expiries", "reservations", "counts", "items", "levels", "sessions", "keys")


def observe(entries: list[Entry]) -> list[object]:
    machine = StateMachine()
    seen: list[object] = []
    for entry in entries:
        machine.apply(entry)
        seen.append([entry.index, machine.state_digest()])
    has_opening = hasattr(machine, "horizon") and machine.horizon.has_opening
    for table in (*TABLES, "opening") if has_opening else TABLES:
        seen += [[table, *row] for row in machine._database.execute(f"SELECT * FROM {table}")]
    return [*seen, machine.problems()]


if __name__ == "__main__":
    logs = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=list[list[Entry]])
    sys.stdout.buffer.write(msgspec.msgpack.encode(list(map(observe, logs))))
