"""The lines of `distinv status` and `distinv doctor` about servers that never vote."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from distinv.client.status import ClusterStatus, CopyStatus

_CURRENT_US = 15_000_000
"""Age up to which a copy counts as keeping up. A follower's figure can be seconds old."""


def keeps_up(copy: CopyStatus) -> bool:
    return copy.connected and copy.age_us <= _CURRENT_US


def describe_copy(copy: CopyStatus, status: ClusterStatus) -> str:
    """Return how far a copy is behind, and what to do if it has stopped."""
    from distinv.client.status import server_names

    is_ambiguous = list(server_names(status).values()).count(copy.name) > 1
    label = f"{copy.name} ({copy.node:016x})" if is_ambiguous else copy.name
    age = _duration(copy.age_us)
    if status.leader is None:
        return f"the copy {label} was last known to be up to date {age} ago"
    entries = "1 log entry" if copy.lag == 1 else f"{copy.lag:,} log entries"
    behind = f"{age} and {entries} behind"
    if keeps_up(copy):
        return f"the copy {label} is connected, and {behind}"
    if copy.connected:
        return f"the copy {label} is {behind}. Check its line, its disk and its log"
    target = f"{copy.node:016x}" if is_ambiguous else copy.name
    return (
        f"the copy {label} is unreachable, and {behind}. Check its line, and that it runs with "
        f"--never-vote. If it is permanently gone, run `distinv remove {target}`"
    )


def _duration(us: int) -> str:
    seconds = us // 1_000_000
    if seconds < 120:
        return f"{seconds} s"
    if seconds < 2 * 3600:
        return f"{seconds // 60} min"
    if seconds < 48 * 3600:
        return f"{seconds // 3600} h"
    return f"{seconds // (24 * 3600)} days"
