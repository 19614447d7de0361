"""Works out from a history which seq each command got, and when clients saw each seq.

The seq of a command comes from its response or from a later `resolve` call. If no client learned
the outcome, the seq comes from the final read of the ledger.

Each rejected attempt gets its own seq. All other attempts that share an idempotency key count as
one command, which takes effect at most once.
"""

from typing import Any, NamedTuple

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
    """The reference of each seq with a movement. The entries of a shortfall have none."""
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
    def expiries(self) -> list[int]:
        """The seqs that only change a shortfall, and belong to no command."""
        ledger = self.ledger
        return sorted(ledger.rows.keys() - ledger.references.keys() - self.placed.keys())

    @property
    def last_seq(self) -> int:
        observed = [observation.seq for observation in self.observations]
        return max([*self.placed, *self.ledger.rows, *observed], default=0)


def gather(calls: list[Call]) -> Evidence:
    """Extract the evidence from a history."""
    collector = _Collector(Evidence(calls))
    collector.read()
    return collector.evidence


class _Attempt(NamedTuple):
    """A call that sent a command."""

    line: int
    """The call's position in the history."""
    call: Call


class _Collector:
    """Fills an `Evidence` from its calls."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self._resolved: dict[str, Call] = {}
        """Maps each idempotency key to the `resolve` call that returned its final outcome."""
        self._attempts: dict[str, list[_Attempt]] = {}
        """The attempts for each caller-supplied idempotency key, in order of start time."""
        self._indeterminate: dict[str, list[_Attempt]] = {}
        """Commands whose callers never learned the outcome, keyed by the command's reference."""

    def read(self) -> None:
        """Read the queries first, because they settle the commands with an unknown outcome."""
        evidence = self.evidence
        for call in evidence.calls:
            if call.operation == "resolve":
                self._read_resolve(call)
            elif call.operation == "ledger":
                self._read_page(call)
            if call.seq is not None and call.end is not None and call.outcome != "error":
                evidence.observations.append(Observation(call.end, call.seq, call))
        for line, call in enumerate(evidence.calls):
            if call.is_command:
                self._read_command(_Attempt(line, call))
        for attempts in self._attempts.values():
            self._read_attempts(attempts)
        self._place_from_ledger()
        for attempts in self._indeterminate.values():
            self._leave_unplaced(attempts)

    # --- queries --------------------------------------------------------------------------------

    def _read_resolve(self, call: Call) -> None:
        """Remember the final outcome of a key, and report lookups that contradict each other."""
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
        """Add a page to the ledger. A first page starts again, so only the last read counts."""
        if call.outcome != "value":
            return
        ledger = self.evidence.ledger
        if call.arguments.get("after") is None:
            ledger.rows = {}
            ledger.references = {}
        for seq, sku, location, delta, on_hand, kind, reference in call.answer["entries"]:
            ledger.rows.setdefault(seq, []).append((sku, location, delta, on_hand, kind))
            if kind == "shortfall" and not reference:
                continue
            known = ledger.references.setdefault(seq, reference)
            if known != reference:
                self._report(
                    "ledger", f"the ledger has two different references for seq {seq}", call
                )
        ledger.is_complete = call.answer.get("next") is None

    # --- commands -------------------------------------------------------------------------------

    def _read_command(self, attempt: _Attempt) -> None:
        """Place a command if its response gives its seq, and otherwise keep it for later."""
        line, call = attempt
        outcome = call.outcome
        if outcome in ("none", "value", "error"):
            self._report("client", "a command returned an invalid outcome", call)
        elif outcome == "refused":
            if call.seq is not None:
                self._place(Placement(call.seq, call, False, call.start, line))
        elif call.key:
            self._attempts.setdefault(call.key, []).append(attempt)
        elif outcome == "accepted":
            if call.answer.get("replayed"):
                self._report(
                    "answer", "a command without an idempotency key was reported as replayed", call
                )
            self._place(Placement(call.seq or 0, call, True, call.start, line))
        elif outcome == "unavailable":
            self.evidence.never[call.reference] = call
        else:
            self._read_indeterminate(attempt)

    def _read_indeterminate(self, attempt: _Attempt) -> None:
        """Settle an unknown outcome by a `resolve` call, or leave it to the ledger."""
        line, call = attempt
        resolved = self._resolved.get(str(call.answer.get("key", "")))
        if resolved is None:
            self._indeterminate.setdefault(call.reference, []).append(attempt)
        elif resolved.outcome == "none":
            self.evidence.never[call.reference] = resolved
        elif resolved.seq is not None:
            accepted = resolved.outcome == "accepted"
            # Check the result of `resolve` as if it were the command's own response.
            answered = replace(call, end=resolved.end, answer=resolved.answer, seq=resolved.seq)
            self._place(Placement(resolved.seq, answered, accepted, call.start, line))

    def _read_attempts(self, attempts: list[_Attempt]) -> None:
        """Process all attempts that used the same idempotency key and were not rejected."""
        first_call = attempts[0].call
        accepted = [attempt for attempt in attempts if attempt.call.outcome == "accepted"]
        indeterminate = [attempt for attempt in attempts if attempt.call.outcome in _INDETERMINATE]
        confirmations = [attempt.call for attempt in accepted]
        resolved = self._resolved.get(first_call.key)
        if resolved is not None and resolved.outcome == "accepted":
            confirmations.append(resolved)
        if not confirmations:
            if indeterminate:
                self._indeterminate.setdefault(first_call.reference, []).extend(indeterminate)
            else:
                self.evidence.never[first_call.reference] = attempts[-1].call
            return

        executed = [attempt for attempt in accepted if not attempt.call.answer.get("replayed")]
        self._check_once(first_call.key, confirmations, executed)
        seq = confirmations[0].seq or 0
        if executed:
            self._place_one_of(seq, executed)
            self._leave_unplaced(indeterminate)
        elif indeterminate:  # Only replays were answered, so one of these attempts was executed.
            self._place_one_of(seq, indeterminate)
            self._leave_unplaced(indeterminate[1:])
        else:
            self._place_one_of(seq, attempts)

    def _check_once(self, key: str, confirmations: list[Call], executed: list[_Attempt]) -> None:
        """Report a key that got two seqs, or two responses that are not replays."""
        seqs = {call.seq for call in confirmations}
        if len(seqs) > 1 or len(executed) > 1:
            self._report("twice", f"the key {key} took effect more than once", *confirmations)

    # --- the ledger -----------------------------------------------------------------------------

    def _place_from_ledger(self) -> None:
        """Find the seqs of commands with an unknown outcome in the ledger."""
        placed = self.evidence.placed
        by_reference = {placement.call.reference: placement.call for placement in placed.values()}
        for seq, reference in sorted(self.evidence.ledger.references.items()):
            if seq in placed:
                continue
            attempts = self._indeterminate.pop(reference, None)
            if attempts is None:
                self._report_row(seq, reference, by_reference.get(reference))
            else:
                self._place_one_of(seq, attempts)
                self._leave_unplaced(attempts[1:])

    def _report_row(self, seq: int, reference: str, placed: Call | None) -> None:
        """Report a command in the ledger that no call explains. `placed` has the same reference."""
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

    def _place_one_of(self, seq: int, candidates: list[_Attempt]) -> None:
        """Record an accepted command, which any one of these attempts may have executed."""
        begun = min(attempt.call.start for attempt in candidates)
        line = candidates[0].line if len(candidates) == 1 else None
        self._place(Placement(seq, candidates[0].call, True, begun, line))

    def _leave_unplaced(self, attempts: list[_Attempt]) -> None:
        """Record attempts that may have been rejected unnoticed, each with a seq of its own."""
        self.evidence.unplaced += [attempt.call for attempt in attempts]

    def _place(self, placement: Placement) -> None:
        """Record which command got a seq, and report a seq that is missing or already taken."""
        seq = placement.seq
        if seq < 1:
            self._report(
                "answer", "the response to a command has no sequence number", placement.call
            )
            return
        first = self.evidence.placed.setdefault(seq, placement)
        if first is not placement:
            self._report("twice", f"seq {seq} was assigned twice", first.call, placement.call)

    def _report(self, kind: str, text: str, *calls: Call) -> None:
        self.evidence.problems.append(Problem(kind, text, calls))
