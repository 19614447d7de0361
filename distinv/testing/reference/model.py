"""The generic part of the reference model: atomicity, idempotency keys, time and watches.

`build` and `plain` convert between the model's values and distinv's own types.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import cache
from inspect import signature
from typing import Any, TypeAlias

import attrs
from attrs import Factory, frozen

from distinv import calls
from distinv.config import Limits
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import parse_session_key
from distinv.model import EPOCH, Line
from distinv.testing.reference.archiving import ARCHIVE, archive_call
from distinv.testing.reference.declarations import Definition
from distinv.testing.reference.operations import COMMANDS, QUERIES, Draw
from distinv.testing.reference.reservations import end, ready_backorders
from distinv.testing.reference.state import PastLevels, Rejection, Row, State, matching, sums
from distinv.wire.versions import NEWEST_PROTOCOL

Operation: TypeAlias = tuple[str, Row]
"""The name of a command, and its keyword arguments."""

OPENING: Sequence[Operation] = (
    *[("put_item", {"sku": sku}) for sku in "ABC"],
    ("put_location", {"name": "back", "sellable": True}),
    ("put_location", {"name": "hidden", "sellable": False}),
    ("receive", {"lines": [Line("A", 9), Line("B", 5, "back")]}),
)
"""Setup operations that create the default items and locations and add some stock."""

OPTIONS = ("reason", "reference", "note", "occurred_at", "late")
"""The keyword arguments that every command takes."""


@frozen
class Result:
    """The expected outcome of a command.

    If the command is rejected, `receipt` and `value` hold the error.
    """

    receipt: Row
    value: Any
    """The value that the client would return for the last operation of the command."""
    subjects: Sequence[tuple[str, Row]] = Factory(list)

    @property
    def code(self) -> str:
        """The error code, or "" if the command is accepted."""
        return str(self.receipt.get("code", ""))

    @property
    def replayed(self) -> bool:
        return bool(self.receipt.get("replayed"))


class ReferenceModel:
    """Executes commands in order, and predicts the result of every command and query."""

    def __init__(self, limits: Limits | None = None, *, protocol: int = NEWEST_PROTOCOL) -> None:
        self.state = State(limits or Limits(), protocol)
        self.changes: list[Row] = []
        """All changes that a watch should report, without their resume tokens."""
        self._ready: list[int] = []
        """The ids of the backorders that were ready when the signals were last reported."""
        self._keys: dict[str, tuple[object, int, Result]] = {}
        """Maps each idempotency key to the payload, time and result of the command that used the
        key.
        """

    def query(self, name: str, /, **arguments: Any) -> Any:
        """Return the result of a query, or its error code as `{"code": ...}`."""
        try:
            return QUERIES[name].run(self.state, **arguments)
        except Rejection as rejection:
            return rejection.error

    # --- commands -----------------------------------------------------------------------------

    def execute(
        self, operations: Sequence[Operation], key: str | None = None, actor: str = "till"
    ) -> Result:
        """Apply the operations atomically. Every command gets a new seq, unless it is a retry."""
        payload = key and [_payload(*operation) for operation in operations]
        if key in self._keys and self._keys[key][0] == payload:
            return self._replay(self._keys[key][2], operations[-1])
        state = self.state.copy()
        self.state.seq = state.seq = max(state.seq, state.last_ids.get("seq", 0)) + 1
        state.actor, effects = actor, state.effects
        effects.time_us = state.time_us
        if operations[0][0] == "archive":
            state.key_seqs = [use[2].receipt["seq"] for use in self._keys.values()]
        try:
            self._check_key(key)
            value = _run(state, operations)
        except Rejection as rejection:
            index = max(0, len(effects.operations) - 1)
            error = rejection.error | {"seq": state.seq, "operation": index}
            return Result(error, error)
        self.state, state.history[state.seq] = state, effects
        self._report_change()
        self._report_signals()
        receipt = {
            "seq": state.seq,
            "at": state.time_us,
            "levels": [state.levels[each] for each in effects.moved],
            "idempotency_key": key,
            "replayed": False,
            "reservations": [row for table, row in effects.subjects if table == "reservations"],
            "already_counted": [
                {"sku": entry["sku"], "quantity": -entry["delta"], "location": entry["location"]}
                for entry in matching(effects.entries, kind="already_counted")
            ],
            "superseded": effects.superseded,
        }
        result = Result(receipt, receipt if value is None else value, effects.subjects)
        if key is not None:
            self._keys[key] = payload, state.time_us, result
        return result

    def skip(self, **last_ids: int) -> None:
        """Advance the counters for seqs, reservation ids or stocktake ids.

        Each argument is the last value that counts as used.
        """
        self.state.last_ids |= last_ids

    def _check_key(self, key: str | None) -> None:
        if key in self._keys:
            raise Rejection(
                "idempotency_key_reused", original_seq=self._keys[key][2].receipt["seq"]
            )
        if key is not None and len(self._keys) >= self.state.limits.keys_max:
            raise Rejection("too_many_keys")

    def _replay(self, first: Result, last: Operation) -> Result:
        """Return the result for a retried command.

        A reservation or stocktake is returned as it is now, not as it was after the first attempt.
        The exception is a partial shipment, whose version identifies it for `reverse`.
        """
        receipt = first.receipt | {"replayed": True}
        value = receipt if first.value is first.receipt else first.value
        is_shipment = last[0] == "fulfill" and last[1].get("lines") is not None
        for table, row in first.subjects:
            if row is first.value and "id" in row and not is_shipment:
                value = getattr(self.state, table).get(row["id"], row)
        return Result(receipt, value, first.subjects)

    def example(
        self, name: str, draw: Draw, wanted: Callable[[Operation], bool] = lambda operation: True
    ) -> list[Operation]:
        """Generate and execute a valid command of type `name` that satisfies `wanted`.

        Prerequisite commands are executed first. Return all executed commands, or raise
        AssertionError if no suitable command is found.
        """
        steps: list[Operation] = []
        # If the prerequisite does not help, an item or location is missing or closed.
        for needed in (COMMANDS[name].after, "put_location", "put_item") * 20:
            for _ in range(50):
                operation = name, draw.arguments(name, self.state)
                if wanted(operation) and self._accepts(operation):
                    self.execute([operation])
                    return [*steps, operation]
            steps += self.example(needed, draw)
        raise AssertionError(f"cannot generate a {name} command that the reference model accepts")

    def _accepts(self, operation: Operation) -> bool:
        try:
            _run(self.state.copy(), [operation])
        except Rejection:
            return False
        return True

    # --- time ---------------------------------------------------------------------------------

    def pass_time(self, time_us: int, expire_at_most: int | None = None) -> None:
        """Set the clock, and expire the keys and reservations that are due."""
        if time_us and not self.state.time_us:
            self._start_clock(time_us)
        self.state.time_us = time_us
        oldest_us = time_us - self.state.limits.keys_kept_us
        self._keys = {key: use for key, use in self._keys.items() if use[1] > oldest_us}
        due = [row for row in self.state.held() if row["expires_at"] <= time_us]
        for row in due[:expire_at_most]:
            self.state = self.state.copy()
            self.state.effects.operations.append(
                {"kind": "expire", "reason": "", "reference": None}
            )
            end(self.state, row, "expired")
            self._report_change()
        if due:
            self._report_signals()

    def _start_clock(self, time_us: int) -> None:
        """Start the model's clock when the first timestamp appears in the log.

        Existing idempotency keys and reservations are treated as if they were created at that time.
        """
        self._keys = {key: (use[0], time_us, use[2]) for key, use in self._keys.items()}
        for row in self.state.open_rows("reservations"):
            expires_at = row["expires_at"] and row["expires_at"] + time_us
            later = {"created_at": time_us, "expires_at": expires_at}
            self.state.reservations[row["id"]] = row | later

    # --- watches ------------------------------------------------------------------------------

    def _report_change(self) -> None:
        """Report the effects of all operations of a command as a single change."""
        effects = self.state.effects
        operations = dict(enumerate(effects.operations))
        if any(each["kind"] == "apply_count" for each in effects.operations):
            operations = {at: each for at, each in operations.items() if each["kind"] != "release"}
        moving = [each for at, each in operations.items() if at in effects.touched_by]
        moving += effects.implied
        rows = {key: self.state.levels[key] for key in effects.moved}
        is_expiry = effects.operations[0]["kind"] == "expire"
        when = self.state.seq, is_expiry, self.state.time_us, self.state.protocol
        self.state.past.append(PastLevels(*when, rows))
        lines = [rows[key] | {"delta": delta} for key, delta in effects.moved.items()]
        for line in lines:
            del line["version"]
        self._report(
            _shared([*operations.values()], "kind", "execute"),
            [row for _, row in effects.subjects],
            reason=_shared(moving or [*operations.values()], "reason", ""),
            reference=_shared(moving or [*operations.values()], "reference", None),
            lines=lines,
            entries=effects.entries,
        )

    def _report_signals(self) -> None:
        """Report when an item runs low, runs out or is restocked, and when a backorder is ready."""
        state = self.state
        for sku in sorted(state.reorder_points):
            row = state.threshold(sku)
            was_low, was_out = state.signals.get(sku, (False, False))
            low, out = row["available"] <= row["reorder_point"], row["available"] <= 0
            state.signals[sku] = low, out
            for kind, raised in (
                ("low_stock", low and not was_low),
                ("out_of_stock", out and not was_out),
                ("back_in_stock", was_out and not out),
            ):
                if raised:
                    self._report(kind, [row], reason="", reference=None, lines=[], entries=[])
        was_ready, self._ready = self._ready, ready_backorders(state)
        for number in self._ready:
            if number not in was_ready or number in state.effects.requeued:
                row = state.reservations[number]
                about = {"reason": "", "reference": row["reference"]}
                self._report("backorder_ready", [row], **about, lines=[], entries=[])

    def _report(self, kind: str, subjects: list[Row], **fields: Any) -> None:
        when = {"seq": self.state.seq, "at": self.state.time_us}
        self.changes.append({**when, "kind": kind, "subjects": subjects, **fields})


def _shared(rows: Sequence[Row], name: str, otherwise: Any) -> Any:
    return rows[0][name] if all(row[name] == rows[0][name] for row in rows) else otherwise


def _definition(name: str) -> Definition:
    return ARCHIVE if name == "archive" else COMMANDS[name]


def _split(name: str, arguments: Row) -> tuple[Row, Row]:
    """Split the arguments into options that all commands share and arguments specific to this one.

    The command's kind is added to the shared options.
    """
    definition = _definition(name)
    options = {each: arguments.get(each) or definition.implied.get(each) for each in OPTIONS}
    own = {each: value for each, value in arguments.items() if each not in OPTIONS}
    return options | {"kind": definition.run.__name__}, own


def _run(state: State, operations: Sequence[Operation]) -> Any:
    """Apply the operations and return the last operation's result, or raise Rejection."""
    value = None
    for name, arguments in operations:
        about, own = _split(name, arguments)
        state.effects.given_reasons.append(about["reason"])
        about["reason"] = about["reason"] or _definition(name).reason
        about["occurred_at"] = plain(about["occurred_at"])
        state.effects.operations.append(about)
        value = _definition(name).run(state, **own)
    return value


