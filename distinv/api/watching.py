"""A watch: from the raw history, as a server sends it, to what somebody asked to be told.

A server only copies rows; they are read and filtered here, at whoever watches, so that a watcher
costs those who write next to nothing. A *token* names a place in one cluster's history, on any
server.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve, frozen
from msgspec.structs import replace

from distinv.api import asks
from distinv.api.arguments import text
from distinv.api.asks import Ask
from distinv.api.values import (
    count_of,
    item_of,
    ledger_entry_of,
    location_of,
    low_stock_of,
    reservation_of,
)
from distinv.errors import InvalidRequest, WatchCompacted
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import (
    DEFAULT_REASONS,
    KIND_NAMES,
    SIGNALS,
    Effect,
    Kind,
    LineEffect,
    Record,
    ledger_rows,
)
from distinv.inventory.protocol.outcomes import CountRow, ReservationRow, ThresholdRow
from distinv.inventory.protocol.queries import History, HistoryRow, row_checksum
from distinv.inventory.protocol.rules import LIMITS, check_location, check_text
from distinv.model import (
    Change,
    ChangeLine,
    Count,
    Item,
    LedgerEntry,
    Line,
    Location,
    LowStock,
    Progress,
    Reservation,
    Subject,
    datetime_of,
)

EXECUTE = "execute"
KINDS = (*(name for kind, name in KIND_NAMES.items() if kind != Kind.KEY), EXECUTE)
"""What a change may be."""

Place = tuple[int, int]
"""Seq and number of a row of the history."""

_END = 1 << 62
"""Behind everything that expired after a command."""


@frozen
class WatchToken:
    """Everything up to this place was told; of its last row, with `parts`, only so many."""

    cluster: int
    seq: int
    number: int
    parts: int | None = None
    checksum: int | None = None
    """The checksum of the last row up to this place, which a restore may replace."""

    def __str__(self) -> str:
        parts = "" if self.parts is None else f".{self.parts}"
        checksum = "" if self.checksum is None else f"-{self.checksum:08x}"
        return f"{self.cluster:x}.{self.seq}.{self.number}{parts}{checksum}"

    @property
    def place(self) -> tuple[int, int]:
        """Behind which to read on: before a row of which a part is still to be told."""
        if self.parts is None:
            return self.seq, self.number
        return (self.seq, self.number - 1) if self.number else (self.seq - 1, _END)


def parse_token(token: str) -> WatchToken:
    """Raises InvalidRequest."""
    place, dash, checksum = token.partition("-") if isinstance(token, str) else ("", "", "")
    try:
        cluster, seq, number, *more = place.split(".")
        numbers = [int(cluster, 16), *map(int, (seq, number, *more))]
        if len(numbers) <= 4 and all(0 <= each < _END << 1 for each in numbers):
            return evolve(WatchToken(*numbers), checksum=int(checksum, 16) if dash else None)
    except ValueError:
        pass
    raise InvalidRequest(f"{token!r:.60} is not a watch token: give a change's, or a seq.")


class Watch:
    """One watcher's place and filter. Asks and answers pass through it in turn."""

    def __init__(
        self,
        prefix: str = "",
        location: str | None = None,
        after: str | int | None = None,
        kinds: Iterable[str] | None = None,
    ) -> None:
        """`after`: a token, a seq, or None for what happens from now on. Raises InvalidRequest."""
        check_text("A prefix", prefix, LIMITS.sku_chars)
        if location is not None:
            check_location(location)
        self._prefix = text(prefix)
        self._location = location
        names = [kinds] if isinstance(kinds, str) else kinds
        self._kinds = None if names is None else frozenset(names)
        for kind in sorted(self._kinds or ()):
            if kind not in KINDS:
                raise InvalidRequest(f"Unknown kind {kind!r:.60}: choose of {', '.join(KINDS)}.")
        self._cluster = 0
        """0 until a token or an answer tells; a store by itself belongs to none."""
        self._token: WatchToken | None = None
        self.answered = False
        """Some server has told something: the next question may wait for something to happen."""
        if isinstance(after, int) and not isinstance(after, bool) and 0 <= after < _END:
            self._token = WatchToken(0, after, 0)
        elif after is not None:
            self._token = parse_token(str(after))
            self._cluster = self._token.cluster

    def ask(self) -> Ask[History]:
        """What to ask next."""
        return asks.history(None if self._token is None else self._token.place, LIMITS.page_rows)

    def read(self, answer: History) -> Iterator[Change | Progress]:
        """What the answer tells, in order. Raises WatchCompacted.

        The first one must be of everything that was acknowledged before: a place behind it is
        nobody's. Raises InvalidRequest for that.
        """
        told = False
        for _, change, effects in self.read_all(answer):
            passed = self.filtered(change, effects)
            if passed is not None:
                told = True
                yield passed
        if not told:
            yield Progress(str(self.token), self.token.seq)

    def read_all(self, answer: History) -> Iterator[tuple[Place, Change, tuple[Effect, ...]]]:
        """As `read`, without the filter: each change with the place of its row and its effects."""
        first, self.answered = not self.answered, True
        before = self._token
        if not self._cluster:
            self._cluster = answer.cluster
        if before is not None:
            self._check(before, answer, first=first)
            if first and before.seq > answer.seq:
                raise InvalidRequest(
                    f"Nothing has happened at seq {before.seq} yet: the last one is {answer.seq}."
                )
            for row in answer.rows:
                same = (row.seq, row.number) == (before.seq, before.number)
                known = before.parts or 0 if same else 0
                for change, effects in changes_of(self._cluster, row, known):
                    yield (row.seq, row.number), change, effects
        end = WatchToken(answer.cluster, *answer.end, checksum=answer.end_checksum)
        if (
            before is None
            or end.place > before.place
            or (before.parts is None and end.checksum is not None)
        ):
            self._token = end

    def skip(self, answer: History) -> None:
        """Check the answer as `read` does and go on behind it, without decoding its rows."""
        list(self.read_all(replace(answer, rows=())))

    @property
    def token(self) -> WatchToken:
        """How far it has read. Only after the first answer."""
        assert self._token is not None
        return self._token

    def _check(self, before: WatchToken, answer: History, *, first: bool) -> None:
        oldest = str(WatchToken(answer.cluster, min(answer.oldest, answer.seq), 0))
        if answer.cluster not in (0, self._cluster):  # 0: a server that has yet to learn it
            raise WatchCompacted(
                "The watch began in another cluster, or before this one was recovered: read the "
                "stock anew, and watch from the seq at which it was read.",
                oldest_token=oldest,
                seq=answer.seq,
            )
        if answer.lost or _has_diverged(before, answer, linearizable=first):
            raise WatchCompacted(
                f"The history up to seq {before.seq} has been replaced by a restore: read the "
                "stock again, and watch from the seq at which it was read.",
                oldest_token=oldest,
                seq=answer.seq,
            )
        if before.seq < answer.oldest:
            raise WatchCompacted(
                f"The watch is {answer.seq - before.seq} commands behind: read the stock anew, and "
                "watch from the seq at which it was read.",
                oldest_token=oldest,
                seq=answer.seq,
            )

    def filtered(self, change: Change, effects: tuple[Effect, ...]) -> Change | None:
        """The change with those lines that were asked for; None if it has nothing of the kind."""
        if self._kinds is not None and not (
            change.kind in self._kinds or {KIND_NAMES[each.kind] for each in effects} & self._kinds
        ):
            return None
        if self._kinds is not None and change.kind not in self._kinds:
            change = evolve(
                change, entries=tuple(e for e in change.entries if e.kind in self._kinds)
            )
        if not self._prefix and self._location is None:
            return change
        lines = tuple(filter(self._selects, change.lines))
        subjects = tuple(subject for subject in change.subjects if self._concerns(subject))
        if not lines and not subjects:
            return None
        selected = [each for each in _operations(effects) if any(map(self._selects, each.lines))]
        if selected and len(effects) > 1:
            reason, reference = _shared(selected)
            change = evolve(change, reason=reason, reference=reference)
        entries = tuple(filter(self._selects, change.entries))
        return evolve(change, lines=lines, subjects=subjects, entries=entries)

    def _selects(self, line: ChangeLine | LedgerEntry | Line | LineEffect) -> bool:
        return line.sku.startswith(self._prefix) and self._location in (None, line.location)

    def _concerns(self, subject: Subject) -> bool:
        """Whether a change passes that moved no stock, by what it is about."""
        match subject:
            case Item(sku=sku) | LowStock(sku=sku):
                return sku.startswith(self._prefix)
            case Location(name=name) | Count(location=name):
                return self._location == name or (self._location is None and not self._prefix)
            case Reservation(lines=lines):
                return any(map(self._selects, lines))


