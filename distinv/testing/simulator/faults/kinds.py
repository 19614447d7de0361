"""The faults that the simulator can inject, one class per kind.

A fault does nothing if its target does not exist (for example, if there is no leader yet). Faults
therefore do not depend on each other, and any of them can be removed from a plan (see `plan.py`).
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import partial

from attrs import frozen

from distinv.entry import EntryKind
from distinv.storage.api import BaseRecord, BootstrapRecord, EntryRecord, PromiseRecord, Record
from distinv.testing.simulator.checks.switches import describe
from distinv.testing.simulator.cluster.clients import READ_INTERVAL_US, SimClient
from distinv.testing.simulator.cluster.cluster import LEADER, SimCluster
from distinv.testing.simulator.cluster.server_traps import CrashPoint
from distinv.testing.simulator.cluster.servers import SimServer
from distinv.wire.batch import PluginSwitch, decode_batch


def _ms(time_us: int) -> str:
    return f"{time_us / 1000:.0f} ms" if time_us >= 1_000 else f"{time_us} us"


@frozen
class Fault(ABC):
    at_us: int

    @abstractmethod
    def inject(self, cluster: SimCluster) -> bool:
        """Inject the fault now. Return False if it has no target."""


# --- processes ------------------------------------------------------------------------------------


@frozen
class Crash(Fault):
    """A server loses power, and with it some or all of its unsynced writes."""

    target: str
    down_us: int

    def __str__(self) -> str:
        return f"{self.target} crashes and is down for {_ms(self.down_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        servers = [server for server in cluster.servers_at(self.target) if server.alive]
        for server in servers:
            cluster.crash(server, self.down_us)
        return bool(servers)


@frozen
class PowerCut(Fault):
    """All servers lose power at once. Optionally, the followers' disks stall shortly beforehand."""

    down_us: tuple[int, ...]
    """Downtime of each server, by server number."""
    held_us: int
    """Time for which the followers' disks stall before the power cut."""
    leader_us: int
    """Additional downtime of the leader."""

    def __str__(self) -> str:
        downs = ", ".join(_ms(down) for down in self.down_us)
        if self.leader_us:
            downs += f" (the leader stays down {_ms(self.leader_us)} longer)"
        held = (
            f" after the followers' disks have stalled for {_ms(self.held_us)}"
            if self.held_us
            else ""
        )
        return f"the power fails{held}; the servers stay down for {downs}"

    def inject(self, cluster: SimCluster) -> bool:
        if self.held_us:
            leaders = cluster.servers_at(LEADER)
            for server in cluster.servers:
                if server not in leaders:
                    server.disk.stall(cluster.world.now + self.held_us + 1)
        cluster.world.after(self.held_us, self._cut, cluster)
        return True

    def _cut(self, cluster: SimCluster) -> None:
        if not cluster.world.healed:
            for server, down_us in zip(cluster.servers, self.down_us):
                cluster.crash(server, down_us + self.leader_us * server.leads)


_ENTRY_KINDS = {"noop": EntryKind.NOOP, "voters": EntryKind.VOTERS}


