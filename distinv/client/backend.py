"""`ClientBackend`: sends the commands and queries of an `InventoryClient` through its session.

It also keeps the promise about idempotency keys that `attempts` describes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol, TypeAlias, TypeVar

import anyio
import anyio.to_thread

from distinv._util.clock import monotonic_us
from distinv.api import asks
from distinv.api.asks import Ask
from distinv.api.backend import Backend
from distinv.api.calls import Call
from distinv.api.locations import needs_fallback, without_ensure
from distinv.api.values import Refusal, Resolution
from distinv.api.watching import Watch
from distinv.client.attempts import Attempt, Attempts, is_refusal, still_unknown
from distinv.client.availability import RETRY_AFTER
from distinv.client.driver import ClientDriver, Waiter
from distinv.config import SECOND, Timing
from distinv.credentials import Claims
from distinv.errors import (
    ConfigError,
    DistinvError,
    HistoryMismatch,
    IdempotencyKeyReused,
    InvalidRequest,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
    VersionMismatch,
    WrongEventLoop,
)
from distinv.inventory.protocol.commands import kind_of, parse_session_key, session_key
from distinv.inventory.protocol.outcomes import decode_outcome
from distinv.inventory.protocol.queries import Fate, History
from distinv.model import Receipt
from distinv.wire.endpoint import Endpoint

T = TypeVar("T")
_Begun: TypeAlias = tuple[Call[T], Waiter, Attempt | None, int]
"""A command that was taken in; the last part is its deadline."""

_TIMEOUT_US_MAX = 10 * 365 * 24 * 3600 * SECOND


class Tracer(Protocol):
    """Records the commands of a client."""

    def command(self, cluster_name: str, kind: str) -> AbstractContextManager[bytes]:
        """Entered for the time of a command. Its value, at most 64 bytes, goes to the observers
        of the leader."""
        ...


class ClientBackend(Backend):
    """The backend of one cluster. Its client sets the attributes that say whether it is open."""

    def __init__(
        self,
        cluster_name: str,
        claims: Claims | None,
        timing: Timing,
        timeout: float | None,
        tracer: Tracer | None,
    ) -> None:
        self.cluster_name = cluster_name
        self.claims = claims
        self.timeout_us = timing.client_deadline_us if timeout is None else span_us(timeout)
        self.attempts = Attempts(cluster_name, self.cluster_id)
        self.driver: ClientDriver | None = None
        self.endpoint: Endpoint | None = None
        self.is_closed = False
        self.is_called_inside: Callable[[], bool] = lambda: True
        """Whether the caller is a task of the event loop in which the client was opened."""
        self._timing = timing
        self._tracer = tracer

    async def send(self, call: Call[T], timeout: float | None) -> T:
        """Also works where a server is too old for `put_location(sellable=None)`.

        There the locations are read first, so the command is no longer atomic.
        """
        try:
            if self._tracer is None:
                return await self.end(await self.begin(call, timeout))
            with self._tracer.command(self.cluster_name, kind_of(call.operations)) as trace:
                return await self.end(await self.begin(call, timeout, trace))
        except (InvalidRequest, VersionMismatch) as error:
            if not needs_fallback(call, error):
                raise
        existing = await self.ask(asks.list_locations(timeout=timeout))
        return await self.send(without_ensure(call, existing), timeout)

    async def begin(self, call: Call[T], timeout: float | None, trace: bytes = b"") -> _Begun[T]:
        key, attempts = call.idempotency_key, self.attempts
        try:
            driver = self.require_driver()
        except DistinvError as error:
            if (checked := attempts.checked(key, error)) is error:
                raise
            raise checked from error
        body, deadline, submit = call.encode(), self.deadline(timeout), driver.session.submit
        attempt = attempts.begin(key) if key else None
        # The session is not given the key, so that an unknown outcome names its session and number.
        waiter = await driver.begin(
            lambda now: submit(body, now, deadline, None, trace),
            None if attempt is None else partial(attempts.end, attempt),
        )
        return call, waiter, attempt, deadline

    async def end(self, begun: _Begun[T]) -> T:
        call, waiter, attempt, deadline = begun
        assert self.driver is not None
        try:
            completion = await self.driver.end(waiter)  # it tells, also when the client is closed
        except OutcomeUnknown as error:
            if attempt is None and error.idempotency_key:
                self.attempts.doubt(error.idempotency_key)
            raise
        assert completion.value is not None
        if attempt is None:
            return call.value(completion.value, session_key(completion.session, completion.number))
        try:
            value = call.value(completion.value)
        except DistinvError as error:
            if is_refusal(error):
                await self._confirm(error, attempt, deadline)
                self.attempts.settle(attempt, error)
            raise
        self.attempts.settle(attempt, value)
        return value

    async def _confirm(self, refusal: Refusal, attempt: Attempt, deadline: int) -> None:
        """Raise OutcomeUnknown if an earlier attempt may be applied after this refusal."""
        key = attempt.key
        if isinstance(refusal, IdempotencyKeyReused):
            return
        if self.attempts.has_overtaken(attempt):
            while self.attempts.has_overtaken(attempt):  # that call may be in another event loop
                if monotonic_us() >= deadline:
                    raise still_unknown(key, refusal) from refusal
                await anyio.sleep(RETRY_AFTER / 10)
        elif not self.attempts.abandoned(key):
            return
        try:
            await self.fence(key, deadline)
            found = await self._decide(key, deadline)
        except DistinvError as error:
            raise still_unknown(key, error) from error
        if found.fate is not Fate.ABSENT:
            raise OutcomeUnknown(
                "This call was refused, but another attempt with its idempotency key was applied "
                "meanwhile. Send it again with the same key to get the result.",
                idempotency_key=key,
            )

    async def resolve(self, key: str, timeout: float | None) -> Receipt | Refusal | None:
        deadline = self.deadline(timeout)
        self.require_driver()
        asks.resolve(key)  # raises InvalidRequest

        async def look() -> Receipt | Refusal | None:
            return (await self._decide(key, deadline)).conclude()

        return await self.attempts.resolve(key, partial(self.fence, key, deadline), look)

    async def fence(self, key: str, deadline: int) -> bool:
        """Have the log decide the abandoned attempts with a key; False if that is not permitted."""
        if not self.cluster_id():  # Session ids mean something only in their own cluster.
            await self._ask_until(asks.resolve(key), deadline)
        try:
            for abandoned in self.attempts.abandoned(key):
                await self._decide(abandoned, deadline)
        except PermissionDenied:
            return False
        except OutcomeUnknown as error:
            error.idempotency_key = key
            raise
        return True

    async def _decide(self, key: str, deadline: int) -> Resolution:
        """Look a key up. For a session's key, first have the log decide its number."""
        driver = self.require_driver()
        session = driver.session
        own = parse_session_key(key)
        if own is not None and session.knows(*own):
            ended = await driver.call(lambda now: session.outcome_of(*own, deadline))
            assert ended.value is not None
            return Resolution(key, Fate.DECIDED, 0, decode_outcome(ended.value))
        ask = asks.resolve(key)
        found = await self._ask_until(ask, deadline)
        if found.fate is Fate.UNDECIDED:
            undecided = found.session
            await driver.call(lambda now: session.end_session(undecided, now, deadline))
            found = await self._ask_until(ask, deadline)
        return found

    def cluster_id(self) -> int:
        """Return the id of the cluster that the client talks to, or 0 if it is not known yet."""
        return 0 if self.endpoint is None else self.endpoint.cluster_id

    async def ask(self, ask: Ask[T]) -> T:
        options = ask.options
        read, min_seq = options.get("read", "linearizable"), options.get("min_seq")
        if read not in ("linearizable", "local"):
            raise InvalidRequest(f"read must be 'linearizable' or 'local', not {read!r}.")
        if min_seq is not None and (type(min_seq) is not int or not 0 <= min_seq < 1 << 63):
            raise InvalidRequest(f"min_seq must be a seq, not {min_seq!r}.")
        deadline = self.deadline(options.get("timeout"))
        return await self._ask_until(ask, deadline, read == "linearizable", min_seq or 0)

    async def next_history(self, watch: Watch) -> History:
        """Once it was answered it outlasts whatever happens to the servers."""
        if not watch.answered:
            return await self.ask(watch.ask())
        half_us = self.timeout_us // 2  # the answer has to come within all of it
        patience_us = min(self._timing.watch_patience_us, half_us)
        while True:
            try:
                deadline = self.deadline(None)
                return await self._ask_until(watch.ask(), deadline, False, patience_us=patience_us)
            except HistoryMismatch:
                raise
            except Unavailable:
                await anyio.sleep(RETRY_AFTER)  # it may have been refused at once

    async def run_blocking(self, work: Callable[[], T]) -> T:
        return await anyio.to_thread.run_sync(work)

    async def give_back(self, release: Callable[[], Awaitable[object]]) -> None:
        with anyio.CancelScope(shield=True):
            await super().give_back(release)

    async def _ask_until(
        self,
        ask: Ask[T],
        deadline: int,
        linearizable: bool = True,
        min_seq: int = 0,
        patience_us: int = 0,
    ) -> T:
        driver = self.require_driver()
        question = ask.encode()
        completion = await driver.call(
            lambda now: driver.session.query(
                question,
                now,
                deadline,
                linearizable=linearizable,
                min_seq=min_seq,
                patience_us=patience_us,
            )
        )
        assert completion.value is not None
        return ask.value(completion.value)

    def deadline(self, timeout: float | None) -> int:
        """By the clock that the session lives by. Raises InvalidRequest."""
        return monotonic_us() + (self.timeout_us if timeout is None else span_us(timeout))

    def require_driver(self) -> ClientDriver:
        """For whoever is about to send something."""
        driver = self.opened()
        if not self.is_called_inside():
            raise called_outside()
        return driver

    def opened(self) -> ClientDriver:
        driver = self.driver
        if self.is_closed:
            raise ConfigError("this InventoryClient is closed: make another one")
        if driver is None:
            raise ConfigError(
                "use the client inside its context, async with InventoryClient(…), or open() it"
            )
        if driver.failure is not None:
            raise driver.failure
        return driver


def span_us(timeout: float) -> int:
    """Of a time-out in seconds, at most ten years. Raises InvalidRequest."""
    if isinstance(timeout, bool) or not isinstance(timeout, int | float) or not timeout > 0:
        raise InvalidRequest(f"timeout must be a positive number of seconds, not {timeout!r}.")
    return int(min(timeout * SECOND, _TIMEOUT_US_MAX))


def called_outside() -> WrongEventLoop:
    """A call from another loop could be sent, but its answer would never get there."""
    return WrongEventLoop(
        "This InventoryClient was opened in another event loop; nothing was sent. Open one in the "
        "loop that calls it, or use distinv.sync.InventoryClient, which may be called from "
        "anywhere."
    )
