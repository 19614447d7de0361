"""Recording of client calls and their responses during a campaign."""

import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import anyio
import anyio.to_thread
from attrs import define, field, frozen

from distinv import sync
from distinv.api import calls as builders
from distinv.api.backend import backend_of
from distinv.api.blocking import run_now
from distinv.api.cursors import cursor_of
from distinv.client.client import InventoryClient
from distinv.errors import (
    DistinvError,
    InsufficientStock,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    QuantityExceeded,
    Rejected,
    StaleVersion,
    Unavailable,
)
from distinv.model import Count, Item, Level, Line, Location, Receipt
from distinv.testing.processes import ServerFailed
from distinv.testing.torture.history import Answer, Arguments, Call, decoded

_ABANDONED: Answer = {"outcome": "abandoned"}


@frozen
class InThreads:
    """Has an async method for each method of `client`. A call that has begun is never cancelled."""

    client: sync.InventoryClient

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        method = getattr(self.client, name)
        return lambda *args, **kwargs: anyio.to_thread.run_sync(partial(method, *args, **kwargs))


@frozen
class NamedClient:
    """A client and its name in the history."""

    name: str
    client: InventoryClient | InThreads


@define
class Recorder:
    """The history of a campaign, in the order in which the calls began."""

    calls: list[Call] = field(factory=list)
    ordered_at_us: int = 0
    """Time of the most recent response that assigned a seq to a command."""
    ordered: int = 0
    """Number of responses that assigned a seq to a command."""
    gap_us_max: int = 0
    """Longest gap between two command responses since `start_clock` was called."""

    def start_clock(self) -> None:
        """Start measuring gaps between command responses."""
        self.ordered_at_us, self.gap_us_max = now_us(), 0

    def stop_clock(self) -> int:
        """Return the longest gap between command responses so far, in microseconds."""
        return max(self.gap_us_max, now_us() - self.ordered_at_us)

    async def wait_for_command(self, timeout: float) -> None:
        """Wait until another command completes. Raise ServerFailed on timeout."""
        before = self.ordered
        with anyio.move_on_after(timeout):
            while self.ordered == before:
                await anyio.sleep(0.001)
            return
        raise ServerFailed(f"no command has completed for {timeout:.0f} s")

    async def command(
        self,
        named: NamedClient,
        operation: str,
        arguments: Arguments,
        *,
        timeout: float,
        cancel_after: float | None = None,
    ) -> Call:
        """Send a command and record its outcome. Cancel the call after `cancel_after` seconds.

        Client errors are recorded instead of being raised.
        """

        async def send() -> tuple[Answer, int | None]:
            return _done(await _send(named.client, operation, arguments, timeout))

        call = await self._record(named.name, operation, arguments, send, cancel_after)
        if call.seq is not None and call.end is not None:
            self.ordered += 1
            if self.ordered_at_us:
                self.gap_us_max = max(self.gap_us_max, call.end - self.ordered_at_us)
            self.ordered_at_us = call.end
        return call

    async def levels(self, named: NamedClient, arguments: Arguments, *, timeout: float) -> Call:
        """Read the levels in `arguments["keys"]` atomically, honoring `read` and `min_seq`."""

        async def send() -> tuple[Answer, int | None]:
            given = dict(arguments)
            keys = [(sku, location) for sku, location in given.pop("keys")]
            levels = await named.client.levels(keys, timeout=timeout, **given)
            return {"outcome": "value"} | _levels(levels), levels[0].as_of

        return await self._record(named.name, "levels", arguments, send)

    async def resolve(self, named: NamedClient, key: str, *, timeout: float) -> Call:
        """Look up the outcome of the command with this key."""

        async def send() -> tuple[Answer, int | None]:
            found = await named.client.resolve(key, timeout=timeout)
            if found is None:
                return {"outcome": "none"}, None
            if isinstance(found, Receipt):
                answer, seq = _done(found)
                # A trimmed result no longer contains its levels.
                return (answer if found.levels else answer | {"trimmed": True}), seq
            return _failed(found)

        return await self._record(named.name, "resolve", {"key": key}, send)

    async def ledger(self, named: NamedClient, after: Any, *, timeout: float) -> Call:
        """Read the page of the ledger that follows `after`, in seq order."""

        async def send() -> tuple[Answer, int | None]:
            page = await named.client.ledger(after=after, limit=1_000, timeout=timeout)
            entries = [
                [
                    row.seq,
                    row.sku,
                    row.location,
                    row.delta,
                    row.on_hand_after,
                    row.kind,
                    row.reference or "",
                ]
                for row in page
            ]
            cursor = cursor_of(page.next)
            return {"outcome": "value", "entries": entries, "next": cursor}, page.as_of

        arguments = {"after": after, "limit": 1_000}
        return await self._record(named.name, "ledger", arguments, send)

    def note(self, client: str, operation: str, answer: Answer) -> None:
        """Record an observation that did not come from a client call."""
        now = now_us()
        self.calls.append(Call(client, now, now, operation, {}, answer))

    async def _record(
        self,
        name: str,
        operation: str,
        arguments: Arguments,
        send: Callable[[], Awaitable[tuple[Answer, int | None]]],
        cancel_after: float | None = None,
    ) -> Call:
        start, at = now_us(), len(self.calls)
        self.calls.append(Call(name, start, None, operation, arguments, _ABANDONED))
        with anyio.move_on_after(cancel_after) as scope:
            try:
                answer, seq = await send()
            except DistinvError as error:
                answer, seq = _failed(error)
        if not scope.cancelled_caught:
            self.calls[at] = Call(name, start, now_us(), operation, arguments, answer, seq)
        return self.calls[at]


