"""Every operation that HTTP offers: its place, what it takes and gives, and the method behind it.

A function says by its annotations what it takes: `query`, `body`, or the bytes of a `file`.
A plain `command` or `query` needs no function. Requests are decoded by these types, and the OpenAPI
document is made from them.
"""

from __future__ import annotations

import inspect
import json
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime
from functools import partial
from typing import Any, Literal, TypeVar, get_args, get_type_hints

import msgspec
from attrs import Factory, define, frozen

from distinv.api import calls, query_builders
from distinv.api.backend import backend_of
from distinv.api.calls import CommandOptions
from distinv.api.json_values import plain_error
from distinv.api.locations import with_outcome
from distinv.api.query_builders import ReadOptions
from distinv.client.client import InventoryClient
from distinv.errors import DistinvError, InvalidRequest, StaleVersion
from distinv.model import Item, Level, Location, Page, Receipt
from distinv.web.conditions import ANY, Conditions, Resource, send_if_met
from distinv.web.idempotency import is_stored, quoted, unquoted
from distinv.web.problems import Refused
from distinv.web.requests import (
    Availability,
    Body,
    Builder,
    Execute,
    ItemChange,
    LedgerListing,
    LevelListing,
    Listing,
    LocationChange,
    Numbered,
    OnHand,
    Place,
    Question,
    ReservationListing,
    Several,
    Where,
    arguments_of,
    body_of,
    call_of,
    title_of,
)

Run = Callable[..., Awaitable[Any]]
Method = Literal["GET", "PUT", "POST", "DELETE"]
T = TypeVar("T", bound=Run)
V = TypeVar("V")

WARNING_HEADER = "Distinv-Warning"
NUMBERS = ("id", "seq")
"""The parts of a path that are numbers."""


@frozen
class Operation:
    method: Method
    path: str
    """With the names of its parts in braces. The last part may hold slashes, as a sku may."""
    name: str
    summary: str
    run: Run
    query: type[msgspec.Struct] | None
    body: type[msgspec.Struct] | None
    gives: Any
    status: int
    compares: bool
    """The command checks If-Match and If-None-Match. Any other command refuses them."""
    media: str
    """What it answers in."""
    takes_file: bool
    """The body is the file itself."""
    parts: tuple[str, ...]
    """The names of what stands in the path."""


@define
class Call:
    """One request, read."""

    client: InventoryClient
    name: str
    """The last part of the path: a sku, a location, a key."""
    number: int
    """The number in the path, of a reservation or a stocktake."""
    conditions: Conditions
    last_event: str | None = None
    """Where a browser was cut off from a stream."""
    idempotency_key: str | None = None
    warnings: list[str] = Factory(list)
    """ASCII texts for the log and the response's headers."""

    async def send_if_met(
        self,
        read: Callable[[], Awaitable[Resource | None]],
        send: Callable[[int | None], Awaitable[V]],
        *,
        has_if_version: bool = True,
    ) -> V:
        client, key = self.client, self.idempotency_key
        return await send_if_met(
            self.conditions, client, key, read, send, has_if_version=has_if_version
        )

    async def send_and_warn(self, command: calls.Call[V]) -> V:
        """Send a command, and warn if it puts a closed location on sale by default."""
        value, accepted = await backend_of(self.client).send(with_outcome(command), None)
        closed = {row.name for row in accepted.locations if not row.sellable}
        sellable = {row.name: row.sellable for row in accepted.locations}
        by_default = command.sellable_by_default
        if reopened := [name for name in by_default if name in closed and sellable[name]]:
            self.warnings.append(
                f"The default of `sellable` has put {', '.join(map(ascii, reopened[:3]))} on sale. "
                "Send null to leave an existing location as it is, or true to open it on purpose."
            )
        return value

    def about(self, body: Body) -> CommandOptions:
        return {
            "reason": body.reason,
            "reference": body.reference,
            "note": body.note,
            "occurred_at": body.occurred_at,
            "idempotency_key": self.idempotency_key,
        }


OPERATIONS: list[Operation] = []


def operation(
    method: Method,
    path: str,
    *,
    status: int = 200,
    compares: bool = False,
    media: str = "application/json",
) -> Callable[[T], T]:
    def add(run: T) -> T:
        hints = get_type_hints(run)
        summary = inspect.cleandoc(run.__doc__ or "").partition("\n")[0]
        OPERATIONS.append(
            Operation(
                *(method, path, run.__name__, summary, run),
                hints.get("query"),
                hints.get("body"),
                hints["return"],
                status,
                compares,
                media,
                "file" in hints,
                tuple(re.findall(r"{(\w+)}", path)),
            )
        )
        return run

    return add


def command(
    method: Method, path: str, builder: Builder, *, status: int = 200, title: str = ""
) -> None:
    """Offer a command whose arguments are the body, but for a first one that is in the path.

    `title` names the body's schema; by default it follows from the builder's name.
    """
    name = builder.__name__

    async def run(call: Call, body: Body) -> Any:
        arguments = arguments_of(name, body) | {"idempotency_key": call.idempotency_key}
        return await getattr(call.client, name)(*_in_path(call, path), **arguments)

    body = body_of(builder, title or title_of(name), "{" in path)
    operation(method, path, status=status)(_named_after(builder, run, "", body=body))


