"""The entries of the command-line reference, from the argument parser and `commands.md.in`."""

import argparse
import os
import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from unittest.mock import patch

from distinv.cli.help import help_with_default
from distinv.cli.main import make_parser
from reference.markdown import escaped, paragraphs, table

NOTES = Path(__file__).with_name("commands.md.in")
COMMON = {
    "connection": "--cluster --key --insecure --servers --discovery --transport --beacon-port "
    "--loss --seed --backend",
    "client": "--json --timeout --actor",
    "partition": "--partitions",
    "booking": "--reason --reference --note --idempotency-key",
    "quantity": "--smallest-unit",
    "late-entry": "--occurred-at --late",
}
"""Sets of options that are described once. A command repeats one only if its help differs."""

_HEADER = ("Argument", "Description")
Row = tuple[str, str]


@cache
def root_parser() -> argparse.ArgumentParser:
    with patch.dict(os.environ):  # The page must not depend on the caller's variables.
        for variable in ("DISTINV_CLUSTER", "DISTINV_KEY"):
            os.environ.pop(variable, None)
        return make_parser()


def subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    actions = [each for each in parser._actions if isinstance(each, argparse._SubParsersAction)]
    return dict(actions[0].choices) if actions else {}


def common_options(name: str) -> str:
    return table(_HEADER, _common_rows(name))


def commands() -> str:
    """Return the entries of all commands, grouped as in `distinv --help`."""
    parsers = subcommands(root_parser())
    _, *pieces = re.split(r"^## (\S+)$", NOTES.read_text("utf-8"), flags=re.MULTILINE)
    notes = dict(zip(pieces[::2], map(str.strip, pieces[1::2])))
    if unknown := notes.keys() - parsers.keys():
        raise ValueError(f"{NOTES.name} describes unknown commands: {', '.join(sorted(unknown))}")
    parts = []
    for group in root_parser()._action_groups:
        if listed := [each.dest for each in group._group_actions if each.dest in parsers]:
            parts.append(f"## {group.title.capitalize()}")
            for name in listed:
                parts += _entry(f"distinv {name}", parsers[name], notes.get(name, ""))
    return paragraphs(*parts)


def _entry(command: str, parser: argparse.ArgumentParser, note: str = "") -> Iterator[str]:
    yield f"{'#' * (len(command.split()) + 1)} `{command}`"
    yield escaped(_marked_up(paragraphs(parser.description, parser.epilog)))
    yield f"```text\n{_usage(command, parser)}\n```"
    rows = _rows(parser)
    sets = [name for name, options in COMMON.items() if rows.keys() >= set(options.split())]
    shared = [row for name in sets for row in _common_rows(name)]
    yield table(_HEADER, [row for row in rows.values() if row not in shared])
    if sets:
        yield "Common options: " + ", ".join(f"[{name}](#{name}-options)" for name in sets) + "."
    yield note
    for name, step in subcommands(parser).items():
        yield from _entry(f"{command} {name}", step)


def _usage(command: str, parser: argparse.ArgumentParser) -> str:
    """Return a command with its positional arguments and required options."""
    positional = [each for each in parser._actions if not each.option_strings]
    required = [each for each in parser._actions if each.option_strings and each.required]
    shown = [_syntax(each) for each in positional + required if each.dest != "cluster"]
    return " ".join([command, *shown, "[OPTIONS]"])


@cache
def _common_rows(name: str) -> list[Row]:
    """Return the options of a set, each with its most frequent help text."""
    tables = [_rows(parser) for parser in subcommands(root_parser()).values()]
    return [
        Counter(rows[option] for rows in tables if option in rows).most_common(1)[0][0]
        for option in COMMON[name].split()
    ]


@cache
def _rows(parser: argparse.ArgumentParser) -> dict[str, Row]:
    rows = {}
    for action in sorted(parser._actions, key=lambda each: bool(each.option_strings)):
        if action.dest != "help" and action.help != argparse.SUPPRESS:
            name = action.option_strings[0] if action.option_strings else action.dest
            rows[name] = f"`{_syntax(action)}`", _marked_up(help_with_default(action))
    return rows


def _syntax(action: argparse.Action) -> str:
    """Format an argument without argparse, whose format depends on the version of Python."""
    value = action.metavar or action.dest.upper()
    if action.choices is not None and action.metavar is None:
        value = "{" + ",".join(map(str, action.choices)) + "}"
    forms = {0: "", "?": f"[{value}]", "*": f"[{value} …]", "+": f"{value} …"}
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, value)}".strip()


def _marked_up(text: str) -> str:
    """Format the options in a help text as code, and link the pages that it names."""
    text = re.sub(r"(`[^`]*`)|--\w[\w-]*", lambda found: found[1] or f"`{found[0]}`", text)
    return re.sub(r"\bdocs/([\w/]+\.md(?:#[\w-]+)?)", r"[\1](../\1)", text)
