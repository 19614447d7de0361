"""Checks that all responses in a history are consistent with a single order of commands.

- Replaying all commands in seq order in the reference model reproduces every response, every read
  and the ledger.
- Real-time order holds. If a command begins after another call has completed, the command gets a
  higher seq. A linearizable read sees every seq that was returned before the read began.
- No acknowledged command is lost, and no command took effect twice.
- Each client's commands took effect in submission order.
- Every seq belongs to some command, or to an expiry that pays off a shortfall.

The check takes O(n log n) time for n calls, or a few seconds for 100,000 calls.
"""

from bisect import bisect
from collections.abc import Iterable, Iterator
from functools import cache
from inspect import signature
from operator import itemgetter
from typing import Any, NamedTuple

from attrs import define, field, frozen

from distinv.testing.reference.model import Operation, ReferenceModel, Result
from distinv.testing.reference.operations import COMMANDS, LevelKey, Row
from distinv.testing.torture.evidence import Evidence, Observation, Placement, Problem, gather
from distinv.testing.torture.history import Call, decoded

PROBLEMS_MAX = 100
"""Maximum number of problems to report. One bug can cause thousands of them."""
_SEVERITY = ("lost", "twice", "order", "read", "client", "gap", "servers", "ledger", "answer")
_NOW_US = 4 * 10**15
"""The time of every command in the replay, in the year 2096.

A history has no timestamps, so every `occurred_at` must lie well before its first command.
"""

# These are the fields of the model's rows that a history records.
_LEVEL = itemgetter("sku", "location", "on_hand", "version")
_SHORTFALL = itemgetter("sku", "location", "shortfall")
_SHORTAGE = itemgetter("sku", "location", "requested", "available")
_ENTRY = itemgetter("sku", "location", "delta", "on_hand_after", "kind")


class _PastLevel(NamedTuple):
    version: int = 0
    on_hand: int = 0
    shortfall: int = 0


@frozen
class CheckResult:
    """The result of checking a history."""

    problems: tuple[Problem, ...]
    """Up to `PROBLEMS_MAX` problems, the most severe first."""
    evidence: Evidence
    servers_compared: bool
    """Whether the history includes the final state of the servers."""

    @property
    def ok(self) -> bool:
        return not self.problems


def check(calls: list[Call]) -> CheckResult:
    """Check a history for lost, duplicated and reordered commands and for incorrect responses.

    Args:
        calls: All calls of the history, in the order in which they began.

    Returns:
        The result, whose `ok` is true if the history is valid and whose `problems` lists any
        violations.
    """
    evidence = gather(calls)
    checker = _Checker(evidence, problems=list(evidence.problems))
    if checker.can_replay():
        checker.replay()
        checker.compare_ledger()
        checker.compare_reads()
        checker.check_gaps()
        checker.compare_servers()
    checker.check_real_time()
    checker.check_clients()
    problems = sorted(checker.problems, key=_severity)
    return CheckResult(tuple(problems[:PROBLEMS_MAX]), evidence, checker.servers_compared)


def _severity(problem: Problem) -> int:
    return _SEVERITY.index(problem.kind) if problem.kind in _SEVERITY else len(_SEVERITY)


def _sorted_rows(answer: Iterable[Iterable[Any]]) -> tuple[tuple[Any, ...], ...]:
    """Normalize the rows of a response for comparison."""
    return tuple(sorted(tuple(row) for row in answer))


def _reservation(row: Row) -> tuple[object, ...]:
    units = [sum(line["quantity"] for line in row[name]) for name in ("lines", "fulfilled")]
    return row["id"], row["state"], *units


def _operations(call: Call) -> list[Operation]:
    """Return the operations of a command, without the arguments that the model does not need."""
    parts: list[Row] = [{"operation": call.operation, "arguments": call.arguments}]
    operations = []
    for part in call.arguments["operations"] if call.operation == "execute" else parts:
        name, given = part["operation"], decoded(part["arguments"])
        operations.append(
            (name, {each: given[each] for each in _parameters(name) if each in given})
        )
    return operations


def _is_over_budget(call: Call) -> bool:
    """Return whether a command that reads history hit the limit, which the model cannot predict."""
    return call.answer.get("reason") == "history_too_long" and any(
        name in ("reverse", "apply_count") or arguments.get("occurred_at")
        for name, arguments in _operations(call)
    )


@cache
def _parameters(name: str) -> list[str]:
    return [*signature(COMMANDS[name].run).parameters, "reason", "occurred_at", "late", "happened"][
        1:
    ]


