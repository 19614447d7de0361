"""Works out from a history which seq each command got, and when clients saw each seq.

The seq of a command comes from its response or from a later `resolve` call. If no client learned
the outcome, the seq comes from the final read of the ledger.

Each rejected attempt gets its own seq. All other attempts that share an idempotency key count as
one command, which takes effect at most once.
"""

from __future__ import annotations

from typing import Any, TypeAlias

from attrs import define, field, frozen
from msgspec.structs import replace

from distinv.testing.torture.history import Call

_INDETERMINATE = ("unknown", "abandoned")


@frozen
class Problem:
    """A violation found in a history or during a campaign."""

    kind: str
    """The category: lost, twice, order, answer, read, ledger, gap, servers, client or history.

    A campaign can also report the categories progress and campaign.
    """
    text: str
    calls: tuple[Call, ...] = ()
    """The calls that demonstrate the violation."""


@frozen
class Placement:
    """A record of which command received a given seq."""

    seq: int
    call: Call
    """The client call that sent the command."""
    accepted: bool
    begun: int
    """The earliest time at which the command can have been sent."""
    line: int | None
    """Position in the history of the attempt that was executed.

    None if the command had several attempts and any of them could have been executed.
    """


@frozen
class Observation:
    """A client's observation that all commands up to `seq` have been executed."""

    at: int
    seq: int
    call: Call


@define
class Ledger:
    """The contents of the ledger at the final read."""

    rows: dict[int, list[tuple[Any, ...]]] = field(factory=dict)
    """The (sku, location, delta, on_hand_after, kind) rows of each seq, in order."""
    references: dict[int, str] = field(factory=dict)
    is_complete: bool = False
    """Whether the ledger was read completely."""


@define
class Evidence:
    """The facts in a history, and the contradictions that are evident without a replay."""

    calls: list[Call]
    placed: dict[int, Placement] = field(factory=dict)
    observations: list[Observation] = field(factory=list)
    unplaced: list[Call] = field(factory=list)
    """Commands that may have been rejected or may never have run.

    A rejected command uses up a seq, so each of these commands may explain one missing seq.
    """
    never: dict[str, Call] = field(factory=dict)
    """Calls whose commands definitely had no effect, keyed by the command's reference."""
    ledger: Ledger = field(factory=Ledger)
    problems: list[Problem] = field(factory=list)

    @property
    def last_seq(self) -> int:
        observed = [each.seq for each in self.observations]
        return max([*self.placed, *self.ledger.rows, *observed], default=0)


def gather(calls: list[Call]) -> Evidence:
    """Extract the evidence from a history."""
    collector = _Collector(Evidence(calls))
    collector.read()
    return collector.evidence


_Line: TypeAlias = tuple[int, Call]
"""A pair of a call's position in the history and the call itself."""