@frozen
class Trap(Fault):
    """The next server to write a given kind of record crashes, and restarts quickly."""

    writing: str
    """The kind of record that triggers the crash.

    - "promise": a promise to another server
    - "noop": a new leader's first entry
    - "entry": an entry on a follower
    - "voters": a voter change on the leader
    - "switch": a switch of plugins on the leader
    - "base": a log compaction or a snapshot installation
    - "birth": a bootstrap record
    """
    how: str
    """The moment of the crash.

    - "mid-turn": only some of the turn's datagrams are sent, and nothing is written.
    - "mid-sync": all datagrams are sent, but the sync does not complete.
    - "after-sync": shortly after the sync completes.
    """
    down_us: int

    def __str__(self) -> str:
        return (
            f"the next server that writes a {self.writing!r} record will crash {self.how} and "
            f"stay down for {_ms(self.down_us)}"
        )

    def inject(self, cluster: SimCluster) -> bool:
        cluster.world.note("world", f"sets a trap: {self}")
        cluster.traps.append(partial(self._on_write, cluster))
        return True

    def _on_write(
        self, cluster: SimCluster, server: SimServer, records: Sequence[Record]
    ) -> CrashPoint | None:
        if not any(self._matches(server, record) for record in records):
            return None
        self.trigger(cluster, server, records)
        return CrashPoint(self.how, self.down_us)

    def _matches(self, server: SimServer, record: Record) -> bool:
        if isinstance(record, EntryRecord):
            own = record.entry.ballot.node == server.node_id
            if self.writing == "switch" and own and record.entry.kind == EntryKind.COMMANDS:
                return PluginSwitch in map(type, decode_batch(record.entry.payload))
            if self.writing in _ENTRY_KINDS:
                return own and record.entry.kind == _ENTRY_KINDS[self.writing]
            return self.writing == "entry" and not own
        if isinstance(record, PromiseRecord):
            return self.writing == "promise" and record.ballot.node != server.node_id
        if isinstance(record, BaseRecord):
            return self.writing == "base"
        return self.writing == "birth" and isinstance(record, BootstrapRecord)

    def trigger(self, cluster: SimCluster, server: SimServer, records: Sequence[Record]) -> None:
        """Hook that runs when a write triggers this fault, just before `server` crashes."""
        cluster.world.note(
            server.name, f"crashes {self.how} (triggered by writing a {self.writing!r} record)"
        )


@frozen
class Eclipse(Trap):
    """Tests that a follower remembers its vote after a crash.

    1. The leader's messages are dropped until a follower votes for a new candidate.
    2. That follower crashes and restarts.
    3. The old leader's messages get through again, and the candidate's messages are dropped.

    If the follower lost its vote in the crash, both leaders can now commit entries.
    """

    dark_us: int

    def __str__(self) -> str:
        return (
            f"the leader's messages are dropped for {_ms(self.dark_us)}; the first server to "
            f"vote for a new leader will crash {self.how} and stay down for {_ms(self.down_us)}"
        )

    def inject(self, cluster: SimCluster) -> bool:
        leaders = cluster.servers_at(LEADER)
        for leader in leaders:
            cluster.world.note("network", f"{self}")
            for server in cluster.servers:
                cluster.world.block(leader.host, server.host, cluster.world.now + self.dark_us)
            cluster.traps.append(partial(self._on_write, cluster))
        return bool(leaders)

    def trigger(self, cluster: SimCluster, server: SimServer, records: Sequence[Record]) -> None:
        super().trigger(cluster, server, records)
        owners = [each.ballot.node for each in records if isinstance(each, PromiseRecord)]
        until = cluster.world.now + self.dark_us
        for other in cluster.servers:
            cluster.world.unblock(other.host, server.host)
            if other.node_id in owners:
                for one in cluster.servers:
                    cluster.world.block(other.host, one.host, until)
                cluster.world.note(
                    "network", f"all messages from {other.name} are dropped for {_ms(self.dark_us)}"
                )


@frozen
class Pause(Fault):
    """A server or client process freezes, as with SIGSTOP."""

    target: str
    for_us: int

    def __str__(self) -> str:
        return f"{self.target} pauses for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        processes = cluster.targets(self.target)
        for process in processes:
            process.pause(cluster.world.now + self.for_us)
            cluster.world.note(process.name, f"is paused for {_ms(self.for_us)}")
        return bool(processes)


@frozen
class WrongReport(Fault):
    """The lifelines of some followers report the end of a leader that still runs."""

    targets: tuple[str, ...]

    def __str__(self) -> str:
        return f"the leader's end is wrongly reported to {', '.join(self.targets)}"

    def inject(self, cluster: SimCluster) -> bool:
        leaders = cluster.servers_at(LEADER)
        servers = [server for target in self.targets for server in cluster.servers_at(target)]
        for leader in leaders:
            for server in servers:
                cluster.world.note(server.name, f"wrongly hears that {leader.name} has ended")
                server.on_ended(leader.address)
        return bool(leaders and servers)


@frozen
class SlowCommand(Fault):
    """Some servers need a long time to apply the next entry, and read no messages meanwhile."""

    targets: tuple[str, ...]
    for_us: int

    def __str__(self) -> str:
        return f"the next entry takes {_ms(self.for_us)} on {', '.join(self.targets)}"

    def inject(self, cluster: SimCluster) -> bool:
        next_index = len(cluster.world.history.hashes)
        servers = [server for name in self.targets for server in cluster.servers_at(name)]
        for server in servers:
            server.long_turns.slow_entries[next_index] = self.for_us
        return bool(servers)


