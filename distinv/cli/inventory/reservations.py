"""Commands that create, change, end and list reservations and backorders."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.inventory.common import (
    add_command,
    add_limit,
    add_lines,
    add_local,
    add_metadata,
    add_sourcing,
    add_timing,
    lines_of,
    metadata_of,
    print_reservations,
    print_unapplied,
    read_options_of,
    read_pages,
    sourcing_of,
)
from distinv.cli.options import Commands, count, duration, row_count, whole, with_client
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE, advising
from distinv.errors import InsufficientStock, QuantityExceeded, StaleVersion

if TYPE_CHECKING:
    from distinv.model import Reservation

_STILL_WAITING = (
    "The backorder keeps waiting; `distinv watch --kind backorder_ready` reports when its goods "
    "are there."
)


def add_to(commands: Commands) -> None:
    _add_orders(commands)
    _add_changes(commands)
    _add_listing(commands)


def _add_orders(commands: Commands) -> None:
    reserve = add_command(
        commands, "reserve", _reserve, "reserve units for a limited time (all lines or none)"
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
        commands, "backorder", _backorder, "order units that need not be in stock yet"
    )
    add_lines(backorder, "an item and the quantity to order")
    backorder.add_argument("--location", default="main", help="location of the stock")
    backorder.add_argument(
        "--at-most",
        metavar="N",
        type=row_count,
        help="maximum units of each SKU that may wait at the location, including other orders "
        "(default: no limit)",
    )
    add_metadata(backorder)


def _add_changes(commands: Commands) -> None:
    amend, extend, _, release, fulfill = parsers = [
        add_command(commands, name, run, text)
        for name, run, text in (
            ("amend", _amend, "replace the open lines of a reservation"),
            ("extend", _extend, "extend the deadline of a reservation"),
            ("commit", _commit, "commit a reservation, so that it no longer expires"),
            ("release", _release, "cancel all or part of a reservation"),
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


def _reserve(options: argparse.Namespace) -> int:
    lines, more = lines_of(options), sourcing_of(options) | metadata_of(options)
    reservation = with_client(
        options,
        lambda client: client.reserve(lines, ttl=options.ttl, commit=options.commit, **more),
    )
    return _show(options, reservation)


def _backorder(options: argparse.Namespace) -> int:
    lines = lines_of(options)
    reservation = with_client(
        options,
        lambda client: client.backorder(
            lines, location=options.location, at_most=options.at_most, **metadata_of(options)
        ),
    )
    return _show(options, reservation)


def _amend(options: argparse.Namespace) -> int:
    lines = lines_of(options)
    with (
        advising(StaleVersion, _review(options)),
        advising(InsufficientStock, "Only the increase is counted; the reservation is unchanged."),
    ):
        reservation = with_client(
            options,
            lambda client: client.amend(
                options.reservation,
                lines,
                location=options.location,
                if_version=options.if_version,
                **metadata_of(options),
            ),
        )
    return _show(options, reservation)


def _extend(options: argparse.Namespace) -> int:
    reservation = with_client(
        options,
        lambda client: client.extend(options.reservation, ttl=options.ttl, **metadata_of(options)),
    )
    return _show(options, reservation)


def _commit(options: argparse.Namespace) -> int:
    with advising(InsufficientStock, _STILL_WAITING):
        reservation = with_client(
            options, lambda client: client.commit(options.reservation, **metadata_of(options))
        )
    return _show(options, reservation)


def _release(options: argparse.Namespace) -> int:
    lines = lines_of(options) or None
    with advising(QuantityExceeded, _review(options)):
        reservation = with_client(
            options,
            lambda client: client.release(options.reservation, lines, **metadata_of(options)),
        )
    return _show(options, reservation)


def _fulfill(options: argparse.Namespace) -> int:
    from attrs import evolve

    from distinv.api import calls
    from distinv.api.json_values import plain

    # Unlike `fulfill`, `execute` returns a receipt, which says what a count already contained.
    call = calls.fulfill(options.reservation, lines_of(options) or None)
    with advising(QuantityExceeded, _review(options)), advising(InsufficientStock, _STILL_WAITING):
        receipt = with_client(
            options, lambda client: client.execute([call], **metadata_of(options))
        )
    reservation = evolve(receipt.reservations[-1], replayed=receipt.replayed)
    if options.json:
        print_json(plain(reservation) | {"already_counted": receipt.already_counted})
    else:
        _show(options, reservation)
        print_unapplied(receipt)
    return DONE


def _review(options: argparse.Namespace) -> str:
    return f"Nothing was changed; `distinv reservations {options.reservation}` shows what is open."


def _reservations(options: argparse.Namespace) -> int:
    if options.reservation is not None:
        reservation = with_client(
            options,
            lambda client: client.get_reservation(options.reservation, **read_options_of(options)),
        )
        return _show(options, reservation)
    rows, seq = read_pages(
        options,
        lambda client, after, limit: client.list_reservations(
            options.state,
            sku=options.sku,
            reference=options.reference,
            newest_first=options.newest_first,
            after=after,
            limit=limit,
            **read_options_of(options),
        ),
    )
    if options.json:
        print_json({"reservations": rows, "as_of": seq})
    else:
        print_reservations(rows)
    return DONE


def _show(options: argparse.Namespace, reservation: Reservation) -> int:
    if options.json:
        print_json(reservation)
    else:
        if reservation.replayed:
            say("the idempotency key was already used; showing the existing reservation")
        print_reservations([reservation])
    return DONE
