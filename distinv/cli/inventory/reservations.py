"""Commands that create, change, end and list reservations and backorders."""

from __future__ import annotations

import argparse
from functools import partial
from typing import TYPE_CHECKING, Any

from distinv.cli.inventory.common import (
    add_command,
    add_happened,
    add_limit,
    add_lines,
    add_local,
    add_metadata,
    add_sourcing,
    add_timing,
)
from distinv.cli.inventory.handlers import call, read_pages, sends
from distinv.cli.inventory.tables import (
    LEVEL_COLUMNS,
    print_reservations,
    print_unapplied,
    show,
    show_limited,
)
from distinv.cli.options import Commands, count, duration, row_count, whole
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE
from distinv.errors import DistinvError, InsufficientStock, QuantityExceeded, StaleVersion

if TYPE_CHECKING:
    from distinv.model import Line, Reservation

_STILL_WAITING = (
    "The backorder keeps waiting; `distinv watch --kind backorder_ready` reports when its goods "
    "are there. If its reference starts with distinv-till:, leave it to the till."
)
_REVIEW = "Nothing was changed; `distinv reservations {reservation}` shows what is open."
_ONLY_INCREASE = "Only the increase is counted; the reservation is unchanged."
_ADVICE: dict[str, dict[type[DistinvError], str]] = {
    "amend": {StaleVersion: _REVIEW, InsufficientStock: _ONLY_INCREASE},
    "commit": {InsufficientStock: _STILL_WAITING},
    "release": {QuantityExceeded: _REVIEW},
    "fulfill": {QuantityExceeded: _REVIEW, InsufficientStock: _STILL_WAITING},
}


def add_to(commands: Commands) -> None:
    _add_orders(commands)
    _add_changes(commands)
    _add_listing(commands)


def _add_orders(commands: Commands) -> None:
    reserve = add_command(
        commands,
        "reserve",
        sends("reserve", _show),
        "reserve units for a limited time (all lines or none)",
    )
    add_lines(reserve, "an item and the quantity to reserve")
    add_sourcing(reserve)
    lifetime = reserve.add_mutually_exclusive_group()
    _add_ttl(lifetime)
    lifetime.add_argument(
        "--commit",
        action="store_true",
        help="commit the reservation at once, so that it never expires",
    )
    add_metadata(reserve)
    backorder = add_command(
        commands,
        "backorder",
        sends("backorder", _show),
        "order units that need not be in stock yet",
    )
    add_lines(backorder, "an item and the quantity to order")
    backorder.add_argument("--location", default="main", help="location of the stock")
    backorder.add_argument(
        "--at-most",
        metavar="N|incoming",
        type=_cap,
        help="maximum units of each SKU that may wait at the location, including other orders; "
        "`incoming` allows what the stock and the incoming goods cover (default: no limit)",
    )
    add_metadata(backorder)


def _cap(text: str) -> int | str:
    return text if text == "incoming" else row_count(text)


def _add_changes(commands: Commands) -> None:
    amend, extend, _, release, fulfill = parsers = [
        add_command(commands, name, run, text, advice=_ADVICE.get(name))
        for name, run, text in (
            ("amend", sends("amend", _show), "replace the open lines of a reservation"),
            ("extend", sends("extend", _show), "extend the deadline of a reservation"),
            (
                "commit",
                sends("commit", _show),
                "commit a reservation, so that it no longer expires",
            ),
            ("release", sends("release", _show), "cancel all or part of a reservation"),
            ("fulfill", _fulfill, "ship all or part of a reservation"),
        )
    ]
    for parser in parsers:
        parser.add_argument("reservation", metavar="ID", type=count, help="reservation id")
    add_lines(amend, "an item and the quantity that is to stay open; omitted items are released")
    amend.add_argument(
        "--location",
        help="location of the stock (default: where the SKU is reserved, or else that of the first "
        "open line)",
    )
    amend.add_argument(
        "--if-version", type=whole, help="require the reservation to have this version"
    )
    _add_ttl(extend)
    for parser, verb in ((release, "release"), (fulfill, "ship")):
        text = f"an item and the quantity to {verb} (default: all open units)"
        add_lines(parser, text, required=False)
    add_happened(fulfill)
    add_timing(fulfill)
    for parser in parsers:
        add_metadata(parser)


def _add_listing(commands: Commands) -> None:
    found = add_command(
        commands, "reservations", _reservations, "list reservations, including closed ones"
    )
    found.add_argument(
        "reservation", metavar="ID", nargs="?", type=count, help="show only this reservation"
    )
    found.add_argument(
        "--state", help="filter by state: waiting, held, committed, fulfilled, released or expired"
    )
    found.add_argument("--sku", help="filter by SKU")
    found.add_argument("--reference", help="filter by order or other document")
    found.add_argument("--newest-first", action="store_true", help="list the newest first")
    add_limit(found)
    add_local(found)


def _add_ttl(parser: argparse._ActionsContainer) -> None:
    parser.add_argument(
        "--ttl",
        metavar="TIME",
        type=duration,
        default="15m",
        help="time until the reservation expires, such as 90 (seconds), 15m, 2h or 7d",
    )


def _fulfill(options: argparse.Namespace) -> int:
    from attrs import evolve

    from distinv.api import calls
    from distinv.api.json_values import plain

    def shipment(lines: list[Line]) -> dict[str, Any]:
        operation = calls.fulfill(options.reservation, lines or None, happened=options.happened)
        return {"ops": [operation]}

    # Unlike `fulfill`, `execute` returns a receipt, with the levels and the late movements.
    receipt = call(options, "execute", with_lines=shipment)
    reservation = evolve(receipt.reservations[-1], replayed=receipt.replayed)
    if options.json:
        details = {"already_counted": receipt.already_counted, "short_levels": receipt.short_levels}
        print_json(plain(reservation) | details)
    else:
        _show(options, reservation)
        if receipt.short_levels:
            show(options, {}, LEVEL_COLUMNS, receipt.short_levels)
        print_unapplied(options, receipt)
    return DONE


def _reservations(options: argparse.Namespace) -> int:
    if options.reservation is not None:
        return _show(options, call(options, "get_reservation"))
    page = read_pages(options, "list_reservations")
    return show_limited(options, page, "reservations", partial(print_reservations, options))


def _show(options: argparse.Namespace, reservation: Reservation) -> int:
    if options.json:
        print_json(reservation)
    else:
        if reservation.replayed:
            say("the idempotency key was already used; showing the existing reservation")
        print_reservations(options, [reservation])
    return DONE