def now_us() -> int:
    """Return the current time on the history's clock, in microseconds."""
    return time.monotonic_ns() // 1_000


def _send(
    client: InventoryClient | InThreads, operation: str, arguments: Arguments, timeout: float
) -> Awaitable[Receipt | Item | Location | Count]:
    given = decoded(arguments)
    given["idempotency_key"] = given.pop("key", None)
    if operation == "execute":
        ops = [
            getattr(builders, part["operation"])(**decoded(part["arguments"]))
            for part in given.pop("operations")
        ]
        return _execute(client, builders.execute(ops, **given), timeout)
    given["timeout"] = timeout
    sent: Awaitable[Receipt | Item | Location | Count] = getattr(client, operation)(**given)
    return sent


async def _execute(
    client: InventoryClient | InThreads, call: builders.Call[Receipt], timeout: float
) -> Receipt:
    """Return the servers' receipt even for the replay of an ended reservation, unlike `execute`."""
    if isinstance(client, InThreads):
        backend = backend_of(client.client)
        return await anyio.to_thread.run_sync(lambda: run_now(backend.send(call, timeout)))
    return await backend_of(client).send(call, timeout)


def _done(value: Receipt | Item | Location | Count) -> tuple[Answer, int | None]:
    if isinstance(value, Count):
        return {"outcome": "accepted", "levels": [], "count": value.id}, value.version
    if not isinstance(value, Receipt):
        return {"outcome": "accepted", "levels": []}, value.version
    answer: Answer = {"outcome": "accepted"} | _levels(value.levels)
    if value.reservations:
        answer["reservations"] = [
            [row.id, row.state, _units(row.lines), _units(row.fulfilled)]
            for row in value.reservations
        ]
    if value.replayed:
        answer["replayed"] = True
    return answer, value.seq


def _units(lines: tuple[Line, ...]) -> int:
    return sum(line.quantity for line in lines)


def _levels(levels: tuple[Level, ...]) -> Answer:
    answer = {"levels": [[row.sku, row.location, row.on_hand, row.version] for row in levels]}
    if short := [[row.sku, row.location, row.shortfall] for row in levels if row.shortfall]:
        answer["shortfalls"] = short
    return answer


def _failed(error: DistinvError) -> tuple[Answer, int | None]:
    if isinstance(error, OutcomeUnknown):
        return {"outcome": "unknown", "key": error.idempotency_key}, None
    if isinstance(error, Unavailable):
        return {"outcome": "unavailable", "code": error.code}, None
    if not isinstance(error, Rejected | NotFound | InvalidRequest):
        return {"outcome": "error", "code": error.code, "message": str(error)}, None
    answer: Answer = {"outcome": "refused", "code": error.code}
    if error.reason == "history_too_long":
        answer["reason"] = error.reason
    if isinstance(error, InsufficientStock | QuantityExceeded) and error.shortages:
        answer["shortages"] = [
            [row.sku, row.location, row.requested, row.available] for row in error.shortages
        ]
    if isinstance(error, StaleVersion) and isinstance(error.current, Level):
        answer["current"] = error.current.on_hand
    return answer, error.seq
