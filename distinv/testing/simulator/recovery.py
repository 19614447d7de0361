"""Checks that a cluster returns to full strength without an operator, while the shop keeps selling.

A cluster is at *full strength* if every server has caught up and has an intact store and journal,
and as many servers vote as possible. A *setback* is a fault that hits a minority of such a cluster.
"""

from random import Random

from distinv.core.bootstrap import odd_voters
from distinv.core.quorum import majority
from distinv.testing.simulator.cluster.cluster import LEADER, SimCluster
from distinv.testing.simulator.cluster.server_store import DAMAGES
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.testing.simulator.cluster.settings import MS
from distinv.testing.simulator.faults.kinds import Blank, Crash, Damage, Fault, LoseWrite, Rot
from distinv.testing.simulator.scenario import Overdue

SNAPSHOTS_MAX = 3
"""Number of intact snapshots that one server may need for one recovery.

The first may have been outdated when the faults ended, and the second may precede a repair.
"""
_POLL_US = 50 * MS
_LAG_SYNCS = 6
"""Two writes, each of which takes up to three times the nominal time."""
_CALL_INTERVALS_US = (10 * MS, 40 * MS, 40 * MS, 40 * MS)
"""Mean intervals between the calls of all clients, one of which is chosen per run."""
_CALLS_PER_CHECK = 100
"""Number of calls during a slow snapshot check. They fill the log that is kept several times."""


