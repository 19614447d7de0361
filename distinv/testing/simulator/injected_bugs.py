"""Bugs that can be injected to prove that the simulator detects them.

Each bug patches a function of the core, the store or the server for the duration of a run. Only the
test tools can enable them (`distinv simulate --inject-bug NAME`); production code has no such
switch.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

from attrs import evolve
from msgspec.structs import replace

from distinv.core import autopilot, quorum
from distinv.core.autopilot import Member
from distinv.core.clocks import Clocks
from distinv.core.events import Effect, Read, ReadReady, Send
from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.core.leadership_transfer import LeadershipTransfer
from distinv.core.node import Node
from distinv.core.quorum import Membership
from distinv.core.reconfiguration import Reconfiguration
from distinv.core.replacement import Replacements
from distinv.core.replica import Replica
from distinv.core.sessions import Admission, SessionTable
from distinv.entry import NO_BALLOT, Ballot, Entry, NodeId
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.state.horizon import Horizon
from distinv.inventory.state.keys import KeyTable
from distinv.server.admin.switch_requests import SwitchRequests
from distinv.server.clients.forwarding import Forwardable
from distinv.server.clients.handler import ClientHandler
from distinv.server.engine import Engine
from distinv.server.log.multicaster import Multicaster
from distinv.server.log.running_plugins import RunningPlugins
from distinv.server.peers import copies
from distinv.server.peers.contacts import Contacts
from distinv.server.peers.duplicate_identity import DuplicateIdentity
from distinv.server.store.repair import Repair
from distinv.server.store.retention import Retention
from distinv.sharedlog import records, relay
from distinv.storage.api import Recovered
from distinv.storage.memory import MemoryStorage
from distinv.wire.messages import Promise, StoreReport

Bug = Callable[[], AbstractContextManager[None]]
CANARY = "minority-decides"
INJECTED_BUGS: dict[str, Bug] = {}
SHARED_LOG_BUGS: dict[str, Bug] = {}
"""Bugs that have an effect only with `--set shared_log=True`."""
EXPOSED_BY: dict[str, str] = {}
"""The schedule that exposes each bug that random faults rarely trigger."""


def _bug(name: str, *, exposed_by: str = "", shared_log: bool = False) -> Callable[[Bug], Bug]:
    def register(bug: Bug) -> Bug:
        INJECTED_BUGS[name] = bug
        if shared_log:
            SHARED_LOG_BUGS[name] = bug
        if exposed_by:
            EXPOSED_BY[name] = exposed_by
        return bug

    return register


@contextmanager
def _replaced(owner: Any, name: str, replacement: Any) -> Iterator[None]:
    original = getattr(owner, name)
    setattr(owner, name, replacement)
    try:
        yield
    finally:
        setattr(owner, name, original)


@_bug(CANARY)
def minority_decides() -> AbstractContextManager[None]:
    """One vote fewer than a majority counts as a quorum."""
    return _replaced(quorum, "majority", lambda count: max(1, count // 2))


@_bug("commit-before-sync")
def commit_before_sync() -> AbstractContextManager[None]:
    """Followers acknowledge entries before syncing them."""
    return _replaced(Follower, "_acknowledged", lambda follower: follower.verified)


@_bug("truncate-matching")
def truncate_matching() -> AbstractContextManager[None]:
    """A follower overwrites its log on every Append message, even if the existing entries match."""

    def adopt(node: Node, entries: tuple[Entry, ...]) -> None:
        if entries and node.log.last_index >= entries[0].index:
            node._truncate(entries[0].index - 1)
        for entry in entries:
            node.append(entry)

    return _replaced(Node, "adopt", adopt)


@_bug("read-unconfirmed")
def read_unconfirmed() -> AbstractContextManager[None]:
    """A leader serves reads without confirming that it is still the leader."""

    def read(leader: Leader, request_id: int) -> None:
        leader._node.emit(ReadReady((request_id,), leader._node.commit))

    return _replaced(Leader, "read", read)


@_bug("stale-witness-trusted", exposed_by="witness-votes-for-another")
def stale_witness_trusted() -> AbstractContextManager[None]:
    """A follower keeps vouching for its former leader after it has promised a higher ballot."""
    original = Follower.vouch
    ballots: dict[tuple[Replica, int], Ballot] = {}

    def vouch(follower: Follower, leader: int) -> Ballot | None:
        ballot = original(follower, leader)
        if ballot is not None:
            ballots[follower._node, leader] = ballot
        return ballots.get((follower._node, leader))

    return _replaced(Follower, "vouch", vouch)


@_bug("any-witness-suffices", exposed_by="witness-without-a-vote")
def any_witness_suffices() -> AbstractContextManager[None]:
    """A leader trusts a witness with which it has no quorum."""

    def read_index(leader: Leader, witness: NodeId, ballot: Ballot) -> int | None:
        return leader._node.commit if leader.serving and ballot == leader.ballot else None

    return _replaced(Leader, "witnessed_read_index", read_index)


@_bug("promise-before-sync")
def promise_before_sync() -> AbstractContextManager[None]:
    """A server sends its vote (a `Promise` message) before writing the vote to disk."""
    original = Node.hold

    def hold(node: Node, effect: Effect) -> None:
        if isinstance(effect, Send) and isinstance(effect.message, Promise):
            node.emit(effect)
        else:
            original(node, effect)

    return _replaced(Node, "hold", hold)


@_bug("retry-applied-twice")
@contextmanager
def retry_applied_twice() -> Iterator[None]:
    """A retried command is appended and applied a second time."""
    original = SessionTable.admit

    def admit(
        table: SessionTable, session: int, number: int, lowest: int, stamp: int, now_us: int
    ) -> Admission:
        state = table.get(session)
        if state is not None and number == state.last and number in state.results:
            state.last -= 1
            state.results_bytes -= len(state.results.pop(number))
        return original(table, session, number, lowest, stamp, now_us)

    with (
        _replaced(SessionTable, "admit", admit),
        _replaced(StateMachine, "last_number", lambda machine, session: None),
    ):
        yield


@_bug("expired-by-own-clock")
def expired_by_own_clock() -> AbstractContextManager[None]:
    """Each server expires reservations by its own clock instead of by the log's time."""
    original = Engine.apply_more

    def apply_more(engine: Engine, now: int, most: int = 1) -> int:
        assert isinstance(engine.machine, StateMachine)
        execution = engine.machine._execution
        time_us = execution.time_us
        if time_us:
            execution.time_us = max(time_us, now + engine.node.clocks.own_offset_us)
            execution.expire(lambda reservation: 0)
            execution.time_us = time_us
        return original(engine, now, most)

    return _replaced(Engine, "apply_more", apply_more)


