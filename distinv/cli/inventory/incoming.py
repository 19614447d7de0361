"""Commands for purchase orders and goods in transit."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from distinv.cli.inventory import common
from distinv.cli.inventory.amounts import measured_item, print_quantities
from distinv.cli.inventory.common import add_command
from distinv.cli.inventory.handlers import read_pages, sends
from distinv.cli.inventory.tables import show_limited
from distinv.cli.options import Commands, whole
from distinv.cli.output import print_json
from distinv.cli.problems import DONE
from distinv.cli.times import day

if TYPE_CHECKING:
    from distinv.model import Incoming

_RECORD_COLUMNS = ("reference", "state", "location", "source", "supplier", "due")
_LINE_COLUMNS = ("sku", "expected", "received", "outstanding")


def add_to(commands: Commands) -> None:
    text = "record a purchase order, whose number is --reference"
    expect = add_command(commands, "expect", sends("expect"), text)
    common.add_lines(expect, "an item and the quantity ordered, including what has arrived")
    expect.add_argument("--location", help="location that expects the goods (default: main)")
    expect.add_argument("--supplier", help="supplier (default: none, or unchanged)")
    expect.add_argument(
        "--update",
        action="store_true",
        help="state an existing order again, and reopen it; omitted options keep their values",
    )
    text = "like --update, but require the order to have this version"
    expect.add_argument("--if-version", type=whole, help=text)
    text = "send goods that arrive later, as the shipment --reference"
    dispatch = add_command(commands, "dispatch", sends("dispatch"), text)
    common.add_lines(dispatch, "an item and its quantity")
    common.add_route(dispatch)
    common.add_happened(dispatch)
    common.add_timing(dispatch)
    for parser in (expect, dispatch):
        text = "day of the expected arrival (default: none, or unchanged)"
        parser.add_argument("--due", metavar="DATE", type=day, help=text)
        common.add_metadata(parser)
    _add_records(commands)


def _add_records(commands: Commands) -> None:
    steps = common.add_steps(commands, "incoming", "list, show or close orders and shipments")
    listing = add_command(steps, "list", _list, "list purchase orders and shipments")
    states = ("open", "received", "closed", "all")
    listing.add_argument("--state", choices=states, default="open", help="filter by state")
    listing.add_argument("--sku", help="filter by SKU")
    listing.add_argument("--location", help="filter by the location that expects the goods")
    common.add_limit(listing)
    common.add_local(listing)
    show = add_command(steps, "show", sends("get_incoming", _show), "show one order or shipment")
    show.add_argument("reference", metavar="REFERENCE", help="purchase order or shipment")
    common.add_local(show)
    close = add_command(steps, "close", sends("close_incoming"), "stop expecting the missing goods")
    close.add_argument("incoming", metavar="REFERENCE", help="purchase order or shipment")
    close.add_argument(
        "--goods",
        choices=("lost", "returned"),
        help="write the goods in transit off, or put them back at their source (default: neither, "
        "which closes only a purchase order)",
    )
    common.add_timing(close)
    common.add_metadata(close)


def _list(options: argparse.Namespace) -> int:
    state = None if options.state == "all" else options.state
    page = read_pages(options, "list_incoming", state=state)
    return show_limited(options, page, "incoming", partial(_print_lines, options))


def _show(options: argparse.Namespace, record: Incoming) -> int:
    if options.json:
        print_json(record)
    else:
        _print_lines(options, [record])
    return DONE


def _print_lines(options: argparse.Namespace, records: Sequence[Incoming]) -> None:
    rows = []
    items = []
    for record in records:
        head = [getattr(record, name) for name in _RECORD_COLUMNS]
        for line in record.lines:
            rows.append(head + [getattr(line, name) for name in _LINE_COLUMNS])
            items.append(measured_item(options, line.sku, record))
    print_quantities(_RECORD_COLUMNS + _LINE_COLUMNS, rows, items)
