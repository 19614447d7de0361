"""`distinv verify`: check a store against its own ledger."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Any

from distinv.api.json_values import plain
from distinv.cli.options import Commands, add_json, any_path, run_on
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE, REJECTED
from distinv.cli.progress import showing_progress

if TYPE_CHECKING:
    from distinv.runtime.maintenance.verification import Verified

_SHOWN = 20
_JOURNAL_ADVICE = (
    "A running server repairs its journal within minutes, and a stopped one when it starts. Leave "
    "a running server running, and check its disk"
)


def add_to(commands: Commands) -> None:
    parser = commands.add_parser(
        "verify",
        help="check a store against its ledger",
        description="Recompute levels, reservations, stocktakes, idempotency keys and items "
        "from the ledger, and compare them with the stored values. Also check a "
        "server's journal. The server can keep running. The exit status is 1 if anything differs.",
    )
    parser.add_argument(
        "data",
        metavar="DIR",
        type=any_path,
        help="a server's data directory, a backup, an archive, or the file of an InventoryStore",
    )
    parser.add_argument(
        "--log",
        metavar="URL",
        help="also check that the shared log at this URL contains the store's last record",
    )
    add_json(parser)
    parser.set_defaults(run=_verify)


def _verify(options: argparse.Namespace) -> int:
    from distinv.runtime.maintenance.verification import compare_with_log, verify

    with showing_progress():
        found = verify(options.data)
    # A damaged store says nothing reliable about the shared log.
    compares_log = options.log is not None and not found.problems
    log_problem = ""
    if compares_log:
        log_problem = run_on("asyncio", lambda: compare_with_log(found.path, options.log))
    if found.warning:
        say(f"distinv: warning: {found.warning}", to=sys.stderr)
    if options.json:
        print_json(_as_json(found, log_problem))
    else:
        _show(found)
        if compares_log:
            say(log_problem or "the shared log holds the store's last record")
    return REJECTED if found.problems or log_problem else DONE


def _as_json(found: Verified, log_problem: str) -> dict[str, Any]:
    """Return the result with a verdict, and without the optional fields that are empty."""
    fields: dict[str, Any] = plain(found)
    fields["path"] = str(found.path)
    if log_problem:
        fields["verdict"] = "log_differs"
        fields["problems"] = [log_problem]
    elif found.problems:
        fields["verdict"] = "damaged"
    else:
        fields["verdict"] = "ok"
    if not found.warning:
        del fields["warning"]
    if not found.journal_problem:
        del fields["journal_problem"]
    return fields


def _show(found: Verified) -> None:
    """Print the first problems, and a conclusion with advice."""
    from distinv.runtime.maintenance.stores import DAMAGE_ADVICE

    for problem in found.problems[:_SHOWN]:
        say(problem)
    if len(found.problems) > _SHOWN:
        say(f"… and {len(found.problems) - _SHOWN} more")
    what = f"{found.path}, seq {found.seq}: {found.records} ledger rows"
    if found.problems == (found.journal_problem,):
        say(f"{what}, no differences, but the journal is damaged. {_JOURNAL_ADVICE}")
    elif found.problems:
        say(f"{what}, {len(found.problems)} differences: this store is damaged. {DAMAGE_ADVICE}")
    else:
        say(f"{what}, no differences")
