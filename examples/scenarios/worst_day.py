"""A shop's worst day: two tills and a web shop lose the leader, a till, and all servers' disks.

    python examples/scenarios/worst_day.py
    python examples/scenarios/worst_day.py --retail online_retail.csv.gz
    python examples/scenarios/worst_day.py --ending copy

The morning's backup is restored, and the programs are restarted. Nobody enters a sale again, and
the books must still equal the shelf. `worst_day_programs.py` has the till and the web shop.
With `--ending copy`, a branch's copy takes over instead, and also saves the work of a warehouse.

`--retail` takes the sales and returns from the "Online Retail" data set (Chen, D. (2015), UCI
Machine Learning Repository, CC BY 4.0). Its stock adjustments are left out, because neither a till
nor a web shop makes them.

Exit status: 0 on success, 1 if the books differ or a till refuses a sale, 2 for a usage error.
"""

import argparse
import logging
import os
import shutil
import sys
from collections import Counter
from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import retail_data
from retail_data import Movement
from stage import Log, Report, UsageError, describe, run_example
from trading import open_shop
from worst_day_copy import DayWithCopy, branch_server
from worst_day_shop import Shop, run_distinv, split, wait_for_receipts

from distinv import InventoryClient
from distinv.runtime.download import download_backup
from distinv.testing.processes import ServerProcesses

CATCH_UP_S = 600
"""Time for a till to book its receipts."""


async def worst_day(options: argparse.Namespace, log: Log) -> Report:
    invoices, names = read_invoices(options.retail)
    opening = retail_data.opening_stock(invoices)
    async with ServerProcesses(3, cluster="worst-day") as servers, AsyncExitStack() as stack:
        async with servers.client("office") as office:
            await open_shop(office, names, opening)
        log(f"08:00 Three servers, two tills and a web shop open with {len(names):,} items.")
        branch = None
        if options.ending == "copy":
            branch = await stack.enter_async_context(branch_server(servers))
        shop = Shop(servers, opening, branch)
        stack.push_async_callback(shop.kill)
        await shop.start()
        if branch is None:
            await live_through_the_day(shop, servers, invoices, log)
            return await close_the_books(shop, servers, [], log)
        day = DayWithCopy(shop, servers, branch, log)
        figures = await day.live_through(invoices)
        return await close_the_books(shop, servers, day.problems, log) | figures


async def live_through_the_day(
    shop: Shop, servers: ServerProcesses, invoices: list[Movement], log: Log
) -> None:
    early, morning, noon, lunch, afternoon, evening = split(invoices, 6)
    await shop.trade(early)

    backup = servers.directory / "morning.backup"
    async with servers.client("office") as office:
        await download_backup(office, backup)
    log("09:00 The office takes a backup.")
    await shop.trade(morning)

    leader = await servers.leader()
    await leader.kill()
    log(f"11:00 The leader, {leader.name}, is killed with SIGKILL.")
    await shop.trade(noon)

    till = shop.tills[0]
    await shop.trade_at(till, lunch)
    await till.kill()
    log(f"13:00 {till.name} is killed just after a rush of customers, and starts again.")
    await till.start()

    for server in servers.servers:
        await server.kill()
        shutil.rmtree(server.data_dir)
    log("14:00 All three servers lose their disks. The tills keep selling; the web shop cannot.")
    await shop.trade(afternoon)

    await shop.kill()
    await restore(servers, backup)
    async with servers.client("office") as office:
        wrong = await differences(office, shop.shelf)
    log(f"16:00 The morning's backup is restored. The books are wrong for {len(wrong):,} items.")

    await shop.start()
    log("16:05 The programs are restarted. Nobody enters a sale again.")
    for till in shop.tills:
        await wait_for_receipts(till, CATCH_UP_S)  # The web shop stays closed meanwhile.
    await shop.reconcile()
    await shop.trade(evening)
    await shop.ship_parcel()


async def restore(servers: ServerProcesses, backup: Path) -> None:
    """Restore one server. The others start empty, and copy its data."""
    first, *others = servers.servers
    await run_distinv("restore", str(backup), "--data", str(first.data_dir))
    await first.start()
    for server in others:
        server.launch()
    await servers.wait_ready()


async def close_the_books(
    shop: Shop, servers: ServerProcesses, problems: list[str], log: Log
) -> Report:
    for till in shop.tills:
        problems += await wait_for_receipts(till, CATCH_UP_S)
    await shop.reconcile()
    log(
        "18:00 The tills took {till_sales:,} sales and {returns:,} returns, and refused none.\n"
        "      The web shop shipped {web_orders:,} orders, and turned {turned_away:,} away.".format(
            **shop.counts
        )
    )
    async with servers.client("office") as office:
        wrong = await differences(office, shop.shelf)
        digest = await office.digest()
        statuses = await office.status()
    if wrong:
        log(f"      The books differ from the shelf for {len(wrong):,} items.")
    else:
        log(f"      The books equal the shelf for every item: {shop.shelf.total():,} units.")
    return describe(statuses, digest.value, problems + wrong) | shop.counts


async def differences(office: InventoryClient, shelf: Counter[str]) -> list[str]:
    """Describe each item whose books differ from the shelf, or that is still promised."""
    on_hand: Counter[str] = Counter()
    promised: Counter[str] = Counter()
    async for level in office.iter_levels():
        on_hand[level.sku] += level.on_hand - level.shortfall
        promised[level.sku] += level.reserved + level.waiting
    return [
        f"{sku}: {shelf[sku]} on the shelf, {on_hand[sku]} in the books, {promised[sku]} promised"
        for sku in sorted({*shelf, *on_hand})
        if on_hand[sku] != shelf[sku] or promised[sku]
    ]


def read_invoices(path: Path | None) -> tuple[list[Movement], Mapping[str, str]]:
    """Return the sales and returns of a file or of a generated sample, and each SKU's name."""
    if path is None:
        with TemporaryDirectory() as directory:
            sample = Path(directory, "sample.csv")
            retail_data.generate(sample)
            return read_invoices(sample)
    try:
        lines = list(retail_data.read_lines(path))
    except (OSError, EOFError, KeyError, ValueError) as error:
        raise UsageError(f"cannot read {path} as the Online Retail data set: {error!r}") from error
    invoices = [invoice for invoice in retail_data.movements(lines) if invoice.kind != "adjust"]
    if not invoices:
        raise UsageError(f"{path} has no sale or return")
    return invoices, retail_data.names(lines)


def main() -> int:
    parser = argparse.ArgumentParser(description="Take a shop through its worst day.")
    parser.add_argument("--retail", metavar="FILE", type=Path, help="an Online Retail CSV file")
    parser.add_argument(
        "--ending",
        choices=("backup", "copy"),
        default="backup",
        help="restore a backup (the default), or recover the copy in a branch",
    )
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    parser.set_defaults(backend="asyncio")
    for name in "DISTINV_CLUSTER", "DISTINV_KEY", "DISTINV_SERVERS":
        os.environ.pop(name, None)  # The programs must not inherit the settings of a real shop.
    return run_example(parser.parse_args(), worst_day)


if __name__ == "__main__":
    logging.basicConfig(level=logging.ERROR)  # Warnings about the faults would interrupt the story.
    sys.exit(main())
