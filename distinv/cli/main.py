"""Entry point of `distinv`: parse the arguments, run one command, report any error in one line.

The exit status is 0 for success, 1 if the inventory rejected the command or a check failed, 2 for a
usage or configuration error, 3 if the cluster is unavailable, and 4 if the command may have been
applied. With `--json`, the output ends with one JSON object, even after an error.
"""

import argparse
import logging
import os
import signal
import sys
from collections.abc import Sequence
from io import TextIOWrapper
from typing import Any, NoReturn

from distinv._util import platforms
from distinv._util.messages import Message, text_of
from distinv.cli.groups import GROUPS, add_until_found
from distinv.cli.help import HelpFormatter, add_in_groups
from distinv.cli.output import LogFormatter, PrintFailed, print_json, printing, say
from distinv.cli.problems import OUTCOME_UNKNOWN, UNAVAILABLE, USAGE_ERROR, describe, exit_status
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    PermissionDenied,
    Unavailable,
)

_SIGPIPE = 13
"""Signal number of SIGPIPE, hard-coded because Windows does not define it."""
_CHOICES_MAX = 10
"""Maximum number of choices listed in an error message."""


class _Parser(argparse.ArgumentParser):
    """Parser that attaches usage errors to SystemExit, so that they can be printed as JSON."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(formatter_class=HelpFormatter, **settings)

    def error(self, message: str) -> NoReturn:
        try:
            super().error(message)
        except SystemExit as end:
            end.add_note(message)
            raise

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Suggest the closest match for an invalid choice when there are too many to list."""
        choices = [str(choice) for choice in action.choices or ()]
        if len(choices) <= _CHOICES_MAX or value in choices:
            super()._check_value(action, value)
            return
        from difflib import get_close_matches

        near = get_close_matches(value, choices, 1)
        hint = f"did you mean {near[0]}?" if near else f"see `{self.prog} --help`"
        raise argparse.ArgumentError(action, f"invalid choice: {value!r}; {hint}")

    def _print_message(self, message: str, file: Any = None) -> None:
        """Print usage, help and errors through `say`, because they can echo untrusted input."""
        if message:
            say(*message.removesuffix("\n").split("\n"), to=file or sys.stderr)


class _Version(argparse.Action):
    """The `--version` action. It looks the version up lazily, because that is slow."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        import distinv

        say(f"distinv {distinv.__version__}")
        parser.exit()


def make_parser(first_word: str = "--help") -> argparse.ArgumentParser:
    """Build the argument parser for all commands, or for the arguments that start with a word."""
    parser: argparse.ArgumentParser = _Parser(
        prog="distinv",
        description="A distributed inventory for the LAN: nothing sold twice, nothing lost.",
        epilog="Run `distinv COMMAND --help` for the options of a command. Exit status: 0 "
        "success, 1 rejected by the inventory, 2 usage or configuration error, 3 cluster "
        "unavailable, 4 outcome unknown.",
    )
    parser.add_argument("--version", action=_Version, nargs=0, help="show the version and exit")
    commands = parser.add_subparsers(metavar="COMMAND", required=True, help="the command to run")
    parser.set_defaults(parser=parser)  # `distinv completion` describes the whole parser.
    if first_word.startswith("-") or first_word == "completion":
        add_in_groups(parser, commands, GROUPS)
    else:
        add_until_found(commands, first_word)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit status. A usage error raises SystemExit(2)."""
    _make_stdout_lenient()
    # This handler prints the library's warnings if logging is not configured.
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(LogFormatter())
        logging.lastResort.addFilter(_is_not_a_refusal)
    given = sys.argv[1:] if arguments is None else arguments
    try:
        words = _with_help_option(given)
        options = make_parser(words[0]).parse_args(words)
    except SystemExit as end:
        if end.code == USAGE_ERROR and "--json" in given:
            print_json({"error": describe(InvalidRequest(*end.__notes__))})
        raise
    except OSError as error:  # The help was piped to a program that has exited.
        return _report_os_error(error)
    try:
        status: int = options.run(options)
        with printing():
            sys.stdout.flush()
        return status
    except DistinvError as error:
        ended = isinstance(error, Unavailable | OutcomeUnknown | PermissionDenied)
        if ended and hasattr(options, "cut_short"):
            error.add_note(options.cut_short)
        elif isinstance(error, OutcomeUnknown):
            error.add_note(_how_to_repeat(options))
        elif ended:
            _warn_of_earlier_runs(error, options)
        status = _report(error, options)
        if status == UNAVAILABLE and _may_have_begun_a_job(options):
            return OUTCOME_UNKNOWN
        return status
    except KeyboardInterrupt:
        _report_interrupted(options)
        return 128 + signal.SIGINT
    except OSError as error:
        return _unless_sent(_report_os_error(error), options)
    except MemoryError:  # Python would exit with status 1, which `verify` uses for a damaged store.
        say("distinv: out of memory; run the command again with more memory", to=sys.stderr)
        return _unless_sent(UNAVAILABLE, options)


