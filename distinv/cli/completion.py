"""`distinv completion`: shell completion for commands, options and file names."""

import argparse

from distinv.cli.options import Commands
from distinv.cli.output import say
from distinv.cli.problems import DONE
from distinv.errors import ConfigError

SHELLS = ("bash", "zsh", "fish")


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "completion",
        help="print a shell completion script",
        description="Print a script that makes your shell complete commands, options and file "
        "names when you press Tab.",
    )
    parser.add_argument("shell", choices=SHELLS, help="shell to generate the script for")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    try:
        import shtab
    except ImportError:
        raise ConfigError("shell completion requires shtab: pip install 'distinv[cli]'") from None

    files = {"FILE": shtab.FILE, "DIR": shtab.DIRECTORY}
    for action in _actions(options.parser):
        if action.metavar in files:
            action.complete = files[action.metavar]  # type: ignore[attr-defined]
    say(*shtab.complete(options.parser, options.shell).splitlines())
    return DONE


def _actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the actions of a parser and of all its subcommands."""
    found = []
    for action in parser._actions:
        found.append(action)
        if isinstance(action, argparse._SubParsersAction):
            short = {each.dest: each.help for each in action._choices_actions}
            for name, command in action.choices.items():
                # Shells show the description next to the command, so use the short one.
                command.description = short.get(name)
                found += _actions(command)
    return found