def _has_diverged(token: WatchToken, answer: History, *, linearizable: bool) -> bool:
    """Whether the server's history differs from the token's. Only a local read may lag."""
    if token.checksum is None:
        return False
    has_not_reached = answer.start_checksum is not None and answer.end_checksum is None
    if has_not_reached or token.seq > answer.seq:
        return linearizable
    if token.parts is None:
        return answer.start_checksum not in (None, token.checksum)
    if not answer.rows:  # the token's own row should have come again
        return linearizable
    return row_checksum(answer.rows[0].time_us, answer.rows[0].body) != token.checksum


def changes_of(
    cluster: int, row: HistoryRow, known: int = 0
) -> Iterator[tuple[Change, tuple[Effect, ...]]]:
    """The changes of one row with their effects, but for the first `known`."""
    parts = _parts(effects_of(row), expired=row.number > 0)
    checksum = row_checksum(row.time_us, row.body)
    for number, part in enumerate(parts[known:], known + 1):
        told = None if number == len(parts) else number
        token = WatchToken(cluster, row.seq, row.number, told, checksum)
        yield _change(str(token), row, part), part


def _parts(effects: tuple[Effect, ...], *, expired: bool) -> list[tuple[Effect, ...]]:
    """A command is one change, and so is each signal, and each reservation that expires."""
    signals = [(each,) for each in effects if each.kind in SIGNALS]
    others = tuple(each for each in effects if each.kind not in (*SIGNALS, Kind.KEY))
    changes = [(each,) for each in others] if expired or not others else [others]
    return [*changes, *signals]