@frozen
class Backlog(Fault):
    """A server needs a long time for each of the next entries, and so falls behind."""

    target: str
    entries: int
    entry_us: int

    def __str__(self) -> str:
        return f"the next {self.entries} entries take {_ms(self.entry_us)} each on {self.target}"

    def inject(self, cluster: SimCluster) -> bool:
        last = len(cluster.world.history.hashes) - 1 + self.entries
        servers = cluster.servers_at(self.target)
        for server in servers:
            server.long_turns.add_backlog(last, self.entry_us)
        return bool(servers)


@frozen
class ClientCrash(Fault):
    """A client crashes. After its restart it resends its commands that have idempotency keys."""

    client: int
    down_us: int

    def __str__(self) -> str:
        return f"client-{self.client} crashes and is down for {_ms(self.down_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        if self.client >= len(cluster.clients) or not cluster.clients[self.client].alive:
            return False
        client = cluster.clients[self.client]
        client.crash()
        cluster.world.after(self.down_us, cluster.start_client, client)
        return True


@frozen
class HandOver(Fault):
    """The leader is asked to transfer its leadership."""

    def __str__(self) -> str:
        return "the leader is asked to transfer leadership"

    def inject(self, cluster: SimCluster) -> bool:
        leaders = cluster.servers_at(LEADER)
        for server in leaders:
            cluster.world.note(server.name, "is asked to transfer leadership")
            server.operator.transfer_leadership()
        return bool(leaders)


# --- network --------------------------------------------------------------------------------------


@frozen
class Cut(Fault):
    """A network partition, in both directions or in only one."""

    side: tuple[str, ...]
    """Names of the processes on one side. All others are on the other side."""
    one_way: bool
    for_us: int

    def __str__(self) -> str:
        arrow = "cannot reach" if self.one_way else "partitioned from"
        return f"{', '.join(self.side)} {arrow} the rest for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        side = [process for name in self.side for process in cluster.targets(name)]
        rest = [process for process in cluster.processes if process not in side]
        until = cluster.world.now + self.for_us
        for one in side:
            for other in rest:
                cluster.world.block(one.host, other.host, until)
                if not self.one_way:
                    cluster.world.block(other.host, one.host, until)
        names = ", ".join(process.name for process in side)
        arrow = "cannot reach" if self.one_way else "partitioned from"
        cluster.world.note(
            "network", f"{names or 'no process'} {arrow} the rest for {_ms(self.for_us)}"
        )
        return bool(side and rest)


@frozen
class Bridge(Fault):
    """A partition in which each server can reach only one central server, the hub.

    The hub may also restart repeatedly.
    """

    hub: str
    for_us: int
    restart_every_us: int
    """Time between restarts of the `hub` server, or 0 if that server does not restart."""

    def __str__(self) -> str:
        restarts = f" and restarts every {_ms(self.restart_every_us)}"
        return (
            f"only {self.hub} can reach the others for "
            f"{_ms(self.for_us)}{restarts if self.restart_every_us else ''}"
        )

    def inject(self, cluster: SimCluster) -> bool:
        until = cluster.world.now + self.for_us
        hubs = cluster.servers_at(self.hub)
        for hub in hubs:
            cluster.world.note("network", f"{self}")
            spokes = [server for server in cluster.servers if server is not hub]
            for one in spokes:
                for other in spokes:
                    if one is not other:
                        cluster.world.block(one.host, other.host, until)
            if self.restart_every_us:
                self._restart(cluster, until)
        return bool(hubs)

    def _restart(self, cluster: SimCluster, until: int) -> None:
        if cluster.world.now < until and not cluster.world.healed:
            for hub in cluster.servers_at(self.hub):
                cluster.crash(hub, 10_000)
            cluster.world.after(self.restart_every_us, self._restart, cluster, until)


