"""The applier, the maintenance and the repair of one server, with fakes for all around them."""

from types import SimpleNamespace
from unittest.mock import Mock

from attrs import evolve

from distinv.config import SECOND, Limits, Timing
from distinv.core import events
from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.core.log import Log
from distinv.entry import (
    ORIGIN,
    Ballot,
    EntryKind,
    Position,
    SnapshotHead,
    Voter,
    VoterSet,
    make_entry,
)
from distinv.server.applier import Applier
from distinv.server.store.maintenance import Maintenance
from distinv.server.store.repair import Repair
from distinv.wire.batch import ChosenPlugins, ClusterSettings
from distinv.wire.codec import decode_untrusted
from distinv.wire.messages import ServerInfo, SnapshotPart
from distinv.wire.versions import NEWEST_PROTOCOL
from support.server.partial_context import partial_context
from support.server.virtual_cluster import first_entry

TIMING = Timing()
LIMITS = evolve(Limits(), log_keep_entries=1_000)
START = 1_000 * SECOND
BALLOT = Ballot(1, 1)
VOTERS = VoterSet("shop", 9, (Voter(1, "s1"),))


def head(index, size=100):
    position = Position(index, BALLOT, b"h" * 16)
    return SnapshotHead(position, SECOND, 1, BALLOT, VOTERS, size, bytes([index]) * 16)


class Copy:
    """A finished snapshot of zeros."""

    def __init__(self, head):
        self.head = head
        self.closed = False

    def read(self, offset, size):
        return bytes(size)

    def close(self):
        self.closed = True


class FakeStores:
    """Keeps a received snapshot in memory, and records the copies that it makes."""

    def __init__(self):
        self.data = b""
        self.verified = []
        self.folders = []
        self.is_outvoted = False

    def resume(self):
        return None

    def begin(self, head):
        self.data = b""

    def write(self, offset, data):
        assert offset == len(self.data)
        self.data += data

    def maker(self, machine, *, verify=False):
        self.verified.append(verify)
        return lambda: Copy(head(machine.position.index))

    def stand_in(self):
        return FakeMachine(ORIGIN)

    def contradicted(self):
        return self.folders

    def mark_outvoted(self):
        self.is_outvoted = True


class FakeMachine:
    """A machine whose result for an entry is the entry's index."""

    time_us = SECOND
    cluster_settings = ClusterSettings(1)
    chosen_limits = ()
    dropped_keys = ()
    plugins = ChosenPlugins()
    damage = ""
    damage_rejections = 0
    digest = "ab" * 16
    is_newly_restored = False
    is_usable = was_routine = has_client_data = can_shrink_wal = is_pass_complete = True
    checkpoint_due = is_abandoned = False
    scrubs = 0

    def __init__(self, position, **fields):
        self.position = position
        self.changes = {}
        """The attributes that an entry sets, by its index."""
        self.options = {}
        """The options with which an entry was applied, by its index."""
        vars(self).update(fields)

    def apply(self, entry, **options):
        assert entry.index == self.position.index + 1
        self.position, self.time_us, self.was_routine = entry.position, entry.time_us, True
        self.options[entry.index] = options
        vars(self).update(self.changes.get(entry.index, {}))
        return [entry.index] if options["build_results"] else []

    def state_digest(self):
        return self.digest

    def scrub(self):
        self.scrubs += 1
        return self.is_pass_complete

    def shrink_wal(self):
        return self.can_shrink_wal

    def checkpointer(self):
        return lambda: self.position

    def abandon(self):
        self.is_abandoned = True


