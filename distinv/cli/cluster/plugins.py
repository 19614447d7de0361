"""`distinv plugins` and `distinv switch`: list the plugins, and change those of a cluster."""

from __future__ import annotations

import argparse
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from distinv.api.json_values import plain
from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client, add_json
from distinv.cli.output import print_json, print_table, say, show_lines
from distinv.cli.problems import DONE
from distinv.errors import ConfigError, Unavailable

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.wire.messages import StatusReply

_FOLLOW_S = 2.0
"""Time to wait for the other servers to apply the switch."""
_POLL_S = 0.05


def add_listing(commands: Commands) -> None:
    parser = commands.add_parser(
        "plugins",
        help="list the available plugins",
        description="List the elections, transports and other plugins, with the package that "
        "provides each.",
    )
    add_json(parser)
    parser.set_defaults(run=_list)


def _list(options: argparse.Namespace) -> int:
    from distinv.plugins.manager import Plugins

    found = Plugins().listing()
    if options.json:
        rows = [{"kind": each.kind, "name": each.name, **plain(each.origin)} for each in found]
        print_json({"plugins": rows})
    else:
        print_table(
            ("kind", "name", "from"), [(each.kind, each.name, str(each.origin)) for each in found]
        )
    return DONE


def add_switch(commands: Commands) -> None:
    parser = commands.add_parser(
        "switch",
        help="change the election or multicast of a running cluster",
        description="Change the election, the multicast or both on every server, without a "
        "restart. The choice overrides the servers' own options from then on. See "
        "docs/run/operations.md.",
    )
    parser.add_argument(
        "--election", metavar="NAME", help="bully, ring or a plugin (default: unchanged)"
    )
    parser.add_argument(
        "--multicast", metavar="NAME", help="fanout, group or a plugin (default: unchanged)"
    )
    add_client(parser)
    parser.set_defaults(run=_run_switch)


def _run_switch(options: argparse.Namespace) -> int:
    names = {"election": options.election, "multicast": options.multicast}
    chosen = [f"the {kind} {name}" for kind, name in names.items() if name is not None]
    if not chosen:
        raise ConfigError("pass --election, --multicast or both; `distinv plugins` lists the names")
    warnings = with_client(options, lambda client: _switch(options, client))
    done = f"switched to {' and '.join(chosen)}"
    status = show_lines(options, {"done": done, "warnings": warnings}, done)
    if not options.json:
        for warning in warnings:
            say(f"warning: {warning}", to=sys.stderr)
    return status


async def _switch(options: argparse.Namespace, client: InventoryClient) -> list[str]:
    """Switch, wait for the servers to follow, and return a warning for each that deviates."""
    import anyio

    from distinv.client.admin.plugin_differences import deviations

    await client.switch(election=options.election, multicast=options.multicast)
    replies: tuple[StatusReply, ...] = ()
    # The switch has succeeded, whatever happens to this report.
    with suppress(Unavailable), anyio.move_on_after(_FOLLOW_S):
        replies = await client.status(digest=False)
        index = max(reply.applied for reply in replies)
        while any(reply.applied < index for reply in replies):
            await anyio.sleep(_POLL_S)
            replies = await client.status(digest=False)
    return list(deviations(replies))
