"""Instrumentation of a running server, which produces the events in `distinv.runtime.observers`."""

import shutil
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

from attrs import asdict, frozen

from distinv._util.field_types import NUMBER_MAX
from distinv.entry import NO_BALLOT
from distinv.inventory.protocol.commands import decode_command, kind_of
from distinv.inventory.protocol.outcomes import Accepted, Cancelled, TextRejection, decode_outcome
from distinv.runtime.observers import CommandAnswered, LeaderElected, Progress, Synced, Tick
from distinv.server.engine import Engine
from distinv.server.peers.stop_safety import membership_problem
from distinv.storage.api import EntryRecord, Record, Storage
from distinv.wire.messages import DiskSpace, Request


@frozen
class TimedStorage:
    """Storage wrapper that reports the duration of each commit. It runs in the storage thread."""

    storage: Storage
    clock_us: Callable[[], int]
    report: Callable[[Synced], None]

    def commit(self, records: Sequence[Record]) -> None:
        start_us = self.clock_us()
        self.storage.commit(records)
        if records:
            indexes = (each.entry.index for each in reversed(records) if type(each) is EntryRecord)
            self.report(Synced(next(indexes, 0), start_us, self.clock_us()))


class Measurements:
    """Collects events until the driver takes them at the end of each turn."""

    def __init__(self, clock_us: Callable[[], int]) -> None:
        self._clock_us = clock_us
        self._events: deque[object] = deque()
        """Pending events. The storage thread appends to this queue too."""
        self._progress: Progress | None = None
        self._elected = NO_BALLOT

    def timed(self, storage: Storage) -> TimedStorage:
        return TimedStorage(storage, self._clock_us, self._events.append)

    def attach(self, engine: Engine) -> None:
        engine.client_handler.on_answered = partial(self._on_answered, engine)

    def take(self, engine: Engine) -> list[object]:
        """Return the events since the last call."""
        node = engine.node
        events = [self._events.popleft() for _ in range(len(self._events))]
        # A relay's ballot has no owner, because there was no election.
        if node.leader == node.leader_ballot.node and node.leader_ballot != self._elected:
            self._elected = node.leader_ballot
            events.append(LeaderElected(node.leader, node.name_of(node.leader), self._elected.term))
        progress = _progress_of(engine)
        if progress != self._progress:
            self._progress = progress
            events.append(progress)
        return events

    def _on_answered(self, engine: Engine, request: Request, taken_us: int, result: bytes) -> None:
        decided = decode_outcome(result)
        # An empty command only cancels its number, and a cancelled command was never executed.
        if isinstance(decided, Cancelled) or not request.command:
            return
        # An outcome that was too large to store is `Trimmed`, and has a code only if it is a
        # rejection.
        if isinstance(decided, TextRejection) or (
            not isinstance(decided, Accepted) and decided.code
        ):
            outcome = decided.code
        else:
            outcome = "replayed" if decided.replayed else "accepted"
        # The command passed the same decoding when it was accepted.
        kind = kind_of(decode_command(request.command).operations)
        index, now = engine.machine.position.index, self._clock_us()
        self._events.append(
            CommandAnswered(kind, outcome, decided.seq, index, taken_us, now, request.trace)
        )


def disk_space(path: str) -> DiskSpace | None:
    """Measure the file system that holds `path`. This may block, so call it in a thread."""
    try:
        usage = shutil.disk_usage(path)
    except OSError:
        return None
    return DiskSpace(min(usage.free, NUMBER_MAX), min(usage.total, NUMBER_MAX))


def counters_of(engine: Engine) -> dict[str, int]:
    endpoint = engine.endpoint
    dropped = {f"dropped: {reason}": count for reason, count in endpoint.dropped.items()}
    not_appended = {
        f"not taken: {reason}": count
        for reason, count in engine.client_handler.not_appended.items()
    }
    return asdict(endpoint.stats) | dropped | not_appended


def tick_of(engine: Engine, inbox: int, counters: dict[str, int]) -> Tick:
    """Build a `Tick` event. `inbox` is the number of queued datagrams."""
    node, servers = engine.node, engine.servers()
    (own,) = [server for server in servers if server.node == node.self_id]
    return Tick(
        role=own.role,
        term=node.leader_ballot.term,
        has_leader=node.serving or node.leader not in (None, node.self_id),
        progress=_progress_of(engine),
        lag=engine.applier.known_commit - node.applied,
        servers=servers,
        clients=len(engine.client_handler.clients),
        queues=engine.queues() | {"datagrams": inbox},
        counters=counters,
        log=node.log_status(),
        stalled_us=engine.control.commits.stalled_us,
        disk=engine.control.disk,
        limit_use=engine.machine.limit_use(),
        short_levels=engine.machine.count_short_levels(),
        store_problem=engine.maintenance.problem,
        withdrawn=node.withdrawn,
        repairs=engine.maintenance.repairs,
        membership_problem=_membership_problem_of(engine),
        has_backlog=engine.applier.check_backlog(),
        namesakes=engine.peers.announcer.server_list.namesakes(),
        copies=engine.copies.report(),
        expiring_credentials=engine.client_handler.permissions.expiring_credentials(),
        backup_problem=engine.context.settings.backup_problem(),
    )


def _membership_problem_of(engine: Engine) -> str:
    is_fetching = engine.maintenance.fetch.source is not None
    server_list = engine.peers.announcer.server_list
    return membership_problem(engine.node, server_list, is_fetching=is_fetching)


def _progress_of(engine: Engine) -> Progress:
    return Progress(engine.node.commit, engine.node.applied, engine.machine.seq)