@frozen
class Depose(Fault):
    """The other servers replace the leader, while one client keeps reading from it.

    That client hears from no other server, but can still send to them. The other clients lose the
    leader, and write to its successor. The leader hears only from one follower, the *witness*.
    """

    is_witness_cut_off: bool
    """Whether the witness keeps following the leader. If not, it takes part in the election."""
    for_us: int

    def __str__(self) -> str:
        side = "follows it" if self.is_witness_cut_off else "helps to replace it"
        return (
            f"one client reads from an isolated leader for {_ms(self.for_us)}, and the leader "
            f"hears only from a witness that {side}"
        )

    def inject(self, cluster: SimCluster) -> bool:
        leaders = cluster.servers_at(LEADER)
        followers = [each for each in cluster.servers if each.engine and not each.leads]
        clients = [each for each in cluster.clients if each.alive]
        if len(leaders) != 1 or len(followers) < 2 or len(clients) < 2:
            return False
        witness = min(followers, key=lambda each: each.node_id)  # As clients choose.
        self.begin(cluster, leaders[0], witness, clients[-1])
        return True

    def begin(
        self, cluster: SimCluster, leader: SimServer, witness: SimServer, reader: SimClient
    ) -> None:
        """Start reading, and cut the network once the reader has had time to find a witness."""
        cut_after_us = 5 * READ_INTERVAL_US
        reader.keep_reading(cut_after_us + self.for_us)
        cluster.world.after(cut_after_us, self._cut, cluster, leader, witness, reader)

    def _cut(
        self, cluster: SimCluster, leader: SimServer, witness: SimServer, reader: SimClient
    ) -> None:
        world = cluster.world
        if world.healed:
            return
        world.note("network", f"{self}")
        until = world.now + self.for_us
        side = [leader, witness] if self.is_witness_cut_off else [leader]
        for other in cluster.processes:
            if other is reader or other in side:
                continue
            world.block(other.host, reader.host, until)
            for server in side:
                world.block(server.host, other.host, until)
                if other is not witness:
                    world.block(other.host, server.host, until)
        for client in cluster.clients:
            if client.alive and client is not reader:
                client.submit_keyed()


@frozen
class Split(Fault):
    """Two servers cannot reach each other until the faults end, but both reach all others."""

    one: str
    other: str

    def __str__(self) -> str:
        return f"{self.one} and {self.other} cannot reach each other"

    def inject(self, cluster: SimCluster) -> bool:
        servers = [*cluster.servers_at(self.one), *cluster.servers_at(self.other)]
        if len(servers) != 2:
            return False
        one, other = servers
        cluster.world.note("network", f"{self}")
        cluster.world.block(one.host, other.host)
        cluster.world.block(other.host, one.host)
        return True


@frozen
class Clog(Fault):
    """Datagrams on one link are held back, then delivered in a burst in random order."""

    source: str
    target: str
    for_us: int

    def __str__(self) -> str:
        return f"the link from {self.source} to {self.target} is clogged for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        sources, targets = cluster.targets(self.source), cluster.targets(self.target)
        for source in sources:
            for target in targets:
                cluster.world.clog(source.host, target.host, cluster.world.now + self.for_us)
                cluster.world.note("network", f"{self}")
        return bool(sources and targets)


@frozen
class Move(Fault):
    """Servers get different addresses, as after a router is replaced."""

    targets: tuple[str, ...]
    exchange: bool
    """Whether the servers swap addresses instead of getting new ones."""

    def __str__(self) -> str:
        names = ", ".join(self.targets)
        return f"{names} swap addresses" if self.exchange else f"{names} get new addresses"

    def inject(self, cluster: SimCluster) -> bool:
        world = cluster.world
        servers = [server for name in self.targets for server in cluster.servers_at(name)]
        if self.exchange:
            addresses = [server.address for server in (*servers[1:], *servers[:1])]
        else:
            addresses = [world.free_address() for _ in servers]
        for server, address in zip(servers, addresses):
            world.note(server.name, f"moves to address {address[0]}")
            world.move(server, address)
        return bool(servers)


# --- disks and clocks -----------------------------------------------------------------------------


@frozen
class Stall(Fault):
    """A server's disk temporarily stops completing writes."""

    target: str
    for_us: int

    def __str__(self) -> str:
        return f"the disk of {self.target} stalls for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        servers = cluster.servers_at(self.target)
        for server in servers:
            server.disk.stall(cluster.world.now + self.for_us)
            cluster.world.note(server.name, f"has a stalled disk for {_ms(self.for_us)}")
        return bool(servers)