@_bug("ballot-forgotten", exposed_by="promise-and-restart")
def ballot_forgotten() -> AbstractContextManager[None]:
    """A restarted server remembers its entries but forgets its promise."""
    original = MemoryStorage.recover

    def recover(storage: MemoryStorage) -> Recovered:
        recovered = original(storage)
        last = recovered.entries[-1].ballot if len(recovered.entries) else NO_BALLOT
        return evolve(recovered, promised=last)

    return _replaced(MemoryStorage, "recover", recover)


@_bug("old-set-forgotten", exposed_by="unsynced-change")
def old_set_forgotten() -> AbstractContextManager[None]:
    """A voter change takes effect without a majority of the old voters."""

    def indexes(membership: Membership, commit: int) -> list[int]:
        return list(membership._log.voter_indexes[-1:])

    return _replaced(Membership, "_indexes_in_play", indexes)


@_bug("dismissed-too-early", exposed_by="leavers-switched-off")
def released_too_early() -> AbstractContextManager[None]:
    """A leaving server stops before the followers know that its removal is committed."""

    def is_known(changes: Reconfiguration) -> bool:
        return changes._node.commit >= changes._node.log.voter_indexes[-1]

    return _replaced(Reconfiguration, "_is_known_committed", is_known)


@_bug("learner-promises-nothing", exposed_by="promoted-unaware")
@contextmanager
def learner_promises_nothing() -> Iterator[None]:
    """A server ignores candidates if its own log says that it is not a voter."""

    def unless_learner(send: Callable[[Node, Effect], None]) -> Callable[[Node, Effect], None]:
        def hold(node: Node, effect: Effect) -> None:
            promises = isinstance(effect, Send) and isinstance(effect.message, Promise)
            if not promises or node.is_voter(node.self_id):
                send(node, effect)

        return hold

    with ExitStack() as stack:
        for name in ("hold", "hold_for_promise"):
            stack.enter_context(_replaced(Node, name, unless_learner(getattr(Node, name))))
        yield


