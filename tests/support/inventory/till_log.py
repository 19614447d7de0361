"""A log with one session, for tests that need a certain protocol, certain limits or exact times."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any, Self

import pytest

from distinv import calls
from distinv.api import query_builders as queries
from distinv.api.calls import Call
from distinv.api.query_builders import PreparedQuery
from distinv.config import Limits
from distinv.errors import DistinvError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.commands import Kind
from distinv.inventory.protocol.history import decode_effects
from distinv.inventory.protocol.query_results import HistoryRow
from distinv.wire.batch import CheckedCommand, ClusterSettings
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import NEWEST_PROTOCOL
from support.inventory.archiving import archive_call
from support.inventory.inventory_kit import Log
from support.inventory.tampering import tamper


class TillLog(Log):
    """A log that starts with its settings and a session, and numbers the commands itself."""

    def __init__(
        self, path: Path | str = ":memory:", *, protocol: int = NEWEST_PROTOCOL, **limits: Any
    ) -> None:
        super().__init__(StateMachine(str(path), Limits(**limits)))
        if protocol > 1:
            self.configure(protocol, **limits)
        self.session = self.open()
        self.number = 0

    def configure(self, protocol: int = NEWEST_PROTOCOL, **limits: Any) -> None:
        self.append(ClusterSettings(protocol, encode_limits(Limits(**limits), protocol)))

    def numbered(self, call: Call[Any] | bytes) -> CheckedCommand:
        """Return the session's next command, which the caller must append."""
        self.number += 1
        data = call if isinstance(call, bytes) else call.encode()
        return CheckedCommand(self.session, self.number, 0, data)

    def run[T](self, call: Call[T]) -> T:
        (applied,) = self.append(self.numbered(call))
        return call.value(applied.result)

    def rejection(self, call: Call[Any]) -> Any:
        """Run a command that must be rejected, and return its error."""
        with pytest.raises(DistinvError) as caught:
            self.run(call)
        return caught.value

    def stock(self, **quantities: int) -> None:
        """Create items and receive their stock, in one command."""
        received = [calls.receive({sku: units}) for sku, units in quantities.items() if units]
        self.run(calls.execute([*map(calls.put_item, quantities), *received]))

    def archive(self) -> None:
        """Archive all commands so far. This needs `keys_kept_us=0`, or a long wait."""
        record = self.machine.last_record(self.machine.seq)
        assert record is not None
        self.run(archive_call(self.machine, record.seq))

    def read[T](self, query: PreparedQuery[T]) -> T:
        return query.value(self.machine.query(query.encode()))

    def history(self) -> tuple[HistoryRow, ...]:
        return self.read(queries.history((0, 0), 1_000)).rows

    def kinds_between_commands(self) -> list[list[Kind]]:
        """Return the kinds of the effects in each history row that belongs to no command."""
        return [kinds_in(row) for row in self.history() if row.number]

    def wait(self, duration_us: int) -> None:
        """Append an entry without commands after some time."""
        self.now_us += duration_us
        self.append()

    def reopen(self, *statements: str, **limits: Any) -> None:
        """Flush, crash, change the file with SQL statements, and open it again."""
        self.machine.flush()
        self.machine.abandon()
        self.tamper(*statements)
        self.machine = StateMachine(self.machine.path, Limits(**limits))

    def tamper(self, *statements: str) -> None:
        tamper(self.machine.path, *statements)

    def can_reset_wal(self) -> bool:
        """Return False if an open transaction keeps SQLite from resetting the write-ahead log."""
        with closing(sqlite3.connect(self.machine.path, timeout=0)) as database:
            busy, _, _ = database.execute("PRAGMA wal_checkpoint(RESTART)").fetchone()
        return not busy

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.machine.abandon()


def kinds_in(row: HistoryRow) -> list[Kind]:
    return [Kind(effect.kind) for effect in decode_effects(row.seq, row.body)]
