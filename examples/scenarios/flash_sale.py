"""A flash sale: many tills compete for the last units of one item.

    python examples/scenarios/flash_sale.py --terminals 200 --units 100 --loss 0.2 --json

The example starts its own servers, and every terminal tries to buy one unit. It checks that exactly
the available units are sold, that all other terminals get `InsufficientStock`, and that no terminal
hangs. With `--loss`, every server and client drops that fraction of its datagrams.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
import time

from books import OPENING, Books
from retail_data import Movement
from stage import Log, Report, describe, make_parser, positive, run_example, run_servers, show
from trading import HANG_S, rush

from distinv import InventoryClient

HOT = "LAST-ONE"


async def sell_out(options: argparse.Namespace, log: Log) -> Report:
    books = Books({HOT: options.units})

    async def buy_one(inventory: InventoryClient, number: int) -> None:
        reference = f"order-{number}"
        order = Movement("purchase", reference, {HOT: 1}, {"reference": reference})
        await books.order(inventory, number, order, max_wait_s=HANG_S / 2)

    async with run_servers(options, "flash-sale", books.problems) as servers:
        log(f"{options.servers} servers are ready; {options.units} units on hand")
        async with servers.client("stockroom") as inventory:
            await inventory.put_item(HOT, name="Deal of the day")
            await inventory.receive({HOT: options.units}, reference=OPENING)
        log(f"{options.terminals} terminals each try to buy one unit")
        began = time.perf_counter()
        hanging = await rush(servers, options.terminals, buy_one, options.timeout)
        seconds = time.perf_counter() - began
        log("the sale is over; checking the results")
        statuses, digest = await books.close(servers)
        async with servers.client("stocktaker") as inventory:
            left = (await inventory.level(HOT)).on_hand
    sold = books.accepted()["purchase"]
    if hanging:
        books.problems.append(f"{hanging} terminals did not finish")
    if (sold, left) != (min(options.units, options.terminals), options.units - sold):
        books.problems.append(f"of {options.units} units, {sold} were sold and {left} are left")
    report = describe(statuses, digest, books.problems) | {
        "terminals": options.terminals,
        "units": options.units,
        "sold": sold,
        "refused": books.rejected,
        "left": left,
        "hanging": hanging,
        "unknown": books.unknown_resolved,
        "write_gap_ms_max": round(books.stopwatch.gap_s * 1_000, 1),
        "seconds": round(seconds, 3),
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


def main() -> int:
    parser = make_parser("Let many tills compete for the last units of one item.", terminals=200)
    parser.add_argument(
        "--units", metavar="N", type=positive, default=100, help="units on hand (default: 100)"
    )
    return run_example(parser.parse_args(), sell_out)


if __name__ == "__main__":
    sys.exit(main())
