"""The demo's account of an election, merged from the debug logs of its servers."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from distinv.core.events import LogMessage
    from distinv.testing.election_report import ElectionReport
    from distinv.testing.processes import ServerProcesses

_LOG_TIMEOUT_S = 3.0
"""Time to wait for a server to log the result. One that is cut off never does."""
_STEPS_MAX = 60
"""Number of steps to print. A longer election is shown without its middle."""


class _Step(NamedTuple):
    at_ns: int
    line: LogMessage


async def read_election(servers: ServerProcesses, election: str, killed_ns: int) -> list[str]:
    """Return the lines to print for the election that has just ended.

    `killed_ns` is the value of `time.perf_counter_ns` when the leader was killed.
    """
    from distinv.testing.server_process import ServerFailed, wait_until

    def are_logs_complete() -> bool:
        return all(_has_result(server.log, killed_ns) for server in servers.running)

    # A server writes its log from a thread, so the file can lag behind the server's status.
    notes = []
    try:
        await wait_until(are_logs_complete, _LOG_TIMEOUT_S, "a log is incomplete")
    except ServerFailed:
        notes.append("  steps may be missing, because a server has not logged the result yet")
    if report := report_election(servers, killed_ns):
        notes.insert(0, f"election: {report}")
    logs = [server.log for server in servers.running]
    heading = f"the {election} election, from the servers' logs (time since the kill):"
    # Ids are random, so the names do not tell who outranks whom.
    voters = [server for server in servers.watcher.servers if server.votes is not False]
    by_id = sorted(voters, key=lambda server: server.node)
    ranking = " < ".join(server.name for server in by_id)
    return [heading, f"  voters by id: {ranking}", *merge_logs(logs, killed_ns), *notes]


def report_election(servers: ServerProcesses, killed_ns: int) -> ElectionReport | None:
    """Add up the first election since `killed_ns`. Return None if no log has its winner."""
    from distinv.testing.election_report import summarize

    steps = [(step, server) for server in servers.running for step in _steps_in(server.log)]
    steps.sort(key=lambda found: found[0].at_ns)
    lines = [(step.line, server) for step, server in steps if step.at_ns >= killed_ns]
    for position, (line, server) in enumerate(lines):
        if line.nominated_by:
            before = [earlier for earlier, _ in lines[:position]]
            # A server's result counts the messages that it has omitted from a long log.
            results = [later for later, _ in lines[position:] if later.ends_election]
            return summarize(server.name, line, before + results)
    return None


def _has_result(log: str, killed_ns: int) -> bool:
    return any(step.line.ends_election and step.at_ns >= killed_ns for step in _steps_in(log))


def merge_logs(logs: Iterable[str], killed_ns: int) -> list[str]:
    """Return the election's steps since `killed_ns`, in the order in which they happened."""
    steps = [step for log in logs for step in _steps_in(log) if step.at_ns >= killed_ns]
    steps.sort(key=lambda step: step.at_ns)
    # The result is logged above debug level. Messages that were sent after it decided nothing.
    while steps and steps[-1].line.level == "debug":
        steps.pop()
    lines = [f"  {(step.at_ns - killed_ns) / 1e6:6.1f} ms  {step.line.text}" for step in steps]
    if len(lines) > _STEPS_MAX:
        kept = _STEPS_MAX // 2
        lines[kept:-kept] = [f"  ... {len(lines) - _STEPS_MAX} more"]
    return lines


def _steps_in(log: str) -> Iterator[_Step]:
    from distinv.core.events import ELECTION_FIELDS, LogMessage

    for line in log.splitlines():
        try:
            record = json.loads(line)
        except ValueError:
            continue  # The line is incomplete, or a plugin has printed it.
        if isinstance(record, dict) and "election_ns" in record:
            fields = {name: record[name] for name in ELECTION_FIELDS if name in record}
            message = LogMessage(record["level"], record["message"], **fields)
            yield _Step(record["election_ns"], message)
