"""Find out whether this server's store is bad, and replace it with another server's.

A *damaged* store has rows that fail their checks, but its other rows are still correct. A store is
*lost* if it cannot apply the log any more, or if a majority has outvoted it. The server then runs
on an empty stand-in. A *withdrawn* server takes part in replication, but serves no client.

Invariants:

1. A server whose store is lost is withdrawn, and applies nothing. An outvoted store stays lost.
2. A server whose store is only damaged withdraws only while an intact server can take over.
3. A store is moved aside only to make room for a snapshot that has passed its check.
4. A repair changes no promise or vote. A snapshot that is not ahead of the commit index leaves the
   journal unchanged, and the server stays withdrawn until it has applied the journal again.
5. A server that knows its store to be damaged, lost or disputed gives no server a snapshot.
6. A command is rejected for damage only if no other server can apply its entry. No reply is sent,
   and no server may join, until the store is durable and the entry has left the journal.
7. Only a server's own check marks its store as damaged. Another server's report just starts one.
   A full check that passes clears the mark (`runtime/recheck.py`).
"""

from __future__ import annotations

from typing import Any

from attrs import evolve
from msgspec.structs import replace

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv.core.events import Withdraw
from distinv.entry import NodeId
from distinv.errors import StorageError, StoreDamaged
from distinv.server.applier import Applier
from distinv.server.background_jobs import BackgroundJob
from distinv.server.clients.handler import ClientHandler
from distinv.server.context import Context
from distinv.server.peers.server_list import ServerList
from distinv.server.store.machine import Machine
from distinv.server.store.maintenance import Maintenance
from distinv.wire.messages import ServerInfo, StoreReport
from distinv.wire.versions import Since

_SILENT_REPORTS = 3
"""Number of intervals after which a server that sends no report is taken to be absent."""
_OUTVOTED = "its state differs from the state of a majority of the servers"
_DISPUTED = "its state differs from another server's, and no majority has confirmed it yet"


