"""How operations and queries describe themselves. They are declared in `commands` and `queries`.

Permissions, partitions, the ledger and the protocol check have no lists of operations: they read
these declarations. A declaration that lacks anything on which safety depends fails at import.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, ClassVar, TypeAlias, TypeVar

import msgspec

from distinv.config import Limits
from distinv.credentials.rights import RIGHTS

if TYPE_CHECKING:  # `commands` builds its operations on this module
    from distinv.inventory.protocol.commands import About, Kind


class ArrayStruct(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An array of known length: what is too long is refused before anything nested is read."""


# --- what an operation touches --------------------------------------------------------------------


class Stock(msgspec.Struct, frozen=True):
    """The stock of one sku at one location."""

    sku: str
    location: str
    delta: int = 0
    """What it adds to the available units, as far as the operation itself says."""
    on_hand: int | None = None
    """Instead of `delta`: what it sets on_hand to."""


class ItemEntry(msgspec.Struct, frozen=True):
    """The catalogue entry of a sku."""

    sku: str
    may_create: bool = False


class LocationEntry(msgspec.Struct, frozen=True):
    """The definition of a location, not its stock. Every partition has a copy."""

    name: str


class OfReservation(msgspec.Struct, frozen=True):
    """The stock that a reservation holds."""

    id: int


class OfStocktake(msgspec.Struct, frozen=True):
    """The stock at the location of a stocktake."""

    id: int


class NewStocktake(msgspec.Struct, frozen=True):
    """The stock at the location of a stocktake that the operation opens."""

    location: str


class OfCommand(msgspec.Struct, frozen=True):
    """The stock that an earlier command moved."""

    seq: int


Target: TypeAlias = (
    Stock | ItemEntry | LocationEntry | OfReservation | OfStocktake | NewStocktake | OfCommand
)


# --- operations -----------------------------------------------------------------------------------


class Across(Enum):
    """What `PartitionedClient` does with a command whose targets are in several partitions."""

    REFUSED = auto()
    IN_PARTS = auto()
    """Each partition applies its share once, but not atomically. An operation with a condition
    (a field `if_...` that is set) is refused all the same."""
    AS_ORDER = auto()
    """Atomically, by reservations in two phases."""


class BaseOperation(ArrayStruct, frozen=True):
    """Subclasses have a new `tag`, `about` as their last field, both methods, and `@operation`."""

    if TYPE_CHECKING:
        right: ClassVar[str]
        kind: ClassVar[Kind]
        reason: ClassVar[str | None]
        across: ClassVar[Across]
        bounded: ClassVar[bool]

        @property
        def about(self) -> About: ...

    def check(self, limits: Limits) -> None:
        """Check every field but `about`. Raises InvalidRequest and its subclasses."""
        raise NotImplementedError

    def touches(self) -> Sequence[Target]:
        """Everything that it may change. Credentials and partitions rely on this."""
        raise NotImplementedError


OPERATION_SINCE: dict[type[BaseOperation], int] = {}
"""Every operation, and the protocol that introduced it."""

Declared = TypeVar("Declared", bound=type[BaseOperation])


def operation(
    *,
    since: int,
    right: str,
    kind: Kind,
    reason: str | None,
    across: Across,
    bounded: bool = False,
) -> Callable[[Declared], Declared]:
    """Declare an operation.

    Args:
        since: The protocol that introduced it. A leader accepts it only when all servers speak
            that protocol. An operation that needs another field or meaning is a new operation.
        right: The right that a credential needs, from `RIGHTS`.
        kind: What the ledger and `watch` call it.
        reason: The ledger's reason when the caller gives none. None for an operation that never
            changes on_hand: the ledger does not list it.
        across: What happens when it concerns several partitions.
        bounded: It changes no more levels than its own lines or its reservation name, so a
            small one cannot exceed a limit half-way and is applied without an undo log.
    """

    def declare(cls: Declared) -> Declared:
        _require_methods(cls, "check", "touches")
        if cls.__struct_fields__[-1] != "about":
            raise TypeError(f"The last field of {cls.__name__} must be `about`.")
        _describe(cls, right=right, kind=kind, reason=reason, across=across, bounded=bounded)
        OPERATION_SINCE[cls] = since
        return cls

    return declare


# --- queries --------------------------------------------------------------------------------------


class Answered(Enum):
    """Which partitions answer a query of `PartitionedClient`."""

    BY_SKU = auto()
    """The partition of its field `sku`."""
    MERGED = auto()
    """All that it concerns; `partitions.reading` has a function that merges their answers."""
    BY_TIME = auto()
    """The partition of its `sku` if it has one; otherwise all, and rows are merged by time."""
    REFUSED = auto()


class BaseQuery(ArrayStruct, frozen=True):
    """Subclasses have a new `tag`, the method `check`, and `@query`."""

    right: ClassVar[str]
    answered: ClassVar[Answered]

    def check(self, limits: Limits) -> None:
        """Check every field. Raises InvalidRequest and its subclasses."""
        raise NotImplementedError


QUERIES: list[type[BaseQuery]] = []

DeclaredQuery = TypeVar("DeclaredQuery", bound=type[BaseQuery])


def query(*, right: str, answered: Answered) -> Callable[[DeclaredQuery], DeclaredQuery]:
    """Declare a query: the right that a credential needs, and which partitions answer it.

    Queries are not in the log, so they need no protocol: an older server refuses a new one.
    """

    def declare(cls: DeclaredQuery) -> DeclaredQuery:
        _require_methods(cls, "check")
        _describe(cls, right=right, answered=answered)
        QUERIES.append(cls)
        return cls

    return declare


# --- checks at import -----------------------------------------------------------------------------


def _require_methods(cls: type, *names: str) -> None:
    for name in names:
        if name not in vars(cls):
            raise TypeError(f"{cls.__name__} must define the method `{name}`.")


def _describe(cls: type[ArrayStruct], **values: object) -> None:
    if values["right"] not in RIGHTS:
        raise TypeError(f"{cls.__name__} must need one of these rights: {', '.join(RIGHTS)}.")
    for name, value in values.items():
        if name in cls.__struct_fields__:
            raise TypeError(f"{cls.__name__} cannot have a field named `{name}`.")
        setattr(cls, name, value)


def require_all(expected: Iterable[type], found: Collection[type], remedy: str) -> None:
    """Raises TypeError if a class is missing from a table that is built at import."""
    if missing := [each.__name__ for each in expected if each not in found]:
        raise TypeError(f"{', '.join(missing)}: {remedy}.")
