"""Bookkeeping for a client's pending calls: ids, deadlines and completions."""

from heapq import heapify, heappop, heappush
from typing import Any, Protocol

import msgspec

from distinv.errors import DistinvError

COMPACT_AT = 1_024
"""Number of obsolete deadlines that the heap may accumulate before it is rebuilt. One more is
allowed for each pending call.
"""


class Completion(msgspec.Struct):
    """The result of a call: either a value or an error, never both."""

    call: int
    value: bytes | None
    """Encoded outcome or query result, or empty if the call has no result."""
    error: DistinvError | None
    session: int = 0
    number: int = 0
    """Number of the command within its session, if the command was answered."""
    replies: tuple[Any, ...] = ()
    """For a poll of all servers, their replies."""


class OpenCall(Protocol):
    """A pending call. At the deadline, `expire` is called and must end the call."""

    id: int
    """Id of the call, or 0 until it is registered."""
    deadline: int

    def expire(self, now: int) -> None: ...


class OpenCalls:
    """Registry of pending calls, which completes each call at most once."""

    __slots__ = ("_compact_at", "_deadlines", "_latest", "completions", "next_id", "open")

    def __init__(self) -> None:
        self.open: dict[int, OpenCall] = {}
        """Pending calls by id, in order of registration."""
        self._deadlines: list[tuple[int, int]] = []
        """Heap of (deadline, id), for the calls that may expire before an older call.

        Calls usually have the same timeout. They then expire oldest first, and need no entry.
        """
        self._latest = 0
        """Latest deadline of any call since `open` was last empty."""
        self.completions: list[Completion] = []
        """Completions in order of occurrence. The consumer clears the list."""
        self.next_id = 1
        self._compact_at = COMPACT_AT

    def __len__(self) -> int:
        return len(self.open)

    def enter(self, call: OpenCall) -> int:
        """Register a call, assign it an id unless it has one, and return the id."""
        if not call.id:
            call.id = self.next_id
            self.next_id += 1
        in_order = call.deadline >= self._latest or not self.open
        self.open[call.id] = call
        if in_order:
            self._latest = call.deadline
            return call.id
        heappush(self._deadlines, (call.deadline, call.id))
        if len(self._deadlines) > self._compact_at:
            self._rebuild_heap()
        return call.id

    def postpone(self, call: OpenCall, deadline: int) -> None:
        """Give a call a later deadline. The cost grows with the number of pending calls."""
        call.deadline = deadline
        self._latest = max(self._latest, deadline)
        self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._deadlines = [(item.deadline, item.id) for item in self.open.values()]
        heapify(self._deadlines)
        self._compact_at = 2 * len(self.open) + COMPACT_AT

    def finish(
        self,
        call: int,
        value: bytes = b"",
        session: int = 0,
        number: int = 0,
        replies: tuple[Any, ...] = (),
    ) -> bool:
        """Complete a call with a result. Return False, and do nothing, if it has already ended."""
        if self.open.pop(call, None) is None:
            return False
        self.completions.append(Completion(call, value, None, session, number, replies))
        return True

    def fail(self, call: int, error: DistinvError) -> None:
        if self.open.pop(call, None) is not None:
            self.completions.append(Completion(call, None, error))

    def abandon(self, call: int) -> OpenCall | None:
        """Remove a cancelled call without producing a completion."""
        return self.open.pop(call, None)

    def expire(self, now: int) -> None:
        """Expire every call whose deadline has passed."""
        while (call := self._first()) is not None and call.deadline <= now:
            call.expire(now)

    def first_deadline(self) -> int | None:
        call = self._first()
        return None if call is None else call.deadline

    def _first(self) -> OpenCall | None:
        """Return the call that expires first."""
        deadlines = self._deadlines  # A heap of (deadline, id), which may include ended calls.
        still_open = self.open
        while deadlines and deadlines[0][1] not in still_open:
            heappop(deadlines)
        # Only the calls in the heap can expire before the oldest call.
        oldest = next(iter(still_open.values()), None)
        if oldest is not None and deadlines:
            deadline, call_id = deadlines[0]
            if deadline < oldest.deadline:
                return still_open[call_id]
        return oldest
