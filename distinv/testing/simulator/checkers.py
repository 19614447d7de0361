"""What must be true of every run, checked without asking the code that is being checked.

All checks are incremental: each entry is looked at once when it is first applied anywhere, each
answer once when it arrives.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Callable, Iterable
from functools import partial

from attrs import define

from distinv.api import asks
from distinv.api.values import count_of, receipt_of, refusal_of
from distinv.config import Limits
from distinv.entry import Ballot, Entry, EntryKind, NodeId, Position, decode_voters
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol import outcomes
from distinv.testing.reference.model import Result, all_pages, plain
from distinv.testing.reference.operations import LevelKey
from distinv.testing.simulator.model import LogModel, Place
from distinv.wire.frame import SPEAKS

VOTERS_MAX = 5


class SafetyViolation(AssertionError):
    """Something happened that must never happen."""


@define
class Pledge:
    """One command of one client, from call to answer."""

    client: str
    issue: int
    """The client's calls are counted as it makes them."""
    floor: Place
    """The last place in the history that anybody had been told of when the call began."""
    protocol: int
    """The protocol that the command needs."""
    agreed: int
    """`History.agreed` when the call began."""
    acquainted: object
    """`History.acquainted()` when the call began."""


class History:
    """One history of commits, one leader per ballot, every answer as the reference model has it."""

    def __init__(self, limits: Limits, *, shared_log: bool = False) -> None:
        self._shared_log = shared_log
        self.has_forked = False
        """A shared log was made to forget: servers may apply different entries until they stop."""
        self.model = LogModel(limits)
        self._entries: list[Entry] = []
        self.hashes: list[bytes] = [b""]
        """Of the committed entry at each index, as first applied anywhere."""
        self._leaders: dict[Ballot, tuple[NodeId, int]] = {}
        self.told: Place = (0, 0)
        """The last place in the history that any client has been told of."""
        self._seqs_of: dict[str, list[tuple[int, int]]] = {}
        """Per client: (issue, seq) of every answer, ascending in both."""
        self._digests: dict[int, str] = {}
        self._denied: list[tuple[int, int]] = []
        self.leaders_protocols: Callable[[], Iterable[int]] = tuple
        """Returns the agreed protocol as each serving leader knows it, even a deposed one."""
        self.acquainted: Callable[[], object] = lambda: None
        """Returns the servers' processes if each running one has heard every member, else None."""
        self.answers = 0
        self.reads = 0

    @property
    def time_us(self) -> int:
        """Of the last entry."""
        return self.model.state.time_us

    @property
    def agreed(self) -> int:
        """The newest protocol that no server may reject any more."""
        return min([self.model.state.protocol, *self.leaders_protocols()])

    def on_leader(self, node: NodeId, boot: int, ballot: Ballot) -> None:
        """A process leads in `ballot`: nobody else ever does, not even its own next life."""
        first = self._leaders.setdefault(ballot, (node, boot))
        if first != (node, boot):
            raise SafetyViolation(f"two leaders in ballot {ballot}: {first} and {(node, boot)}")

    @property
    def ballots(self) -> int:
        return len(self._leaders)

    def on_applied(self, who: str, entry: Entry) -> bool:
        """A server applied a committed entry; True when it is the first to do so."""
        index = entry.index
        if self.has_forked:
            return False
        if index < len(self.hashes):
            if self.hashes[index] != entry.hash:
                raise SafetyViolation(f"{who} applied another entry {index} than others did")
            return False
        if index != len(self.hashes):
            raise SafetyViolation(f"{who} applied {index} out of order")
        self.hashes.append(entry.hash)
        if entry.time_us < self.time_us:
            raise SafetyViolation(f"{who} applied entry {index}: the log's time goes back")
        if entry.kind == EntryKind.VOTERS and not self._shared_log:
            self._on_voters(who, entry)
        self._entries.append(entry)
        self.model.apply(entry)
        return True

    def rewind(self, index: int) -> None:
        """The cluster is restored: whatever was committed after this entry is gone."""
        self.check_denied()
        del self.hashes[index + 1 :], self._entries[index:]
        sent, self.model = self.model.sent, LogModel(self.model.state.limits)
        self.model.sent = sent
        for entry in self._entries:
            self.model.apply(entry)
        self.told = min(self.told, self.model.place)
        for remembered in (self._leaders, self._seqs_of, self._digests, self._denied):
            remembered.clear()

    def on_installed(self, who: str, position: Position) -> None:
        """A server took another's store over instead of applying entry after entry."""
        if self.has_forked:
            return
        if position.index >= len(self.hashes):
            raise SafetyViolation(f"{who} installs entry {position.index}, which nobody applied")
        if self.hashes[position.index] != position.hash:
            raise SafetyViolation(f"{who} installs another entry {position.index} than was applied")

    def _on_voters(self, who: str, entry: Entry) -> None:
        count = len(decode_voters(entry.payload).voters)
        if count % 2 == 0 or count > VOTERS_MAX:
            raise SafetyViolation(f"{who} applied entry {entry.index} with {count} voters")

    def on_end(self, who: str, store: StateMachine) -> None:
        """At the end of a run: all of a store, and not only what clients happened to be told."""
        index = store.position.index
        digest = store.state_digest()
        if self._digests.setdefault(index, digest) != digest:
            raise SafetyViolation(f"{who} has another state at {index} than others had")
        for problem in store.problems():
            raise SafetyViolation(f"{who} at {index}: {problem}")
        if index == len(self.hashes) - 1:
            self._check_store(who, store)

    def _check_store(self, who: str, store: StateMachine) -> None:
        """A store that has applied everything holds the same as the reference model."""

        def page(name: str, after: object) -> object:
            ask = getattr(asks, name)(after=after)
            return ask.value(store.query(ask.encode()))

        for name in ("list_items", "list_levels", "list_reservations"):
            found, expected = all_pages(partial(page, name)), self.model.query(name)
            if found != expected:
                raise SafetyViolation(f"{who} holds {found}, the reference model gives {expected}")

    def on_answer(self, pledge: Pledge, session: int, number: int, outcome: bytes) -> None:
        """A client was told what became of a command."""
        self.answers += 1
        what = f"{pledge.client} {session:x}:{number}"
        if (session, number) not in self.model.outcomes:
            raise SafetyViolation(f"{what} was acknowledged, but no committed entry holds it")
        if (owner := self.model.owners[session]) != pledge.client:
            raise SafetyViolation(f"{what} was acknowledged, but the ledger has it from {owner}")
        expected = self.model.outcomes[session, number]
        _compare(what, expected, outcomes.decode_outcome(outcome))
        if expected is None:
            return
        seq = expected.receipt["seq"]
        if not expected.replayed:
            if seq <= pledge.floor[0]:
                raise SafetyViolation(
                    f"{what} has seq {seq}, but began after {pledge.floor} was answered"
                )
            self._check_fifo(pledge, seq)
        self.told = max(self.told, (seq, 0))

    def _check_fifo(self, pledge: Pledge, seq: int) -> None:
        """A client's commands take effect in the order it issued them."""
        seqs = self._seqs_of.setdefault(pledge.client, [])
        at = bisect(seqs, (pledge.issue, seq))
        if at and seqs[at - 1][1] >= seq:
            raise SafetyViolation(f"{pledge.client}: {seqs[at - 1]} before ({pledge.issue}, {seq})")
        if at < len(seqs) and seqs[at][1] <= seq:
            raise SafetyViolation(f"{pledge.client}: ({pledge.issue}, {seq}) before {seqs[at]}")
        seqs.insert(at, (pledge.issue, seq))

    def on_version_mismatch(self, pledge: Pledge, message: str) -> None:
        """All servers are of this release: only one that was never heard may hold a command up."""
        if pledge.protocol > SPEAKS[1]:
            return
        if pledge.protocol <= pledge.agreed:
            why = f"the cluster had agreed on protocol {pledge.agreed}"
        elif "does not answer" not in message:
            why = f"no server is too old: {message}"
        elif pledge.acquainted is not None and pledge.acquainted == self.acquainted():
            why = "every server had heard all the others"
        else:
            return
        raise SafetyViolation(
            f"{pledge.client} got VersionMismatch for a command of protocol {pledge.protocol}, "
            f"but {why}"
        )

    def on_unavailable(self, session: int, number: int) -> None:
        """A client was told that a command certainly had no effect, nor ever will."""
        if number:
            self._denied.append((session, number))

    def check_denied(self) -> None:
        """At the end of a run: the numbers of such commands were voided, if decided at all."""
        for session, number in self._denied:
            outcome = self.model.outcomes.get((session, number))
            if outcome is not None:
                raise SafetyViolation(
                    f"{session:x}:{number} was denied, but took effect: {outcome.receipt}"
                )

    def on_read(
        self, client: str, what: LevelKey | int, floor: Place, seq: int, answer: object
    ) -> None:
        """The counts of a level, or the state of a reservation: true of `seq`, and of a place in
        the history that is not before `floor`."""
        self.reads += 1
        if seq < floor[0]:
            raise SafetyViolation(
                f"{client} read a state of seq {seq}, {floor} was answered before"
            )
        if seq > self.model.seq:
            raise SafetyViolation(f"{client} read seq {seq}, which is not committed")
        states = self.model.states_at(what, seq)
        ends = [place for place, _ in states[1:]] + [(seq + 1, 0)]
        places = [
            place for (place, state), end in zip(states, ends) if state == answer and end > floor
        ]
        if not places:
            raise SafetyViolation(f"{client} read {what} = {answer} at {seq}, it was {states}")
        self.told = max(self.told, (seq, 0), places[0])


def _compare(what: str, expected: Result | None, answer: outcomes.Outcome) -> None:
    """`expected` is None for a number that was voided."""
    got: object = None
    wanted: object = None if expected is None else expected.receipt
    if isinstance(answer, outcomes.Refused):
        got = plain(refusal_of(answer))
    elif expected is None or isinstance(answer, outcomes.Voided):
        got = None if isinstance(answer, outcomes.Voided) else answer
    elif isinstance(answer, outcomes.Accepted):
        receipt = receipt_of(answer, expected.receipt.get("idempotency_key"))
        got = plain(receipt), [plain(count_of(row, answer.seq)) for row in answer.counts]
        wanted = expected.receipt, [row for table, row in expected.subjects if table == "counts"]
    else:
        got = answer.seq, answer.code, answer.replayed
        wanted = expected.receipt["seq"], expected.code, expected.replayed
    if got != wanted:
        raise SafetyViolation(f"{what} was answered {got}, the reference model gives {wanted}")
