"""The generic part of the reference model: atomicity, idempotency keys and time.

`build`, `plain` and `all_pages` from `conversion` are offered here too, because every comparison
with the model needs them.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from inspect import signature
from typing import Any, NamedTuple

from attrs import Factory, frozen

from distinv.config import Limits
from distinv.model import MAIN, NO_RECORD, Line
from distinv.testing.reference import watches
from distinv.testing.reference.archiving import ARCHIVE
from distinv.testing.reference.conversion import all_pages, build, plain
from distinv.testing.reference.declarations import Definition, Operation
from distinv.testing.reference.kits import SET_COMPONENTS, in_parts
from distinv.testing.reference.operations import COMMANDS, QUERIES, Draw
from distinv.testing.reference.quantities import NO_LOCATION, quantities_of, sums
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.reservations import AMEND_AS_READ, SET_MEMO, end, ready_backorders
from distinv.testing.reference.reversals import unpackable
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.shortfalls import pay_off
from distinv.testing.reference.sourcing import only_source
from distinv.testing.reference.state import PastLevels, State
from distinv.testing.reference.stock import OVERWRITE
from distinv.wire.key_lifetime import archivable_age_us, key_lifetime_us
from distinv.wire.versions import Since

__all__ = ["OPENING", "Operation", "ReferenceModel", "Result", "all_pages", "build", "plain"]

OPENING: Sequence[Operation] = (
    *[("put_item", {"sku": sku}) for sku in "ABC"],
    ("put_location", {"name": "back", "sellable": True}),
    ("put_location", {"name": "hidden", "sellable": False}),
    ("receive", {"lines": [Line("A", 9), Line("B", 5, "back")]}),
)
"""Setup operations that create the default items and locations and add some stock."""

OPTIONS = ("reason", "reference", "note", "occurred_at", "late", "happened")
"""The keyword arguments that commands share. Only some movements take `happened`."""
_REVERSALS = ("reverse", "take_back")
_INTERNAL = {
    "amend_as_read": AMEND_AS_READ,
    "archive": ARCHIVE,
    "overwrite": OVERWRITE,
    "set_components": SET_COMPONENTS,
    "set_memo": SET_MEMO,
}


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


class _KeyUse(NamedTuple):
    """The accepted command that used an idempotency key."""

    payload: list[Row]
    time_us: int
    result: Result
    credential: str | None

    @property
    def seq(self) -> int:
        return int(self.result.receipt["seq"])

    def is_retried_by(self, operations: Sequence[Operation], credential: str | None) -> bool:
        """Return whether a command with this key is a retry. The model draws no shared keys."""
        if credential and self.credential and credential != self.credential:
            return False
        return self.payload == _payload(operations)


class ReferenceModel:
    """Executes commands in order, and predicts the result of every command and query."""

    def __init__(self, limits: Limits | None = None) -> None:
        self.state = State(limits or Limits())
        self.changes: list[Row] = []
        """All changes that a watch should report, without their resume tokens."""
        self._ready: list[int] = []
        """The ids of the backorders that were ready when the signals were last reported."""
        self._keys: dict[str, _KeyUse] = {}
        """The idempotency keys that have not expired."""

    def query(self, name: str, /, **arguments: Any) -> Any:
        """Return the result of a query, or its error code as `{"code": ...}`."""
        try:
            return QUERIES[name].run(self.state, **arguments)
        except Rejection as rejection:
            return rejection.error

    # --- commands -----------------------------------------------------------------------------

    def execute(
        self,
        operations: Sequence[Operation],
        key: str | None = None,
        actor: str = "till",
        *,
        has_credential: bool = False,
        knows_kits: bool = True,
        books_once: bool = True,
    ) -> Result:
        """Apply the operations atomically. Every command gets a new seq, unless it is a retry."""
        credential = actor if has_credential else None
        if key in self._keys and self._keys[key].is_retried_by(operations, credential):
            return self._replay(self._keys[key].result, operations[-1])
        state = self._begin_command(operations, actor)
        state.effects.key = key or ""
        state.books_once = books_once and state.protocol >= Since.BOOKED_ONCE
        try:
            self._check_key(key)
            value = _run(state, operations, knows_kits=knows_kits)
        except Rejection as rejection:
            failed_index = max(0, len(state.effects.operations) - 1)
            error = rejection.error | {"seq": state.seq, "operation": failed_index}
            return Result(error, error)
        state.history[state.seq] = state.effects
        if state.archived_to != self.state.archived_to:
            self._keys = {
                kept: use for kept, use in self._keys.items() if use.seq > state.archived_to
            }
        self.state = state
        self._report_change()
        self._report_signals()
        receipt = _receipt(state, key)
        if value is None:
            value = receipt
        result = Result(receipt, value, state.effects.subjects)
        if key is not None:
            self._keys[key] = _KeyUse(_payload(operations), state.time_us, result, credential)
        return result

    def _begin_command(self, operations: Sequence[Operation], actor: str) -> State:
        """Use up the next seq, and return a copy of the state that a rejection can discard."""
        self._use_next_seq()
        state = self.state.copy()
        state.actor = actor
        state.effects.time_us = state.time_us
        first_name, _ = operations[0]
        if first_name == "archive":  # No other command needs to know the keys.
            latest_us = state.time_us - archivable_age_us(state.limits, state.protocol)
            state.key_seqs = [use.seq for use in self._keys.values() if use.time_us > latest_us]
        return state

    def _use_next_seq(self) -> None:
        last_seq = max(self.state.seq, self.state.last_ids.get("seq", 0))
        self.state.seq = last_seq + 1

    def skip(self, **last_ids: int) -> None:
        """Advance the counters for seqs, reservation ids or stocktake ids.

        Each argument is the last value that counts as used.
        """
        self.state.last_ids |= last_ids

    def _check_key(self, key: str | None) -> None:
        """Reject a key that another command has used, or for which there is no room."""
        if key is None:
            return
        if key in self._keys:
            raise Rejection("idempotency_key_reused", original_seq=self._keys[key].seq)
        if len(self._keys) >= self.state.limits.keys_max:
            raise Rejection("too_many_keys")

    def _replay(self, first: Result, last: Operation) -> Result:
        """Return the result for a retried command.

        A reservation or stocktake is returned as it is now, not as it was after the first attempt.
        The exception is a partial shipment, whose version identifies it for `reverse`.
        """
        receipt = first.receipt | {"replayed": True}
        if first.value is first.receipt:
            return Result(receipt, receipt, first.subjects)
        name, arguments = last
        if name == "fulfill" and arguments.get("lines") is not None:
            return Result(receipt, first.value, first.subjects)
        value = first.value
        for table, row in first.subjects:
            if row is first.value and table in ("reservations", "counts"):
                value = self.state.table(table).get(row["id"], row)
        return Result(receipt, value, first.subjects)

    def has_lost_units(self, operations: Sequence[Operation], result: Result) -> bool:
        """Return whether a client raises for a replay, because promised units are on sale again."""
        names = {name for name, _ in operations}
        if not result.replayed or names.isdisjoint(("reserve", "backorder", "commit")):
            return False
        changed = {arguments.get("reservation") for _, arguments in operations}
        committed = {arguments["reservation"] for name, arguments in operations if name == "commit"}
        first = {row["id"]: row for table, row in result.subjects if table == "reservations"}
        for number, row in first.items():
            is_promised = number in committed or number not in changed
            was_open = row["state"] in ("held", "committed", "waiting")
            is_lost = self.state.reservations[number]["state"] in ("released", "expired")
            if is_promised and was_open and is_lost:
                return True
        return False

    def example(
        self, name: str, draw: Draw, wanted: Callable[[Operation], bool] = lambda operation: True
    ) -> list[Operation]:
        """Generate and execute a valid command of type `name` that satisfies `wanted`.

        Prerequisite commands are executed first. Return all executed commands, or raise
        AssertionError if no suitable command is found.
        """
        steps: list[Operation] = []
        # If the prerequisite does not help, an item or location is missing or closed.
        prerequisites = [COMMANDS[name].after, "put_location", "put_item"]
        if name in ("receive", "close_incoming"):  # Some of their forms need a purchase order.
            prerequisites.append("expect")
        for needed in prerequisites * 20:
            for _ in range(50):
                operation = name, draw.arguments(name, self.state)
                if wanted(operation) and self._accepts(operation):
                    self.execute([operation])
                    return [*steps, operation]
            if name == "take_back":  # Only a sale with a reference helps.
                steps += self.example("purchase", draw, _is_for_order)
            else:
                steps += self.example(needed, draw)
        raise AssertionError(f"cannot generate a {name} command that the reference model accepts")

    def _accepts(self, operation: Operation) -> bool:
        """Return whether an operation would succeed, without executing it."""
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
        oldest_us = time_us - key_lifetime_us(self.state.limits, self.state.protocol)
        self._keys = {key: use for key, use in self._keys.items() if use.time_us > oldest_us}
        due = [row for row in self.state.held() if row["expires_at"] <= time_us]
        self.expire(due[:expire_at_most])

    def expire(self, reservations: Sequence[Row]) -> None:
        """Expire held reservations. One that pays off a shortfall gets a seq, as a command does."""
        are_signals_due = False
        for row in reservations:
            if any(self.state.shortfall(key) for key in quantities_of(row["lines"])):
                if are_signals_due:
                    self._report_signals()
                self._use_next_seq()
                self._end_as_expired(row)
                self.state.history[self.state.seq] = self.state.effects
                self._report_change()
                self._report_signals()
                are_signals_due = False
            else:
                self._end_as_expired(row)
                self._report_change(follows_seq=True)
                are_signals_due = True
        if are_signals_due:
            self._report_signals()

    def _end_as_expired(self, reservation: Row) -> None:
        state = self.state.copy()
        state.actor = ""
        state.effects.time_us = state.time_us
        state.effects.operations.append({"kind": "expire", "reason": "", "reference": None})
        end(state, reservation, "expired")
        pay_off(state)
        self.state = state

    def _start_clock(self, time_us: int) -> None:
        """Start the model's clock when the first timestamp appears in the log.

        Existing idempotency keys and reservations are treated as if they were created at that time.
        """
        self._keys = {key: use._replace(time_us=time_us) for key, use in self._keys.items()}
        for row in self.state.open_rows("reservations"):
            shifted = row | {"created_at": time_us}
            if row["expires_at"]:
                shifted["expires_at"] = row["expires_at"] + time_us
            self.state.reservations[row["id"]] = shifted

    # --- watches ------------------------------------------------------------------------------

    def _report_change(self, *, follows_seq: bool = False) -> None:
        """Report the last command or expiry to watches, and keep its levels for past queries."""
        state = self.state
        rows = {key: state.levels[key] for key in state.effects.moved}
        state.past.append(PastLevels(state.seq, follows_seq, state.time_us, rows))
        self.changes.append(watches.change_of(state))

    def _report_signals(self) -> None:
        """Report when an item runs low, runs out or is restocked, and when a backorder is ready."""
        state = self.state
        self.changes += watches.raise_stock_signals(state)
        ready_before = self._ready
        self._ready = ready_backorders(state)
        for backorder in self._ready:
            # A backorder whose quantities have changed is reported again.
            if backorder not in ready_before or backorder in state.effects.requeued:
                row = state.reservations[backorder]
                self.changes.append(watches.signal(state, "backorder_ready", row, row["reference"]))


def _is_for_order(sale: Operation) -> bool:
    _, arguments = sale
    return bool(arguments.get("reference")) and not arguments["reason"]


def _receipt(state: State, key: str | None) -> Row:
    """Return the receipt of the command that has just been accepted."""
    effects = state.effects
    # An `already_counted` entry cancels a movement, and the receipt lists that movement.
    already_counted = [
        {"sku": entry["sku"], "quantity": -entry["delta"], "location": entry["location"]}
        for entry in matching(effects.entries, kind="already_counted")
    ]
    return {
        "seq": state.seq,
        "at": state.time_us,
        "levels": [state.levels[level_key] for level_key in effects.moved],
        "idempotency_key": key,
        "replayed": False,
        "reservations": [row for table, row in effects.subjects if table == "reservations"],
        "already_counted": already_counted,
        "superseded": effects.superseded,
    }


def _definition(name: str) -> Definition:
    return _INTERNAL.get(name) or COMMANDS[name]


def _split(name: str, arguments: Row) -> tuple[Row, Row]:
    """Split the arguments into options that all commands share and arguments specific to this one.

    The command's kind is added to the shared options.
    """
    definition = _definition(name)
    about: Row = {}
    for option in OPTIONS:
        about[option] = arguments.get(option) or definition.implied.get(option)
    about["kind"] = definition.kind or definition.run.__name__
    if name == "set_on_hand":
        about |= _as_count(about["reason"], about["note"])
    own = {argument: value for argument, value in arguments.items() if argument not in OPTIONS}
    return about, own


def _as_count(reason: str | None, note: str | None) -> Row:
    """Return the options that `set_on_hand` replaces. Another reason moves to the note."""
    if reason and reason.lower() != "count":
        note = f"{reason} {note or ''}".strip()
    return {"reason": "count", "note": note, "late": None}


def _as_sent(operations: Sequence[Operation]) -> Iterator[Operation]:
    """Yield the operations of a command. A `put_item` with components consists of two."""
    for name, arguments in operations:
        yield name, arguments
        if name == "put_item" and arguments.get("components") is not None:
            shared = ("sku", "components", *OPTIONS)
            yield "set_components", {key: arguments[key] for key in shared if key in arguments}


def _run(state: State, operations: Sequence[Operation], *, knows_kits: bool = True) -> Any:
    """Apply the operations and return the last operation's result, or raise Rejection."""
    value = None
    for name, arguments in _as_sent(operations):
        about, own = _split(name, arguments)
        about["reason"] = _booked_reason(name, about["reason"])
        state.effects.given_reasons.append(about["reason"])
        if not about["reason"]:
            about["reason"] = _definition(name).reason
        about["occurred_at"] = plain(about["occurred_at"])
        state.effects.operations.append(about)
        if own.get("lines") and name != "take_back":  # That command replaces its kits itself.
            sold = unpackable(state, own["seq"]) if name == "reverse" else Counter[str]()
            own["lines"] = in_parts(state, own["lines"], sold, knows_kits=knows_kits)
        value = _definition(name).run(state, **own)
        pay_off(state)
    return value


