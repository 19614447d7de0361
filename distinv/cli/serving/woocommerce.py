"""The options of `distinv woocommerce`, and those that run the same link beside a page."""

import argparse
from functools import partial
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client
from distinv.cli.monitoring import set_up_log
from distinv.cli.options import Commands, add_client, any_path, count, positive, require_extra
from distinv.cli.times import exact_time
from distinv.errors import ConfigError

if TYPE_CHECKING:
    from distinv.woocommerce.api import Shop


def add_to(commands: Commands) -> None:
    parser = commands.add_parser("woocommerce", help="book a web shop's orders, and set its stock")
    add_link(parser, "woocommerce")
    add = parser.add_argument
    add("--since", metavar="TIME", type=exact_time, help="leave out orders completed before TIME")
    add("--source", metavar="NAME", help="source of imported files, or none (default: woocommerce)")
    add("--location", metavar="NAME", help="book here, and send only this stock, instead of all")
    add("--interval", metavar="SECONDS", type=positive, default=5, help="time between two rounds")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--preview", action="store_true", help="list the changes, and make none")
    add("--confirm", action="store_true", help="confirm the preview without a question, and exit")
    add("--once", action="store_true", help="stop after one round")
    add("--status", action="store_true", help="show the last good round and the open questions")
    add("--answer", nargs=2, metavar=("ID", "N"), help="answer a question that --status shows")
    add("--accept", metavar="N", type=count, help="let the N products of --status sell out")
    add("--end", action="store_true", help="end the link, and forget its settings")
    add_client(parser)
    parser.set_defaults(run=run, guess=False, log_level="info", log_format="text")


def add_link(parser: argparse.ArgumentParser, name: str = "--woocommerce") -> None:
    parser.add_argument(name, metavar="URL", help="web shop to link, after a confirmed preview")
    parser.add_argument(
        "--woocommerce-key",
        metavar="FILE",
        type=any_path,
        help="file with the API's key and secret (default: WOOCOMMERCE_KEY and WOOCOMMERCE_SECRET)",
    )


def shop_of(options: argparse.Namespace, *, has_page: bool = True) -> Shop | None:
    """Return the web shop that the options name, without contacting it. Raises ConfigError."""
    if options.woocommerce is None:
        return None
    if not has_page:
        raise ConfigError("--woocommerce needs the page, which `serve` has only with --web")
    require_extra("woocommerce", "httpx")
    from distinv.woocommerce.api import Shop

    return Shop(options.woocommerce, options.woocommerce_key)


def run(options: argparse.Namespace) -> int:
    options.shop = shop_of(options)
    from distinv.cli.serving.woocommerce_run import run_link

    set_up_log(options)
    return with_client(options, partial(run_link, options), is_one_shot=False)
