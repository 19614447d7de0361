"""A small shop on a log, for histories that need exact times, old protocols or small limits."""

from datetime import datetime
from pathlib import Path
from typing import Any

from attrs import evolve

from distinv import calls
from distinv.api import query_builders
from distinv.api.calls import Call, together
from distinv.config import SECOND, Limits
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.history import Record
from distinv.inventory.protocol.outcomes import Accepted
from distinv.model import datetime_of
from distinv.runtime.maintenance.salvage import salvage
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits
from support.inventory.archiving import archive_call
from support.inventory.inventory_kit import DAY_US, Log, outcome
from support.inventory.tampering import tamper
from support.overwrites import overwrite_call

HOUR_US = 3_600 * SECOND


def count(units: int, at: datetime | None = None, sku: str = "MUG", **options: Any) -> Call[Any]:
    return calls.set_on_hand(sku, units, force=True, reason="count", occurred_at=at, **options)


def overwrite(units: int, sku: str = "MUG", **options: Any) -> Call[Any]:
    return overwrite_call(sku, units, **options)


def receive(units: int, at: datetime | None = None, **options: Any) -> Call[Any]:
    return calls.receive({"MUG": units}, occurred_at=at, **options)


def sell(units: int, at: datetime | None = None, **options: Any) -> Call[Any]:
    return calls.purchase({"MUG": units}, occurred_at=at, **options)


def reverse(seq: int, units: int | None = None, **options: Any) -> Call[Any]:
    return calls.reverse(seq, None if units is None else {"MUG": units}, **options)


IMPOSSIBLE = calls.purchase({"CUP": 999})
"""An operation that is rejected, and so rolls back those before it."""


class History(Log):
    """The items MUG and CUP, the locations `main` and `back`, and 10 mugs at `main`.

    Commands are an hour apart. Several calls that are passed together form one command.
    """

    def __init__(self, protocol: int = 4, path: Path | str = ":memory:", **limits: int) -> None:
        super().__init__(StateMachine(str(path)))
        self.limits = Limits(keys_kept_us=HOUR_US, session_kept_us=99 * DAY_US)
        self._number = 0
        self.configure(protocol)
        self._session = self.open()
        self.run(calls.put_location("back", sellable=True), *map(calls.put_item, ["MUG", "CUP"]))
        self.delivery = self.run(receive(10))
        if limits:
            self.configure(protocol, **limits)

    def configure(self, protocol: int = 4, **limits: int) -> None:
        self.limits = evolve(self.limits, **limits)
        self.append(ClusterSettings(protocol, encode_limits(self.limits, protocol)))

    # --- commands -----------------------------------------------------------------------------

    def attempt(self, *steps: Call[Any], after_us: int = HOUR_US) -> Any:
        self.now_us += after_us
        self._number += 1
        command = together([each for step in steps for each in step.operations], None)
        return outcome(self.send(self._session, self._number, command, self._number))

    def accepted(self, *steps: Call[Any], after_us: int = HOUR_US) -> Accepted:
        result = self.attempt(*steps, after_us=after_us)
        assert isinstance(result, Accepted), result
        return result

    def run(self, *steps: Call[Any], after_us: int = HOUR_US) -> int:
        """Return the seq of a command that must be accepted."""
        return self.accepted(*steps, after_us=after_us).seq

    def rejection(self, *steps: Call[Any]) -> int:
        """Return the reason of a command that must be rejected."""
        result = self.attempt(*steps)
        assert not isinstance(result, Accepted), result
        return result.reason

    def open_stocktake(self, location: str = "main") -> int:
        return self.attempt(calls.open_count(location=location)).counts[0].id

    def stocktake(self, units: int, at: datetime | None = None, **others: int) -> int:
        """Open a stocktake at `main`, record a line for the mugs, and return its id."""
        number = self.open_stocktake()
        self.run(calls.record_count(number, {"MUG": units, **others}, occurred_at=at))
        return number

    def put_items(self, number: int) -> list[str]:
        skus = [f"S{index:03}" for index in range(number)]
        self.run(*map(calls.put_item, skus))
        return skus

    def archiving(self, seq: int, step_lines: int = 1_000) -> Call[Any]:
        return archive_call(self.machine, seq, step_lines=step_lines)

    def salvage(self, *damage: str) -> None:
        """Damage the file with these statements, and continue with a salvaged copy."""
        path = Path(self.machine.path)
        self.machine.close()
        tamper(path, *damage)
        salvage(path, path.with_name("salvaged"))
        self.machine = StateMachine(str(path.with_name("salvaged")))

    # --- reading ------------------------------------------------------------------------------

    def moment(self, after_us: int = SECOND) -> datetime:
        """Return a time after that of the last command, by default well before the next."""
        return datetime_of(self.now_us + after_us)

    def read(self, query: query_builders.PreparedQuery[Any]) -> Any:
        return query.value(self.machine.query(query.encode()))

    def record(self, seq: int) -> Record:
        record = self.machine.last_record(seq)
        assert record is not None
        return record

    def mugs(self, location: str = "main") -> int:
        return self.read(query_builders.level("MUG", location)).on_hand

    def variance(self, stocktake: int, sku: str = "MUG") -> int | None:
        """Return the variance of a stocktake's line, or None if the line is superseded."""
        lines = self.read(query_builders.get_count(stocktake)).lines
        (line,) = [line for line in lines if line.sku == sku]
        return None if line.superseded else line.variance

    def entries_of(self, seq: int) -> list[tuple[str, int, int]]:
        """Return the kind, the change and the resulting stock of a command's ledger entries."""
        entries = self.read(query_builders.ledger())
        return [(each.kind, each.delta, each.on_hand_after) for each in entries if each.seq == seq]

    def is_counted(self, at: datetime) -> bool:
        """Enter a late delivery of one mug, and return whether a count already contained it."""
        return bool(self.attempt(receive(1, at)).already_counted)