@_bug("silent-keeps-its-seat", exposed_by="removed-while-one-is-down")
def silent_keeps_its_seat() -> AbstractContextManager[None]:
    """The leader chooses which voters to keep by id alone, so it may keep servers that are down."""

    def by_seat(members: Sequence[Member], leader: NodeId) -> list[Member]:
        return sorted(members, key=lambda each: (each.node != leader, each.node))

    return _replaced(autopilot, "_by_priority", by_seat)


@_bug("clock-believed", exposed_by="clock-ten-years-ahead")
def clock_believed() -> AbstractContextManager[None]:
    """A leader timestamps entries with its own clock, even if the other clocks disagree."""
    return _replaced(Clocks, "trusted", lambda clocks, sets: True)


@_bug("twin-believed-alone", exposed_by="copied-directory")
def identity_check_ignored() -> AbstractContextManager[None]:
    """A starting server ignores the reply that says that its id is already in use."""
    return _replaced(
        DuplicateIdentity, "on_identity_conflict", lambda duplicates, claimed, address, now: None
    )


@_bug("passed-on-and-denied", exposed_by="leader-hidden-from-clients")
def forwarded_but_rejected() -> AbstractContextManager[None]:
    """A follower forwards a command to the leader, but reports it as not appended."""
    original = ClientHandler._try_forward

    def passes_on(client_handler: ClientHandler, client: NodeId, message: Forwardable) -> bool:
        original(client_handler, client, message)
        return False

    return _replaced(ClientHandler, "_try_forward", passes_on)


@_bug("archived-but-visible")
def archived_but_visible() -> AbstractContextManager[None]:
    """An archived reservation or stocktake can be used until its row has been removed."""
    return _replaced(Horizon, "covers", lambda horizon, row: False)


@_bug("keys-never-expire")
def keys_never_expire() -> AbstractContextManager[None]:
    """A server replays an idempotency key after it has expired."""
    return _replaced(KeyTable, "_is_due", lambda keys, time_us, now_us: False)


@_bug("switch-unchecked")
def switch_unchecked() -> AbstractContextManager[None]:
    """A leader appends a switch although a voter lacks the plugin."""
    return _replaced(SwitchRequests, "_problem", lambda *_: "")


@_bug("switch-confirmed-early")
def switch_confirmed_early() -> AbstractContextManager[None]:
    """A leader confirms a switch before the switch is committed."""
    original = SwitchRequests.on_request

    def on_request(switches: SwitchRequests, *arguments: Any) -> None:
        original(switches, *arguments)
        switches.on_applied()

    return _replaced(SwitchRequests, "on_request", on_request)


@_bug("snapshot-keeps-plugins", exposed_by="switch-while-away")
def snapshot_keeps_plugins() -> AbstractContextManager[None]:
    """A server keeps its plugins when it installs a snapshot that selects others."""
    original = Engine.installed

    def installed(engine: Engine, *arguments: Any, **options: Any) -> Any:
        with _replaced(RunningPlugins, "follow", lambda *_: None):
            return original(engine, *arguments, **options)

    return _replaced(Engine, "installed", installed)


