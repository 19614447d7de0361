"""JSON and text reports for a campaign or a checked history."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import asdict

from distinv.testing.torture.campaign import Outcome
from distinv.testing.torture.checker import CheckResult
from distinv.testing.torture.evidence import Problem
from distinv.testing.torture.faults.plan import Kind, LogKind
from distinv.testing.torture.history import Call

_FAULTS = {
    Kind.LEADER_KILL: "leader_kills",
    Kind.PAUSE: "pauses",
    Kind.PARTITION: "partitions",
    Kind.ISOLATION: "isolations",
    Kind.ONE_WAY: "one_way_cuts",
    Kind.CLIENTS: "client_cuts",
    Kind.LOSS: "losses",
    Kind.DISK_FULL: "disks_full",
    Kind.RESTART: "full_restarts",
    Kind.ROLLING: "rolling_restarts",
    Kind.LEAVE: "leaves",
    Kind.DISK_LOST: "disks_lost",
    Kind.SWITCH: "switches",
    LogKind.KILL: "log_leader_kills",
    LogKind.PAUSE: "log_leader_pauses",
    LogKind.QUORUM: "log_quorums_lost",
    LogKind.ROLLBACK: "log_rollbacks",
}
_TOTALS = ("server_kills", "leader_pauses", "disk_full_stops", "disk_full_survivals", "snapshots")
_PROBLEM_CALLS = 3


def campaign_report(outcome: Outcome) -> dict[str, Any]:
    """Return the object that `distinv torture --json` prints."""
    settings = outcome.settings
    if outcome.skipped:
        return {"verdict": outcome.verdict, "reason": outcome.skipped}
    report: dict[str, Any] = {
        "verdict": outcome.verdict,
        "problems": [problem_report(problem) for problem in outcome.problems],
        "seed": settings.seed,
        "seconds": round(outcome.seconds, 1),
        "servers": settings.servers,
        "clients": settings.clients,
        "callers": settings.clients * settings.callers,
        "election": settings.election,
        "transport": settings.transport or "udp",
        "client_transport": settings.client_transport or settings.transport or "udp",
        "sockets": outcome.sockets,
        "log": settings.log or None,
        "backend": settings.server_backend,
        "loss": settings.loss,
        "sealed": settings.sealed or settings.namespaces,
        "namespaces": settings.namespaces,
    }
    report |= count_calls(outcome.calls, outcome.check_result)
    gap_us = outcome.write_gap_us
    report["write_gap_ms_max"] = None if gap_us is None else round(gap_us / 1_000, 1)
    report |= count_faults(outcome.faults)
    if outcome.left_out:
        report["left_out"] = outcome.left_out
    if settings.history is not None:
        report["history"] = str(settings.history)
    if outcome.directory is not None:
        report["directory"] = str(outcome.directory)
    return report


def history_report(calls: Sequence[Call], check_result: CheckResult) -> dict[str, Any]:
    """Return the object that `distinv torture --check FILE --json` prints."""
    return {
        "verdict": "ok" if check_result.ok else "failed",
        "problems": [problem_report(problem) for problem in check_result.problems],
        "servers_compared": check_result.servers_compared,
    } | count_calls(calls, check_result)


def count_faults(counts: Counter[str]) -> dict[str, int]:
    """Return the fault counts under the names that the report uses."""
    by_kind = {name: counts[kind] for kind, name in _FAULTS.items()}
    return by_kind | {name: counts[name] for name in _TOTALS}


def count_calls(calls: Sequence[Call], check_result: CheckResult | None) -> dict[str, Any]:
    """Count the calls by outcome, including how unknown outcomes were later resolved."""
    commands = Counter(call.outcome for call in calls if call.is_command)
    refusals = Counter(
        call.answer.get("code", "")
        for call in calls
        if call.is_command and call.outcome == "refused"
    )
    reads = Counter(
        call.arguments.get("read", "linearizable") for call in calls if call.operation == "levels"
    )
    return {
        "operations": sum(commands.values()) + sum(reads.values()),
        "accepted": commands["accepted"],
        "refused": commands["refused"],
        "refusals": dict(sorted(refusals.items())),
        "unavailable": commands["unavailable"],
        "abandoned": commands["abandoned"],
        "unknown_outcomes": commands["unknown"],
        "unknown_outcomes_resolved": _resolved(calls, check_result),
        "open_outcomes": len(check_result.evidence.unplaced) if check_result is not None else 0,
        "reads_linearizable": reads["linearizable"],
        "reads_local": reads["local"],
        "last_seq": check_result.evidence.last_seq if check_result is not None else 0,
    }


def _resolved(calls: Sequence[Call], check_result: CheckResult | None) -> dict[str, int]:
    """Count the commands with an unknown outcome, grouped by what was later learned about them.

    The information comes from `resolve` calls, retries and the ledger.
    """
    answers = {
        str(call.arguments["key"]): call.outcome
        for call in calls
        if call.operation == "resolve" and call.outcome in ("accepted", "refused", "none")
    }
    answers |= {
        call.key: call.outcome
        for call in calls
        if call.is_command and call.key and call.outcome in ("accepted", "refused")
    }
    rows = check_result.evidence.ledger.references.values() if check_result is not None else ()
    in_ledger = dict.fromkeys(rows, "ledger")
    found = Counter(
        answers.get(str(call.answer.get("key"))) or in_ledger.get(call.reference, "open")
        for call in calls
        if call.is_command and call.outcome == "unknown"
    )
    return {name: found[name] for name in ("accepted", "refused", "none", "ledger", "open")}


def problem_report(problem: Problem) -> dict[str, Any]:
    """Return the JSON form of a problem, including the calls that demonstrate it."""
    calls = [
        asdict(call)
        for call in problem.calls[:_PROBLEM_CALLS]
        if call.operation not in ("ledger", "servers")
    ]
    return {"kind": problem.kind, "text": problem.text, "calls": calls}


def describe_problems(problems: Sequence[Problem]) -> Iterator[str]:
    """Yield the text lines that describe the problems."""
    for problem in problems:
        yield from f"FAILED ({problem.kind}): {problem.text}".splitlines()
        for call in problem.calls[:_PROBLEM_CALLS]:
            yield f"    {call.describe():.300}"


def describe_campaign(outcome: Outcome) -> Iterator[str]:
    """Yield the lines of a campaign's text report."""
    if outcome.skipped:
        yield f"skipped: {outcome.skipped}"
        return
    report = campaign_report(outcome)
    faults = count_faults(outcome.faults)
    done = [f"{count} {name.replace('_', ' ')}" for name, count in faults.items() if count]
    yield ", ".join(done) or "no faults were injected"
    if sockets := outcome.sockets:
        yield (
            f"servers used {report['transport']} and clients {report['client_transport']}; at the "
            f"end, the servers had {sockets['udp']} UDP sockets and "
            f"{sockets['tcp_connections']} TCP connections"
        )
    yield from _describe_calls(report)
    if outcome.write_gap_us is not None:
        yield f"longest time without a command response: {report['write_gap_ms_max']:.0f} ms"
    for kind, reason in outcome.left_out.items():
        yield f"skipped {kind}: {reason}"
    yield from describe_problems(outcome.problems)
    if outcome.directory is not None:
        yield f"data, logs and history are kept in {outcome.directory}"
    if outcome.verdict == "ok":
        yield (
            "verdict ok: no command was lost or duplicated, and all responses are consistent "
            "with a single order of commands"
        )
    if outcome.verdict == "interrupted":
        yield "interrupted; the history was not checked"


def describe_history(calls: Sequence[Call], check_result: CheckResult) -> Iterator[str]:
    """Yield the lines of a checked history's text report."""
    yield from _describe_calls(history_report(calls, check_result))
    yield from describe_problems(check_result.problems)
    if not check_result.servers_compared:
        yield "servers were not compared"
    if check_result.ok:
        yield "verdict ok: all responses are consistent with a single order of commands"


def _describe_calls(report: dict[str, Any]) -> Iterator[str]:
    resolved = report["unknown_outcomes_resolved"]
    yield (
        f"{report['operations']} operations: {report['accepted']} accepted, {report['refused']} "
        f"rejected, {report['unavailable']} not executed, {report['reads_linearizable']} "
        f"linearizable reads and {report['reads_local']} local reads"
    )
    yield (
        f"{report['unknown_outcomes']} unknown outcomes (later checks: {resolved['accepted']} "
        f"accepted, {resolved['refused']} rejected, {resolved['none']} had no effect, "
        f"{resolved['ledger']} found in the ledger, {resolved['open']} still unknown); "
        f"{report['abandoned']} calls cancelled"
    )