@frozen
class Fill(Fault):
    """A server's disk fills up. The server is restarted once there is space again."""

    target: str
    for_us: int

    def __str__(self) -> str:
        return f"the disk of {self.target} is full for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        servers = cluster.servers_at(self.target)
        for server in servers:
            server.disk.full_until = cluster.world.now + self.for_us
            cluster.world.note(server.name, f"has a full disk for {_ms(self.for_us)}")
            cluster.world.after(self.for_us, cluster.start, server)
        return bool(servers)


@frozen
class Rot(Fault):
    """A bit flips in a stored log entry. Only a minority of the disks are ever corrupted."""

    target: str
    fraction: float
    """Relative position in the log, from 0 (first entry) to just below 1 (last entry)."""

    def __str__(self) -> str:
        return (
            f"one log entry on {self.target} is corrupted (at {self.fraction:.0%} of the log's "
            "length)"
        )

    def inject(self, cluster: SimCluster) -> bool:
        struck = False
        for server in cluster.servers_at(self.target):
            if server.disk.rotten or not cluster.budget.may_lose(server, rots=True):
                continue
            index = server.disk.rot(self.fraction)
            if index:
                cluster.world.note(
                    server.name, f"has a corrupted disk: one bit of entry {index} is flipped"
                )
                struck = True
        return struck


@frozen
class LoseWrite(Fault):
    """A server crashes, and its last synced write becomes unreadable. It counts as a `Rot`."""

    target: str
    down_us: int

    def __str__(self) -> str:
        return f"{self.target} loses its last write and is down for {_ms(self.down_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        struck = False
        for server in cluster.servers_at(self.target):
            if server.disk.last_index and cluster.budget.may_lose(server, rots=True):
                cluster.crash(server, self.down_us)
                server.disk.destroy_last_write()
                cluster.world.note(server.name, "loses the last write to its journal")
                struck = True
        return struck


@frozen
class Damage(Fault):
    """A server's store goes bad. `how` is a key of `DAMAGES`, or "diverge"."""

    target: str
    how: str

    def __str__(self) -> str:
        return f"the store of {self.target} is damaged ({self.how})"

    def inject(self, cluster: SimCluster) -> bool:
        servers = cluster.servers_at(self.target)
        return any(cluster.budget.may_damage(each) and each.damage(self.how) for each in servers)


@frozen
class Jump(Fault):
    """A server's wall clock jumps forwards or backwards."""

    target: str
    by_us: int

    def __str__(self) -> str:
        return f"the clock of {self.target} jumps by {self.by_us / 1_000_000:+.1f} s"

    def inject(self, cluster: SimCluster) -> bool:
        servers = cluster.servers_at(self.target)
        for server in servers:
            server.jump_clock(self.by_us)
        return bool(servers)


@frozen
class Ahead(Fault):
    """The wall clocks of some servers jump far ahead, and are corrected after a while."""

    targets: tuple[str, ...]
    by_us: int
    for_us: int

    def __str__(self) -> str:
        hours = self.by_us / 3_600_000_000
        names = ", ".join(self.targets)
        return f"the clocks of {names} are {hours:.1f} h ahead for {_ms(self.for_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        servers = [server for name in self.targets for server in cluster.servers_at(name)]
        for server in servers:
            server.jump_clock(self.by_us)
            cluster.world.after(self.for_us, server.jump_clock, -self.by_us)
        return bool(servers)


# --- membership -----------------------------------------------------------------------------------


@frozen
class Arrive(Fault):
    """A new server starts with an empty disk."""

    target: str
    never_vote: bool = False

    def __str__(self) -> str:
        if self.never_vote:
            return f"{self.target} joins, and must not vote"
        return f"{self.target} joins"

    def inject(self, cluster: SimCluster) -> bool:
        servers = [server for server in cluster.servers_at(self.target) if not server.alive]
        for server in servers:
            cluster.world.note(server.name, "joins")
            server.never_vote = self.never_vote and not cluster.plan.shared_log
            cluster.start(server)
        return bool(servers)


