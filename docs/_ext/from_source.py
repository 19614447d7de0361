"""Sphinx directives that generate tables from the source, so that they cannot go stale.

    ```{settings} Timing              the settings of a class in `distinv.config`
    beacon_group: description of a setting that has no docstring
    ```

    ```{command-options} serve        the options of a command, from its parser
    ```

    ```{planted-bugs}                 the bugs that the simulator must detect
    ```{schedules}                    the simulator's scripted scenarios
    ```

The table functions return Markdown and do not depend on Sphinx, so that tests can call them.
"""

from __future__ import annotations

import argparse
import ast
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path
from statistics import mode
from typing import Any, NamedTuple

import attrs

from distinv import config
from distinv.cli import options as cli_options
from distinv.cli.help import help_with_default
from distinv.cli.main import make_parser
from distinv.testing.simulator.injected_bugs import EXPOSED_BY, INJECTED_BUGS
from distinv.testing.simulator.schedules import SCHEDULES

# --- settings ---------------------------------------------------------------------------------

_DAY_US = 86_400_000_000
_UNITS_US = (
    (_DAY_US, "days"),
    (3_600_000_000, "h"),
    (1_000_000, "s"),
    (1_000, "ms"),
    (1, "µs"),
)
_UNITS_BYTES = ((1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes"))


class Setting(NamedTuple):
    name: str
    value: str
    """The default value, formatted for people."""
    reason: str
    """The setting's docstring, or an empty string if it has none."""


def settings(class_name: str) -> list[Setting]:
    """Return the settings of a class in `distinv.config`, in source order."""
    source = ast.parse(Path(config.__file__).read_text("utf-8"))
    (body,) = [
        node.body
        for node in source.body
        if isinstance(node, ast.ClassDef) and node.name == class_name
    ]
    defaults = {field.name: field.default for field in attrs.fields(getattr(config, class_name))}
    found = []
    for at, node in enumerate(body):
        if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
            name = node.target.id
            found.append(Setting(name, _shown(name, defaults[name]), _docstring(body[at + 1 :])))
    return [each for each in found if not each.name.startswith("_")]


def _docstring(following: Sequence[ast.stmt]) -> str:
    match following:
        case [ast.Expr(value=ast.Constant(value=str(text))), *_]:
            return " ".join(text.split())
    return ""


def _shown(name: str, value: Any) -> str:
    if value == config.NO_KEY_LIMIT:
        return "no limit"
    if name.endswith("_us"):
        return _in_units(value, _UNITS_US)
    if name.endswith("_bytes"):
        return _in_units(value, _UNITS_BYTES)
    if isinstance(value, int) and not isinstance(value, bool):
        if "port" in name:
            return str(value)
        return "2⁶³ − 1" if value == 2**63 - 1 else f"{value:,}"
    if attrs.has(type(value)):
        return f"`{type(value).__name__}()`"
    return f"`{value!r}`"


def _in_units(value: int, units: Iterable[tuple[int, str]]) -> str:
    for size, unit in units:
        if value % size == 0 and value > (size if size == _DAY_US else 0):
            return f"{value // size:,} {unit}"
    return str(value)


def settings_table(class_name: str, reasons: dict[str, str]) -> str:
    """Return a Markdown table of a class's settings.

    `reasons` describes the settings that lack a docstring. Raises ValueError unless every setting
    has exactly one description.
    """
    rows = ["| Setting | Default | Description |", "|---|---|---|"]
    found = settings(class_name)
    unknown = reasons.keys() - {setting.name for setting in found}
    if unknown:
        raise ValueError(f"{class_name} has no {', '.join(sorted(unknown))}")
    for setting in found:
        given = [text for text in (setting.reason, reasons.get(setting.name, "")) if text]
        if len(given) != 1:
            raise ValueError(f"{class_name}.{setting.name} has {len(given)} reasons, not one")
        rows.append(f"| `{setting.name}` | {setting.value} | {_cell(given[0])} |")
    return "\n".join(rows)


def reasons_of(lines: Iterable[str]) -> dict[str, str]:
    """Parse lines of the form `name: reason`."""
    pairs = (line.partition(": ") for line in lines if line.strip())
    return {name.strip(): reason.strip() for name, _, reason in pairs}


def _cell(text: str) -> str:
    return text.replace("|", "\\|")


# --- the command line -------------------------------------------------------------------------


@cache
def command_parsers() -> dict[str, argparse.ArgumentParser]:
    """Return the parser of each command, by name."""
    # Otherwise --cluster would be optional.
    kept = os.environ.pop(cli_options.CLUSTER_VARIABLE, None)
    try:
        parser = make_parser()
    finally:
        if kept is not None:
            os.environ[cli_options.CLUSTER_VARIABLE] = kept
    (commands,) = [
        action for action in parser._actions if isinstance(action, argparse._SubParsersAction)
    ]
    return dict(commands.choices)


class Option(NamedTuple):
    shown: str
    meaning: str


def command_options(name: str) -> list[Option]:
    """Return the options of a command, except those in the shared tables.

    Two special names select the shared tables: `network` for every command that connects to a
    cluster, and `client` for all of those except `serve`. A command's table repeats a shared option
    if its help differs.
    """
    options = _options_by_command()
    network = [
        rows
        for rows in options.values()
        if any(option.shown.startswith("`--beacon-port") for option in rows)
    ]
    clients = [rows for rows in network if rows is not options["serve"]]
    shared = _common(network)
    of_clients = [option for option in _common(clients) if option not in shared]
    if name == "network":
        return shared
    if name == "client":
        return of_clients
    return [option for option in options[name] if option not in (*shared, *of_clients)]


@cache
def _options_by_command() -> dict[str, list[Option]]:
    return {
        command: list(dict.fromkeys(map(_option, _arguments(parser))))
        for command, parser in command_parsers().items()
    }


def _arguments(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    """Yield the arguments of a command and of its subcommands."""
    for action in parser._actions:
        if action.dest != "help":
            yield action
        if isinstance(action, argparse._SubParsersAction):
            for step in action.choices.values():
                yield from _arguments(step)


def _common(lists: Sequence[list[Option]]) -> list[Option]:
    """Return the options that every list has, each with its most common help text."""
    shared = []
    for option in lists[0]:
        variants = [each for rows in lists for each in rows if each.shown == option.shown]
        if len(variants) == len(lists):
            shared.append(mode(variants))
    return shared


def _option(action: argparse.Action) -> Option:
    value = action.metavar or action.dest.upper()
    if action.choices is not None and action.metavar is None:
        value = "|".join(map(str, action.choices))
    if not action.option_strings:
        shown = value if action.choices is not None or action.metavar else action.dest
        shown += {"?": " (optional)", "*": " …", "+": " …"}.get(str(action.nargs), "")
    else:
        shown = ", ".join(action.option_strings) + ("" if action.nargs == 0 else f" {value}")
    return Option(f"`{_cell(shown)}`", help_with_default(action))


def options_table(name: str) -> str:
    rows = ["| option | description |", "|---|---|"]
    rows += [f"| {option.shown} | {_cell(option.meaning)} |" for option in command_options(name)]
    return "\n".join(rows)


# --- the simulator ----------------------------------------------------------------------------


def injected_bugs_table() -> str:
    """Return a Markdown table of the bugs that can be injected."""
    rows = ["| name | effect | detected by |", "|---|---|---|"]
    for name, bug in INJECTED_BUGS.items():
        if not bug.__doc__:
            raise ValueError(f"injected bug {name} has no docstring")
        shown_by = f"`{EXPOSED_BY[name]}`" if name in EXPOSED_BY else "seeds"
        rows.append(f"| `{name}` | {_cell(' '.join(bug.__doc__.split()))} | {shown_by} |")
    return "\n".join(rows)


def schedules_table() -> str:
    """Return a Markdown table of the named schedules."""
    rows = ["| name | scenario |", "|---|---|"]
    for name, schedule in SCHEDULES.items():
        if not schedule.script.__doc__:
            raise ValueError(f"schedule {name} has no docstring")
        rows.append(f"| `{name}` | {_cell(' '.join(schedule.script.__doc__.split()))} |")
    return "\n".join(rows)


# --- Sphinx -----------------------------------------------------------------------------------


def _leave_out_generated(
    app: Any, what: str, name: str, obj: object, options: Any, lines: Any
) -> None:
    """Remove the placeholder docstrings that attrs generates for constructors."""
    lines[:] = [line for line in lines if not line.startswith("Method generated by attrs")]


def setup(app: Any) -> dict[str, bool]:
    """Register the directives, and tidy docstrings."""
    from docutils import nodes
    from docutils.parsers.rst import Directive
    from docutils.statemachine import StringList

    def directive(name: str, arguments: int, table: Callable[..., str]) -> None:
        """Register a directive that renders `table(content, *arguments)` as Markdown."""

        class FromSource(Directive):
            has_content = True
            required_arguments = arguments

            def run(self) -> list[nodes.Node]:
                try:
                    lines = table(self.content, *self.arguments).splitlines()
                except (ValueError, KeyError) as error:
                    raise self.error(str(error)) from error
                holder = nodes.container()
                self.state.nested_parse(StringList(lines), self.content_offset, holder)
                return holder.children

        app.add_directive(name, FromSource)

    directive("settings", 1, lambda content, name: settings_table(name, reasons_of(content)))
    directive("command-options", 1, lambda _, name: options_table(name))
    directive("planted-bugs", 0, lambda _: injected_bugs_table())
    directive("schedules", 0, lambda _: schedules_table())
    app.connect("autodoc-process-docstring", _leave_out_generated)
    return {"parallel_read_safe": True}
