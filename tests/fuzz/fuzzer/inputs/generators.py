"""Generate plausible messages of every type from the victim's current state.

A message with a stale ballot is dropped at once. To get past such checks, field values are taken
from the victim itself: its promised ballots, log positions, voter ids and sessions. The values in
one message need not be consistent with each other.
"""

from collections.abc import Callable, Sequence
from functools import cache
from random import Random
from typing import Any, Union, get_args, get_origin, get_type_hints

from attrs import define, field

from distinv.entry import NO_BALLOT, ORIGIN, Ballot, Entry, Position, make_entry
from distinv.wire.messages import Message
from fuzz.fuzzer.inputs.mutation import EDGES

KINDS: tuple[type, ...] = get_args(Message)
_NUMBERS = tuple(number for number in EDGES if 0 <= number < 2**63)


@define
class Pool:
    """Candidate values for message fields."""

    numbers: list[int] = field(factory=lambda: [1, 2, 3])
    ballots: list[Ballot] = field(factory=lambda: [NO_BALLOT, Ballot(1, 1)])
    positions: list[Position] = field(factory=lambda: [ORIGIN])
    texts: list[str] = field(factory=lambda: ["shop", "bully", "server-1", "no_leader"])
    bodies: list[bytes] = field(factory=lambda: [b""])
    """Values for fields of type bytes: encoded commands, queries, results and messages."""
    payloads: list[bytes] = field(factory=lambda: [b""])
    """Log entry payloads."""
    named: dict[str, list[Any]] = field(factory=dict)
    """Preferred values by field name."""


class MessageGenerator:
    """Generates messages of any type, using only `random` for randomness."""

    def __init__(self, random: Random, pool: Pool) -> None:
        self._random = random
        self.pool = pool

    def any(self, kinds: Sequence[type] = KINDS) -> Any:
        return self.make(self._pick(kinds))

    def make(self, kind: type) -> Any:
        return kind(*[self._field(name, make) for name, make in _plan(kind)])

    def _field(self, name: str, make: Callable[[MessageGenerator], Any]) -> Any:
        likely = self.pool.named.get(name)
        return self._pick(likely) if likely and self._random.random() < 0.8 else make(self)

    def _pick(self, things: Any) -> Any:
        return things[int(self._random.random() * len(things))]

    def number(self) -> int:
        chance = self._random.random()
        if chance < 0.7:
            return int(self._pick(self.pool.numbers))
        if chance < 0.9:
            return int(chance * 1_000) % 20
        return int(self._pick(_NUMBERS))

    def text(self) -> str:
        return str(self._pick(self.pool.texts))

    def body(self) -> bytes:
        return bytes(self._pick(self.pool.bodies))

    def flag(self) -> bool:
        return self._random.random() < 0.5

    def ballot(self) -> Ballot:
        if self._random.random() < 0.95:
            return self._pick(self.pool.ballots)  # type: ignore[no-any-return]
        return Ballot(self.number(), self.number())

    def position(self) -> Position:
        if self._random.random() < 0.95:
            return self._pick(self.pool.positions)  # type: ignore[no-any-return]
        return Position(self.number(), self.ballot(), self._random.randbytes(16))

    def entry(self) -> Entry:
        """Return a log entry with a valid hash, at a random position."""
        return make_entry(
            self.position(),
            self.ballot(),
            self.number(),
            self._pick((0, 0, 1, 2, 2, 3, 255)),
            self._pick(self.pool.payloads),
        )

    def address(self) -> tuple[str, int]:
        hosts = ("10.0.0.1", "10.0.0.2", "10.0.9.9", "0.0.0.0", "255.255.255.255", "no.such.host")
        return self._pick(hosts), 1 + int(self._random.random() * 65_535)


def _entries(generator: MessageGenerator) -> tuple[Entry, ...]:
    """Return up to five consecutive entries."""
    count = generator._pick((0, 0, 1, 1, 1, 2, 5))
    if not count:
        return ()
    entries = [generator.entry()]
    while len(entries) < count:
        last = entries[-1]
        payload = generator._pick(generator.pool.payloads)
        entries.append(make_entry(last.position, last.ballot, last.time_us, last.kind, payload))
    return tuple(entries)


@cache
def _plan(kind: type) -> tuple[tuple[str, Callable[[MessageGenerator], Any]], ...]:
    """Return the name and generator of each field of `kind`."""
    return tuple((name, _generator_for(hint)) for name, hint in get_type_hints(kind).items())


_GENERATORS: dict[Any, Callable[[MessageGenerator], Any]] = {
    int: MessageGenerator.number,
    str: MessageGenerator.text,
    bytes: MessageGenerator.body,
    bool: MessageGenerator.flag,
    Ballot: MessageGenerator.ballot,
    Position: MessageGenerator.position,
    Entry: MessageGenerator.entry,
    tuple[str, int]: MessageGenerator.address,
    tuple[Entry, ...]: _entries,
}


def _generator_for(hint: Any) -> Callable[[MessageGenerator], Any]:
    if hint in _GENERATORS:
        return _GENERATORS[hint]
    arguments = get_args(hint)
    if get_origin(hint) is Union:
        (inner,) = (each for each in arguments if each is not type(None))
        generate = _generator_for(inner)
        return lambda generator: generate(generator) if generator.flag() else None
    if get_origin(hint) is tuple:
        generate = _generator_for(arguments[0])
        return lambda generator: tuple(
            generate(generator) for _ in range(generator._pick((0, 1, 3, 3, 5)))
        )
    return lambda generator: generator.make(hint)
