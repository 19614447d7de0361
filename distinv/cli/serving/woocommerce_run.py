"""The work of `distinv woocommerce`: previews, the owner's decisions, and rounds."""

import argparse
import sys
from collections.abc import Iterator

import anyio

from distinv._util.times import format_time
from distinv.api.json_values import to_json
from distinv.cli.files.import_run import is_attended
from distinv.cli.options import count
from distinv.cli.output import say, show_lines
from distinv.cli.problems import DONE
from distinv.cli.times import exact_time
from distinv.client.client import InventoryClient
from distinv.client.live import LiveStock
from distinv.errors import ConfigError, Unavailable
from distinv.woocommerce.api import ShopError
from distinv.woocommerce.link import Link, Preview
from distinv.woocommerce.state import Status

_START = "distinv's stock already lacks the orders that were completed before this time"


async def run_link(options: argparse.Namespace, client: InventoryClient) -> int:
    async with options.shop as shop, LiveStock(client) as stock:
        try:
            await _act(options, Link(shop, client, stock, interval=options.interval))
        except ShopError as error:
            raise Unavailable(str(error)) from None
        except argparse.ArgumentTypeError as error:
            raise ConfigError(str(error)) from None
    return DONE


async def _act(options: argparse.Namespace, link: Link) -> None:
    if options.end or options.answer or options.accept:
        _decide(options, link)
        show_lines(options, {"saved": True}, "saved; a running link follows within seconds")
    elif options.preview:
        await _show_preview(options, link)
    elif options.confirm:
        await link.confirm((await _show_preview(options, link)).confirmation)
    elif options.status:
        show_lines(options, to_json(link.status), *_status_lines(link.status))
    else:
        if not _is_confirmed(options, link):
            await _ask_to_confirm(options, link)
        if not options.once:
            await link.run()
        status = await link.once()
        show_lines(options, to_json(status), *_status_lines(status))


def _decide(options: argparse.Namespace, link: Link) -> None:
    if not link.files.path.exists():
        raise ConfigError(f"no link to {link.shop.url} is confirmed in {link.files.path.parent}")
    if options.end:
        link.files.end()
    elif options.answer:
        link.answer(options.answer[0], count(options.answer[1]) - 1)
    elif options.accept == len(sell_out := link.status.sell_out):
        link.accept([product.id for product in sell_out])
    else:
        raise ConfigError(f"{len(sell_out)} products would sell out now; see --status")


def _is_confirmed(options: argparse.Namespace, link: Link) -> bool:
    saved = link.confirmation
    if saved is None or link.status.is_restored:
        return False
    given = options.since, options.source, options.location
    confirmed = saved.start, saved.source, saved.location
    return all(new in (None, old) for new, old in zip(given, confirmed))


async def _ask_to_confirm(options: argparse.Namespace, link: Link) -> None:
    if not is_attended(options):
        raise ConfigError("these settings are not confirmed; check --preview, then use --confirm")
    if options.since is None and link.confirmation is None:
        options.since = exact_time(await _ask(f"Start, as in 2026-01-31T08:00 ({_START}):"))
    preview = await _show_preview(options, link)
    if (await _ask("Start the link? [y/N]")).lower() not in ("y", "yes"):
        raise ConfigError("the link is not confirmed, so nothing was booked or written")
    await link.confirm(preview.confirmation)


async def _ask(question: str) -> str:
    say(question)
    await anyio.wait_readable(sys.stdin.fileno())  # The client must keep running meanwhile.
    return sys.stdin.readline().strip()


async def _show_preview(options: argparse.Namespace, link: Link) -> Preview:
    if options.since is None and link.confirmation is None:
        raise ConfigError(f"the first preview needs --since TIME: {_START}")
    preview = await link.preview(options.source, options.location, options.since)
    show_lines(options, to_json(preview), *_preview_lines(preview))
    return preview


def _preview_lines(preview: Preview) -> Iterator[str]:
    settings = preview.confirmation
    for change in preview.changes:
        yield f"{change.listing.sku or change.listing.name}: {change.before} -> {change.after}"
    yield from _open_points(preview)
    yield f"start: {format_time(settings.start)}; source: {settings.source}"
    yield f"location: {settings.location or 'all sellable locations, with the orders at main'}"
    yield f"figures to change: {len(preview.changes)}; orders that they may lack: {preview.orders}"


def _status_lines(status: Status) -> Iterator[str]:
    yield from _open_points(status)
    for reference in status.stranded:
        yield f"order {reference} waits only in distinv; ship or cancel it there"
    for product in status.sell_out:
        yield f"sells out with --accept {len(status.sell_out)}: {product.sku or product.name}"
    last = format_time(status.last_good_round) if status.last_good_round else "none"
    problem = "none"
    if status.awaits_confirmation:
        problem = "not confirmed; the link of a server has its own status, on its page"
    yield f"last good round: {last}; problem: {status.problem or problem}"


def _open_points(result: Preview | Status) -> Iterator[str]:
    for reason, products in result.left_out.items():
        for product in products:
            yield f"left out, {reason.replace('_', ' ')}: {product.sku or product.name}"
    for question in result.questions:
        yield f"order {question.order}: {question.text}"
        for number, answer in enumerate(question.answers, 1):
            yield f"  to {answer.label}: --answer {question.id} {number}"
