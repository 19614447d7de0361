"""A script for any release from 0.3 on, which makes the calls that it reads from standard input.

The arguments are the name of the cluster and the address of a server. Each line of input is a JSON
list of a function's name and its arguments. Each line of output is a result, or an error.
"""

import csv
import json
import sys
from datetime import datetime
from itertools import count
from pathlib import Path
from unittest.mock import patch

import anyio

import distinv
from distinv.inventory.protocol import tolerant


async def changes(client, after, last_seq):
    found = []
    async for change in client.watch(after=after):
        if isinstance(change, distinv.Change):
            lines = [[line.sku, line.delta, line.on_hand] for line in change.lines]
            found.append([change.token, change.kind, change.reason, change.reference, lines])
            if change.seq == last_seq:
                break
    return found


async def decodes_slowly(client, last_seq):
    """Return whether any of the usual reads takes the path for unknown fields."""
    tolerant._type_of.cache_clear()
    await client.level("A")
    await client.list_levels(limit=1_000)
    await client.list_levels(at=last_seq - 1)
    await changes(client, 0, last_seq)
    return tolerant._type_of.cache_info().misses > 0


async def report(client, dated_by, since=None, until=None):
    options = {} if dated_by == "booking" else {"dated_by": dated_by}
    if since is not None:
        options["since"] = datetime.fromisoformat(since)
    if until is not None:
        options["until"] = datetime.fromisoformat(until)
    await client.export("report.csv", what="report", **options)
    return read_report(Path("report.csv"))


async def paused_report(client, until, number):
    """Report by event date, but wait for a line of input before the query with this number."""
    from distinv.api.backend import backend_of

    backend = type(backend_of(client))
    query = backend.query
    numbers = count(1)

    async def pausing_query(*arguments):
        if next(numbers) == number:
            print(json.dumps("paused"), flush=True)
            await anyio.to_thread.run_sync(sys.stdin.readline)
        return await query(*arguments)

    with patch.object(backend, "query", pausing_query):
        return await report(client, "event", None, until)


async def export_levels(client, at):
    await client.export("levels.csv", what="levels", at=at)


async def begin_report(client, until):
    """Send the queries that a report sends before it reads the history."""
    from distinv.api.backend import backend_of
    from distinv.files.export.report import StockReport

    await StockReport(None, until, by_location=False)._fix_period(backend_of(client), until)


def read_report(path):
    """Return the figures other than 0, by SKU and heading."""
    figures = {}
    for row in csv.DictReader(path.read_text().splitlines()):
        del row["name"], row["unit"]
        sku = row.pop("sku")
        figures[sku] = {heading: int(cell) for heading, cell in row.items() if cell != "0"}
    return figures


async def import_row(client, kind, sku, quantity):
    path = anyio.Path("file.csv")
    await path.write_text(f"sku,quantity\n{sku},{quantity}\n")
    return (await client.import_file(str(path), kind=kind)).import_id


async def undo(client, import_id):
    undone = await client.undo_import(import_id)
    return [[line.quantity for line in undone.changes], len(undone.remaining)]


async def sell_at_till(client, number, lines):
    async with distinv.Till(client, "till", journal="till.db") as till:
        await till.sell(number, lines)
        await till.sync()


async def checkout(client, method, *arguments):
    await getattr(distinv.Checkout(client, "web"), method)(*arguments)


async def archive(client, before):
    try:
        from distinv.runtime.maintenance.ledger_archive import archive_cluster
    except ImportError:
        from distinv.runtime.ledger_archive import archive_cluster
    await archive_cluster(client, before, Path("archive"))


async def main(cluster: str, address: str) -> None:
    async with distinv.InventoryClient(cluster, servers=[address], timeout=60) as client:
        while line := await anyio.to_thread.run_sync(sys.stdin.readline):
            name, *arguments = json.loads(line)
            try:
                result = await globals()[name](client, *arguments)
            except distinv.DistinvError as error:
                result = f"{type(error).__name__}: {error}"
            print(json.dumps(result), flush=True)


if __name__ == "__main__":
    anyio.run(main, *sys.argv[1:])
