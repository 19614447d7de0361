"""What the holder of a credential may do with the inventory: by right, and by location.

Looked at before a command goes into the log, on the server that a client talks to. Nothing here
changes the state, and the log holds only what was allowed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from distinv.credentials import Claims, bit_of
from distinv.inventory.protocol.commands import (
    Adjust,
    ApplyCount,
    Command,
    Commit,
    DeleteItem,
    DeleteLocation,
    DiscardCount,
    EnsureLocation,
    Extend,
    Fulfill,
    OpenCount,
    Operation,
    PutItem,
    PutLocation,
    Receive,
    RecordCount,
    Release,
    Reserve,
    Reverse,
    SetOnHand,
    SetThresholds,
    Ship,
    Transfer,
    parse_session_key,
)
from distinv.inventory.protocol.queries import AskResolve, Query
from distinv.inventory.state.tables import Tables
from distinv.model import MAIN

RIGHT_FOR: dict[type[Operation], str] = {
    PutItem: "catalogue",
    DeleteItem: "catalogue",
    PutLocation: "catalogue",
    EnsureLocation: "catalogue",
    DeleteLocation: "catalogue",
    SetThresholds: "catalogue",
    Receive: "receive",
    Transfer: "receive",
    Ship: "sell",
    Reserve: "sell",
    Extend: "sell",
    Commit: "sell",
    Release: "sell",
    Fulfill: "sell",
    Adjust: "count",
    SetOnHand: "count",
    OpenCount: "count",
    RecordCount: "count",
    ApplyCount: "count",
    DiscardCount: "count",
    Reverse: "count",
}


_AT_MAIN = Receive, Ship, Adjust, SetOnHand, Reserve, OpenCount
"""They are meant for that place when none is named."""

_BIT_FOR = {kind: bit_of(right) for kind, right in RIGHT_FOR.items()}


def why_not(command: Command, claims: Claims) -> str:
    """Which right is missing for the command, in words; empty when none is."""
    for operation in command.operations:
        if not claims.rights & _BIT_FOR[type(operation)]:
            return claims.lacks(RIGHT_FOR[type(operation)])
    return ""


def why_not_there(command: Command, claims: Claims, tables: Tables, seq: int) -> str:
    """The same for a place at which stock would be changed. `seq`: of the last command applied."""
    for operation in command.operations:
        for place in _places(operation, tables, seq):
            if place not in claims.locations:
                wrong = (
                    "there is nothing with that number yet" if place is None else f"not at {place}"
                )
                meant = place == MAIN and isinstance(operation, _AT_MAIN)
                hint = ": name the location" if meant else ""
                return (
                    f"{claims.name} may change stock at {', '.join(claims.locations)} only, "
                    f"and {wrong}{hint}"
                )
    return ""


def why_not_read(query: Query, claims: Claims, session_name: Callable[[int], str | None]) -> str:
    """The same for a question. What became of an own command everybody may ask."""
    if claims.may("read"):
        return ""
    if isinstance(query, AskResolve):
        place = parse_session_key(query.key)  # another key is known to who has made it
        if place is None or session_name(place[0]) in (None, claims.name):
            return ""
    return claims.lacks("read")


def _places(operation: Operation, tables: Tables, seq: int) -> Iterator[str | None]:
    """Where it changes stock. None: it names a number that nobody has been given yet, and that may
    be somebody else's by the time it is carried out."""
    if isinstance(operation, Transfer):
        yield operation.source
        yield operation.destination
    elif isinstance(operation, Extend | Commit | Release | Fulfill):
        reservation = tables.reservations.rows.get(operation.reservation)
        lines = ((None, None, None),) if reservation is None else reservation.lines
        yield from [location for _, location, _ in lines]
    elif isinstance(operation, RecordCount | ApplyCount | DiscardCount):
        count = tables.counts.get(operation.count)
        yield None if count is None else count.location
    elif isinstance(operation, Reverse):
        record = tables.ledger.record(operation.seq)
        if record is None and operation.seq > seq:
            yield None
        for effect in () if record is None else record.effects:  # else it was refused
            yield from [line.location for line in effect.lines]
    elif isinstance(operation, Receive | Ship | Adjust | Reserve):
        for line in operation.lines:
            yield operation.location if line.location is None else line.location
    elif isinstance(operation, SetOnHand | OpenCount):
        yield operation.location