def _booked_reason(name: str, reason: str | None) -> str | None:
    """Return a reason as the ledger shows it: in lower case if it decides the stock."""
    if name in _REVERSALS and reason and reason.lower() in ("returned", "correction"):
        return reason.lower()
    return reason


def _payload(operations: Sequence[Operation]) -> list[Row]:
    """Return the parts of a command that a retry must not change."""
    return [_normalized(name, arguments) for name, arguments in operations]


def _normalized(name: str, arguments: Row) -> Row:
    """Return an operation's arguments in a form that is equal for all ways of writing them.

    Defaults are filled in, lines are summed by level, and the note and the timing are left out.
    """
    about, own = _split(name, arguments)
    bound = signature(_definition(name).run).bind(None, **own)
    bound.apply_defaults()
    payload: Row = bound.arguments | about | {"note": None, "occurred_at": None, "late": None}
    has_happened = payload.pop("happened")
    if has_happened and "locations" in payload:
        source = only_source(payload["location"], payload["locations"])
        payload |= {"location": source, "locations": None, "split": True, "keep": 0}
    if payload.get("lines") is None:
        return payload
    if name == "receive" and payload["against"] in (None, NO_RECORD):
        payload |= {"location": payload["location"] or MAIN, "against": None}
    if name == "expect" and payload["if_version"] is not None:
        payload |= {"update": True, "if_version": None}
    if name in _REVERSALS or payload.get("locations") is not None:
        default_location = NO_LOCATION  # Here, `location` is not the default for the lines.
    else:
        default_location = payload.pop("location", None) or NO_LOCATION
    payload["lines"] = sums(payload["lines"], default_location)
    return payload
