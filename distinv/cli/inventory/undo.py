"""`distinv undo`: take back mistaken commands while the shop stays open."""

from __future__ import annotations

import argparse
from collections import Counter
from typing import TYPE_CHECKING

from distinv.cli.connection import with_client
from distinv.cli.options import Commands, add_client, count
from distinv.cli.output import print_json, print_table, say
from distinv.cli.problems import DONE, REJECTED
from distinv.cli.progress import showing_progress
from distinv.cli.times import seq_or_closing_time, seq_or_time
from distinv.errors import InvalidRequest

if TYPE_CHECKING:
    from distinv.api.history.commands import PastCommand
    from distinv.undoing.run import UndoOutcome

_LINES_SHOWN = 3


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "undo",
        help="take back mistaken commands while the shop stays open",
        description="Make the stock, the items and the reorder points what they would be without "
        "the selected commands. Later sales and counts stay. Without --yes, nothing is changed: "
        "the command only lists what it would do. Whatever it cannot put right is listed with its "
        "remedy, and the exit status is then 1. An interrupted run can be repeated.",
    )
    text = "a command to undo (default: all that the options select)"
    parser.add_argument("seqs", metavar="SEQ", nargs="*", type=count, help=text)
    parser.add_argument(
        "--since",
        metavar="SEQ|TIME",
        type=seq_or_time,
        help="select the commands from this seq or booking time on (default: only those named)",
    )
    parser.add_argument(
        "--until",
        metavar="SEQ|TIME",
        type=seq_or_closing_time,
        help="select the commands up to and including this seq or booking time (default: now)",
    )
    parser.add_argument(
        "--by",
        metavar="ACTOR",
        help="select only the commands of the client or credential with this name; --since needs "
        "it together with --yes (default: those of everybody)",
    )
    parser.add_argument("--yes", action="store_true", help="really undo the selected commands")
    add_client(parser)
    parser.set_defaults(run=_undo)


def _undo(options: argparse.Namespace) -> int:
    from distinv.api.backend import backend_of
    from distinv.undoing.run import undo
    from distinv.undoing.selection import Selection

    _check_selection(options)
    selection = Selection(frozenset(options.seqs), options.since, options.until, options.by)
    if options.yes:
        options.cut_short = "Run the same command again; nothing will be taken back twice."
    with showing_progress():
        outcome = with_client(
            options, lambda client: undo(backend_of(client), selection, is_listing=not options.yes)
        )
    if options.json:
        _print_as_json(outcome, is_listing=not options.yes)
    else:
        _show(outcome, is_listing=not options.yes)
    return REJECTED if outcome.leftovers or not outcome.commands else DONE


def _check_selection(options: argparse.Namespace) -> None:
    if not options.seqs and options.since is None:
        raise InvalidRequest("name the commands to undo by their SEQ, or with --since")
    if options.by is not None and not options.by.strip():
        raise InvalidRequest(
            "--by must not be empty: all clients without a name share that actor, so real sales "
            "would be undone too. Name the commands by their SEQ instead"
        )
    if options.yes and not options.seqs and options.by is None:
        raise InvalidRequest(
            "--since alone would undo everybody's commands, including real sales. Add --by ACTOR, "
            "or name the commands by their SEQ"
        )


def _print_as_json(outcome: UndoOutcome, *, is_listing: bool) -> None:
    from distinv.model import datetime_of

    commands = [
        {"seq": each.seq, "at": datetime_of(each.time_us), "actor": each.actor, "result": result}
        for each, result in outcome.commands
    ]
    print_json(
        {
            "dry_run": is_listing,
            "commands": commands,
            "stock": [change._asdict() for change in outcome.stock],
            "catalog": [change._asdict() for change in outcome.fields],
            "left": [leftover._asdict() for leftover in outcome.leftovers],
        }
    )


def _show(outcome: UndoOutcome, *, is_listing: bool) -> None:
    from distinv._util.times import format_short_time
    from distinv.model import datetime_of

    if outcome.commands:
        rows = []
        for command, result in outcome.commands:
            at = format_short_time(datetime_of(command.time_us))
            rows.append((command.seq, at, command.actor, _gist(command), result))
        last_column = "would be" if is_listing else "result"
        print_table(("seq", "at", "actor", "command", last_column), rows)
    if outcome.stock:
        stock = [
            (each.sku, each.location, each.before, "?" if each.after is None else each.after)
            for each in outcome.stock
        ]
        print_table(("sku", "location", "before", "after"), stock, title="stock:")
    if any(each.after is None for each in outcome.stock):
        say("note: a stock of ? depends on counts, from which the servers compute it")
    for each in outcome.stock:
        if each.lacks_goods:
            orders = f", and open orders need {each.ordered}" if each.ordered else ""
            say(
                f"note: {each.sku!r} at {each.location!r} has a shortfall: its stock is "
                f"{each.after}{orders}. Enter the real delivery, or count the item"
            )
    if outcome.fields:
        fields = [
            (each.subject, each.field, repr(each.before), repr(each.after))
            for each in outcome.fields
        ]
        print_table(("entry", "field", "before", "after"), fields, title="catalog:")
    for leftover in outcome.leftovers:
        say(f"left: seq {leftover.seq}: {leftover.reason}")
    say(_summary(outcome, is_listing=is_listing))


def _summary(outcome: UndoOutcome, *, is_listing: bool) -> str:
    if not outcome.commands:
        return "no command is selected; to see all seqs and actors, use only --since"
    results = Counter(result for _command, result in outcome.commands)
    verb = "would be undone" if is_listing else "undone"
    parts = [f"{results.pop('undone', 0)} of {len(outcome.commands)} commands {verb}"]
    parts += [f"{result}: {number}" for result, number in sorted(results.items())]
    if is_listing:
        parts.append("nothing is changed without --yes")
    return "; ".join(parts)


def _gist(command: PastCommand) -> str:
    """Describe a command by its first operation, as in "receive MUG+120 PO-7"."""
    effect = command.operations[0]
    words = [effect.kind_name]
    for line in effect.lines[:_LINES_SHOWN]:
        words.append(f"{line.sku}{line.delta:+}" if line.delta else line.sku)
    if effect.item is not None:
        words.append(effect.item.sku)
    elif effect.reorder_point is not None:
        words.append(effect.reorder_point[0])
    if effect.location is not None:
        words.append(effect.location.name)
    if len(effect.lines) > _LINES_SHOWN or len(command.operations) > 1:
        words.append("...")
    if effect.about.reference:
        words.append(effect.about.reference)
    return " ".join(words)