class _Collector:
    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self._resolved: dict[str, Call] = {}
        """Maps each idempotency key to the `resolve` call that returned its final outcome."""
        self._attempts: dict[str, list[_Line]] = {}
        """The attempts for each caller-supplied idempotency key, in order of start time."""
        self._indeterminate: dict[str, list[_Line]] = {}
        """Commands whose callers never learned the outcome, keyed by the command's reference."""

    def read(self) -> None:
        evidence = self.evidence
        for call in evidence.calls:
            if call.operation == "resolve":
                self._read_resolve(call)
            elif call.operation == "ledger":
                self._read_page(call)
            if call.seq is not None and call.end is not None and call.outcome != "error":
                evidence.observations.append(Observation(call.end, call.seq, call))
        for line in enumerate(evidence.calls):
            if line[1].is_command:
                self._read_command(line)
        for attempts in self._attempts.values():
            self._read_attempts(attempts)
        self._fill()
        evidence.unplaced += [call for lines in self._indeterminate.values() for _, call in lines]

    # --- queries --------------------------------------------------------------------------------

    def _read_resolve(self, call: Call) -> None:
        key = str(call.arguments.get("key", ""))
        if call.outcome not in ("accepted", "refused", "none"):
            return
        first = self._resolved.setdefault(key, call)
        if (first.outcome, first.seq) == (call.outcome, call.seq):
            return
        if first.outcome == "none" and ":" not in key:
            self._resolved[key] = call  # For such a key, "none" is documented to mean "not yet".
            return
        self._report(
            "answer", f"two lookups of the key {key} returned different outcomes", first, call
        )

    def _read_page(self, call: Call) -> None:
        if call.outcome != "value":
            return
        ledger = self.evidence.ledger
        if call.arguments.get("after") is None:
            ledger.rows, ledger.references = {}, {}
        for seq, sku, location, delta, on_hand, kind, reference in call.answer["entries"]:
            ledger.rows.setdefault(seq, []).append((sku, location, delta, on_hand, kind))
            known = ledger.references.setdefault(seq, reference)
            if known != reference:
                self._report(
                    "ledger", f"the ledger has two different references for seq {seq}", call
                )
        ledger.is_complete = call.answer.get("next") is None

    # --- commands -------------------------------------------------------------------------------

    def _read_command(self, line: _Line) -> None:
        at, call = line
        outcome = call.outcome
        if outcome in ("none", "value", "error"):
            self._report("client", "a command returned an invalid outcome", call)
        elif outcome == "refused":
            if call.seq is not None:
                self._place(Placement(call.seq, call, False, call.start, at))
        elif call.key:
            self._attempts.setdefault(call.key, []).append(line)
        elif outcome == "accepted":
            if call.answer.get("replayed"):
                self._report(
                    "answer", "a command without an idempotency key was reported as replayed", call
                )
            self._place(Placement(call.seq or 0, call, True, call.start, at))
        elif outcome == "unavailable":
            self.evidence.never[call.reference] = call
        else:
            self._read_indeterminate(line)

    def _read_indeterminate(self, line: _Line) -> None:
        at, call = line
        resolved = self._resolved.get(str(call.answer.get("key", "")))
        if resolved is None:
            self._indeterminate.setdefault(call.reference, []).append(line)
        elif resolved.outcome == "none":
            self.evidence.never[call.reference] = resolved
        elif resolved.seq is not None:
            accepted = resolved.outcome == "accepted"
            # Check the result of `resolve` as if it were the command's own response.
            answered = replace(call, end=resolved.end, answer=resolved.answer, seq=resolved.seq)
            self._place(Placement(resolved.seq, answered, accepted, call.start, at))

    def _read_attempts(self, attempts: list[_Line]) -> None:
        """Process all attempts that used the same idempotency key and were not rejected."""
        key, reference = attempts[0][1].key, attempts[0][1].reference
        done = [call for _, call in attempts if call.outcome == "accepted"]
        resolved = self._resolved.get(key)
        if resolved is not None and resolved.outcome == "accepted":
            done.append(resolved)
        first = [
            (at, call)
            for at, call in attempts
            if call.outcome == "accepted" and not call.answer.get("replayed")
        ]
        if len({call.seq for call in done}) > 1 or len(first) > 1:
            self._report("twice", f"the key {key} took effect more than once", *done)
        indeterminate = [line for line in attempts if line[1].outcome in _INDETERMINATE]
        if done:
            possible = first or indeterminate or attempts
            begun = min(call.start for _, call in possible)
            at = possible[0][0] if len(possible) == 1 else None
            self._place(Placement(done[0].seq or 0, possible[0][1], True, begun, at))
            # The other attempts may have been rejected earlier, each with its own seq.
            self.evidence.unplaced += [call for _, call in indeterminate[0 if first else 1 :]]
        elif indeterminate:
            self._indeterminate.setdefault(reference, []).extend(indeterminate)
        else:
            self.evidence.never[reference] = attempts[-1][1]

    # --- the ledger -----------------------------------------------------------------------------

    def _fill(self) -> None:
        """Find the seqs of commands with an unknown outcome in the ledger."""
        ledger, placed = self.evidence.ledger, self.evidence.placed
        by_reference = {each.call.reference: each.call for each in placed.values()}
        for seq, reference in sorted(ledger.references.items()):
            if seq in placed:
                continue
            lines = self._indeterminate.pop(reference, None)
            if lines is not None:
                begun = min(call.start for _, call in lines)
                at = lines[0][0] if len(lines) == 1 else None
                self._place(Placement(seq, lines[0][1], True, begun, at))
                self.evidence.unplaced += [call for _, call in lines[1:]]
            else:
                self._report_row(seq, reference, by_reference.get(reference))

    def _report_row(self, seq: int, reference: str, placed: Call | None) -> None:
        report = self.evidence.never.get(reference)
        if report is not None:
            text = (
                f"command {reference} is in the ledger at seq {seq}, but the client was told "
                "that the command had no effect"
            )
            self._report("lost", text, report)
        elif placed is not None:
            self._report("twice", f"{reference} appears in the ledger again at seq {seq}", placed)
        else:
            self._report(
                "ledger", f"seq {seq} ({reference!r}) is in the ledger, but no client sent it"
            )

    # --- results --------------------------------------------------------------------------------

    def _place(self, placement: Placement) -> None:
        seq, placed = placement.seq, self.evidence.placed
        if seq < 1:
            self._report(
                "answer", "the response to a command has no sequence number", placement.call
            )
            return
        first = placed.setdefault(seq, placement)
        if first is not placement:
            self._report("twice", f"seq {seq} was assigned twice", first.call, placement.call)

    def _report(self, kind: str, text: str, *calls: Call) -> None:
        self.evidence.problems.append(Problem(kind, text, calls))
