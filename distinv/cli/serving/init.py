"""`distinv init`: let the waiting servers of a new cluster create it."""

import argparse

from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client
from distinv.cli.output import show_lines


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "init",
        help="create a new cluster whose servers have a key",
        description="Create an empty cluster. Servers with a key or --insecure cannot know whether "
        "their cluster exists on a machine that they cannot reach, so they wait for this command. "
        "Start them with `distinv serve`, and then run it once, on one machine. It changes nothing "
        "if the cluster answers, and fails if the machine of a waiting server has its data. If the "
        "data is on other machines, which are stopped or cut off, it creates a second cluster.",
    )
    add_client(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    from distinv.client.admin.initializing import initialize

    is_new = with_client(options, lambda client: initialize(client, options.timeout))
    line = f"created the cluster {options.cluster!r}"
    if not is_new:
        line = f"the cluster {options.cluster!r} already exists; nothing was changed"
    return show_lines(options, {"cluster": options.cluster, "created": is_new}, line)
