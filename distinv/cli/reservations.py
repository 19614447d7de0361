"""Commands that create, extend, commit, release, fulfill and list reservations."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.inventory import (
    add_command,
    add_limit,
    add_local,
    add_metadata,
    metadata_of,
    parse_line,
    print_reservations,
    read_options_of,
    read_pages,
)
from distinv.cli.options import Commands, count, duration, with_client
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Reservation


def add_to(commands: Commands) -> None:
    reserve = add_command(
        commands, "reserve", _reserve, "reserve units for a limited time (all lines or none)"
    )
    reserve.add_argument(
        "line", nargs="+", metavar="SKU=QUANTITY", help="an item and the quantity to reserve"
    )
    reserve.add_argument("--location", default="main", help="location of the stock")
    _add_ttl(reserve)
    add_metadata(reserve)
    for name, text in (
        ("extend", "extend the deadline of a reservation"),
        ("commit", "commit a reservation, so that it no longer expires"),
        ("release", "cancel a reservation and free its units"),
        ("fulfill", "ship the units of a reservation"),
    ):
        parser = add_command(commands, name, _decide, text)
        parser.add_argument("reservation", metavar="ID", type=count, help="reservation id")
        if name == "extend":
            _add_ttl(parser)
        parser.set_defaults(decision=name)
        add_metadata(parser)
    found = add_command(
        commands, "reservations", _reservations, "list reservations, including closed ones"
    )
    found.add_argument(
        "reservation", metavar="ID", nargs="?", type=count, help="show only this reservation"
    )
    found.add_argument(
        "--state", help="filter by state: held, committed, fulfilled, released or expired"
    )
    found.add_argument("--sku", help="filter by SKU")
    found.add_argument("--reference", help="filter by order or other document")
    found.add_argument("--newest-first", action="store_true", help="list the newest first")
    add_limit(found)
    add_local(found)


def _add_ttl(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--ttl",
        metavar="TIME",
        type=duration,
        default="15m",
        help="time until the reservation expires, such as 90 (seconds), 15m, 2h or 7d",
    )


def _reserve(options: argparse.Namespace) -> int:
    lines = [parse_line(text) for text in options.line]
    reservation = with_client(
        options,
        lambda client: client.reserve(
            lines, ttl=options.ttl, location=options.location, **metadata_of(options)
        ),
    )
    return _show(options, reservation)


def _decide(options: argparse.Namespace) -> int:
    metadata = metadata_of(options)

    async def work(client: InventoryClient) -> Reservation:
        if options.decision == "extend":
            return await client.extend(options.reservation, ttl=options.ttl, **metadata)
        decide = {"commit": client.commit, "release": client.release, "fulfill": client.fulfill}
        return await decide[options.decision](options.reservation, **metadata)

    return _show(options, with_client(options, work))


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
