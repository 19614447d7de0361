"""`--partitions`: a command about an inventory that is split over several clusters."""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from distinv.cli.options import in_words, make_client, run_on, secret_of
from distinv.cli.output import show_line
from distinv.errors import InvalidRequest, OutcomeUnknown

if TYPE_CHECKING:
    from distinv.partitions.client import PartitionedClient

T = TypeVar("T")


def add_partitions(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions",
        metavar="N",
        type=in_words("a whole number from 1 to 64", int, lambda number: 1 <= number <= 64),
        help="the inventory is split over the clusters NAME-1 to NAME-N",
    )


def with_partitions(
    options: argparse.Namespace, work: Callable[[PartitionedClient], Awaitable[T]]
) -> T:
    """As `with_client`."""
    from distinv.partitions.client import PartitionedClient

    key = secret_of(options)
    names = [f"{options.cluster}-{number}" for number in range(1, options.partitions + 1)]
    if hasattr(options, "reason"):  # it may change something: see `add_about`
        options.left = OutcomeUnknown(
            "The command may have been applied, or a part of it. Send it again if it has an "
            "idempotency key; else run `distinv resolve --all` and look at the ledger.",
            idempotency_key=options.idempotency_key,
        )

    async def main() -> T:
        async with PartitionedClient([make_client(options, key, name) for name in names]) as client:
            return await work(client)

    return run_on(options.backend, main)


def finish_orders(options: argparse.Namespace) -> int:
    """`distinv resolve --all`."""
    if options.partitions is None:
        raise InvalidRequest("--all finishes orders over several partitions: give --partitions")
    report = with_partitions(options, lambda client: client.finish_orders())
    return show_line(
        options,
        {"sold": report.sold, "released": report.released},
        f"unfinished orders: {report.sold} sold, {report.released} released",
    )
