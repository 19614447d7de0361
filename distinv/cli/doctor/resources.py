"""Findings on damaged files, and on disks and limits that fill up."""

from collections.abc import Sequence

from distinv._util.times import format_time
from distinv.cli.doctor.findings import Finding, bad, note, warning
from distinv.client.status_assembly import (
    backup_problems,
    describe_use,
    low_disk,
    put_back,
    store_problems,
)
from distinv.model import datetime_of
from distinv.wire.messages import StatusReply
from distinv.wire.shared_limits import LimitUse

_ROLLBACK_ADVICE = (
    "Do not roll back a disk. Instead, start the server with an empty directory, or use "
    "`distinv restore` to restore a whole cluster. You can delete the outdated-… directory once "
    "it is no longer needed"
)
_DAMAGE_ADVICE = (
    "Start any stopped servers, because a repair needs an intact copy. If this persists, keep all "
    'data directories and see "Damaged stores" in the manual'
)
_REPAIRED = "has replaced a damaged store since it started. Check its disk and memory"
_CHECK_DISK = (
    "Check its disk. To clear this warning, move any outdated-… folder out of its data directory, "
    "and restart it. A folder that release 0.5 left can hold files of your own"
)


def check_storage(replies: Sequence[StatusReply]) -> list[Finding]:
    """Report damaged and repaired files, disks that fill up, and failing snapshots or backups."""
    found = [bad(f"{problem}. {_DAMAGE_ADVICE}") for problem in store_problems(replies)]
    found += [warning(f"{reply.name} {_REPAIRED}") for reply in replies if reply.repairs]
    found += map(bad, low_disk(replies))
    found += map(bad, backup_problems(replies))
    for reply in replies:
        if reply.journal_damage_us:
            time = format_time(datetime_of(reply.journal_damage_us))
            found.append(warning(f"{reply.name} found its journal damaged ({time}). {_CHECK_DISK}"))
        if reply.snapshot_problem:
            found.append(bad(f"{reply.name} {reply.snapshot_problem}"))
    return found


def check_rolled_back_disks(replies: Sequence[StatusReply]) -> list[Finding]:
    return [note(f"{line}. {_ROLLBACK_ADVICE}") for line in put_back(replies)]


_FULL_PERCENT = 99
"""Usage, in percent, at which a limit is reported as full.

Usage is often just under 100% even while commands are being rejected. Idempotency keys keep
expiring, and a reservation is rejected unless all of its lines fit.
"""
_REJECTED_AND_REMEDY = {
    "keys_max": ("commands with a new idempotency key", "Wait for old keys to expire"),
    "reservations_max": (
        "new reservations",
        "Fulfill or release forgotten reservations (see `distinv reservations`) other than "
        "those of tills and checkouts",
    ),
    "counts_max": ("new stocktakes", "Apply or discard stocktakes (see `distinv count list`)"),
    "locations_max": ("new locations", "Delete unused locations"),
}


def explain_filling_limit(use: LimitUse) -> Finding:
    # A later release may report further limits.
    rejected, remedy = _REJECTED_AND_REMEDY.get(use.name, ("some commands", "Reduce its use"))
    advice = f"{remedy}, or raise the limit with `distinv limits {use.name}=N`"
    if 100 * use.used >= _FULL_PERCENT * use.maximum:
        return bad(f"{describe_use(use)}, so {rejected} can be rejected. {advice}")
    return warning(f"{describe_use(use)}. When it is full, {rejected} are rejected. {advice}")
