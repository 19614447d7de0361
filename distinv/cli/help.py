"""Formatting of `--help`: default values, and commands grouped by task."""

import argparse
import textwrap
from collections.abc import Callable, Mapping

from distinv.cli.options import Commands

_DEFAULT = " (default: "


def help_with_default(action: argparse.Action) -> str:
    """Return an argument's help text with its default value appended.

    A text that already contains "(default: …)" is returned unchanged. Options that take their
    default from the environment must include such a note, so that the actual value is never
    printed.
    """
    text, default = action.help or "", action.default
    if _DEFAULT in text or action.nargs == 0 or default in (None, "", [], argparse.SUPPRESS):
        return text
    value = f"{default:g}" if isinstance(default, float) else str(default)
    return f"{text}{_DEFAULT}{value})"


def describe_default(parser: argparse.ArgumentParser, option: str, default: str) -> None:
    """Replace the default shown for a shared option, in one command's help."""
    action = parser._option_string_actions[option]
    action.help = f"{(action.help or '').partition(_DEFAULT)[0]}{_DEFAULT}{default})"


class HelpFormatter(argparse.HelpFormatter):
    """Formatter that shows defaults, and never breaks a line inside `--an-option`."""

    def _get_help_string(self, action: argparse.Action) -> str:
        return help_with_default(action).replace("%", "%%")

    def _split_lines(self, text: str, width: int) -> list[str]:
        return textwrap.wrap(text, width, break_on_hyphens=False, break_long_words=False)

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return "\n".join([indent + line for line in self._split_lines(text, width - len(indent))])


def add_in_groups(
    parser: argparse.ArgumentParser,
    commands: Commands,
    groups: Mapping[str, Callable[[Commands], None]],
) -> None:
    """Call the functions that add commands, and list the commands under their group's heading.

    argparse has no public API for this. Parsing and shell completion are not affected.
    """
    parser._positionals._group_actions.remove(commands)
    for title, add in groups.items():
        first = len(commands._choices_actions)
        add(commands)
        parser.add_argument_group(title)._group_actions += commands._choices_actions[first:]