def _payload(name: str, arguments: Row) -> Row:
    """Return the parts of a command that a retry must not change.

    The note and the timing are left out, and the order lines are normalized.
    """
    about, own = _split(name, arguments)
    bound = signature(COMMANDS[name].run).bind(None, **own)
    bound.apply_defaults()
    payload: Row = bound.arguments | about | {"note": None, "occurred_at": None, "late": None}
    if payload.get("lines") is not None:
        has_default = name != "reverse" and payload.get("locations") is None
        location = payload.pop("location", "") if has_default else ""
        payload["lines"] = sums(payload["lines"], location)
    return payload


# --- conversion to and from distinv's types ---------------------------------------------------


def build(operations: Sequence[Operation], key: str | None = None) -> calls.Call[Any]:
    """Build the `Call` for a single operation, or an `execute` call for several."""
    if len(operations) > 1:
        return calls.execute([build([each]) for each in operations], idempotency_key=key)
    ((name, arguments),) = operations
    if name == "archive":
        return archive_call(**arguments)
    call: calls.Call[Any] = getattr(calls, name)(**arguments, idempotency_key=key)
    return call


def plain(value: Any) -> Any:
    """Convert a distinv value or error to the model's dictionaries and lists."""
    kind: type = type(value)
    if kind is int or value is None:
        return value
    if kind is str:  # The model cannot predict the implicit key of a command sent without one.
        return None if ":" in value and parse_session_key(value) else value
    if kind is tuple or kind is list:
        return [plain(each) for each in value]
    if names := _fields(kind):
        return {name: plain(getattr(value, name)) for name in names}
    if isinstance(value, DistinvError):
        # The model predicts neither the message nor the reason from which it is formatted.
        details = {name: each for name, each in vars(value).items() if name.lstrip("_") != "reason"}
        return {"code": value.code, **plain(details)}
    if isinstance(value, Mapping):
        return {name: plain(each) for name, each in value.items()}
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(microseconds=1)
    return value


@cache
def _fields(kind: type) -> list[str]:
    """Return the attributes of a value class that the model predicts."""
    fields = attrs.fields(kind) if attrs.has(kind) else ()
    return [each.name for each in fields if each.eq and each.name != "token"]


def all_pages(page: Callable[..., Any], /, **arguments: Any) -> list[Row]:
    """Call a paged query until the last page, and return all rows."""
    rows, after = [], None
    for _ in range(1_000):
        result = page(after=after, **arguments)
        rows += plain(result.items)
        after = result.next
        if after is None:
            return rows
    raise AssertionError("the query returned more than 1,000 pages")
