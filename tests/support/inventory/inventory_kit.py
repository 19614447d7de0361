"""Test helpers that build log entries, apply them to a state machine and decode the results."""

from typing import Any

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
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.protocol.outcomes import Outcome, decode_outcome
from distinv.wire.batch import CheckedCommand, CloseSession, LogCommand, OpenCommand, encode_batch
from support.checked_store import DAY_US as DAY_US
from support.checked_store import START_US as START_US
from support.checked_store import CheckedStore as CheckedStore
from support.checked_store import Clock as Clock
from support.checked_store import intercept as intercept
from support.checked_store import open_shop as open_shop

BALLOT = Ballot(1, 7)
VOTERS = VoterSet("shop", 5, (Voter(7, "a"), Voter(8, "b"), Voter(9, "c")))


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
        (applied,) = self.append(CheckedCommand(session, number, lowest, data))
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


def from_another_client(store, call):
    """Send a command that no open block observes."""
    return run_now(backend_of(store).send(call, None))


def on_hand(store: CheckedStore, sku: str = "A", location: str = "main") -> int:
    return store.level(sku, location).on_hand
