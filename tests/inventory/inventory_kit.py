"""Test helpers that build log entries, apply them to a state machine and decode the results."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.calls import Call
from distinv.config import Limits
from distinv.entry import (
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    Voter,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.errors import DistinvError
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol.outcomes import Outcome, decode_outcome
from distinv.model import Level, Receipt
from distinv.store.inventory_store import InventoryStore
from distinv.wire.batch import CloseSession, LogCommand, OpenCommand, SessionCommand, encode_batch

T = TypeVar("T")

START_US = 1_700_000_000_000_000
DAY_US = 24 * 3600 * 1_000_000
BALLOT = Ballot(1, 7)
VOTERS = VoterSet("shop", 5, (Voter(7, "a"), Voter(8, "b"), Voter(9, "c")))


class Clock:
    """A microsecond clock that the test advances manually."""

    def __init__(self) -> None:
        self.now_us = START_US

    def __call__(self) -> int:
        return self.now_us


def intercept(store: InventoryStore, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method of the store's backend with `wrapper(original, *arguments)`."""
    backend = backend_of(store)
    original = getattr(backend, name)

    async def method(*arguments: Any) -> Any:
        return wrapper(lambda *given: run_now(original(*given)), *arguments)

    setattr(backend, name, method)


class CheckedStore(InventoryStore):
    """A store that checks all invariants after each command, and that rejections change nothing."""

    def __init__(self, path: str = ":memory:", limits: Limits | None = None) -> None:
        self.now = Clock()
        super().__init__(path, name="till", clock=self.now, limits=limits)
        self._backend._wait_s = lambda: 0  # Make an idle watch return immediately.
        intercept(self, "send", self._checked)

    def stock(self) -> dict[tuple[str, str], Level]:
        return {(level.sku, level.location): level for level in self.iter_levels()}

    def catalogue(self) -> tuple[Any, ...]:
        return self.list_items(limit=1_000).items, self.list_locations()

    def _checked(self, send: Callable[..., T], call: Call[T], timeout: float | None) -> T:
        seq, stock, catalogue = self.seq, self.stock(), self.catalogue()
        try:
            value = send(call, timeout)
        except DistinvError as rejection:
            self._check_rejection(rejection, seq)
            assert (self.stock(), self.catalogue()) == (stock, catalogue)
            raise
        if isinstance(value, Receipt):
            assert self.seq == seq + (not value.replayed)
        assert self.machine.problems() == []
        return value

    def _check_rejection(self, rejection: DistinvError, before: int) -> None:
        assert rejection.seq == self.seq == before + 1
        assert self.machine.problems() == []


def open_shop(store: InventoryStore) -> None:
    """Create the contents of the `shop` fixture."""
    for sku in "ABC":
        store.put_item(sku)
    store.put_location("back")
    store.put_location("quarantine", sellable=False)
    store.receive({"A": 10, "B": 5})


class Log:
    """The committed log of one cluster. Each new entry is applied to one state machine."""

    def __init__(self, machine: StateMachine | None = None, limits: Limits | None = None) -> None:
        self.machine = machine or StateMachine(":memory:", limits)
        self.entries: list[Entry] = []
        self.now_us = START_US

    def append(self, *commands: LogCommand) -> list[Applied]:
        """Append and apply one entry that contains these commands."""
        return self.append_payload(encode_batch(list(commands)))

    def append_payload(self, payload: bytes, kind: int = EntryKind.COMMANDS) -> list[Applied]:
        previous = self.entries[-1].position if self.entries else ORIGIN
        entry = make_entry(previous, BALLOT, self.now_us, kind, payload)
        self.entries.append(entry)
        return self.machine.apply(entry)

    def set_voters(self, voters: VoterSet = VOTERS) -> None:
        self.append_payload(encode_voters(voters), EntryKind.VOTERS)

    def open(self, nonce: int = 1, name: str = "till") -> int:
        (applied,) = self.append(OpenCommand(nonce, name))
        assert applied.kind == "opened"
        return applied.session

    def close(self, session: int) -> Applied:
        (applied,) = self.append(CloseSession(session))
        return applied

    def send(
        self, session: int, number: int, command: Call[Any] | bytes, lowest: int = 0
    ) -> Applied:
        """Apply one numbered command in its own entry. Empty bytes cancel the number."""
        data = command if isinstance(command, bytes) else command.encode()
        (applied,) = self.append(SessionCommand(session, number, lowest, data))
        return applied

    def replay(
        self, machine: StateMachine, last: int | None = None, *, build_results: bool = True
    ) -> list[Applied]:
        """Apply the entries that `machine` has not seen yet, up to index `last`."""
        results = []
        for entry in self.entries[machine.position.index : last]:
            results += machine.apply(entry, build_results=build_results)
        return results


def outcome(applied: Applied) -> Outcome:
    assert applied.kind == "result"
    return decode_outcome(applied.result)
