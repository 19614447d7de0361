"""`distinv top`: the servers, what is short and what has just moved, as a live view."""

from __future__ import annotations

import argparse
import sys
from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from distinv.cli.options import Commands, add_client, positive, require_extra, with_client
from distinv.cli.output import print_json, shown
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
"""The headline, the last change of leader, and the headings of three tables."""
_COLOURS = {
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
        help="watch the servers and the stock live",
        description="Show the servers, the articles that are sold out or low, and the latest "
        "movements, until Ctrl-C. Without a terminal, or with --json, it prints once.",
    )
    parser.add_argument(
        "search", nargs="?", default="", help="only articles with these words in sku or name"
    )
    parser.add_argument(
        "--interval", metavar="SECONDS", type=positive, default=0.5, help="between updates (0.5)"
    )
    add_client(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    if not options.json:
        require_extra("cli", "rich")
    is_live = sys.stdout.isatty() and not options.json
    with_client(options, partial(_show_live if is_live else _show_once, options))
    return DONE


async def _show_once(options: argparse.Namespace, client: InventoryClient) -> None:
    from distinv.client.live import LiveStock

    await client.list_locations()  # its error says why there is no server
    async with LiveStock(client) as stock:
        await stock.wait(timeout=options.timeout or 60)
        copy = stock.copy
        if options.json:
            skus = [item.sku for item in _articles(copy, options.search, _ROWS_ONCE)]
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

            Console().print(_view(stock, options, _ROWS_ONCE, None))


async def _show_live(options: argparse.Namespace, client: InventoryClient) -> None:
    import anyio
    from rich.live import Live
    from rich.text import Text

    from distinv.client.live import LiveStock

    seqs: deque[tuple[float, int]] = deque(maxlen=5)
    async with LiveStock(client) as stock:
        with Live(screen=True, auto_refresh=False) as screen:
            while True:
                try:
                    seqs.append((anyio.current_time(), stock.seq))
                except Unavailable:
                    screen.update(Text(shown(f"waiting for the cluster {options.cluster} ...")))
                else:
                    (start, first), (end, last) = seqs[0], seqs[-1]
                    rate = (last - first) / (end - start) if end > start else None
                    rows = (screen.console.height - _FIXED_LINES - len(stock.servers)) // 2
                    screen.update(_view(stock, options, max(1, rows), rate))
                screen.refresh()
                await anyio.sleep(options.interval)


def _articles(copy: StockCopy, search: str, count: int) -> list[Item]:
    """What is sold out, then what is low, then the others."""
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
    head = f"{options.cluster}: {total:,} articles, {low:,} low, {out:,} sold out; seq {copy.seq:,}"
    lines = [Text(shown(head + ("" if rate is None else f", {rate:,.0f} commands/s")), "bold")]
    if not stock.is_current:
        lines.append(Text("the cluster is not serving: this is the last known stock", "bold red"))
    elif stock.leader_changes:
        at, name = stock.leader_changes[0]
        lines.append(Text(shown(f"{at.astimezone():%X} {name} became the leader"), "yellow"))

    def amount(sku: str, quantity: int, sign: str = "") -> str:
        item = copy.items.get(sku)
        if item is None or (item.unit, item.scale) == ("each", 0):
            return f"{quantity:{sign},}"
        return f"{item.from_units(quantity):{sign},} {item.unit}"

    servers = [
        (each.name, each.role or "unknown", "yes" if each.votes else "no", each.lag)
        for each in stock.servers
    ]
    articles = [
        (item.sku, copy.shortage(item.sku), item.name, amount(item.sku, copy.available(item.sku)))
        for item in _articles(copy, search, rows)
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
        _table(("sku", "state", "name", "available"), articles),
        _table(("time", "movement", "of", "change"), list(islice(movements, rows))),
    )


def _table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> RenderableType:
    """Four columns: the second gives a row its colour, the last is a number."""
    from rich.padding import Padding
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, expand=True, header_style="reverse")
    for at, (column, ratio) in enumerate(zip(columns, (4, 3, 8, 3))):
        table.add_column(column, ratio=ratio, no_wrap=True, justify="right" if at == 3 else "left")
    for row in rows:
        cells = [Text("" if cell is None else shown(cell)) for cell in row]
        table.add_row(*cells, style=_COLOURS.get(str(row[1])))
    return Padding(table, (1, 0, 0, 0))