@_bug("multicasts-confused")
def multicasts_confused() -> AbstractContextManager[None]:
    """After a switch, the new multicast receives messages that were meant for the old one."""
    original = Multicaster.receive

    def receive(multicaster: Multicaster, incoming: Any, message: Any, now: int) -> None:
        original(multicaster, incoming, replace(message, instance=multicaster._instance), now)

    return _replaced(Multicaster, "receive", receive)


@_bug("log-not-held")
def log_not_held() -> AbstractContextManager[None]:
    """Servers compact the log while another server is still checking its snapshot."""
    return _replaced(Retention, "on_progress", lambda *_: None)


@_bug("rejection-believed")
def rejection_believed() -> AbstractContextManager[None]:
    """A server marks its store as damaged because a receiver could not read its snapshot."""
    original = Repair.on_report

    def on_report(repair: Repair, peer: NodeId, report: StoreReport, now: int) -> None:
        original(repair, peer, report, now)
        if repair._maintenance.sender.must_check:
            repair.on_damage("another server found damage in a snapshot of it")

    return _replaced(Repair, "on_report", on_report)


@_bug("former-id-ignored")
def former_id_ignored() -> AbstractContextManager[None]:
    """A leader recognizes a server that has rejoined only by its name."""
    return _replaced(Replacements, "on_former_ids", lambda *_: None)


@_bug("backlog-keeps-leadership")
def backlog_keeps_leadership() -> AbstractContextManager[None]:
    """A new leader applies its backlog, although another voter could serve at once."""
    return _replaced(LeadershipTransfer, "_has_applied", lambda *_: False)


@_bug("cuts-unreported")
def cuts_unreported() -> AbstractContextManager[None]:
    """Followers do not tell the leader that they cannot reach each other."""
    return _replaced(Contacts, "unheard", lambda contacts: ())


@_bug("copy-forgotten", exposed_by="copy-lost")
def copy_forgotten() -> AbstractContextManager[None]:
    """A restarted server forgets the cluster's copies."""
    return _replaced(copies.Copies, "load", lambda *_: None)


@_bug("copy-removed-early", exposed_by="copy-lost")
def copy_removed_early() -> AbstractContextManager[None]:
    """A leader confirms the removal of a copy before a majority has saved it."""
    return _replaced(copies, "is_quorum", lambda *_: True)


@_bug("log-trimmed-early", shared_log=True)
def log_trimmed_early() -> AbstractContextManager[None]:
    """Servers trim a shared log while another server is still checking its snapshot."""
    return _replaced(relay.Relay, "_is_catching_up", lambda *_: False)


@_bug("terms-ignored", shared_log=True)
def terms_ignored() -> AbstractContextManager[None]:
    """On a shared log, servers apply a batch of commands without checking its term."""
    original = records.entry_of

    def entry_of(record: Any, envelope: Any, previous: Any, time_us: int, term: int) -> Entry:
        return original(record, replace(envelope, term=term), previous, time_us, term)

    return _replaced(records, "entry_of", entry_of)


@_bug("read-without-barrier", shared_log=True)
def read_without_barrier() -> AbstractContextManager[None]:
    """On a shared log, a server serves reads from its applied state without a read barrier."""

    def on_read(node: relay.Relay, event: Read) -> None:
        node.emit(ReadReady((event.request_id,), node.applied))

    return _replaced(relay, "_EVENTS", relay._EVENTS | {Read: on_read})


@_bug("loss-unnoticed", shared_log=True)
def loss_unnoticed() -> AbstractContextManager[None]:
    """A server keeps running on a shared log that has lost records."""
    return _replaced(relay.Relay, "_on_lost", lambda node, how: None)
