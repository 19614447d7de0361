"""The attempts that this process has made with each idempotency key.

Invariant: a call with a key ends in an error that means "not applied" only if no other attempt
with that key in this process may have been applied, or may still be.

A key is *in doubt* while another call with it is in flight, and from the moment a call ends
without its caller learning the outcome: OutcomeUnknown, or a cancellation. Only a receipt or a
refusal settles it. Until then every failure of a call with the key becomes OutcomeUnknown.

A refusal, or None from `resolve`, only says that the key is unused so far. An abandoned attempt
of another session could still reach the leader afterwards. Both answers therefore wait for a
*fence*: the log decides each abandoned attempt first, if necessary by closing its session.

The table belongs to the process, because applications replace their clients. Keys that do not fit
move to a Bloom filter, where they stay in doubt: an overflow can only turn "not applied" into
"unknown", never the reverse.
"""

from __future__ import annotations

import os
import re
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable
from hashlib import blake2b
from typing import TypeAlias, TypeVar

from attrs import Factory, define

from distinv._util.threads import native_lock
from distinv.errors import (
    ConfigError,
    DistinvError,
    InvalidRequest,
    NotFound,
    OutcomeUnknown,
    Rejected,
    Unavailable,
)
from distinv.inventory.protocol.commands import parse_session_key, session_key
from distinv.model import Count, Reservation

T = TypeVar("T")
_Name: TypeAlias = tuple[str, str]
"""A cluster's name and a key."""

KEYS_MAX = 20_000
"""Keys in doubt that are kept exactly, besides those of calls in flight: about 15 MB."""
_FILTER_BYTES = 1 << 21
"""With a million keys in the filter, one other key in 200 is taken for one of them."""

_ADVICE = "Send it again with the same key, or ask `resolve(error.idempotency_key)`."


@define(eq=False)
class _Key:
    in_flight: int = 0
    events: int = 0
    """Counts attempts and interruptions. An answer cannot settle those that came after its own."""
    doubts: dict[int, dict[int, int]] = Factory(dict)
    """By cluster id, or 0 if that was not known: the last abandoned number of each session."""

    def is_in_doubt(self, cluster_id: int) -> bool:
        if self.in_flight or not cluster_id:
            return bool(self.in_flight or self.doubts)
        return cluster_id in self.doubts or 0 in self.doubts


class _Table:
    """The keys of the whole process. Every use holds `lock`: clients run in several threads."""

    def __init__(self) -> None:
        self.keys: OrderedDict[_Name, _Key] = OrderedDict()
        self.in_flight = 0
        self._filter = bytearray()
        self.renew_lock()

    def renew_lock(self) -> None:
        """A lock that another thread held during a fork would stay locked in the child."""
        self.lock = native_lock()

    def enter(self, name: _Name) -> _Key:
        """Return the entry of a key, and make room for it if it is new."""
        entry = self.keys.get(name)
        if entry is None:
            while len(self.keys) - self.in_flight >= KEYS_MAX:
                oldest, evicted = self.keys.popitem(last=False)
                if evicted.in_flight:
                    self.keys[oldest] = evicted
                    continue
                self._filter = self._filter or bytearray(_FILTER_BYTES)
                for byte, mask in _bits_of(oldest):
                    self._filter[byte] |= mask
            entry = self.keys[name] = _Key()
        entry.events += 1
        return entry

    def drop_if_settled(self, name: _Name, entry: _Key) -> None:
        if not (entry.in_flight or entry.doubts) and self.keys.get(name) is entry:
            del self.keys[name]

    def has_overflowed(self, name: _Name) -> bool:
        bits = self._filter
        return bool(bits) and all(bits[byte] & mask for byte, mask in _bits_of(name))


def _bits_of(name: _Name) -> list[tuple[int, int]]:
    digest = blake2b(ascii(name).encode(), digest_size=12).digest()
    places = [int.from_bytes(digest[start : start + 4]) for start in (0, 4, 8)]
    return [((place >> 3) % _FILTER_BYTES, 1 << (place & 7)) for place in places]


_TABLE = _Table()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_TABLE.renew_lock)


@define(eq=False)
class Attempt:
    """One call with a key."""

    key: str
    entry: _Key
    events: int
    """The entry's count when the call began."""
    was_first: bool
    """No other call with the key was in flight when this one began."""


