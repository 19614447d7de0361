"""`distinv top`: a live view of the servers, low stock and recent movements."""

from __future__ import annotations

import argparse
import sys
from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client
from distinv.cli.help import describe_default
from distinv.cli.options import Commands, add_client, positive, require_extra
from distinv.cli.output import print_json, printing, sanitize
from distinv.cli.problems import DONE
from distinv.errors import Unavailable

if TYPE_CHECKING:
    from rich.console import RenderableType

    from distinv.api.stock_copy import StockCopy
    from distinv.client.client import InventoryClient
    from distinv.client.live import LiveStock
    from distinv.model import Item

_ROWS_ONCE = 20
_FIXED_LINES = 9
"""Number of screen lines taken by the headline, the last leader change and three table headings."""
_COLORS = {
    "leader": "green",
    "relay": "green",
    "waiting": "yellow",
    "unreachable": "red",
    "sold-out": "red",
    "low": "yellow",
}


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "top",
        help="show a live view of the servers and the stock",
        description="Show the servers, sold-out and low items, and the latest movements until "
        "Ctrl-C. With --json, or if the output is not a terminal, print once and "
        "exit.",
    )
    parser.add_argument(
        "search",
        metavar="WORDS",
        nargs="?",
        default="",
        help="only items whose SKU or name contains these words",
    )
    parser.add_argument(
        "--interval", metavar="SECONDS", type=positive, default=0.5, help="time between updates"
    )
    add_client(parser)
    describe_default(parser, "--timeout", "10 seconds, or 60 seconds for a one-time report")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    if not options.json:
        require_extra("cli", "rich")
    is_live = sys.stdout.isatty() and not options.json
    with_client(
        options, partial(_show_live if is_live else _show_once, options), is_one_shot=not is_live
    )
    return DONE


async def _show_once(options: argparse.Namespace, client: InventoryClient) -> None:
    from distinv.client.live import LiveStock

    await client.list_locations()  # If no server responds, this call's error explains why.
    async with LiveStock(client) as stock:
        await stock.wait(timeout=options.timeout or 60)
        copy = stock.copy
        if options.json:
            skus = [item.sku for item in _items(copy, options.search, _ROWS_ONCE)]
            available = {sku: copy.available(sku) for sku in skus}
            print_json(
                {
                    "seq": copy.seq,
                    "servers": stock.servers,
                    "available": available,
                    "recent": [*copy.recent()],
                }
            )
        else:
            from rich.console import Console

            with printing():
                Console().print(_view(stock, options, _ROWS_ONCE, None))


async def _show_live(options: argparse.Namespace, client: InventoryClient) -> None:
    import anyio
    from rich.live import Live
    from rich.text import Text

    from distinv.client.live import LiveStock

    seqs: deque[tuple[float, int]] = deque(maxlen=5)
    async with LiveStock(client) as stock:
        with printing(), Live(screen=True, auto_refresh=False) as screen:
            while True:
                try:
                    seqs.append((anyio.current_time(), stock.seq))
                except Unavailable:
                    screen.update(Text(sanitize(f"waiting for cluster {options.cluster} ...")))
                else:
                    (start, first), (end, last) = seqs[0], seqs[-1]
                    rate = (last - first) / (end - start) if end > start else None
                    rows = (screen.console.height - _FIXED_LINES - len(stock.servers)) // 2
                    screen.update(_view(stock, options, max(1, rows), rate))
                screen.refresh()
                await anyio.sleep(options.interval)


def _items(copy: StockCopy, search: str, count: int) -> list[Item]:
    """Return up to `count` matching items: sold-out ones first, then low ones, then the rest."""
    found = {
        item.sku: item
        for selection in ("sold-out", "low", "all")
        for item in copy.find(search, selection, 0, count)[1]
    }
    return list(found.values())[:count]


def _view(
    stock: LiveStock, options: argparse.Namespace, rows: int, rate: float | None
) -> RenderableType:
    from rich.console import Group
    from rich.text import Text

    copy, search = stock.copy, options.search
    total, low, out = (copy.find(search, each, 0, 0)[0] for each in ("all", "low", "sold-out"))
    head = f"{options.cluster}: {total:,} items, {low:,} low, {out:,} sold out; seq {copy.seq:,}"
    lines = [Text(sanitize(head + ("" if rate is None else f", {rate:,.0f} commands/s")), "bold")]
    if not stock.is_current:
        lines.append(Text("the cluster is unavailable; showing the last known stock", "bold red"))
    elif stock.leader_changes:
        at, name = stock.leader_changes[0]
        lines.append(Text(sanitize(f"{at.astimezone():%X} {name} became the leader"), "yellow"))

    def amount(sku: str, quantity: int, sign: str = "") -> str:
        item = copy.items.get(sku)
        if item is None or (item.unit, item.scale) == ("each", 0):
            return f"{quantity:{sign},}"
        return f"{item.from_units(quantity):{sign},} {item.unit}"

    servers = [
        (each.name, each.role or "unknown", "yes" if each.votes else "no", each.lag)
        for each in stock.servers
    ]
    items = [
        (item.sku, copy.shortage(item.sku), item.name, amount(item.sku, copy.available(item.sku)))
        for item in _items(copy, search, rows)
    ]
    movements = (
        (
            f"{change.at.astimezone():%X}",
            change.kind,
            f"{line.sku} at {line.location}",
            amount(line.sku, line.delta, "+"),
        )
        for change in copy.recent()
        for line in change.lines
    )
    return Group(
        *lines,
        _table(("server", "role", "vote", "lag"), servers),
        _table(("sku", "state", "name", "available"), items),
        _table(("time", "movement", "item", "change"), list(islice(movements, rows))),
    )


def _table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> RenderableType:
    """Build a four-column table. Each row is colored according to its second cell."""
    from rich.padding import Padding
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, expand=True, header_style="reverse")
    for at, (column, ratio) in enumerate(zip(columns, (4, 3, 8, 3))):
        table.add_column(column, ratio=ratio, no_wrap=True, justify="right" if at == 3 else "left")
    for row in rows:
        cells = [Text("" if cell is None else sanitize(cell)) for cell in row]
        table.add_row(*cells, style=_COLORS.get(str(row[1])))
    return Padding(table, (1, 0, 0, 0))
