"""The inventory on one machine: the client's methods, blocking, on a file of one's own."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from functools import partial
from threading import Condition, RLock
from types import TracebackType
from typing import Any, Self, TypeVar

from distinv.api import asks
from distinv.api.asks import Ask
from distinv.api.backend import Backend
from distinv.api.calls import Call
from distinv.api.methods import BlockingInventory
from distinv.api.store_clock import StoreClock, system_clock_us
from distinv.api.values import Refusal
from distinv.api.watching import Watch
from distinv.config import SECOND, Limits
from distinv.entry import NO_BALLOT, EntryKind, make_entry
from distinv.errors import InvalidRequest, StorageError
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.database.schema import MEMORY
from distinv.inventory.protocol.commands import session_key
from distinv.inventory.protocol.queries import Fate, History
from distinv.inventory.protocol.rules import LIMITS, check_text
from distinv.model import Receipt
from distinv.wire.batch import (
    Agreement,
    CloseSession,
    LogCommand,
    OpenCommand,
    SessionCommand,
    encode_batch,
)
from distinv.wire.frame import SPEAKS
from distinv.wire.shared_limits import told

T = TypeVar("T")

WATCH_PATIENCE_S = 1.0
"""How long a watch waits before it says that nothing has happened."""


class InventoryStore(BlockingInventory):
    """An inventory in one file, without a network: what a command returns is on disk.

    The methods, their arguments, values and errors are the client's; `timeout` is ignored.
    Methods may be called from several threads; they take turns. One process at a time holds the
    file (StorageError otherwise), also when it has forked since. After a StorageError, open the
    file again.
    """

    _backend: StoreBackend

    def __init__(
        self,
        path: str | os.PathLike[str] = MEMORY,
        *,
        name: str = "",
        clock: Callable[[], int] = system_clock_us,
        limits: Limits | None = None,
    ) -> None:
        """`name` is the ledger's actor; `clock` gives microseconds since 1970.

        Raises StorageError when the file is no store, is of another version, or is in use.
        """
        self._backend = StoreBackend(os.fspath(path), name, clock, limits)
        self.machine = self._backend.machine

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        self._backend.close()

    @property
    def seq(self) -> int:
        """The place of the last command in the total order."""
        return self.machine.seq

    def state_digest(self) -> str:
        """What servers compare: see `StateMachine.state_digest`."""
        return self._backend.state_digest()


class StoreBackend(Backend):
    """Applies commands to a state machine of its own. Its methods block, and never suspend."""

    def __init__(
        self, path: str, name: str, clock: Callable[[], int], limits: Limits | None
    ) -> None:
        check_text("A name", name, LIMITS.name_chars)
        self.machine = StateMachine(path, limits, durable=True)
        self._agreement = Agreement(SPEAKS[1], told(limits or LIMITS))
        self._name = name
        self._clock = StoreClock(clock)
        self._lock = RLock()
        self._changed = Condition(self._lock)
        """Wakes the watches. Calls take its lock directly, which is faster."""
        self._process = os.getpid()
        self._session: int | None = None

    def close(self) -> None:
        if self._is_of_another_process:
            self.machine.abandon()
            return
        with self._lock:
            self.machine.close()

    def _turn(self) -> RLock:
        """What to hold while the store is used. Raises StorageError in a forked process.

        There its memory is a copy that the next command of whoever opened it makes wrong.
        """
        if self._is_of_another_process:
            raise StorageError(
                f"The store {self.machine.path} belongs to process {self._process}, which opened "
                "it and then forked: only one of them can have it open."
            )
        return self._lock

    @property
    def _is_of_another_process(self) -> bool:
        return os.getpid() != self._process and self.machine.path != MEMORY

    async def send(self, call: Call[T], timeout: float | None) -> T:
        return call.value(*self._commit(call))

    async def begin(self, call: Call[T], timeout: float | None) -> Callable[[], T]:
        return partial(call.value, *self._commit(call))

    async def end(self, begun: Callable[[], T]) -> T:
        return begun()

    def _commit(self, call: Call[Any]) -> tuple[bytes, str]:
        """Apply a command durably. Return its outcome, and the key that its session gave it."""
        command = call.encode()
        with self._turn():
            self._tick()
            applied = self._apply(command)
            self.machine.flush()
            self._changed.notify_all()
        return applied.result, session_key(applied.session, applied.number)

    async def ask(self, ask: Ask[T]) -> T:
        read = ask.options.get("read", "linearizable")
        if read not in ("linearizable", "local"):
            raise InvalidRequest(f"read must be 'linearizable' or 'local', not {read!r}.")
        with self._turn():
            self._tick()
            answer = self.machine.query(ask.encode())
        return ask.value(answer)

    async def next_history(self, watch: Watch) -> History:
        ask = watch.ask()
        with self._turn():
            self._tick()
            if watch.answered and self.machine.has_nothing_new(ask.encode()):
                self._changed.wait(self._patience_s())
                self._tick()
            return ask.value(self.machine.query(ask.encode()))

    def state_digest(self) -> str:
        with self._turn():
            return self.machine.state_digest()

    async def resolve(self, key: str, timeout: float | None) -> Receipt | Refusal | None:
        ask = asks.resolve(key)
        with self._turn():
            found = ask.value(self.machine.query(ask.encode()))
            if found.fate is Fate.UNDECIDED:
                self._append(CloseSession(found.session))
                self.machine.flush()
                found = ask.value(self.machine.query(ask.encode()))
        return found.conclude()

    # --- how ----------------------------------------------------------------------------------

    def _patience_s(self) -> float:
        due_us = self.machine.due_us
        if due_us is None:
            return WATCH_PATIENCE_S
        return min(WATCH_PATIENCE_S, max(0, due_us - self._now()) / SECOND)

    def _now(self) -> int:
        return self._clock.now(self.machine.time_us)

    def _tick(self) -> None:
        """What is due has expired, though nobody has written since."""
        while (due_us := self.machine.due_us) is not None and due_us <= self._now():
            self._append()
            self.machine.flush()

    def _apply(self, command: bytes) -> Applied:
        """Apply as the next command of this store's session; a new one when that expired."""
        while True:
            if self._session is None:
                nonce = self.machine.position.index + 1
                (opened,) = self._append(OpenCommand(nonce, self._name))
                self._session = opened.session
            number = (self.machine.last_number(self._session) or 0) + 1
            (applied,) = self._append(SessionCommand(self._session, number, number, command))
            if applied.kind == "result":
                return applied
            self._session = None

    def _append(self, *commands: LogCommand) -> Sequence[Applied]:
        machine = self.machine
        if commands and machine.agreement != self._agreement:  # there is nobody else to ask
            commands = (self._agreement, *commands)
        payload = encode_batch(list(commands))
        return machine.apply(
            make_entry(machine.position, NO_BALLOT, self._now(), EntryKind.COMMANDS, payload)
        )
