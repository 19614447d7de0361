"""What a server needs of the state machine that the log drives.

`distinv.inventory` implements it; another replicated application could.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from distinv.credentials import Claims
from distinv.entry import Entry, Position
from distinv.wire.batch import Agreement, Revoked


class CommandResult(Protocol):
    """What one command of an entry came to."""

    @property
    def session(self) -> int: ...
    @property
    def number(self) -> int: ...
    @property
    def nonce(self) -> int: ...
    @property
    def result(self) -> bytes: ...
    @property
    def kind(self) -> str:
        """opened, result, expired, gap, closed, or dropped: a duplicate whose result is gone."""
        ...


class StoreDigest(Protocol):
    """The fingerprint of what users see."""

    @property
    def seq(self) -> int: ...
    @property
    def value(self) -> str: ...


class Machine(Protocol):
    """A deterministic function of the committed log."""

    @property
    def position(self) -> Position: ...
    @property
    def seq(self) -> int: ...
    @property
    def session_count(self) -> int: ...
    @property
    def has_client_data(self) -> bool:
        """Clients have left something in it: a command, or a session."""
        ...

    @property
    def agreement(self) -> Agreement:
        """By which commands are carried out: the last one applied; at first that of protocol 1."""
        ...

    def apply(self, entry: Entry, *, answers: bool = True) -> Sequence[CommandResult]:
        """Without `answers` nobody waits for the results: they may be empty."""
        ...

    @property
    def revoked(self) -> Mapping[str, Revoked]:
        """The names that may sign nothing any more."""
        ...

    @property
    def dropped_keys(self) -> tuple[bytes, ...]:
        """The fingerprints of dropped cluster keys. The same object until another is dropped."""
        ...

    def session_name(self, session: int) -> str | None:
        """Who has opened a session; None: it is not known."""
        ...

    def has_session_of(self, name: str) -> bool:
        """Somebody has opened one under this name lately."""
        ...

    def why_not(self, command: Any, claims: Claims) -> str:
        """Why the holder of a credential may not give a decoded command; empty when they may."""
        ...

    def why_not_ask(self, query: bytes, claims: Claims) -> str:
        """The same for a question."""
        ...

    def ledger_end(self) -> tuple[int, int, int]:
        """The last seq, the number of expiries after it, and the checksum of the last row."""
        ...

    def ledger_checksum(self, seq: int, number: int) -> int | None:
        """Return the checksum of the last ledger row up to that place; None beyond the end."""
        ...

    def has_lost(self, seq: int) -> bool:
        """Whether a seq belongs to a history that a restore has replaced."""
        ...

    def session_nonce(self, session: int) -> int | None: ...
    def last_number(self, session: int) -> int | None: ...
    def result(self, session: int, number: int) -> bytes | None: ...
    def session_of_nonce(self, nonce: int) -> int | None: ...
    def query(self, data: bytes) -> bytes: ...
    def result_for_protocol_2(self, result: bytes) -> bytes:
        """Re-encode a result for a client of protocol 1 or 2."""
        ...

    def answer_for_protocol_2(self, answer: bytes) -> bytes:
        """Re-encode an answer of `query` for a client of protocol 1 or 2."""
        ...

    @property
    def due_us(self) -> int | None:
        """When something expires, by the time of the log; it does with the next entry from then."""
        ...

    def has_nothing_new(self, data: bytes) -> bool:
        """A question about what happens has no answer yet: it can wait until something does."""
        ...

    def takes_long(self, data: bytes) -> bool:
        """Whether to have a question answered by `long_reader`, not by `query`."""
        ...

    def long_reader(self, data: bytes) -> Callable[[], bytes]:
        """What answers a question that takes long, in any thread, from this state or a later."""
        ...

    def digest_reader(self) -> Callable[[], StoreDigest]:
        """What computes the fingerprint, in any thread, of this state or a later one."""
        ...

    @property
    def flush_due(self) -> bool:
        """So much was applied that a `flush` is no trifle any more."""
        ...

    @property
    def checkpoint_due(self) -> bool:
        """Enough was applied for a `checkpointer` to be worth its while."""
        ...

    def checkpointer(self) -> Callable[[], Position]:
        """What brings the store to disk by itself, in any thread: up to where it is there.

        After a StorageError of it nothing of the store may be trusted.
        """
        ...

    def flush(self) -> None: ...
    def abandon(self) -> None:
        """Close without flushing: something else takes its place."""
        ...

    def state_digest(self) -> str: ...
    def close(self) -> None: ...
