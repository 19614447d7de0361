"""`distinv plugins`: list the available plugins and their packages."""

from __future__ import annotations

import argparse

from distinv.api.json_values import plain
from distinv.cli.options import Commands, add_json
from distinv.cli.output import print_json, print_table
from distinv.cli.problems import DONE


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "plugins",
        help="list the available plugins",
        description="List the elections, transports and other plugins, with the package that "
        "provides each.",
    )
    add_json(parser)
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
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
