"""Small simulator plans, for tests that must not depend on what a particular seed does."""

from typing import Any

from attrs import evolve

from distinv.testing.simulator.faults.kinds import Blank, Cut, Fault, LoseWrite
from distinv.testing.simulator.plan import Plan, draw_plan

MS = 1_000

CALM: dict[str, Any] = {
    "servers": 3,
    "clients": 1,
    "callers": 1,
    "think_us": 100 * MS,
    "election": "bully",
    "sealed": False,
    "loss": 0.0,
    "duplicate": 0.0,
    "delay_us": 20,
    "latency_us": 100,
    "reaction_us": 60,
    "sync_us": 100,
    "born": True,
    "starts_us": MS,
    "slow_disk": -1,
    "cancel": 0.0,
    "skew_us": 0,
    "rate_ppm": 0,
    "payload_bytes": 1_200,
    "tight": False,
    "duration_us": 200 * MS,
    "events": 20_000,
    "keep": 1_000,
    "evict_us": 600_000 * MS,
    "heal_all": True,
}


def calm_plan(*faults: Fault, **changes: Any) -> Plan:
    """Return the plan of a short run in which nothing goes wrong except `faults`.

    A leader is elected within 500 ms.
    """
    return evolve(draw_plan(0), **{**CALM, "late": (), "faults": faults, **changes})


SPLIT = calm_plan(
    Cut(550 * MS, ("leader", "client-0"), False, 1_000 * MS), clients=2, duration_us=1_300 * MS
)
"""A plan that partitions the leader and one client from the rest. With the canary bug, both sides
commit.
"""

_REPLACED_DISK = calm_plan(Blank(600 * MS, "server-2", MS), keep=3, duration_us=700 * MS)
_SLOW_CHECK = evolve(_REPLACED_DISK, idle_us=2_000 * MS, check_us=2_600 * MS, payload_bytes=32_000)
_SLOW_CHECK_ON_LOG = evolve(
    _SLOW_CHECK,
    shared_log=True,
    faults=(Blank(3_000 * MS, "server-2", MS),),  # By then, the log has its first snapshot.
    duration_us=3_100 * MS,
)
_TORN_WITH_EQUAL_NAMES = calm_plan(
    LoseWrite(600 * MS, "server-0", MS), names="equal", setbacks=1, duration_us=700 * MS
)

RECOVERY_BUGS = {
    "rejection-believed": (evolve(_REPLACED_DISK, misread=1.0), "gave up an intact store"),
    "log-not-held": (_SLOW_CHECK, "snapshots to recover"),
    "log-trimmed-early": (_SLOW_CHECK_ON_LOG, "snapshots to recover"),
    "former-id-ignored": (_TORN_WITH_EQUAL_NAMES, "only 2 of 3 servers vote"),
    "backlog-keeps-leadership": (calm_plan(drills=True), "keeps the leadership"),
    "cuts-unreported": (calm_plan(drills=True), "does not report exactly the voters"),
}
"""For each injected bug in recovery, a plan that exposes it and a part of the failure."""