def _may_have_begun_a_job(options: argparse.Namespace) -> bool:
    """Return whether a job of many commands, such as an import, has reached the cluster."""
    return hasattr(options, "cut_short") and getattr(options, "was_connected", False)


def _unless_sent(status: int, options: argparse.Namespace) -> int:
    """Return the exit status for a local failure, such as a full disk for the output."""
    may_be_applied = getattr(options, "command_key", None) or _may_have_begun_a_job(options)
    if status != UNAVAILABLE or not may_be_applied:
        return status
    say(f"distinv: The command may have been applied. {_how_to_repeat(options)}", to=sys.stderr)
    return OUTCOME_UNKNOWN


def _how_to_repeat(options: argparse.Namespace) -> str:
    if key := getattr(options, "command_key", None):
        option = platforms.command_line(["--idempotency-key", key])
        return f"To repeat it safely, run the same command with `{option}`."
    return getattr(options, "cut_short", "It is safe to run the same command again.")


def _with_help_option(arguments: Sequence[str]) -> Sequence[str]:
    """Translate `help [COMMAND]`, or no arguments at all, to `[COMMAND] --help`."""
    if not arguments:
        return ["--help"]
    if arguments[0] != "help":
        return arguments
    # After `--`, the option would count as an argument, and the command would run.
    command = [word for word in arguments if word not in ("help", "--")]
    return [*command, "--help"]


def _is_not_a_refusal(record: logging.LogRecord) -> bool:
    """Drop warnings of a refusal from the log, because the final error reports the same problem."""
    return getattr(record, "notice", None) not in ("wrong_key", "other_account")


def _report_os_error(error: OSError) -> int:
    if error.filename is not None:
        raise error  # The error concerns a file, not standard output.
    if not isinstance(error, PrintFailed | BrokenPipeError):
        say(f"distinv: {type(error).__name__}: {error}", to=sys.stderr)
        return UNAVAILABLE
    # Redirect the output, or Python would report the error again when it flushes at exit.
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):  # The reading program has exited.
        return 128 + _SIGPIPE
    say(f"distinv: cannot print the result: {error.strerror}", to=sys.stderr)
    return UNAVAILABLE


_RAISING = ("strict", "surrogateescape")
"""Codec error handlers that raise an exception if a character cannot be encoded.

Python defaults to `strict`, or to `surrogateescape` when LC_ALL=C is set.
"""


def _make_stdout_lenient() -> None:
    """Prevent a closed stdout or an encoding error from making a successful command fail."""
    if sys.stdout is None:  # The parent process closed standard output.
        sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    elif isinstance(sys.stdout, TextIOWrapper) and sys.stdout.errors in _RAISING:
        sys.stdout.reconfigure(errors="backslashreplace")


def _report_interrupted(options: argparse.Namespace) -> None:
    """After Ctrl-C, report whether the pending command may have been applied."""
    error: DistinvError | None = getattr(options, "left", None)
    is_unsent = getattr(options, "is_unsent", False)  # The units were still being looked up.
    # An import sends many commands, so the outcome of the last one says little.
    if hasattr(options, "cut_short"):
        error = OutcomeUnknown(f"Interrupted. {options.cut_short}")
    elif isinstance(error, OutcomeUnknown) and not is_unsent:
        text = Message("Interrupted. {cause}", cause=text_of(error))
        error = OutcomeUnknown(text, idempotency_key=error.idempotency_key)
        error.add_note(_how_to_repeat(options))
    elif error is not None or is_unsent:
        error = Unavailable("Interrupted. The command was not applied.")
        _warn_of_earlier_runs(error, options)
    if error is not None:
        _report(error, options)


def _warn_of_earlier_runs(error: DistinvError, options: argparse.Namespace) -> None:
    """Add a warning to the error: an earlier run with the same key may have been applied."""
    if getattr(options, "idempotency_key", None):
        error.add_note("An earlier run with this idempotency key may still have been applied.")


def _report(error: DistinvError, options: argparse.Namespace) -> int:
    problem = describe(error)
    say(f"distinv: {problem['message']}", to=sys.stderr)
    if getattr(options, "json", False):
        print_json({"error": problem})
    return exit_status(error)