@define
class _Checker:
    evidence: Evidence
    problems: list[Problem]
    model: ReferenceModel = field(factory=ReferenceModel)
    entries: dict[int, tuple[object, ...]] = field(factory=dict)
    """The ledger entries that the replay produced, by seq."""
    past: dict[LevelKey, list[_PastLevel]] = field(factory=dict)
    """For each stock level, all of its past values."""
    servers_compared: bool = False

    def can_replay(self) -> bool:
        """Return whether the history can be replayed.

        A replay needs the outcome of every command. Outcomes that no client learned come from the
        ledger, so they are available only if the whole ledger was read.
        """
        evidence = self.evidence
        if evidence.ledger.is_complete:
            return True
        text = "cannot check for lost commands, because only part of the ledger was read"
        if evidence.unplaced:
            text += f", and {len(evidence.unplaced)} commands have an unknown outcome"
        self._report("history", text)
        return not evidence.unplaced

    def replay(self) -> None:
        """Execute every command in seq order, and compare the result with the recorded response."""
        self.model.pass_time(_NOW_US)
        for seq in sorted([*self.evidence.placed, *self.evidence.expiries]):
            self.model.skip(seq=seq - 1)
            placement = self.evidence.placed.get(seq)
            if placement is None:
                self._replay_expiry(seq)
                continue
            call = placement.call
            try:
                if not placement.accepted and _is_over_budget(call):
                    self.entries[seq] = ()
                    continue
                result = self.model.execute(_operations(call))
            except (AttributeError, KeyError, TypeError, ValueError) as error:
                self._report("history", f"invalid command: {error!r}", call)
                continue
            self.model.changes.clear()  # A history has no watches.
            entries = [] if result.code else self.model.state.effects.entries
            self.entries[seq] = tuple(map(_ENTRY, entries))
            self._remember(result.receipt.get("levels", ()))
            self._compare(placement, result)

    def _replay_expiry(self, seq: int) -> None:
        """Expire the next cart, which must explain the ledger's entries at `seq`."""
        self.model.expire(self.model.state.held()[:1])
        state = self.model.state
        found = self.evidence.ledger.rows[seq]
        if state.seq == seq and found == list(map(_ENTRY, state.effects.entries)):
            self._remember(state.levels[key] for key in state.effects.moved)
        else:
            self._report("ledger", f"no command or expiry explains {found} at seq {seq}")

    def _remember(self, levels: Iterable[Row]) -> None:
        for row in levels:
            past = self.past.setdefault((row["sku"], row["location"]), [_PastLevel()])
            past.append(_PastLevel(row["version"], row["on_hand"], row["shortfall"]))

    def _compare(self, placement: Placement, result: Result) -> None:
        call, answer = placement.call, placement.call.answer
        if placement.accepted != (not result.code):
            wanted = f"rejected with {result.code}" if result.code else "accepted"
            self._report(
                "answer", f"the command at seq {placement.seq} should have been {wanted}", call
            )
        elif call.outcome == "accepted" and not answer.get("trimmed"):
            levels = _sorted_rows(map(_LEVEL, result.receipt["levels"]))
            if _sorted_rows(answer.get("levels", ())) != levels:
                self._report_missing(f"the stock levels {levels}", call)
            short = _sorted_rows(
                _SHORTFALL(row) for row in result.receipt["levels"] if row["shortfall"]
            )
            if _sorted_rows(answer.get("shortfalls", ())) != short:
                self._report_missing(f"the shortfalls {short}", call)
            rows = _sorted_rows(map(_reservation, result.receipt["reservations"]))
            if "reservations" in answer and _sorted_rows(answer["reservations"]) != rows:
                self._report_missing(f"the reservations {rows}", call)
        elif call.outcome == "refused":
            self._compare_rejection(call, result.receipt)

    def _compare_rejection(self, call: Call, error: Row) -> None:
        answer = call.answer
        shortages = _sorted_rows(map(_SHORTAGE, error.get("shortages", ())))
        on_hand = error["current"]["on_hand"] if isinstance(error.get("current"), dict) else None
        if answer.get("code") != error["code"]:
            self._report("answer", f"the error code should have been {error['code']}", call)
        elif "shortages" in answer and _sorted_rows(answer["shortages"]) != shortages:
            self._report_missing(f"the shortages {shortages}", call)
        elif "current" in answer and answer["current"] != on_hand:
            self._report_missing(f"an on-hand quantity of {on_hand}", call)

    def compare_ledger(self) -> None:
        """Check that the ledger contains exactly the entries of the accepted commands."""
        ledger = self.evidence.ledger
        if not ledger.is_complete:
            return
        for seq, entries in self.entries.items():
            call = self.evidence.placed[seq].call
            found = tuple(ledger.rows.get(seq, ()))
            if entries and not found:
                self._report("lost", f"seq {seq} was acknowledged but is not in the ledger", call)
            elif found != entries:
                text = (
                    f"the ledger has {found} at seq {seq}, but the reference model expects "
                    f"{entries}"
                )
                self._report("ledger", text, call)
            elif seq in ledger.references and ledger.references[seq] != call.reference:
                text = f"the ledger has the wrong reference {ledger.references[seq]!r} at seq {seq}"
                self._report("ledger", text, call)

    def compare_reads(self) -> None:
        """Check that every read returned the levels as of the seq in its response."""
        for call in self.evidence.calls:
            if call.operation != "levels" or call.outcome != "value" or call.seq is None:
                continue
            rows = call.answer.get("shortfalls", ())
            shortfalls = {(sku, location): units for sku, location, units in rows}
            for sku, location, on_hand, version in call.answer["levels"]:
                past = self.past.get((sku, location), [_PastLevel()])
                true = past[bisect(past, call.seq, lo=1, key=itemgetter(0)) - 1]
                if _PastLevel(version, on_hand, shortfalls.get((sku, location), 0)) != true:
                    text = (
                        f"the read at seq {call.seq} should have returned quantity {true.on_hand} "
                        f"and version {true.version} for {sku} at {location}, with a shortfall of "
                        f"{true.shortfall}"
                    )
                    self._report("read", text, call)
                    break
            if call.seq < call.arguments.get("min_seq", 0):
                self._report(
                    "read", "the read returned data that is older than the requested min_seq", call
                )

    # --- order ----------------------------------------------------------------------------------

    def check_real_time(self) -> None:
        """Check real-time order by sweeping over all invocations and responses in time order."""
        observations = sorted(self.evidence.observations, key=lambda each: each.at)
        floor: Observation | None = None
        at = 0
        for begun, seq, least, call in sorted(self._beginnings(), key=lambda each: each[:2]):
            while at < len(observations) and observations[at].at < begun:
                if floor is None or observations[at].seq > floor.seq:
                    floor = observations[at]
                at += 1
            if floor is not None and seq < floor.seq + least:
                kind = "read" if not least else "order"
                text = (
                    f"the call returned seq {seq}, but an earlier call had already returned seq "
                    f"{floor.seq}"
                )
                self._report(kind, text, call, floor.call)

    def _beginnings(self) -> Iterator[tuple[int, int, int, Call]]:
        """Yield (start time, seq, margin, call) for each command and each linearizable read.

        The call's seq must exceed every seq seen before its start by at least `margin`. The margin
        is 1 for a command, which needs a new seq, and 0 for a read.
        """
        for placement in self.evidence.placed.values():
            yield placement.begun, placement.seq, 1, placement.call
        for call in self.evidence.calls:
            if call.is_command or call.seq is None or call.operation == "resolve":
                continue
            if call.arguments.get("read", "linearizable") == "linearizable":
                yield call.start, call.seq, 0, call

    def check_clients(self) -> None:
        """Check that each client's commands took effect in submission order."""
        seq_of = {
            placement.line: placement.seq
            for placement in self.evidence.placed.values()
            if placement.line is not None
        }
        last: dict[str, tuple[int, Call]] = {}
        for line, call in enumerate(self.evidence.calls):  # sorted by start time
            seq = seq_of.get(line)
            if seq is None:
                continue
            before = last.get(call.client)
            if before is not None and before[0] >= seq:
                text = (
                    f"the commands of {call.client} ran out of order: an earlier command got seq "
                    f"{before[0]}, and a later command got seq {seq}"
                )
                self._report("client", text, before[1], call)
            else:
                last[call.client] = (seq, call)

    def check_gaps(self) -> None:
        """Check that no more seqs are missing than commands have an unknown outcome."""
        known = {*self.evidence.placed, *self.evidence.expiries}
        holes = [seq for seq in range(1, self.evidence.last_seq + 1) if seq not in known]
        unplaced = self.evidence.unplaced
        if len(holes) > len(unplaced):
            some = ", ".join(map(str, holes[:10]))
            text = (
                f"{len(holes)} seqs belong to no known command ({some}), but only "
                f"{len(unplaced)} commands have an unknown outcome"
            )
            self._report("gap", text)

    # --- the servers ----------------------------------------------------------------------------

    def compare_servers(self) -> None:
        """Check that all servers ended in the same state, and that it matches the replay."""
        digest = self.model.query("digest")["value"]
        for call in self.evidence.calls:
            if call.operation != "servers" or call.outcome != "value":
                continue
            servers = call.answer["servers"]
            self.servers_compared |= bool(servers)
            if len({(each["seq"], each["digest"], each["state_digest"]) for each in servers}) > 1:
                self._report("servers", "the servers ended in different states", call)
            for each in servers:
                if each["seq"] == self.evidence.last_seq and each["digest"] != digest:
                    text = (
                        f"the stock on {each['name']} differs from the reference model; expected "
                        f"digest {digest}"
                    )
                    self._report("servers", text, call)

    def _report_missing(self, expected: str, call: Call) -> None:
        self._report("answer", f"the response should have reported {expected}", call)

    def _report(self, kind: str, text: str, *calls: Call) -> None:
        self.problems.append(Problem(kind, text, calls))