def query(
    path: str,
    builder: Callable[..., query_builders.PreparedQuery[Any]],
    kind: type[Question],
    summary: str = "",
) -> None:
    """Offer a query whose arguments are the fields of `kind`, but for a first one in the path.

    `summary` is for the OpenAPI document; by default it comes from the builder's docstring.
    """

    async def run(call: Call, query: Question) -> Any:
        arguments = msgspec.structs.asdict(query)
        for name, read in (("since", _seq_or_time), ("after", cursor)):
            if name in arguments:
                arguments[name] = read(arguments[name])
        return await getattr(call.client, builder.__name__)(*_in_path(call, path), **arguments)

    operation("GET", path)(_named_after(builder, run, summary, query=kind))


def _in_path(call: Call, path: str) -> list[str | int]:
    return [call.name if "{sku}" in path else call.number] if "{" in path else []


def _named_after(builder: Callable[..., Any], run: T, summary: str, **takes: type) -> T:
    """Give `run` the name, docstring and annotations that `operation` reads."""
    (result,) = get_args(get_type_hints(builder)["return"])
    run.__name__ = builder.__name__
    run.__doc__ = summary or (builder.__doc__ or "").partition(" Raises ")[0]
    run.__annotations__ = {**takes, "return": result}
    return run


def reads(query: Question) -> ReadOptions:
    return {"read": query.read, "min_seq": query.min_seq}


def cursor(text: str | None) -> Any:
    """What `shown_cursor` has made of a page's `next`. Raises InvalidRequest."""
    if text is None:
        return None
    try:
        found = json.loads(urlsafe_b64decode(text + "=" * (-len(text) % 4)))
    except (ValueError, RecursionError):
        raise InvalidRequest(
            "`after` is the `next` of the page before, as it stands there."
        ) from None
    return tuple(found) if isinstance(found, list) else found


def _seq_or_time(text: str | None) -> int | datetime | None:
    """Raises InvalidRequest."""
    if text is None or (text.isdecimal() and len(text) < 19):
        return None if text is None else int(text)
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        raise InvalidRequest("`since` is a seq, or a time such as 2027-01-31T18:00Z.") from None


def shown_cursor(after: Any) -> str | None:
    if after is None:
        return None
    return urlsafe_b64encode(json.dumps(after).encode()).decode("ascii").rstrip("=")


# --- catalogue ------------------------------------------------------------------------------------


query("/items", query_builders.list_items, Listing, "Items by sku.")
query("/items/{sku}", query_builders.get_item, Question, "The catalogue entry of a sku.")


@operation("PUT", "/items/{sku}", compares=True)
async def put_item(call: Call, body: ItemChange) -> Item:
    """Create a catalogue entry, or change what is given of it."""
    return await call.send_if_met(
        partial(call.client.get_item, call.name),
        lambda version: call.client.put_item(
            call.name,
            if_version=version,
            idempotency_key=call.idempotency_key,
            **msgspec.structs.asdict(body),
        ),
    )


@operation("DELETE", "/items/{sku}", compares=True)
async def delete_item(call: Call) -> Receipt:
    """Remove a catalogue entry of which there is no stock."""
    return await call.send_if_met(
        partial(call.client.get_item, call.name),
        lambda version: call.client.delete_item(
            call.name, if_version=version, idempotency_key=call.idempotency_key
        ),
    )


command("PUT", "/reorder-points/{sku}", calls.set_thresholds, title="Thresholds")
query(
    "/low-stock", query_builders.list_low_stock, Listing, "Items at or below their reorder point."
)
query("/locations", query_builders.list_locations, Question, "All locations.")


@operation("PUT", "/locations/{name}", compares=True)
async def put_location(call: Call, body: LocationChange) -> Location:
    """Create or change a location; with `"sellable": null`, only make sure that it exists."""

    async def send(version: int | None) -> Location:
        # "Only create" must never open a location that somebody else has just created closed.
        sellable = None if version == 0 and body.sellable else body.sellable
        command = calls.put_location(call.name, sellable=sellable, **call.about(body))
        location = await call.send_and_warn(command)
        if body.sellable and not location.sellable:
            raise StaleVersion("The location exists already.", current=location.version)
        return location

    return await call.send_if_met(partial(_find_location, call), send, has_if_version=False)


@operation("DELETE", "/locations/{name}", compares=True)
async def delete_location(call: Call) -> Receipt:
    """Remove a location where there is no stock."""
    return await call.send_if_met(
        partial(_find_location, call),
        lambda _: call.client.delete_location(call.name, idempotency_key=call.idempotency_key),
        has_if_version=False,
    )


async def _find_location(call: Call) -> Location | None:
    locations = await call.client.list_locations()
    return next((each for each in locations if each.name == call.name), None)


