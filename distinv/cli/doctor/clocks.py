"""Findings on the servers' clocks."""

from collections.abc import Sequence

from distinv.cli.doctor.findings import Finding, bad
from distinv.config import SECOND
from distinv.wire.messages import StatusReply

CLOCKS_DIFFER_US = 15 * SECOND
"""Smallest clock difference that is reported as a problem.

The measurement is rough, so this is three times `Timing.max_clock_skew_us`.
"""


def check_clocks(members: Sequence[StatusReply]) -> list[Finding]:
    """Compare the leader's clock with the log time and with the other servers' clocks.

    The comparison is accurate to a few seconds, the time it takes to collect the replies.
    """
    leaders = [member for member in members if member.role == "leader"]
    if not leaders:
        return []
    leader = max(leaders, key=lambda reply: reply.ballot)
    found = []
    ahead_us = leader.time_us - leader.clock_us
    if ahead_us > CLOCKS_DIFFER_US:
        found.append(
            bad(
                f"the cluster time is {_duration(ahead_us)} ahead of the clock on {leader.name}, "
                "because a server's clock is or was wrong. If the clocks are correct now, no "
                "action is needed. Reservations last 10% longer until the clocks catch up"
            )
        )
    elif ahead_us < -CLOCKS_DIFFER_US:
        found.append(
            bad(
                f"the cluster time differs from the clock on {leader.name}, so reservations may "
                "expire late. Either that clock jumped in the last minute, or it disagrees with "
                "most other clocks. Synchronize the clocks with NTP"
            )
        )
    for member in members:
        off_us = member.clock_us - leader.clock_us
        if abs(off_us) > CLOCKS_DIFFER_US:
            where = "ahead of" if off_us > 0 else "behind"
            found.append(
                bad(
                    f"the clock on {member.name} is {_duration(abs(off_us))} {where} the clock on "
                    f"{leader.name}: synchronize the clocks with NTP"
                )
            )
    return found


def check_relay_clocks(relays: Sequence[StatusReply]) -> list[Finding]:
    """Compare the fastest clock with the slowest, because a shared log has no leader."""
    by_clock = sorted(relays, key=lambda reply: reply.clock_us)
    slow = by_clock[0]
    fast = by_clock[-1]
    apart_us = fast.clock_us - slow.clock_us
    if apart_us <= CLOCKS_DIFFER_US:
        return []
    text = f"the clock on {fast.name} is {_duration(apart_us)} ahead of the clock on {slow.name}"
    return [bad(f"{text}: synchronize the clocks with NTP")]


def _duration(us: int) -> str:
    """Format a duration, rounded to a convenient unit."""
    seconds = us // SECOND
    for unit, name in ((86_400, "days"), (3_600, "h"), (60, "min")):
        if seconds >= 2 * unit:
            return f"{round(seconds / unit)} {name}"
    return f"{seconds} s"