class Rig:
    """Server 1, a follower whose log has the entries 11 to 30, of which it has applied 20."""

    def __init__(self, peers=(2, 3), *, payload_bytes=100, machine=None, **fields):
        self.payload = bytes(payload_bytes)
        self.log = Log([first_entry(9, {1: 1})], cache_bytes=0)
        self.journal = {}
        self.append(29)
        self.log.compact(self.log.base_at(10))
        self.calls = []
        """The calls to the other components, each as a tuple of its name and its arguments."""
        self.events = []
        self.sent = []
        self.servers = {}
        self.protocols = {}
        for peer in (1, *peers):
            self.list_server(peer)
        self.stores = FakeStores()
        self.node = self._node()
        self.context = partial_context(
            **{
                "limits": LIMITS,
                "node": self.node,
                "machine": FakeMachine(self.log.position(20), **(machine or {})),
                "endpoint": self._endpoint(),
                "settings": SimpleNamespace(journal_damage_us=0),
                "stores": self.stores,
                "step": self._step,
                "update_leadership_view": self._records("update_view"),
                "lines": [],
                "read_log": lambda first, last, bytes_max: [self.journal[first]],
                "scrub_log": None,
                "disk": None,
            }
            | fields
        )
        self.maintenance = Maintenance(self.context, self._listed)
        self.fetch = self.maintenance.fetch
        self.clients = self._clients()
        self.control = self._control()
        self.watchers = SimpleNamespace(waiting=(), on_applied=self._records("watchers"))
        self.applier = Applier(self.context, self.clients, self.control, self.watchers)
        self.server_list = SimpleNamespace(
            servers=self._listed,
            is_changed=False,
            changed=self._records("list_changed"),
            contacts=Mock(unheard=tuple),
            recheck_unreachable=lambda: None,
            seek_moved_servers=lambda now: None,
        )
        self.repair = Repair(
            self.context, self.clients, self.applier, self.maintenance, self.server_list
        )

    def _node(self):
        return SimpleNamespace(
            self_id=1,
            now=START,
            log=self.log,
            applied=20,
            commit=20,
            commit_emitted=20,
            role=Follower.__new__(Follower),
            leader=2,
            voters=(1, 2, 3),
            bootstrap=None,
            owns_log=True,
            has_store=True,
            has_client_data=True,
            withdrawn=False,
            is_suspect=False,
            is_repairing=False,
            damaged={},
            needs_snapshot=False,
            may_fetch_snapshot=True,
            may_change_settings=True,
            backlog_waits_until=0,
            clock_us=START,
            snapshot_write_id=0,
            durability=SimpleNamespace(durable_index=30, next_write_id=7),
            name_of="node {}".format,
            log_message=lambda text: self.context.log(text),
            mark_used=self._records("mark_used"),
        )

    def _endpoint(self):
        def send(peer, data, now):
            self.sent.append((peer, decode_untrusted(data)))

        return SimpleNamespace(
            protocol_of=self.protocols.get,
            connected=lambda peer: self.protocols[peer] > 0,
            connect=self._records("connect"),
            send=send,
            send_now=send,
        )

    def _clients(self):
        return SimpleNamespace(
            pending=0,
            in_log=0,
            reads=SimpleNamespace(linearizable=(), behind=(), serve=self._records("reads")),
            on_applied=self._records("results"),
            on_installed=self._records("clients_installed"),
            withdraw=self._records("withdraw"),
        )

    def _control(self):
        return SimpleNamespace(
            maintenance=self.maintenance,
            admin=SimpleNamespace(pending_revocations=(), on_applied=self._records("revocations")),
            commits=SimpleNamespace(waiting=(), on_applied=self._records("commit_checks")),
            keys=SimpleNamespace(dropped=FakeMachine.dropped_keys, enforce=self._records("keys")),
            plugins=SimpleNamespace(chosen=FakeMachine.plugins, follow=self._records("plugins")),
            switches=SimpleNamespace(on_applied=self._records("switches")),
        )

    def _records(self, name):
        return lambda *arguments: self.calls.append((name, *arguments))

    def _listed(self):
        return tuple(self.servers.values())

    def _step(self, event, now):
        self.events.append(event)
        if isinstance(event, events.Withdraw):
            self.node.withdrawn = event.withdrawn
        elif isinstance(event, events.EntryApplied):
            self.node.applied = event.index

    @property
    def machine(self):
        return self.context.machine

    def called(self, name):
        """Return the arguments of each call with this name."""
        return [call[1:] for call in self.calls if call[0] == name]

    def logged(self):
        return [(line.level, line.text) for line in self.context.lines]

    def list_server(self, node, *, role="follower", index=30, protocol=NEWEST_PROTOCOL):
        """Add or replace a server in the list. Protocol 0 means that it is not connected."""
        self.servers[node] = ServerInfo(node, f"s{node}", ("127.0.0.1", node), role, index, True)
        self.protocols[node] = protocol

    def append(self, count=1, time_us=SECOND):
        for _ in range(count):
            entry = make_entry(self.log.last, BALLOT, time_us, EntryKind.COMMANDS, self.payload)
            self.log.append(entry)
            self.journal[entry.index] = entry

    def commit(self, index):
        self.node.commit = self.node.commit_emitted = index
        self.applier.on_committed(events.Committed(index), START)

    def lead(self, ballot=BALLOT):
        """Become the only voter, and a leader without followers."""

        class Lone(Leader):
            followers = ()

            def __init__(self):
                self.ballot = ballot

        self.node.role, self.node.voters = Lone(), (1,)

    def receive(self, snapshot, size=None):
        """Let the fetch send its next request, and answer it with all or a part of a snapshot."""
        now = self.fetch.deadline()
        self.maintenance.on_deadline(now)
        part = SnapshotPart(snapshot, 0, bytes(size or snapshot.size_bytes))
        self.maintenance.on_part(self.fetch.source, part, now)

    def run_jobs(self, now):
        """Run the background jobs that are due, and return their number."""
        jobs = self.maintenance.take_jobs(self.machine, now)
        for job in jobs:
            job.finish(job.run(), now)
        return len(jobs)