def _change(token: str, row: HistoryRow, effects: tuple[Effect, ...]) -> Change:
    operations = _operations(effects)
    kinds = {effect.kind for effect in operations}
    reason, reference = _shared([each for each in operations if each.lines] or operations)
    return Change(
        token,
        row.seq,
        datetime_of(row.time_us),
        EXECUTE if len(kinds) > 1 else KIND_NAMES[kinds.pop()],
        reason,
        reference,
        _lines(effects),
        tuple(subject for each in effects if (subject := _subject(each, row.seq)) is not None),
        tuple(map(ledger_entry_of, ledger_rows(Record(row.seq, row.time_us, row.actor, effects)))),
    )


def _operations(effects: tuple[Effect, ...]) -> Sequence[Effect]:
    """The effects without the releases that are a part of applying a stocktake."""
    if any(effect.kind == Kind.APPLY_COUNT for effect in effects):
        return [effect for effect in effects if effect.kind != Kind.RELEASE]
    return effects


def _shared(effects: Sequence[Effect]) -> tuple[str, str | None]:
    """The reason and the reference, each only if all of these operations have the same."""
    reasons = {each.about.reason or DEFAULT_REASONS.get(each.kind, "") for each in effects}
    references = {each.about.reference or None for each in effects}
    return (
        reasons.pop() if len(reasons) == 1 else "",
        references.pop() if len(references) == 1 else None,
    )


def _lines(effects: tuple[Effect, ...]) -> tuple[ChangeLine, ...]:
    """Each level once, as the last effect left it."""
    lines: dict[tuple[str, str], ChangeLine] = {}
    for effect in effects:
        for line in effect.lines:
            key = line.sku, line.location
            before = lines.get(key)
            delta = line.delta + (before.delta if before is not None else 0)
            lines[key] = ChangeLine(*key, delta, line.on_hand, line.reserved, line.committed)
    return tuple(lines.values())


def _subject(effect: Effect, seq: int) -> Subject | None:
    if effect.item is not None:
        return item_of(effect.item, seq)
    if effect.place is not None:
        return location_of(effect.place)
    match effect.subject:
        case ReservationRow() as reservation:
            return reservation_of(reservation, seq)
        case CountRow() as count:
            return count_of(count, seq)
        case ThresholdRow() as threshold:
            return low_stock_of(threshold)
    return None
