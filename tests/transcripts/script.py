"""The text format of a transcript: prose, commands, and the output of each command.

> verb word "a word with spaces"      a command
    indented by four spaces           its output
anything else                         prose, which is kept unchanged
"""

import inspect
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

from attrs import frozen
from record import Record

_COMMAND = "> "
_OUTPUT = "    "


class ScriptError(Exception):
    """A transcript is invalid, or one of its checks failed. The message gives the file and line."""


@frozen
class Command:
    where: str
    """The location, as file:line."""
    text: str
    words: tuple[str, ...]


Item = Command | str
"""A command, or a line of prose."""


def parse(path: Path) -> list[Item]:
    """Return the commands and prose of a transcript. Raise `ScriptError` on a syntax error."""
    items: list[Item] = []
    for number, line in enumerate(path.read_text("utf-8").splitlines(), 1):
        where = f"{path.name}:{number}"
        if line.startswith(_COMMAND):
            items.append(Command(where, line[len(_COMMAND) :], _words(where, line[2:])))
        elif line.startswith(">"):
            raise ScriptError(f"{where}: a command must be '> ' followed by a verb")
        elif not line.startswith(_OUTPUT):
            items.append(line.rstrip())
    return items


def _words(where: str, text: str) -> tuple[str, ...]:
    try:
        words = tuple(shlex.split(text))
    except ValueError as problem:
        raise ScriptError(f"{where}: {problem}") from problem
    if not words:
        raise ScriptError(f"{where}: the command has no verb")
    return words


def perform(scenario: Any, command: Command) -> tuple[str, ...]:
    """Run one command and return its output.

    Every runner supports `quietly COMMAND`, which suppresses the output, and `check WHAT`. Raise
    `ScriptError` for an unknown command or a failed check.
    """
    record: Record = scenario.record
    record.begin()
    words = command.words
    try:
        if words[0] == "quietly":
            with record.silence():
                _call(scenario, "do_", words[1:])
        elif words[0] == "check":
            _call(scenario, "check_", words[1:])
            record.say("holds")
        else:
            _call(scenario, "do_", words)
    except (ScriptError, ValueError) as problem:
        raise ScriptError(f"{command.where}: {command.text}: {problem}") from problem
    except AssertionError as problem:
        details = "".join(f"\n{_OUTPUT}{line}" for line in record.lines)
        raise ScriptError(
            f"{command.where}: {command.text}: FAILED: {problem}{details}"
        ) from problem
    return tuple(record.lines)


def _call(scenario: Any, prefix: str, words: tuple[str, ...]) -> None:
    verb = words[0] if words else ""
    method = getattr(scenario, prefix + verb.replace("-", "_"), None)
    if method is None:
        known = [name.removeprefix(prefix) for name in dir(scenario) if name.startswith(prefix)]
        names = ", ".join(sorted(name.replace("_", "-") for name in known))
        raise ScriptError(f"unknown command {verb!r}: expected one of {names}")
    try:
        inspect.signature(method).bind(*words[1:])
    except TypeError as problem:
        raise ScriptError(f"usage: {usage(verb, method)}") from problem
    method(*words[1:])


def usage(verb: str, method: Callable[..., None]) -> str:
    """Return a command's usage line, derived from the signature of its method."""
    words = [verb]
    for name, parameter in inspect.signature(method).parameters.items():
        if parameter.kind is parameter.VAR_POSITIONAL:
            words.append(f"[{name.upper()} …]")
        else:
            optional = parameter.default is not parameter.empty
            words.append(f"[{name.upper()}]" if optional else name.upper())
    return " ".join(words)


def render(played: list[tuple[Item, tuple[str, ...]]]) -> str:
    """Return the text of a transcript, with each command followed by its output."""
    lines: list[str] = []
    for item, output in played:
        if isinstance(item, Command):
            lines.append(_COMMAND + item.text)
            lines.extend(_OUTPUT + line for line in output)
        else:
            lines.append(item)
    return "\n".join(lines) + "\n"


def duration_us(text: str) -> int:
    """Parse a duration such as "250us", "100ms" or "3s" into microseconds."""
    for unit, factor in (("us", 1), ("ms", 1_000), ("s", 1_000_000)):
        digits = text.removesuffix(unit)
        if digits != text and digits.isdecimal():
            return int(digits) * factor
    raise ValueError(f"invalid duration {text!r}: expected a value such as 100ms")


def duration_ms(text: str) -> int:
    """Parse a duration that must be a whole number of milliseconds."""
    time_us = duration_us(text)
    expect(time_us % 1_000 == 0, "time can only advance by whole milliseconds")
    return time_us // 1_000


def expect(condition: bool, otherwise: str) -> None:
    """Raise `ValueError` with the message `otherwise` unless `condition` holds."""
    if not condition:
        raise ValueError(otherwise)
