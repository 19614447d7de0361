"""The loop of a client: it drives the session in turns, and hands out how calls ended.

Two tasks take turns, and each turn lies between two awaits: one task whenever datagrams have
arrived, the other when callers have come or something is due. Callers that come together share
one turn, and with it its datagrams; but of many the first are sent before the last have come, so
that the servers work meanwhile.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple, TypeAlias

import anyio.lowlevel
from anyio.abc import TaskGroup

from distinv._util.clock import monotonic_us
from distinv._util.eventloop import Alarm, Future, future_maker
from distinv.client.availability import StandingLog
from distinv.client.open_calls import Completion
from distinv.client.session import ClientSession
from distinv.config import SECOND
from distinv.errors import DistinvError, Overloaded, PluginError
from distinv.transport.api import Address, Datagram, Transport
from distinv.wire.events import Notice

LOGGER = logging.getLogger("distinv.client")


NOTICED_MAX = 20
_SENT_TOGETHER = 32
"""Calls that share a turn, at most."""


def complain(text: str, error: Exception) -> None:
    """A plugin has failed, and the client goes on."""
    LOGGER.error("%s: %r", text, error, exc_info=error)


OnEnd: TypeAlias = Callable[[DistinvError | None], DistinvError | None]
"""Takes the error that a call ends with, None for an answer, and returns the error to report."""


class Waiter(NamedTuple):
    """Somebody waits for the end of a call."""

    call: int
    completion: Future[Completion]


class ClientDriver:
    """Runs one session on one transport. Belongs to one event loop."""

    def __init__(
        self, session: ClientSession, transport: Transport, group: TaskGroup, cluster_name: str
    ) -> None:
        self.session = session
        self.failure: Exception | None = None
        """Why the loop has ended, when it was not stopped."""
        self.left: DistinvError | None = None
        """How the command would have ended whose caller was the last to leave before the answer."""
        self.noticed: dict[Notice, None] = {}
        """What a person should know, the last of it."""
        self._pid = os.getpid()
        self._transport = transport
        self._group = group
        self._new_future = future_maker()
        self._begun = 0
        """Calls since the last turn."""
        self._waiters: dict[int, Future[Completion]] = {}
        self._on_end: dict[int, OnEnd] = {}
        self._probing: dict[Address, None] = {}
        self._standing = StandingLog(cluster_name)
        self._alarm = Alarm()
        self._due = 0
        """When the session has something to do by itself."""

    def start(self) -> None:
        """Begin to look for servers."""
        self._group.start_soon(self._listen)
        self._group.start_soon(self._tick)

    def stop(self) -> None:
        """End every open call. The tasks are the group's to cancel."""
        self.session.end_all(monotonic_us())
        self._hand_out()

    def close(self) -> None:
        """`stop`, and tell the servers so. A forked child must not: it would reuse a nonce."""
        self.stop()
        if self.failure is None and os.getpid() == self._pid:
            with self._ending_calls():
                self._transport.send(self.session.goodbye(monotonic_us()))

    async def call(self, take_in: Callable[[int], int]) -> Completion:
        """See `begin` and `end`."""
        return await self.end(await self.begin(take_in))

    async def begin(self, take_in: Callable[[int], int], on_end: OnEnd | None = None) -> Waiter:
        """Have a call taken in and sent; `end` waits for it, whenever that is.

        `take_in` gets the time and calls a method of the session. `Overloaded` comes after the
        other tasks have had their turn: somebody who tries again at once would else keep the loop
        from ending the calls that are too many.

        `on_end` is called exactly once, also if the call is not taken in, is cancelled, or is
        never waited for.
        """
        now = monotonic_us()
        try:
            call = take_in(now)
        except DistinvError as error:
            reported = error if on_end is None else on_end(error) or error
            if isinstance(error, Overloaded):
                await anyio.lowlevel.checkpoint()
            if reported is error:
                raise
            raise reported from error
        if on_end is not None:
            self._on_end[call] = on_end
        completion = self._waiters[call] = self._new_future()
        self._begun += 1
        if self._begun == 1:
            self._alarm.ring()  # and nobody has to for those that come until it is heard
        elif self._begun == _SENT_TOGETHER:
            with self._ending_calls():
                self._turn(now)
        return Waiter(call, completion)

    async def end(self, waiter: Waiter) -> Completion:
        """Wait for the end of a call; when cancelled, detach from it.

        Raises the error that it ended with.
        """
        try:
            completion = await waiter.completion
        except BaseException:  # cancelled
            if self._waiters.pop(waiter.call, None) is not None:
                error = self.session.detach(waiter.call)
                if (on_end := self._on_end.pop(waiter.call, None)) is not None:
                    error = on_end(error)
                self.left = error or self.left
                self._alarm.ring()
            raise
        if completion.error is not None:
            raise completion.error
        return completion

    def hear(self, datagram: Datagram) -> None:
        """What a discovery has heard."""
        data, address = datagram
        self.session.receive(data, address, monotonic_us())
        self._alarm.ring()

    # --- tasks --------------------------------------------------------------------------------

    @contextmanager
    def _ending_calls(self) -> Iterator[None]:
        """A transport that fails ends the calls, and not the application around them."""
        try:
            yield
        except Exception as error:
            self.failure = PluginError(f"the client's transport failed: {error!r}")
            self.failure.__cause__ = error
            LOGGER.error("%s", self.failure)
            self.stop()

    async def _listen(self) -> None:
        receive, session = self._transport.receive, self.session
        with self._ending_calls():
            while True:
                batch = await receive()
                now = monotonic_us()
                for data, address in batch:
                    session.receive(data, address, now)
                self._turn(now)

    async def _tick(self) -> None:
        with self._ending_calls(), closing(self._alarm):
            while True:
                now = monotonic_us()
                if now >= self._due:
                    self._on_deadline(now)
                self._turn(now)
                if now >= self._standing.look_at:
                    self._log_standing(now)
                await self._alarm.wait()

    def _on_deadline(self, now: int) -> None:
        self.session.on_deadline(now)
        for address in self.session.probes():
            if address not in self._probing:
                self._probing[address] = None
                self._group.start_soon(self._probe, address)

    def _log_standing(self, now: int) -> None:
        news = self._standing.look(self.session.standing, now)
        if news is not None:
            LOGGER.log(*news)

    def _turn(self, now: int) -> None:
        """Send what is to be sent, and hand out what has ended."""
        session, self._begun = self.session, 0
        datagrams = session.flush(now)
        if datagrams:
            self._transport.send(datagrams)
        if session.completions:
            self._hand_out()
        if session.notices:
            for notice in session.take_notices():
                self._note(notice)
        self._due = session.deadline()
        self._alarm.set(max(0, self._due - now) / SECOND)

    def _note(self, notice: Notice) -> None:
        """Say it once: it goes on for as long as it is so."""
        if notice in self.noticed:
            return
        host, port = notice.address
        LOGGER.warning(
            "%s:%s: %s", host, port, notice.detail or notice.kind, extra={"notice": notice.kind}
        )
        self.noticed[notice] = None
        if len(self.noticed) > NOTICED_MAX:
            del self.noticed[next(iter(self.noticed))]

    def _hand_out(self) -> None:
        for completion in self.session.take_completions():
            on_end = self._on_end.pop(completion.call, None)
            if on_end is not None and (error := on_end(completion.error)) is not completion.error:
                completion = completion._replace(error=error)
            waiter = self._waiters.pop(completion.call, None)
            if waiter is not None and not waiter.done():
                waiter.set_result(completion)

    async def _probe(self, address: Address) -> None:
        try:
            if await self._transport.probe(address):
                self.session.on_refused(address, monotonic_us())
                self._alarm.ring()
        finally:
            del self._probing[address]
