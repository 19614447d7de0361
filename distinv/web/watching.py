"""Changes as server-sent events, which a browser can resume without missing any.

All streams of one client share a single watch, the `Feed`, so the cluster is queried once and each
change is encoded once. A stream that falls behind the feed's buffer queries the cluster itself
until it catches up. A slow reader therefore delays no other stream and needs no queue.
"""

from collections import deque
from collections.abc import AsyncGenerator, Callable, Hashable
from contextlib import aclosing
from functools import partial
from weakref import WeakValueDictionary

import anyio
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from distinv.api.backend import backend_of
from distinv.api.json_values import as_json
from distinv.api.watching import HistoryPosition, UnfilteredChange, Watch, WatchToken
from distinv.client.client import InventoryClient
from distinv.errors import DistinvError
from distinv.model import Change, Progress
from distinv.web.operations import ParsedRequest, operation
from distinv.web.problems import problem
from distinv.web.requests import WatchQuery

EVENT_STREAM = "text/event-stream"
STREAMS_MAX = 2_000
BATCHES_KEPT = 8
PAUSE_PER_STREAM_S = 0.0008
"""Time that each open stream adds to the pause between batches.

With many streams, sending fewer and larger batches saves writes.
"""
PAUSE_MAX_S = 0.8


@operation("GET", "/watch", media=EVENT_STREAM)
async def watch(call: ParsedRequest, query: WatchQuery) -> Response:
    """Stream changes, starting now or after a token.

    While nothing changes, a `progress` event is sent every second.
    """
    after = call.last_event or query.after
    watch_after = partial(Watch, query.prefix, query.location, kinds=query.kind or None)
    own = watch_after(int(after) if after and after.isdecimal() and len(after) < 19 else after)
    # Read once before responding, so that a watch that cannot start gets an error status and the
    # browser does not reconnect.
    first = await _read(call.client, own)
    filter_key = query.prefix, query.location, *query.kind
    return _EventResponse(
        _events(call.client, own, first, watch_after, filter_key),
        media_type=EVENT_STREAM,
        headers={"Cache-Control": "no-store", "X-Accel-Buffering": "no"},
    )


def stream_scope(scope: Scope) -> anyio.CancelScope:
    """Return the cancel scope that ends a request's event stream, even if it has not yet begun."""
    found: anyio.CancelScope = scope.setdefault("distinv.stream", anyio.CancelScope())
    return found


class _EventResponse(StreamingResponse):
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._until_shutdown = stream_scope(scope)
        await super().__call__(scope, receive, send)

    async def stream_response(self, send: Send) -> None:
        assert isinstance(self.body_iterator, AsyncGenerator)
        async with aclosing(self.body_iterator):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            with self._until_shutdown:
                async for part in self.body_iterator:
                    await send({"type": "http.response.body", "body": part, "more_body": True})
        await send({"type": "http.response.body", "body": b""})


async def _events(
    client: InventoryClient,
    own: Watch,
    first: tuple[bytes, bool],
    watch_after: Callable[[str], Watch],
    filter_key: Hashable,
) -> AsyncGenerator[bytes]:
    events, caught_up = first
    try:
        while True:
            yield events
            if caught_up:
                token, feed = own.token, _feed_of(client, own.token)
                feed.streams += 1
                try:
                    while (batch := await feed.after(token.position)) is not None:
                        yield batch.events(token.position, own, filter_key)
                        token = batch.end
                finally:
                    feed.streams -= 1
                own = watch_after(str(token))
                own.answered = True
            events, caught_up = await _read(client, own)
    except DistinvError as error:
        yield b"event: problem\ndata: %b\n\n" % bytes(problem(error).body)


async def _read(client: InventoryClient, own: Watch) -> tuple[bytes, bool]:
    """Fetch the next events for one stream. Return the events and whether the stream caught up."""
    history = await backend_of(client).next_history(own)
    events = b"".join(map(_event, own.read(history)))
    return events, own.is_caught_up


def _event(change: Change | Progress) -> bytes:
    kind = b"change" if isinstance(change, Change) else b"progress"
    data = as_json(change)
    return b"id: %b\nevent: %b\ndata: %b\n\n" % (change.token.encode(), kind, data)


class _Batch:
    """The changes after position `start`, up to and including `end`. There may be none."""

    def __init__(
        self, start: HistoryPosition, changes: list[UnfilteredChange], end: WatchToken
    ) -> None:
        self.start = start
        self._changes = changes
        self.end = end
        self._encoded: dict[Hashable, bytes] = {}

    def events(self, after: HistoryPosition, own: Watch, filter_key: Hashable) -> bytes:
        """Return the encoded events for one stream, filtered by the stream's watch, `own`.

        The result is cached for other streams with the same position and filter.
        """
        key = after, filter_key
        if key not in self._encoded:
            passed = [
                own.filtered(change, effects) for at, change, effects in self._changes if at > after
            ]
            events = b"".join([_event(change) for change in passed if change is not None])
            self._encoded[key] = events or _event(Progress(str(self.end), self.end.seq))
        return self._encoded[key]


class Feed:
    """A watch shared by many streams.

    A feed has no background task. The first stream that needs the next batch fetches it, and the
    other streams reuse that batch.
    """

    def __init__(self, client: InventoryClient, start: WatchToken) -> None:
        self.streams = 0
        self.failure: DistinvError | None = None
        self._client = client
        self._watch = Watch(after=str(start))
        self._watch.answered = True
        self._batches: deque[_Batch] = deque(maxlen=BATCHES_KEPT)
        self._fetching: anyio.Event | None = None
        self._fetch_at = float("-inf")

    async def after(self, position: HistoryPosition) -> _Batch | None:
        """Return the batch that follows a position, or None if it is no longer buffered."""
        batches = self._batches
        while position >= self._watch.token.position:
            last = batches[-1] if batches else None
            await (self._fetch() if self._fetching is None else self._fetching.wait())
            if self.failure is not None:
                return None  # Each stream then queries the cluster itself.
            if batches and batches[-1] is not last and batches[-1].start == position:
                return batches[-1]
        return next((each for each in batches if each.start <= position < each.end.position), None)

    async def _fetch(self) -> None:
        done = self._fetching = anyio.Event()
        try:
            await anyio.sleep_until(self._fetch_at)
            history = await backend_of(self._client).next_history(self._watch)
            start = self._watch.token.position
            changes = list(self._watch.read_all(history))
            self._batches.append(_Batch(start, changes, self._watch.token))
            if changes and self._watch.is_caught_up:
                pause_s = min(PAUSE_MAX_S, self.streams * PAUSE_PER_STREAM_S)
                self._fetch_at = anyio.current_time() + pause_s
        except DistinvError as error:
            self.failure = error
        finally:
            self._fetching = None
            done.set()

    def serves(self, token: WatchToken) -> bool:
        """Return whether a stream can use this feed.

        The feed must not have failed or fallen far behind.
        """
        is_read = self._fetching is not None or token.seq - self._watch.token.seq < _BEHIND_MAX
        return self.failure is None and is_read


_BEHIND_MAX = 1_000
_feeds: WeakValueDictionary[InventoryClient, Feed] = WeakValueDictionary()
"""The feed of each client. A feed lives as long as a stream uses it."""


def _feed_of(client: InventoryClient, token: WatchToken) -> Feed:
    feed = _feeds.get(client)
    if feed is None or not feed.serves(token):
        feed = _feeds[client] = Feed(client, token)
    return feed