class Attempts:
    """One client's view of the table. `cluster_id` returns 0 until the client knows it."""

    def __init__(self, cluster_name: str, cluster_id: Callable[[], int] = lambda: 0) -> None:
        self._cluster_name = cluster_name
        self._cluster_id = cluster_id
        self._in_flight = Counter[str]()
        """This client's own calls, by key."""

    def begin(self, key: str) -> Attempt:
        """Note a call before it is sent. `end` must follow, exactly once."""
        with _TABLE.lock:
            entry = _TABLE.enter((self._cluster_name, key))
            entry.in_flight += 1
            _TABLE.in_flight += 1
            self._in_flight[key] += 1
            return Attempt(key, entry, entry.events, entry.in_flight == 1)

    def end(self, attempt: Attempt, error: DistinvError | None) -> DistinvError | None:
        """Note that a call is no longer in flight, and return the error that its caller gets.

        Without an `error` the key stays in doubt until the caller has the answer: see `settle`.
        """
        key, entry = attempt.key, attempt.entry
        with _TABLE.lock:
            entry.in_flight -= 1
            _TABLE.in_flight -= 1
            self._in_flight[key] -= 1
            if not self._in_flight[key]:
                del self._in_flight[key]
            if error is not None and not isinstance(error, OutcomeUnknown):
                error = self._checked(key, error)
            if error is None or isinstance(error, OutcomeUnknown):
                sessions = entry.doubts.setdefault(self._cluster_id(), {})
                if error is not None:
                    if place := parse_session_key(error.idempotency_key or ""):
                        sessions[place[0]] = max(place[1], sessions.get(place[0], 0))
                    error.idempotency_key = key
            else:
                _TABLE.drop_if_settled((self._cluster_name, key), entry)
        return error

    def settle(self, attempt: Attempt, answer: object) -> None:
        """Note that the caller of an ended call gets `answer`: a value, or a refusal."""
        if isinstance(answer, Reservation | Count) and answer.replayed:
            return  # The call then reads it again, and that can still fail.
        if attempt.was_first or not isinstance(answer, DistinvError):
            with _TABLE.lock:
                self._settle(attempt.key, attempt.entry, attempt.events)

    def doubt(self, key: str) -> None:
        """Note that a caller has not learned the outcome of its call with this key."""
        with _TABLE.lock:
            _TABLE.enter((self._cluster_name, key)).doubts.setdefault(self._cluster_id(), {})

    def checked(self, key: str | None, error: DistinvError) -> DistinvError:
        """Return the error for a call that failed before `begin`: OutcomeUnknown if in doubt."""
        if key is None:
            return error
        with _TABLE.lock:
            return self._checked(key, error)

    def has_overtaken(self, attempt: Attempt) -> bool:
        """Return whether an earlier call of another client may still be in flight with the key."""
        with _TABLE.lock:
            return not attempt.was_first and attempt.entry.in_flight > self._in_flight[attempt.key]

    def abandoned(self, key: str) -> list[str]:
        """Return the session keys of the attempts that a fence has to decide."""
        with _TABLE.lock:
            entry = _TABLE.keys.get((self._cluster_name, key))
            sessions = entry.doubts.get(self._cluster_id(), {}) if entry else {}
            return [session_key(*place) for place in sessions.items()]

    async def run(self, key: str | None, send: Callable[[], Awaitable[T]]) -> T:
        """Run `send` as one attempt, for a client whose commands take several steps."""
        if key is None:
            try:
                return await send()
            except OutcomeUnknown as error:
                if error.idempotency_key:
                    self.doubt(error.idempotency_key)
                raise
        attempt = self.begin(key)
        try:
            value = await send()
        except BaseException as error:
            if not isinstance(error, DistinvError):
                self.end(attempt, None)
            elif is_refusal(error):
                self.end(attempt, None)
                self.settle(attempt, error)
            elif (checked := self.end(attempt, error)) is not None and checked is not error:
                raise checked from error
            raise
        self.end(attempt, None)
        self.settle(attempt, value)
        return value

    async def resolve(
        self,
        key: str,
        fence: Callable[[], Awaitable[bool]],
        look: Callable[[], Awaitable[T | None]],
    ) -> T | None:
        """Return what `look` finds under a key, but None only if no attempt can still be applied.

        `fence` returns whether it has decided all abandoned attempts. Raises OutcomeUnknown
        instead of Unavailable for a key in doubt.
        """
        name = self._cluster_name, key
        with _TABLE.lock:
            entry = _TABLE.keys.get(name)
            events = entry.events if entry else 0
            is_final = not ((entry and entry.in_flight) or _TABLE.has_overflowed(name))
        try:
            if entry is not None:
                is_final &= await fence()
            found = await look()
        except Unavailable as error:
            if (checked := self.checked(key, error)) is error:
                raise
            raise checked from error
        if found is None and parse_session_key(key) is None:
            if is_final:
                return None
            raise OutcomeUnknown(
                "The command is not applied so far, but an attempt with this idempotency key may "
                "still be. Send it again with the same key.",
                idempotency_key=key,
            )
        if entry is not None:
            with _TABLE.lock:
                self._settle(key, entry, events)
        return found

    def _settle(self, key: str, entry: _Key, events: int) -> None:
        if entry.events == events and not entry.in_flight:
            entry.doubts.pop(self._cluster_id(), None)
            entry.doubts.pop(0, None)
            _TABLE.drop_if_settled((self._cluster_name, key), entry)

    def _checked(self, key: str, error: DistinvError) -> DistinvError:
        if isinstance(error, ConfigError):  # A bug in the program: no retry would get past it.
            return error
        name = self._cluster_name, key
        entry = _TABLE.keys.get(name)
        if (entry and entry.is_in_doubt(self._cluster_id())) or _TABLE.has_overflowed(name):
            return still_unknown(key, error)
        return error


def still_unknown(key: str, cause: DistinvError) -> OutcomeUnknown:
    """Return the error of a call that failed with `cause` while its key was in doubt."""
    advice = _ADVICE if parse_session_key(key) is None else "Ask again."
    # "Not applied" is true of this call alone, and would contradict the first sentence.
    sentences = re.split(r"(?<=\.) ", str(cause))
    why = "".join(f" {each}" for each in sentences if "not applied" not in each)
    error = OutcomeUnknown(
        "Another attempt with this idempotency key may have been applied, and this call could not "
        f"find out ({cause.code}).{why} {advice}",
        idempotency_key=key,
    )
    error.__cause__ = cause
    return error


def is_refusal(error: DistinvError) -> bool:
    """Return whether the inventory itself has refused the command."""
    if isinstance(error, InvalidRequest):
        return error.seq is not None
    return isinstance(error, Rejected | NotFound)
