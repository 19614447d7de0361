"""The commands about reservations: set units aside, and say what becomes of them."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.inventory import (
    about_of,
    add_about,
    add_command,
    add_limit,
    add_local,
    parse_line,
    print_reservations,
    read_pages,
    reading_of,
)
from distinv.cli.options import Commands, count, duration, with_client
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.model import Reservation


def add_to(commands: Commands) -> None:
    reserve = add_command(
        commands, "reserve", _reserve, "set units aside for a while: all lines, or none"
    )
    reserve.add_argument("line", nargs="+", metavar="SKU=QUANTITY")
    reserve.add_argument("--location", default="main")
    _add_ttl(reserve)
    add_about(reserve)
    for name, text in (
        ("extend", "hold a reservation for longer"),
        ("commit", "make a reservation firm: it does not expire any more"),
        ("release", "give the units of a reservation back"),
        ("fulfill", "let the units of a reservation go out"),
    ):
        parser = add_command(commands, name, _decide, text)
        parser.add_argument("reservation", metavar="ID", type=count, help="its number")
        if name == "extend":
            _add_ttl(parser)
        parser.set_defaults(decision=name)
        add_about(parser)
    found = add_command(
        commands, "reservations", _reservations, "list reservations, also those that are over"
    )
    found.add_argument("reservation", metavar="ID", nargs="?", type=count, help="only this one")
    found.add_argument("--state", help="held, committed, fulfilled, released or expired")
    found.add_argument("--sku")
    found.add_argument("--reference", help="the order or other document they were made for")
    found.add_argument("--newest-first", action="store_true")
    add_limit(found)
    add_local(found)


def _add_ttl(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--ttl",
        metavar="TIME",
        type=duration,
        default=900.0,
        help="how long from now on: seconds, or such as 90s, 15m, 2h, 7d (15m)",
    )


def _reserve(options: argparse.Namespace) -> int:
    lines = [parse_line(text) for text in options.line]
    reservation = with_client(
        options,
        lambda client: client.reserve(
            lines, ttl=options.ttl, location=options.location, **about_of(options)
        ),
    )
    return _show(options, reservation)


def _decide(options: argparse.Namespace) -> int:
    about = about_of(options)

    async def work(client: InventoryClient) -> Reservation:
        if options.decision == "extend":
            return await client.extend(options.reservation, ttl=options.ttl, **about)
        decide = {"commit": client.commit, "release": client.release, "fulfill": client.fulfill}
        return await decide[options.decision](options.reservation, **about)

    return _show(options, with_client(options, work))


def _reservations(options: argparse.Namespace) -> int:
    if options.reservation is not None:
        reservation = with_client(
            options,
            lambda client: client.get_reservation(options.reservation, **reading_of(options)),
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
            **reading_of(options),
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
            say("the key had been used: this is the reservation of then as it is now")
        print_reservations([reservation])
    return DONE