class Repair:
    def __init__(
        self,
        context: Context,
        client_handler: ClientHandler,
        applier: Applier,
        maintenance: Maintenance,
        server_list: ServerList,
    ) -> None:
        self._context = context
        self._node = context.node
        self._timing = timing = context.timing
        self._client_handler = client_handler
        self._applier = applier
        self._comparison = applier.comparison
        self._maintenance = maintenance
        self._server_list = server_list
        self.damage = ""
        """The reason why the store must be replaced, or ""."""
        self.due_at = now = context.node.now
        """Time of the next call to `review`."""
        self._reports: dict[NodeId, tuple[StoreReport, int]] = {}
        """The latest report of each other server, and the time when it arrived."""
        self._silence_us = _SILENT_REPORTS * timing.compare_us
        self._alone_at = self._accompanied_at = self._fetch_at = now
        self._report_at = self._scrub_at = now + timing.compare_us
        self._reported_index = 0
        self._serve_from = 0
        self._has_source = False
        """Whether another server could replace this server's store."""
        self._backoff_us = timing.compare_us

    # --- finding damage -----------------------------------------------------------------------

    def on_damage(self, damage: StoreDamaged | str) -> None:
        """Record damage. The server acts on it at the end of the turn."""
        self.damage, self.due_at = self.damage or str(damage), 0

    def watched(self, job: BackgroundJob) -> BackgroundJob:
        """Return a job whose result is the error if the store is damaged, or lost meanwhile."""

        def run() -> Any:
            try:
                return job.run()
            except StorageError as error:
                if self._node.has_store and not isinstance(error, StoreDamaged):
                    raise
                return error

        def finish(result: Any, now: int) -> None:
            if isinstance(result, StoreDamaged):
                self.on_damage(result)
            job.finish(result, now)

        return evolve(job, run=run, finish=finish)

    def on_report(self, peer: NodeId, report: StoreReport, now: int) -> None:
        self._reports[peer], self.due_at = (report, now), 0
        self._maintenance.retention.on_progress(peer, report.applied, now)
        self._maintenance.on_rejected(peer, report.rejected)

    def _inspect(self, now: int) -> None:
        """Take a sample if the log is idle, and scrub the next rows."""
        machine, timing = self._context.machine, self._timing
        try:
            if now >= self._report_at and 0 < machine.position.index == self._reported_index:
                self._comparison.sample(machine)
            if now >= self._scrub_at:
                self._scrub_at = now + timing.scrub_pause_us
                if not self.damage and not machine.scrub():
                    self._scrub_at = now + timing.scrub_step_us
        except StoreDamaged as damage:
            self.on_damage(damage)
        self.damage = self.damage or machine.damage

    # --- deciding -----------------------------------------------------------------------------

    def is_due(self, now: int) -> bool:
        machine = self._context.machine
        if machine.damage and not (self.damage and machine.is_usable):
            return True
        return (
            now >= self.due_at or self._server_list.is_changed or self._maintenance.purge_index > 0
        )

    def review(self, now: int) -> None:
        """Act on all that is known about the stores. Raises StoreDamaged if nothing can be done."""
        node, maintenance = self._node, self._maintenance
        before = maintenance.problem, node.withdrawn, node.damaged
        others = {NodeId(each.node): each for each in self._server_list.servers()}
        del others[node.self_id]
        known = self._reports = {
            peer: each for peer, each in self._reports.items() if peer in others
        }
        reports = {peer: each for peer, (each, at) in known.items() if now - at < self._silence_us}
        node.damaged = {peer: each.withdrawn for peer, (each, _) in known.items() if each.suspect}
        self._inspect(now)
        self._judge([*reports.values()], self._majority(others, reports))
        self._respond(others, reports, now)
        has_changed = before != (maintenance.problem, node.withdrawn, node.damaged)
        if has_changed:
            self._server_list.changed()
        if has_changed or now >= self._report_at:
            self._report(others, now)
        self.due_at = min(self._report_at, self._scrub_at)
        if node.withdrawn or self._applier.is_paused:
            self.due_at = min(self.due_at, now + self._timing.heartbeat_us)

    def _majority(
        self, others: dict[NodeId, ServerInfo], reports: dict[NodeId, StoreReport]
    ) -> int:
        """Return the number of equal states that outvote another."""
        comparable = 1
        for peer, server in others.items():
            report = reports.get(peer)
            if report is not None and report.abstains:
                continue  # A disputed store is not copied, so waiting for it would deadlock.
            is_gone = report is None and server.role == "unreachable"
            if is_gone and self._node.voters and not server.votes:
                continue  # The leader still lists a learner or a former voter that has stopped.
            comparable += 1
        return max(2, comparable // 2 + 1)

    def _judge(self, reports: list[StoreReport], majority: int) -> None:
        """Give up the store if it is lost, and describe its problem."""
        maintenance = self._maintenance
        is_outvoted = self._comparison.is_outvoted(reports, majority)
        if is_outvoted:
            self.damage = _OUTVOTED
            self._context.stores.mark_outvoted()
        if is_outvoted or (self.damage and not self._context.machine.is_usable):
            self.give_up_store()
        problem = f"has a damaged store: {self.damage}"[:TEXT_CHARS_MAX] if self.damage else ""
        if not problem and self._comparison.is_disputed(reports, majority):
            problem = f"has a disputed store: {_DISPUTED}"
        if problem and problem != maintenance.problem:
            self._context.log(f"this server {problem}", "error" if self.damage else "warning")
        maintenance.problem, self._node.is_suspect = problem, bool(problem)

    def give_up_store(self) -> None:
        """Close the store without flushing it, and continue on a stand-in."""
        self._withdraw(True)
        self._node.has_store = False
        self._context.machine.abandon()
        self._applier.use(self._context.stores.stand_in())

    def _respond(
        self, others: dict[NodeId, ServerInfo], reports: dict[NodeId, StoreReport], now: int
    ) -> None:
        """Decide whether to serve clients, to apply entries and to fetch a snapshot."""
        node, applier, base = self._node, self._applier, self._node.log.base.index
        intact = [peer for peer, each in reports.items() if each.applied and not each.suspect]
        if node.has_store:
            sources = [peer for peer in intact if self._has_our_state(peer, reports[peer])]
        else:
            sources = [peer for peer in intact if reports[peer].applied >= base]
            sources = sources or [peer for peer in others if self._is_older(others[peer])]
            node.log.evict_bodies(applier.commit)
        self._has_source = bool(sources)
        is_relieved = any(
            (others[peer].votes or not node.voters)
            and not (peer in reports and reports[peer].withdrawn)
            for peer in sources
        )
        is_current = node.has_store and node.applied >= self._serve_from
        self._withdraw(not is_current or (bool(self.damage) and is_relieved))
        self._maintenance.repair_from(sources if self.damage and now >= self._fetch_at else [], now)

        self._client_handler.expects_damage = bool(self.damage or node.damaged)
        self._alone_at = self._alone_at if others else now
        awaits_reports = len(reports) < len(others) and now < self._alone_at + self._silence_us
        awaits_reports |= 2 * (len(reports) + 1) <= len(others)  # The majority may be intact.
        # These servers can apply the compacted log only after a snapshot.
        behind = {peer for peer, each in reports.items() if base and not each.applied} | {
            peer
            for peer, (each, _) in self._reports.items()
            if max(each.applied, others[peer].index) < base
        }
        self._client_handler.reads.has_intact_peer = bool({*intact} - behind) or awaits_reports
        applier.alone_with = len(others) if len(behind) == len(others) else None
        applier.resume()
        if others or not node.may_change_settings:
            self._accompanied_at = now
        elif not node.has_store and now >= self._accompanied_at + self._silence_us:
            raise StoreDamaged(
                f"{self.damage}. No other server has a copy. Keep all files in the data directory. "
                "If a restart does not help, run `distinv salvage` or restore a backup"
            )

    def _has_our_state(self, peer: NodeId, report: StoreReport) -> bool:
        agrees = self._comparison.agrees(report)
        if agrees is not None:
            return agrees
        # In a busy shop, a report may share no sample with ours. That must not end a transfer.
        is_sending = self._node.is_repairing and peer == self._maintenance.fetch.source
        return is_sending and not report.abstains and report.applied >= self._node.log.base.index

    def _is_older(self, server: ServerInfo) -> bool:
        """Return whether a server is running a release that sends no reports."""
        protocol = self._context.endpoint.protocol_of(NodeId(server.node))
        return server.role != "unreachable" and 0 < protocol < Since.STATE_COMPARISON

    def _withdraw(self, withdrawn: bool) -> None:
        if withdrawn != self._node.withdrawn:
            self._context.step(Withdraw(withdrawn), self._node.now)
            self._context.update_leadership_view()
            self._client_handler.withdraw(withdrawn)

    def _report(self, others: dict[NodeId, ServerInfo], now: int) -> None:
        node, endpoint = self._node, self._context.endpoint
        # A leader must hear of a problem before it promotes this server.
        self._report_at = now + (
            self._timing.compare_us if node.has_store else self._timing.retry_us
        )
        self._reported_index = index = self._context.machine.position.index
        maintenance = self._maintenance
        is_behind = maintenance.fetch.source is not None and not node.is_repairing
        abstains = is_behind or not node.has_store
        samples = () if abstains else tuple(self._comparison.samples.items())
        report = StoreReport(
            index, samples, node.is_suspect, node.withdrawn, maintenance.rejected, abstains
        )
        for peer, server in others.items():
            protocol = endpoint.protocol_of(peer)
            if protocol >= Since.CHECKS_REJECTIONS:
                self._context.send(peer, report, now)
            elif protocol >= Since.STATE_COMPARISON:
                self._context.send(peer, replace(report, rejected=b""), now)
            elif server.address and server.role != "unreachable" and not endpoint.connected(peer):
                endpoint.connect(peer, server.address, now)

    @property
    def needs_recheck(self) -> bool:
        """Whether only a check of its own store could rid this server of its damage."""
        if not self.damage or self._has_source:
            return False
        # An entry that was rejected for damage must not be applied again (invariant 6).
        return not self._maintenance.purge_index

    def on_reopened(self, machine: Machine, now: int) -> None:
        """Continue on the server's own store, which has passed a full check."""
        self.damage = ""
        self.due_at = 0
        self._serve_from = self._applier.commit
        self._node.has_store = True
        self._context.log("the store has passed a full check; check the disk", "warning")
        self._applier.on_reopened(machine, now)

    def on_installing(self, now: int) -> None:
        """Prepare for a verified snapshot to take the place of the store."""
        if not self.damage:
            return
        self._withdraw(True)
        self.damage, self.due_at, self._serve_from = "", 0, self._applier.commit
        self._node.has_store = True
        self._maintenance.repairs += 1
        self._context.log("replaced the damaged store with a verified copy", "warning")
        # A failing disk or a bug may spoil each new store, so consecutive repairs slow down.
        ceiling_us = self._timing.snapshot_rest_ceiling_us
        if now > self._fetch_at + ceiling_us:
            self._backoff_us = self._timing.compare_us
        self._fetch_at = now + self._backoff_us
        self._backoff_us = min(2 * self._backoff_us, ceiling_us)
