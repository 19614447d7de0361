"""A script for any release on the path, which applies logs and prints a digest of what it stores.

It reads a list of logs from standard input, and prints one line for each.
"""

import sys
from contextlib import closing
from hashlib import sha256

import msgspec

from distinv.entry import Entry
from distinv.inventory.apply.machine import StateMachine

TABLES = ("ledger", "expiries", "reservations", "counts", "items", "levels", "sessions", "keys")


def observe(entries: list[Entry]) -> list[object]:
    """Return the state digest after each entry, and the final rows of the main tables."""
    with closing(StateMachine()) as machine:
        seen: list[object] = []
        for entry in entries:
            machine.apply(entry)
            seen.append([entry.index, machine.state_digest()])
        has_opening = hasattr(machine, "horizon") and machine.horizon.has_opening
        for table in (*TABLES, "opening") if has_opening else TABLES:
            seen += [[table, *row] for row in machine._database.execute(f"SELECT * FROM {table}")]
        return [*seen, machine.problems()]


def digest_of(entries: list[Entry]) -> str:
    return sha256(msgspec.msgpack.encode(observe(entries))).hexdigest()[:32]


if __name__ == "__main__":
    for log in msgspec.msgpack.decode(sys.stdin.buffer.read(), type=list[list[Entry]]):
        print(digest_of(log))
