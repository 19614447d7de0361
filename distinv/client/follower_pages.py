"""Reading long lists from a follower, which leaves the leader's time to the commands.

Invariant: every page shows a state at or after `start`, in the history that the client has seen. A
follower must therefore confirm the checksum at `start` before it is used, and each query names the
seq of `start`, in case the follower has restarted since. Pages may come from different servers, so
a later page can show an earlier state. The caller corrects that with the history after `start`.

A list never depends on a follower. The client's current server supplies the pages until a follower
has answered, and any page that the follower fails to supply.
"""

from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from typing import Self

import anyio

from distinv._util.clock import monotonic_us
from distinv._util.concurrency.eventloop import close_stack
from distinv.api import query_builders
from distinv.api.paging import QueryAfter
from distinv.api.query_builders import PreparedQuery
from distinv.client.backend import ClientBackend
from distinv.config import SECOND
from distinv.entry import NodeId
from distinv.errors import DistinvError
from distinv.inventory.protocol.query_results import History
from distinv.model import Cursor, Page
from distinv.wire.messages import Answer, Query

_FOLLOWER_TIMEOUT_US = 2 * SECOND
"""Time after which a follower is given up. It allows for one large command being applied."""
_NEAR_S = 0.01
"""A round trip that is always short enough."""
_CHECKS_MAX = 5
"""Number of round trips to try. The first includes a handshake, and others can meet a busy turn."""


class FollowerPages:
    """Reads the lists of one job. Use it as an async context manager."""

    def __init__(self, backend: ClientBackend, start: History, on_page: Callable[[], None]) -> None:
        """`start` must be the result of a linearizable read. `on_page` reports progress."""
        self._backend = backend
        self._start = start
        self._on_page = on_page
        self._asked: set[NodeId] = set()
        self._followers: list[NodeId] = []
        """The followers that have confirmed `start` and have not failed since, quickest first."""
        self._round_trip_max_s = _NEAR_S
        """Grows to the time of the current server's slowest page. A follower that is further away
        would slow the job down.
        """
        self._began_at = monotonic_us()
        self._stack = AsyncExitStack()

    async def __aenter__(self) -> Self:
        self._checks = await self._stack.enter_async_context(anyio.create_task_group())
        self._stack.callback(self._checks.cancel_scope.cancel)
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await close_stack(self._stack, error)

    async def read[T](self, query_after: QueryAfter[T], add: Callable[[Page[T]], None]) -> None:
        """Pass each page of a list to `add`."""
        cursor = None
        while True:
            page = await self._page(query_after, cursor)
            add(page)
            self._on_page()
            if page.next is None:
                return
            cursor = page.next
            self._find_followers()  # Lists of a single page are not worth another connection.

    async def _page[T](self, query_after: QueryAfter[T], cursor: Cursor | None) -> Page[T]:
        follower = self._best_follower()
        if follower is not None:
            page = await self._ask(follower, query_after(cursor))
            if page is not None:
                return page
            self._followers.remove(follower)
        asked_at = anyio.current_time()
        page = await self._backend.query_page(query_after, cursor, None)
        self._round_trip_max_s = max(self._round_trip_max_s, anyio.current_time() - asked_at)
        return page

    def _best_follower(self) -> NodeId | None:
        """Return the quickest follower, skipping one that has become the current server."""
        session = self._backend.opened().session
        if session.traffic.was_slow_since(self._began_at):
            return None  # A slow line spares the leader anyway, and a follower could time out.
        current = session.current_server
        return next((node for node in self._followers if node != current), None)

    def _find_followers(self) -> None:
        """Check the followers in the background, because some of them may be out of reach."""
        for server in self._backend.opened().session.servers:
            if server.role in ("follower", "learner") and server.node not in self._asked:
                self._asked.add(server.node)
                self._checks.start_soon(self._check, server.node)

    async def _check(self, follower: NodeId) -> None:
        """Start using a follower if its history contains `start`, and it is near enough."""
        for _ in range(_CHECKS_MAX):
            asked_at = anyio.current_time()
            history = await self._ask(follower, query_builders.history(self._start.end, 1))
            if history is None or history.end_checksum is None:
                continue  # The follower has not reached the position.
            if history.start_checksum != self._start.end_checksum:
                return
            if anyio.current_time() - asked_at <= self._round_trip_max_s:
                self._followers.append(follower)
                return

    async def _ask[T](self, follower: NodeId, prepared: PreparedQuery[T]) -> T | None:
        """Run a query on a follower. Return None if that fails, for whatever reason."""

        def request_for(node: NodeId, number: int) -> Query | None:
            if node != follower:
                return None
            return Query(number, False, self._start.seq, prepared.encode())

        # Most of the client's timeout must be left for the current server.
        timeout_us = min(_FOLLOWER_TIMEOUT_US, self._backend.timeout_us // 4)
        with suppress(DistinvError):
            driver = self._backend.opened()
            polls = driver.session.traffic.polls
            completion = await driver.call(lambda now: polls.submit(now + timeout_us, request_for))
            (reply,) = completion.replies
            if isinstance(reply, Answer):
                return prepared.value(reply.result)
        return None
