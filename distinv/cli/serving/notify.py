"""`distinv notify`: try the file of `distinv serve --notify`."""

import argparse
import os
from importlib.util import find_spec
from pathlib import Path

from distinv.cli.options import Commands, utf8_path
from distinv.cli.output import say
from distinv.cli.problems import DONE, UNAVAILABLE
from distinv.errors import ConfigError


def add_to(commands: Commands) -> None:
    parser = commands.add_parser("notify", help="try the file of `distinv serve --notify`")
    parser.add_argument("file", metavar="FILE", type=utf8_path, help="Apprise configuration file")
    parser.add_argument("--test", action="store_true", required=True, help="send a test message")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    from distinv.notifications.delivery import Notification, check_lines, deliver

    check_file(options.file)
    check_lines(options.file)
    results = deliver(options.file, [Notification("distinv: test", "Notifications work.")])
    say(*[f"{name}: {'sent' if is_sent else 'failed'}" for name, is_sent in results.items()])
    if all(results.values()):
        return DONE
    say(f"The reason can quote a password. See it with: apprise -vv -b test -c {options.file}")
    return UNAVAILABLE


def check_file(file: Path) -> None:
    if find_spec("apprise") is None:  # An import would take a second.
        raise ConfigError("missing optional dependencies: pip install 'distinv[notify]'")
    if not os.path.isfile(file) or not os.access(file, os.R_OK):
        # The error omits the path, which may be a mistaken URL with a password.
        raise ConfigError("notifications need a readable file with one Apprise URL on each line")