class Recovery:
    """The part of the liveness phase in which the clients keep selling."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._plan = cluster.plan
        self._random = Random(f"setbacks {cluster.world.seed} {cluster.plan.stream}")

    def start_selling(self) -> None:
        call_us = self._random.choice(_CALL_INTERVALS_US) * self._plan.timeout_factor
        call_us = max(call_us, self._plan.check_us // _CALLS_PER_CHECK)
        if self._plan.tight:
            # A lagging server gets one chunk per sync, and a tight chunk holds only a few commands.
            call_us = max(call_us, self._plan.sync_us)
        for client in self._cluster.clients:
            client.keep_selling(call_us * self._plan.clients)

    def stop_selling(self) -> None:
        for client in self._cluster.clients:
            client.stop_selling()

    # --- setbacks -----------------------------------------------------------------------------

    def inject_setback(self) -> None:
        """Inject faults into a minority of the servers, and restart those that have stopped."""
        cluster, random = self._cluster, self._random
        voters = len(self._voters()) or len(cluster.quorum)
        tolerated = voters - majority(voters)
        if not tolerated:
            return
        down_us = random.randrange(1_000 * MS)
        for server in random.sample(cluster.quorum, random.randint(1, tolerated)):
            for fault in self._draw_faults(server, down_us):
                self._world.note("world", f"setback: {fault}")
                fault.inject(cluster)
        self._let_pass(down_us)
        self._start_servers()

    def _draw_faults(self, server: SimServer, down_us: int) -> list[Fault]:
        now, random = self._world.now, self._random
        damage = Damage(now, server.name, random.choice((*DAMAGES, "diverge")))
        crash = Crash(now, server.name, down_us)
        rot = Rot(now, server.name, random.random())
        blank = Blank(now, server.name, down_us)
        lost_write = LoseWrite(now, server.name, down_us)
        choices: list[list[Fault]] = [[damage], [crash], [blank], [lost_write]]
        if not self._plan.check_us:  # Slow runs are kept for faults that need a snapshot.
            choices += [[damage], [damage, crash], [rot], [rot, crash]]
        return random.choice(choices)

    def _start_servers(self) -> None:
        for server in self._cluster.quorum:
            self._cluster.start_or_replace(server)

    # --- waiting ------------------------------------------------------------------------------

    def wait_for_full_strength(self) -> None:
        """Run until the cluster is at full strength. Raises Overdue."""
        weakness = self._wait(self._plan.recovery_us)
        if weakness and self._break_tie():
            weakness = self._wait(self._plan.recovery_us)
        if weakness and self._lacks_only_votes():
            # A leader that has not seen a replacement join empty first gives the old id this long
            # to return (`core/replacement.py`).
            weakness = self._wait(self._world.timing.link_idle_us)
        if weakness:
            raise Overdue(f"the cluster has not returned to full strength: {weakness}")

    def _lacks_only_votes(self) -> bool:
        """Return whether votes are the only weakness, apart from entries that are on their way."""
        missing = self._missing_votes()
        return bool(missing) and self._weakness(committed=1) == missing

    def _wait(self, timeout_us: int) -> str:
        """Run until full strength or a timeout, and return the remaining weakness or ""."""
        world, servers = self._world, self._cluster.quorum
        passed_before = [server.snapshots_passed for server in servers]
        until = world.now + timeout_us
        world.restart_event_limit()
        committed = len(world.history.hashes) - 1
        committed_at = world.now
        while (weakness := self._weakness(committed)) and world.now < until:
            # A healthy server lags by the entries that its disk is still writing.
            if world.now - committed_at >= _LAG_SYNCS * self._plan.sync_us:
                committed = len(world.history.hashes) - 1
                committed_at = world.now
            self._let_pass(_POLL_US * self._plan.timeout_factor)
            self._remove_forgotten_voter()
            for server, before in zip(servers, passed_before):
                if server.broken:
                    self._cluster.start_or_replace(server)
                if server.snapshots_passed - before > SNAPSHOTS_MAX:
                    raise Overdue(
                        f"{server.name} has needed more than {SNAPSHOTS_MAX} snapshots to recover"
                    )
        world.restart_event_limit()
        return weakness

    def _remove_forgotten_voter(self) -> None:
        """Act as the operator if neither an id nor a name shows that a voter has been replaced."""
        if self._plan.names == "unique" or self._plan.shared_log:
            return
        for leader in self._cluster.servers_at(LEADER):
            assert leader.engine is not None
            for voter in leader.engine.node.voters:
                if voter in self._cluster.budget.forgotten_ids:
                    leader.operator.change_vote(voter, votes=False)
                    return

    def _let_pass(self, duration_us: int) -> None:
        def is_done() -> bool:
            self._world.check_spinning()
            return False

        self._world.run_until(self._world.now + duration_us, is_done)

    def _weakness(self, committed: int) -> str:
        """Describe why the cluster is not at full strength, or return "".

        The log keeps growing, so a server has caught up once it has applied entry `committed`.
        """
        cluster = self._cluster
        for server in cluster.quorum:
            if server.engine is None:
                return f"{server.name} is not running"
            if server.applied < max(committed, 1):
                return f"{server.name} has applied {server.applied} of {committed} entries"
        for server in cluster.quorum:
            if server.needs_repair():
                return f"{server.name} has not repaired its store"
            if server.disk.has_corrupted_entries:
                return f"{server.name} still has damage in its journal"
        for client in cluster.clients:
            if client.has_final_calls:
                return f"{client.name} is waiting for a response"
        return self._missing_votes()

    def _missing_votes(self) -> str:
        if self._plan.shared_log:
            return ""
        cluster = self._cluster
        eligible = [each for each in cluster.quorum if not cluster.budget.was_demoted(each)]
        wanted = odd_voters(max(1, len(eligible)), self._world.config.limits.voters_max)
        voters = self._voters()
        if len(voters) < wanted:
            return f"only {len(voters)} of {wanted} servers vote"
        return ""

    def _voters(self) -> list[SimServer]:
        """Return the servers that vote in every voter set that some server considers active."""
        servers = self._cluster.quorum
        if self._plan.shared_log:
            return []
        sets = [ids for each in servers if each.engine for ids in each.engine.consensus.sets]
        return [each for each in servers if all(each.node_id in ids for ids in sets)]

    def _break_tie(self) -> bool:
        """Act as the operator if the current stores differ, and the intact ones are no majority.

        No server can know which of them are right. Return whether there was such a tie.
        """
        cluster = self._cluster
        current = [each for each in cluster.quorum if each.can_be_compared]
        wrong = [each for each in current if each.has_diverged]
        if len(current) != 2 * len(wrong) or not wrong:
            return False
        if not all(each.engine and each.engine.node.is_suspect for each in current):
            return False
        for server in wrong:
            self._world.note(server.name, "has its store discarded by the operator")
            server.discard_store()
        # During the tie, no other server could take over from a store that is also damaged.
        for client in cluster.clients:
            client.retry_after_repair()
        return True
