"""The command `distinv`: parse, run one command, make every error one clear line.

Exit status: 0 done, 1 refused by the inventory (or a check failed), 2 wrong usage or set-up,
3 unavailable or outcome unknown. With `--json` one JSON object is the last thing printed, also
after an error.
"""

from __future__ import annotations

import argparse
import logging
import os
import signal
import sys
from collections.abc import Sequence
from io import TextIOWrapper
from typing import Any, NoReturn

from distinv.cli import (
    completion,
    counts,
    credentials,
    demo,
    doctor,
    files,
    keys,
    members,
    plugins,
    rescue,
    reservations,
    serve,
    simulate,
    status,
    stock,
    thresholds,
    top,
    torture,
    verify,
    watch,
    web,
)
from distinv.cli.output import LogFormatter, print_json, say
from distinv.cli.problems import UNAVAILABLE, WRONG, describe, exit_status
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
)

_COMMANDS = (
    *(serve, web, status, top, doctor, members, rescue),
    *(stock, reservations, counts, thresholds, watch, files, verify),
    *(keys, credentials, plugins, completion, simulate, torture, demo),
)


_SIGPIPE = 13
"""Windows has no such signal; the exit status is the same there."""
_CHOICES_MAX = 10
"""More than that are not listed in an error."""


class _Parser(argparse.ArgumentParser):
    """One whose exit says what was wrong, for those who cannot read the usage."""

    def error(self, message: str) -> NoReturn:
        try:
            super().error(message)
        except SystemExit as end:
            end.add_note(message)
            raise

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """A list of forty commands helps nobody who has mistyped one."""
        choices = [str(choice) for choice in action.choices or ()]
        if len(choices) <= _CHOICES_MAX or value in choices:
            super()._check_value(action, value)
            return
        from difflib import get_close_matches

        near = get_close_matches(value, choices, 1)
        hint = f"did you mean {near[0]}?" if near else f"`{self.prog} --help` lists them"
        raise argparse.ArgumentError(action, f"invalid choice: {value!r}: {hint}")

    def _print_message(self, message: str, file: Any = None) -> None:
        """Usage, help, and errors, which repeat what was typed or pasted."""
        if message:
            say(*message.removesuffix("\n").split("\n"), to=file or sys.stderr)


class _Version(argparse.Action):
    """Looking the version up takes a while: only for those who ask."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        import distinv

        say(f"distinv {distinv.__version__}")
        parser.exit()


def make_parser() -> argparse.ArgumentParser:
    """The parser of the whole command line."""
    parser = _Parser(
        prog="distinv",
        description="A distributed inventory for the LAN: nothing sold twice, nothing lost.",
        epilog="Exit status: 0 done, 1 refused by the inventory, 2 wrong usage or set-up, "
        "3 unavailable or outcome unknown.",
    )
    parser.add_argument("--version", action=_Version, nargs=0, help="show the version and exit")
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    for command in _COMMANDS:
        command.add_to(commands)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command; returns its exit status. Wrong usage raises SystemExit(2)."""
    _print_whatever_comes()
    if logging.lastResort is not None:  # warnings of the library, when no log is set up
        logging.lastResort.setFormatter(LogFormatter())
        logging.lastResort.addFilter(_is_worth_a_line)
    given = sys.argv[1:] if arguments is None else arguments
    try:
        options = make_parser().parse_args(given)
    except SystemExit as end:
        if end.code == WRONG and "--json" in given:
            print_json({"error": describe(InvalidRequest(*end.__notes__))})
        raise
    except OSError as error:  # a reader of the help has gone
        return _output_failed(error)
    try:
        status: int = options.run(options)
        sys.stdout.flush()
        return status
    except DistinvError as error:
        ended = isinstance(error, Unavailable | OutcomeUnknown | PermissionDenied)
        if ended and hasattr(options, "cut_short"):
            error.add_note(options.cut_short)
        elif ended and not isinstance(error, OutcomeUnknown):
            _warn_of_earlier_runs(error, options)
        return _report(error, options)
    except KeyboardInterrupt:
        _report_interrupted(options)
        return 128 + signal.SIGINT
    except OSError as error:
        return _output_failed(error)


def _is_worth_a_line(record: logging.LogRecord) -> bool:
    """A wrong key is logged for each address of each server. The command's error says it once."""
    return getattr(record, "notice", None) != "wrong_key"


def _output_failed(error: OSError) -> int:
    if error.filename is not None:
        raise error  # it is not about the output
    # Python would complain about the output once more at exit.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):  # whoever read it has gone
        return 128 + _SIGPIPE
    say(f"distinv: the result cannot be printed: {error.strerror}", to=sys.stderr)
    return UNAVAILABLE


_RAISING = ("strict", "surrogateescape")
"""How Python treats letters that the output has not, the latter with LC_ALL=C."""


def _print_whatever_comes() -> None:
    """What was done was done: nobody may take it for a failure because of a letter."""
    if sys.stdout is None:  # it was closed by whoever started this
        sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    elif isinstance(sys.stdout, TextIOWrapper) and sys.stdout.errors in _RAISING:
        sys.stdout.reconfigure(errors="backslashreplace")


def _report_interrupted(options: argparse.Namespace) -> None:
    """Somebody did not wait for the answer: what has become of the command?"""
    error: DistinvError | None = getattr(options, "left", None)
    if hasattr(options, "cut_short"):  # of many commands the last one says little
        error = OutcomeUnknown(f"Interrupted. {options.cut_short}")
    elif isinstance(error, OutcomeUnknown):
        error = OutcomeUnknown(f"Interrupted. {error}", idempotency_key=error.idempotency_key)
    elif error is not None:
        error = Unavailable("Interrupted. The command was not applied.")
        _warn_of_earlier_runs(error, options)
    if error is not None:
        _report(error, options)


def _warn_of_earlier_runs(error: DistinvError, options: argparse.Namespace) -> None:
    """Each run is a new process, which cannot know of earlier attempts with its key."""
    if getattr(options, "idempotency_key", None):
        error.add_note("If an earlier run with this key had an unknown outcome, it still has.")


def _report(error: DistinvError, options: argparse.Namespace) -> int:
    problem = describe(error)
    say(f"distinv: {problem['message']}", to=sys.stderr)
    if getattr(options, "json", False):
        print_json({"error": problem})
    return exit_status(error)