# --- stock ----------------------------------------------------------------------------------------


query("/levels", query_builders.list_levels, LevelListing, "Stock by sku and location.")
query("/levels/{sku}", query_builders.level, Place)


@operation("PUT", "/levels/{sku}", compares=True)
async def set_on_hand(call: Call, query: Where, body: OnHand) -> Receipt:
    """Say what is on hand, if it still is what was seen."""
    is_compared = call.conditions.if_match is not None or call.conditions.if_none_match == ANY
    if not (is_compared or body.if_on_hand is not None or body.force):
        raise Refused(
            428,
            "precondition_required",
            "A precondition is required: send If-Match with the level's ETag, or `if_on_hand`, "
            "or set `force`.",
        )
    return await call.send_if_met(
        partial(call.client.level, call.name, query.location),
        lambda version: call.client.set_on_hand(
            call.name,
            body.on_hand,
            location=query.location,
            if_version=version,
            if_on_hand=body.if_on_hand,
            force=version is None and (body.force or body.if_on_hand is None),
            **call.about(body),
        ),
    )


@operation("GET", "/basket")
async def levels(call: Call, query: Several) -> tuple[Level, ...]:
    """The stock of several skus at one moment."""
    keys = [(sku, query.location) for sku in query.sku]
    return await call.client.levels(keys, **reads(query))


@frozen
class Available:
    """What may be sold of a sku."""

    sku: str
    available: int


@operation("GET", "/available/{sku}")
async def available(call: Call, query: Availability) -> Available:
    """What may be sold, over all sellable locations or over those named."""
    found = await call.client.available(call.name, locations=query.location or None, **reads(query))
    return Available(call.name, found)


command("POST", "/receive", calls.receive, title="Movement")
command("POST", "/ship", calls.ship, title="Movement")
command("POST", "/purchase", calls.purchase, title="Movement")
command("POST", "/adjust", calls.adjust, title="Movement")
command("POST", "/transfer", calls.transfer)
command("POST", "/reverse/{seq}", calls.reverse)


@operation("POST", "/execute")
async def execute(call: Call, body: Execute) -> Receipt:
    """Several operations as one command: all of them, or none."""
    return await call.send_and_warn(calls.execute(map(call_of, body.ops), **call.about(body)))


# --- reservations ---------------------------------------------------------------------------------


command("POST", "/reservations", calls.reserve, status=201)
command("POST", "/reservations/{id}/extend", calls.extend)
command("POST", "/reservations/{id}/commit", calls.commit)
command("POST", "/reservations/{id}/release", calls.release)
command("POST", "/reservations/{id}/fulfill", calls.fulfill)
query(
    "/reservations",
    query_builders.list_reservations,
    ReservationListing,
    "Reservations in the order in which they were made.",
)
query("/reservations/{id}", query_builders.get_reservation, Question)


# --- stocktakes -----------------------------------------------------------------------------------


command("POST", "/counts", calls.open_count, status=201, title="CountPlace")
command("POST", "/counts/{id}/record", calls.record_count, title="Counted")
command("POST", "/counts/{id}/apply", calls.apply_count)
command("POST", "/counts/{id}/discard", calls.discard_count)
query("/counts", query_builders.list_counts, Numbered)
query("/counts/{id}", query_builders.get_count, Question)


# --- looking back ---------------------------------------------------------------------------------


query("/ledger", query_builders.ledger, LedgerListing, "What happened, by seq.")
query("/digest", query_builders.digest, Question, "The fingerprint of all stock.")


@frozen
class Outcome:
    """What became of a command."""

    outcome: Literal["applied", "refused", "none"]
    """none: it had no effect so far, and may be sent again with its key."""
    receipt: Receipt | None = None
    problem: Mapping[str, Any] | None = None
    """Its code, what it says in `detail`, and what else there is."""


@operation("GET", "/outcomes/{key}")
async def outcome(call: Call) -> Outcome:
    """What became of the command with this idempotency key, or with that of a 504."""
    key = unquoted(call.name)
    found = await call.client.resolve(key)
    if found is None and await is_stored(call.client, quoted(key)):  # by an earlier release
        found = await call.client.resolve(quoted(key))
    if found is None:
        return Outcome("none")
    if isinstance(found, DistinvError):
        return Outcome("refused", problem={**plain_error(found), "detail": str(found)})
    return Outcome("applied", found)


_encode = msgspec.json.Encoder(enc_hook=dict).encode
"""It knows attrs classes; the hook is for mappings that are no dicts."""


def as_json(value: Any) -> bytes:
    """What is answered: a page with its cursor as text, everything else as it is."""
    if isinstance(value, Page):
        value = {"items": value.items, "next": shown_cursor(value.next), "as_of": value.as_of}
    receipt = value.receipt if isinstance(value, Outcome) else value
    if isinstance(receipt, Receipt):
        _ = receipt.levels  # they are made on first use, and the encoder skips what is not there
    return _encode(value)
