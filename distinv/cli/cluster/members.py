"""`distinv leave`, `remove`, `promote` and `hand-over`: membership and leadership changes."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client
from distinv.cli.output import show_lines

if TYPE_CHECKING:
    from distinv.client.client import InventoryClient
    from distinv.client.status import ClusterStatus

_MEMBERSHIP_COMMANDS = (
    (
        "promote",
        "make a server a voter",
        "Make a server a voter now. If the number of voters would become even, a second server "
        "is promoted too.",
    ),
    (
        "remove",
        "remove a server from the voters",
        "Remove a server from the voters, for example because it is permanently lost. A "
        "running server, even a learner, then gets no vote until you promote it. A copy "
        "(--never-vote) is no longer watched.",
    ),
    (
        "leave",
        "decommission a running server",
        "Make a server give up its vote and stop. Its data is no longer needed afterwards.",
    ),
)
SUCCESSOR_S = 3.0
"""Time to wait for the new leader: enough for several elections."""
POLL_S = 0.05


def add_to(commands: Commands) -> None:
    for name, text, description in _MEMBERSHIP_COMMANDS:
        parser = commands.add_parser(
            name, help=text, description=f"{description} See docs/run/operations.md."
        )
        parser.add_argument("server", metavar="SERVER", help="server name or hexadecimal id")
        if name != "promote":
            parser.add_argument(
                "--yes", action="store_true", help="proceed even if only one voter would remain"
            )
        add_client(parser)
        parser.set_defaults(run=_run, action=name)
    transfer_leadership = commands.add_parser(
        "hand-over",
        help="transfer leadership to another voter",
        description="Transfer leadership to another voter.",
    )
    transfer_leadership.add_argument(
        "server",
        metavar="SERVER",
        nargs="?",
        help="server name or hexadecimal id (default: the most up-to-date voter)",
    )
    add_client(transfer_leadership)
    transfer_leadership.set_defaults(run=_run, action="hand-over")


def _run(options: argparse.Namespace) -> int:
    done = with_client(options, lambda client: _carry_out(options, client))
    return show_lines(options, {"done": done}, done)


async def _carry_out(options: argparse.Namespace, client: InventoryClient) -> str:
    server = options.server and _name_or_id(options.server)
    if options.action == "hand-over":
        before = leader_id(await client.cluster())
        await client.transfer_leadership(server)
        return await wait_for_successor(client, server, before)
    if options.action == "promote":
        await client.promote_server(server)
        return f"{options.server} is now a voter"
    copies = (await client.cluster()).copies
    copy = next((each for each in copies if server in (each.name, each.node)), None)
    if options.action == "leave":
        await client.decommission_server(server, confirmed=options.yes)
        if copy is not None and not copy.connected:
            return f"{options.server} has left the cluster, but is unreachable: stop it yourself"
        return f"{options.server} has left the cluster and is stopping"
    await client.remove_server(server, confirmed=options.yes)
    if copy is not None:
        return f"{options.server} is no longer a voter or a watched copy"
    return f"{options.server} is no longer a voter"


def _name_or_id(text: str) -> str | int:
    """Return a server id if `text` is 16 hexadecimal digits, and otherwise the name."""
    if len(text) == 16:
        try:
            return int(text, 16)
        except ValueError:
            pass
    return text


def leader_id(status: ClusterStatus) -> int | None:
    """Return the id of the leader. Its name alone may be ambiguous."""
    named = [server for server in status.servers if server.name == status.leader]
    if len(named) > 1:
        named = [server for server in named if server.role == "leader"]
    return named[0].node if len(named) == 1 else None


async def wait_for_successor(
    client: InventoryClient, target: str | int | None, before: int | None
) -> str:
    """Wait for the new leader after a leadership transfer, and return a message with its name.

    If `target` is given, wait for that server. Otherwise wait for any server other than the
    previous leader, `before`. Servers may briefly keep reporting the previous leader.
    """
    import anyio

    with anyio.move_on_after(SUCCESSOR_S):
        while True:
            status = await client.cluster()
            leader = leader_id(status)
            for server in status.servers:
                wanted = (
                    server.node != before
                    if target is None
                    else target in (server.name, server.node)
                )
                if server.node == leader and wanted:
                    return f"{server.name} is the leader"
            await anyio.sleep(POLL_S)
    return (
        "leadership was transferred, but no new leader has been reported yet; see `distinv status`"
    )
