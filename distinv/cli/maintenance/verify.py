"""`distinv verify`: check a store against its own ledger."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from distinv.api.json_values import plain
from distinv.cli.options import Commands, add_json, run_on
from distinv.cli.output import print_json, say
from distinv.cli.problems import DONE, REJECTED
from distinv.cli.progress import showing_progress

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
        type=Path,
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
    from distinv.runtime.maintenance.stores import DAMAGE_ADVICE
    from distinv.runtime.maintenance.verification import compare_with_log, verify

    with showing_progress():
        found = verify(options.data)
    of_log = ""
    if options.log is not None and not found.problems:
        of_log = run_on("asyncio", lambda: compare_with_log(found.path, options.log))
    status = REJECTED if found.problems or of_log else DONE
    if found.warning:
        say(f"distinv: warning: {found.warning}", to=sys.stderr)
    if options.json:
        fields = plain(found) | {"path": str(found.path), "verdict": "damaged" if status else "ok"}
        if not found.warning:
            del fields["warning"]
        if not found.journal_problem:
            del fields["journal_problem"]
        print_json(fields | ({"verdict": "log_differs", "problems": [of_log]} if of_log else {}))
        return status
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
        if options.log is not None:
            say(of_log or "the shared log holds the store's last record")
    return status
