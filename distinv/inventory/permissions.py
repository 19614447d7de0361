"""What the holder of a credential may do with the inventory: by right, and by location.

Looked at before a command goes into the log, on the server that a client talks to. Nothing here
changes the state, and the log holds only what was allowed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import assert_never

from distinv.credentials import Claims, bit_of
from distinv.inventory.protocol.commands import OPERATION_SINCE, Command, parse_session_key
from distinv.inventory.protocol.declarations import (
    ItemEntry,
    LocationEntry,
    NewStocktake,
    OfCommand,
    OfReservation,
    OfStocktake,
    Stock,
    Target,
)
from distinv.inventory.protocol.queries import AskResolve, Query
from distinv.inventory.state.tables import Tables
from distinv.model import MAIN

_RIGHT_BIT = {kind: bit_of(kind.right) for kind in OPERATION_SINCE}


def why_not(command: Command, claims: Claims) -> str:
    """Which right is missing for the command, in words; empty when none is."""
    for operation in command.operations:
        if not claims.rights & _RIGHT_BIT[type(operation)]:
            return claims.lacks(operation.right)
    return ""


def why_not_there(command: Command, claims: Claims, tables: Tables, seq: int) -> str:
    """The same for a place at which stock would be changed. `seq`: of the last command applied."""
    for operation in command.operations:
        for target in operation.touches():
            for location in _locations(target, tables, seq):
                if location not in claims.locations:
                    return _wrong_location(claims, location, hasattr(operation, "location"))
    return ""


def _wrong_location(claims: Claims, location: str | None, can_be_named: bool) -> str:
    wrong = "there is nothing with that number yet" if location is None else f"not at {location}"
    hint = ": name the location" if location == MAIN and can_be_named else ""
    return (
        f"{claims.name} may change stock at {', '.join(claims.locations)} only, and {wrong}{hint}"
    )


def why_not_read(query: Query, claims: Claims, session_name: Callable[[int], str | None]) -> str:
    """The same for a question. What became of an own command everybody may ask."""
    if claims.may(query.right):
        return ""
    if isinstance(query, AskResolve):
        place = parse_session_key(query.key)  # another key is known to who has made it
        if place is None or session_name(place[0]) in (None, claims.name):
            return ""
    return claims.lacks(query.right)


def _locations(target: Target, tables: Tables, seq: int) -> Sequence[str | None]:
    """Where stock would change.

    None stands for a number that has not been given out yet: it may belong to another location by
    the time the command is applied.
    """
    match target:
        case Stock() | NewStocktake():
            return (target.location,)
        case OfReservation():
            row = tables.reservations.rows.get(target.id)
            return (None,) if row is None else [location for _, location, _ in row.lines]
        case OfStocktake():
            count = tables.counts.get(target.id)
            return (None if count is None else count.location,)
        case OfCommand():
            record = tables.ledger.record(target.seq)
            if record is None:
                return (None,) if target.seq > seq else ()  # a refused command moved nothing
            return [line.location for effect in record.effects for line in effect.lines]
        case ItemEntry() | LocationEntry():
            return ()  # the catalogue belongs to no location
        case _:
            assert_never(target)
