"""A flash sale in which every basket contains the same scarce item and fourteen others.

    python examples/scenarios/flash_sale_baskets.py --json

Some terminals sell their basket immediately. The others reserve it while the customer pays, then
fulfill the reservation, or release it if the payment fails. No customer may get a partial basket,
and no unit may be promised twice.

The example checks every response, including rejections, against a replay in seq order. The replay
determines which baskets were available and which items the others lacked.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial
from random import Random

import anyio
from books import Books
from retail_data import Movement, MovementKind
from stage import Log, Report, describe, make_parser, positive, run_example, run_servers, show
from trading import HANG_S, open_shop, rush

from distinv import InventoryClient
from distinv.errors import InsufficientStock

HOT = "DEAL-OF-THE-DAY"
SHELF = tuple(f"ITEM-{number}" for number in range(1, 101))
LINES = 15
PAYING_S = 0.5
"""Maximum time that a customer takes to pay."""


async def shop(books: Books, inventory: InventoryClient, number: int) -> None:
    """Serve one customer. A quarter pay immediately, half pay later, and a quarter fail to pay."""
    random = Random(number)
    basket = {HOT: 1} | {sku: random.randint(1, 3) for sku in random.sample(SHELF, LINES - 1)}
    order = partial(books.order, inventory, number, max_wait_s=HANG_S / 3)
    if number % 4 == 0:
        await order(document("purchase", f"order-{number}", basket))
        return
    cart = await order(document("reserve", f"cart-{number}", basket))
    if cart is None or not cart.accepted:
        return
    await anyio.sleep(random.uniform(0, PAYING_S))
    if number % 4 == 1:
        end = document("release", f"given-back-{number}", basket)
    else:
        end = document("fulfill", f"order-{number}", basket)
    await order(end, reservation=cart.reservation)


def document(kind: MovementKind, reference: str, basket: dict[str, int]) -> Movement:
    return Movement(kind, reference, basket, {"reference": reference})


async def sell_baskets(options: argparse.Namespace, log: Log) -> Report:
    opening = {HOT: options.units} | dict.fromkeys(SHELF, max(10, options.units * 2 // 5))
    books = Books(opening)
    async with run_servers(options, "baskets", books.problems) as servers:
        log(f"{options.servers} servers are ready")
        async with servers.client("stockroom") as inventory:
            await open_shop(inventory, dict.fromkeys(opening, ""), opening)
        log(
            f"{options.terminals} customers each want {LINES} items; {options.units} units of "
            f"{HOT} on hand"
        )
        began = time.perf_counter()
        hanging = await rush(servers, options.terminals, partial(shop, books), options.timeout)
        seconds = time.perf_counter() - began
        log("the sale is over; checking the results")
        statuses, digest = await books.close(servers)
        async with servers.client("stocktaker") as inventory:
            levels = [level async for level in inventory.iter_levels()]
    if hanging:
        books.problems.append(f"{hanging} terminals did not finish")
    books.problems += [f"{each.sku} is still reserved" for each in levels if each.reserved]
    accepted = books.accepted()
    report = describe(statuses, digest, books.problems) | {
        "baskets": options.terminals,
        "units": options.units,
        "sold_at_once": accepted["purchase"],
        "set_aside": accepted["reserve"],
        "sold_when_paid": accepted["fulfill"],
        "given_back": accepted["release"],
        "refused": books.rejected,
        "missing": missing(books),
        "left": next(level.on_hand for level in levels if level.sku == HOT),
        "hanging": hanging,
        "unknown": books.unknown_resolved,
        "seconds": round(seconds, 3),
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


def missing(books: Books) -> dict[str, int]:
    """Count the rejected baskets by which items were out of stock."""
    why: Counter[str] = Counter()
    for result in books.results:
        if isinstance(rejection := result.settled.outcome, InsufficientStock):
            short = {shortage.sku for shortage in rejection.shortages}
            others = "others" if short - {HOT} else ""
            why[" and ".join(filter(None, (HOT if HOT in short else "", others)))] += 1
    return dict(sorted(why.items()))


def main(arguments: Sequence[str] | None = None) -> int:
    parser = make_parser("Let many tills sell baskets that share one scarce item.", terminals=200)
    parser.add_argument(
        "--units",
        metavar="N",
        type=positive,
        default=100,
        help="units of the scarce item (default: 100)",
    )
    return run_example(parser.parse_args(arguments), sell_baskets)


if __name__ == "__main__":
    sys.exit(main())