@frozen
class Blank(Fault):
    """A server loses its disk and returns with a new id, if the fault budget allows it."""

    target: str
    down_us: int

    def __str__(self) -> str:
        return f"{self.target} loses its disk and is down for {_ms(self.down_us)}"

    def inject(self, cluster: SimCluster) -> bool:
        lost = False
        for server in cluster.servers_at(self.target):
            if cluster.budget.may_lose(server) and not cluster.budget.might_form_second_cluster(
                server
            ):
                cluster.world.note(server.name, "loses its disk")
                cluster.budget.lose(server)
                cluster.crash(server, self.down_us)
                lost = True
        return lost


@frozen
class ChangeVote(Fault):
    """The leader is asked to promote a server or, if the fault budget allows it, to demote one."""

    target: str
    votes: bool

    def __str__(self) -> str:
        return f"request to {'promote' if self.votes else 'demote'} {self.target}"

    def inject(self, cluster: SimCluster) -> bool:
        pairs = [
            (one, other)
            for one in cluster.servers_at(LEADER)
            for other in cluster.servers_at(self.target)
            if self.votes or cluster.budget.may_remove(other)
        ]
        for leader, server in pairs:
            cluster.world.note(leader.name, f"receives a {self}")
            cluster.budget.change_vote(server, votes=self.votes)
            leader.operator.change_vote(server.node_id, votes=self.votes)
        return bool(pairs)


# --- credentials and keys -------------------------------------------------------------------------


@frozen
class Revoke(Fault):
    """A client's name is revoked. The client may be using a credential or the cluster key."""

    client: int

    def __str__(self) -> str:
        return f"access is revoked for client-{self.client}"

    def inject(self, cluster: SimCluster) -> bool:
        leaders = cluster.servers_at(LEADER)
        if (
            not leaders
            or self.client >= len(cluster.clients)
            or not cluster.clients[self.client].alive
        ):
            return False
        client = cluster.clients[self.client]
        cluster.world.note(leaders[0].name, f"is asked to revoke {client.who}")
        client.denied = True
        leaders[0].operator.revoke(client.who)
        return True


@frozen
class ChangeKey(Fault):
    """One step of a cluster key rotation. The step is skipped if it would lock a server out."""

    step: str
    """One of "add", "use" or "drop"."""

    def __str__(self) -> str:
        return (
            f"the servers are asked to {self.step} "
            f"{'the old' if self.step == 'drop' else 'a new'} key"
        )

    def inject(self, cluster: SimCluster) -> bool:
        world, servers = cluster.world, [server for server in cluster.servers if not server.broken]
        key, changed = world.next_key, cluster.old_key is not None
        if not cluster.plan.sealed or changed is not (self.step == "drop"):
            return False
        if self.step == "add":
            for server in servers:
                server.operator.change_key("add", key)
            world.keys = [world.key, key]
            return True
        if not all(server.has_key(key) for server in servers):
            return False  # Like `distinv key`, stop if a server is down or lacks the key.
        if self.step == "use":
            for server in servers:
                server.operator.change_key("use", key)
            cluster.old_key, world.key = world.key, key
            world.keys.reverse()
            return True
        assert cluster.old_key is not None
        for client in cluster.clients:
            if client.alive and client.key != key:
                client.crash()
                world.after(1, cluster.start_client, client)
        for server in servers:
            server.operator.record_key_drop(cluster.old_key)
            server.operator.change_key("drop", cluster.old_key)
        world.keys = [key]
        return True


# --- plugins --------------------------------------------------------------------------------------


@frozen
class Switch(Fault):
    """A client asks the cluster to switch its plugins. An empty name keeps the current plugin."""

    client: int
    election: str
    multicast: str

    def __str__(self) -> str:
        switch = PluginSwitch(self.election, self.multicast)
        return f"client-{self.client} requests a {describe(switch)}"

    def inject(self, cluster: SimCluster) -> bool:
        client = cluster.clients[self.client % len(cluster.clients)]  # Shrinking removes clients.
        if not (cluster.plan.switching and client.alive):
            return False
        client.switch(self.election, self.multicast)
        return True


KINDS = tuple(
    name
    for name, kind in globals().items()
    if isinstance(kind, type) and issubclass(kind, Fault) and kind is not Fault
)
"""The names of all faults above, in order."""
