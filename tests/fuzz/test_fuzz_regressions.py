"""Regression tests for bugs found by fuzzing. Each test uses a minimal input."""

from contextlib import closing
from typing import Any

import msgspec
import pytest

from distinv.api import query_builders
from distinv.api.watching import Watch
from distinv.config import Limits
from distinv.core.events import ServerState
from distinv.core.progress import Mode
from distinv.entry import (
    NO_BALLOT,
    TERM_JUMP_MAX,
    Ballot,
    EntryKind,
    NodeId,
    Voter,
    VoterSet,
    make_entry,
)
from distinv.errors import InvalidRequest, StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.check import problems
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.history import Effect
from distinv.inventory.protocol.outcomes import LevelRow
from distinv.model import Change, Progress
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.wire.batch import ClusterSettings, encode_batch
from distinv.wire.codec import encode
from distinv.wire.frame import encode_announce, encode_unordered
from distinv.wire.messages import (
    AdminRequest,
    Append,
    AppendMismatch,
    BallotRejected,
    Beacon,
    BootstrapOffer,
    BootstrapReply,
    EndSession,
    PreVoteReply,
    Promise,
    PullReply,
    Query,
    ReadIndex,
    Request,
    SnapshotPull,
)
from distinv.wire.shared_limits import Limit
from fuzz.fuzzer.bounds import endpoint_tables
from fuzz.fuzzer.registry import TARGETS
from fuzz.fuzzer.targets.inbox import Insider
from fuzz.fuzzer.targets.snapshots import forged, head_of, opened, sample_store

LEADER, FOLLOWER, BLANK = 4, 1, 3
"""Seeds that give the victim each of these roles (see `inbox._ROLES`)."""


class Scenario:
    def __init__(self, seed: int) -> None:
        self.insider = Insider(seed)
        self.victim, self.net = self.insider.victim, self.insider.net
        self.stranger, self.voter = self.insider._stranger, self.insider._voter
        self.engine, self.node = self.victim.engine, self.victim.engine.node
        self.client_handler: Any = self.engine.client_handler

    def send(self, *messages: Any, voter: bool = False, boot: int | None = None) -> None:
        """Deliver these messages to the victim in one datagram."""
        who = self.voter if voter else self.stranger
        chunks = b"".join(encode_unordered(encode(message)) for message in messages)
        boot = self.engine.endpoint.boot if boot is None else boot
        self.engine.receive(who.forge(boot, chunks), who.address, self.net.now)

    def turn(self, duration_us: int = 5_000) -> None:
        self.victim.wake()
        self.net.run(duration_us)


def test_peer_cannot_cause_a_flood_of_retransmit_requests_by_lying() -> None:
    """Regression: a 67-byte datagram caused 15,888 requests per second until the link closed."""
    a, b = map(VirtualNetwork().endpoint, (1, 2))
    now = 1
    b.connect(NodeId(1), ("10.0.0.1", 1), now)
    for _ in range(4):
        now += 100
        for _, data in b.flush(now):
            a.receive_untrusted(data, ("10.0.0.2", 2), now)
        for _, data in a.flush(now):
            b.receive_untrusted(data, ("10.0.0.1", 1), now)
    a.receive_untrusted(b._datagram(a.boot, encode_announce(1, 1_024)), ("10.0.0.2", 2), now)
    sent, end = 0, now + 1_000_000
    while now < end:
        sent += len(a.flush(now))
        now = max(now + 20, a.deadline() or end)
        a.on_deadline(now)
    assert 10 < sent < 200


@pytest.mark.slow
@pytest.mark.parametrize("payload", [b"", b"\x91\x01", b"\x93\xa2\xff\xfe\x01\x90"])
def test_follower_rejects_entry_with_undecodable_voter_set(payload: bytes) -> None:
    """Regression: the follower crashed, and the entry would have crashed it on every restart."""
    scenario = Scenario(FOLLOWER)
    node, ballot = scenario.node, Ballot(scenario.node.promised.term + 1, scenario.voter.id)
    last = node.log.last
    entry = make_entry(last, ballot, 1, EntryKind.VOTERS, payload)
    scenario.send(Append(ballot, last, (entry,), 0, 0), voter=True)
    assert node.log.last == last
    node.check()


@pytest.mark.slow
def test_follower_does_not_crash_if_the_leader_rewrites_its_own_entries() -> None:
    """Regression: the follower still counted the removed entries as verified."""
    scenario = Scenario(FOLLOWER)
    node, ballot = scenario.node, Ballot(scenario.node.promised.term + 1, scenario.voter.id)
    last = node.log.last
    first = make_entry(last, ballot, 1, EntryKind.NOOP, b"")
    second = make_entry(first.position, ballot, 1, EntryKind.NOOP, b"")
    other = make_entry(last, ballot, 2, EntryKind.NOOP, b"")
    scenario.send(Append(ballot, last, (first, second), 0, 0), voter=True)
    scenario.send(Append(ballot, last, (other,), 0, 0), voter=True)
    assert node.log.last == other.position
    node.check()


@pytest.mark.slow
def test_candidate_ignores_entries_that_it_did_not_request() -> None:
    """Regression: a candidate raised IndexError if it pulled one entry and received the next."""
    scenario = Scenario(FOLLOWER)
    node = scenario.node
    for host in list(scenario.net.hosts.values()):
        if isinstance(host, Server) and host is not scenario.victim:
            host.stop()
    assert scenario.net.run(5_000_000, lambda: node.state is ServerState.CANDIDATE)
    role: Any = node.role
    scenario.send(PreVoteReply(role._number, True, NO_BALLOT, 0), voter=True)
    scenario.turn()
    last, ballot = node.log.last, role.ballot
    target = make_entry(last, Ballot(last.ballot.term, 2**63 - 1), 1, EntryKind.NOOP, b"")
    beyond = make_entry(target.position, target.ballot, 1, EntryKind.NOOP, b"")
    voters = node.membership.describe(node.commit)
    scenario.send(Promise(ballot, target.position, 0, node.clock_us, voters), voter=True)
    assert role._target == target.position
    scenario.send(PullReply(ballot, last, (beyond,), True, 0, 0), voter=True)
    assert node.log.last == last
    node.check()


@pytest.mark.slow
def test_requests_for_unknown_session_do_not_leak() -> None:
    """Regression: after one high request number, all lower numbers were queued forever."""
    scenario = Scenario(LEADER)
    scenario.send(Request(999_999, 10**12, 1, 1, b""))
    for number in range(1, 1_000):
        scenario.send(Request(999_999, number, 1, 1, b""))
    assert scenario.client_handler.pending <= 2
    scenario.turn(1_000_000)
    assert (len(scenario.client_handler._waiting), len(scenario.client_handler.in_log)) == (0, 0)


@pytest.mark.slow
def test_applied_requests_are_no_longer_tracked_as_in_flight() -> None:
    """Regression: the leader kept one record per session for its whole term."""
    scenario = Scenario(LEADER)
    for session in range(1_000):
        scenario.send(Request(10**6 + session, 7, 1, 1, b""))
        if session % 100 == 99:
            scenario.turn()
    scenario.turn(1_000_000)
    assert scenario.insider.works()
    assert not scenario.client_handler.in_log


@pytest.mark.slow
def test_requests_to_end_a_session_count_toward_the_request_limit() -> None:
    scenario = Scenario(LEADER)
    for session in range(2_000):
        scenario.send(EndSession(10**6 + session), EndSession(10**6 + session))
    limit = scenario.net.config.limits.pending_commands
    assert scenario.client_handler.pending <= limit
    assert len(scenario.client_handler.submitted) <= limit
    scenario.turn(1_000_000)
    assert not scenario.client_handler._closing


@pytest.mark.slow
def test_malformed_messages_do_not_flood_the_log_file() -> None:
    """Regression: one 60 kB datagram logged 20,000 lines. Without a key, any host could send it."""
    scenario = Scenario(LEADER)
    for boot in (scenario.engine.endpoint.boot, 0):
        data = scenario.stranger.forge(boot, encode_unordered(b"") * 20_000)
        scenario.engine.receive(data, scenario.stranger.address, scenario.net.now)
    assert len(scenario.engine.context.lines) <= 1


@pytest.mark.slow
def test_duplicate_cluster_names_do_not_flood_the_log_file() -> None:
    scenario = Scenario(LEADER)
    lines = len(scenario.engine.context.lines)
    for cluster in range(2_000):
        beacon = Beacon("shop", 10**6 + cluster, "other", 0, None, NO_BALLOT, 0, 0, ())
        scenario.send(beacon, boot=0)
    assert len(scenario.engine.context.lines) - lines <= scenario.net.config.limits.servers_max + 2


@pytest.mark.slow
def test_server_remembers_a_limited_number_of_rejected_bootstrap_offers() -> None:
    """Regression: the persisted list grew without limit if two of three voters always rejected."""
    scenario = Scenario(BLANK)
    ids = sorted((scenario.victim.id, scenario.stranger.id, scenario.voter.id))
    for cluster in range(1, 100):
        voters = tuple(Voter(node, "x") for node in ids)
        scenario.send(BootstrapOffer(VoterSet("shop", cluster, voters)))
        for voter in (True, False):
            scenario.send(BootstrapReply(cluster, False, None), voter=voter)
        scenario.turn(500)
    assert scenario.node.bootstrap is not None
    assert (
        len(scenario.node.bootstrap._rejected)
        <= scenario.net.config.limits.bootstrap_rejections_max
    )


@pytest.mark.slow
def test_pending_read_index_requests_are_bounded() -> None:
    scenario = Scenario(LEADER)
    for number in range(2_000):
        scenario.send(ReadIndex(number))
    assert len(scenario.node.role._follower_reads) <= scenario.net.config.limits.pending_reads  # type: ignore[union-attr]


@pytest.mark.slow
def test_reads_that_wait_forever_are_dropped_when_their_client_is_gone() -> None:
    """Regression: such reads filled the table permanently and blocked all `min_seq` reads."""
    scenario = Scenario(LEADER)
    for number in range(1_000):
        scenario.send(Query(number, False, 2**62, b"x"))
    assert len(scenario.client_handler.reads.behind) == scenario.net.config.limits.pending_reads
    refused = [type(message).__name__ for _, message in scenario.client_handler.outbox]
    assert refused.count("QueryFailed") == 1_000 - len(scenario.client_handler.reads.behind)
    scenario.turn(60_000_000)
    assert not scenario.client_handler.reads.behind


@pytest.mark.slow
def test_datagram_with_many_snapshot_requests_gets_only_one_chunk() -> None:
    """Regression: each 13-byte request got a 64 kB response."""
    scenario = Scenario(LEADER)
    limits = scenario.net.config.limits
    scenario.send(SnapshotPull(b"", 0, 0))
    scenario.turn()
    scenario.send(*[SnapshotPull(b"", 0, 0)] * 500)
    kept = endpoint_tables(scenario.engine.endpoint, Limits())["link bytes"].size
    assert limits.snapshot_chunk_bytes < kept < 2 * limits.snapshot_chunk_bytes


@pytest.mark.slow
def test_repeated_snapshot_requests_do_not_copy_the_store_each_time() -> None:
    """Regression: each request aborted the running transfer and made a new copy of the store."""
    scenario = Scenario(LEADER)
    made, maker = 0, scenario.engine.maintenance.sender._make

    def counted() -> Any:
        nonlocal made
        made += 1
        return maker()

    scenario.engine.maintenance.sender._make = counted
    rest_us = scenario.net.config.timing.snapshot_rest_us
    for _ in range(50):
        scenario.send(SnapshotPull(b"", 0, scenario.victim.machine.position.index - 1))
        scenario.send(SnapshotPull(b"", 0, 2**63 - 1), voter=True)
        scenario.turn(rest_us // 10)
        assert scenario.insider.works()
    assert 1 < made <= 6 + scenario.net.now // rest_us


@pytest.mark.slow
def test_pending_admin_requests_are_bounded() -> None:
    scenario = Scenario(LEADER)
    limits, role = scenario.net.config.limits, scenario.node.role
    for number in range(1_000):
        for what in ("promote", "remove", "leave", "transfer", "no such request"):
            scenario.send(
                AdminRequest(number, what, scenario.stranger.id), AdminRequest(number, what, number)
            )
        changes: Any = getattr(role, "changes", None)
        assert len(scenario.engine._admin._waiting) <= limits.servers_max
        assert len(changes.requests) <= limits.servers_max
        assert len(changes._transfers) <= limits.servers_max
    scenario.turn(10_000_000)
    assert not scenario.engine._admin._waiting
    scenario.engine.endpoint.check()


LAST = "SELECT body FROM ledger WHERE seq = (SELECT max(seq) FROM ledger)"
FORGED = {
    "UPDATE sessions SET body = 7": "a row of sessions",
    "UPDATE sessions SET body = x'c1'": "a row of sessions",
    "UPDATE items SET attributes = x'c1'": "attributes of an item",
    "UPDATE items SET scale = 9999999999": "a row of items",
    "UPDATE items SET name = x'41'": "a row of items",
    "UPDATE locations SET stocked = 9223372036854775807": "a row of locations",
    "UPDATE levels SET on_hand = 'many'": "a row of levels",
    "UPDATE levels SET reserved = on_hand + 1": "a row of levels",
    "UPDATE levels SET version = -1": "a row of levels",
    "UPDATE keys SET time_us = 'long ago'": "a row of keys",
    "UPDATE ledger SET body = 'words'": "a row of ledger",
    "UPDATE expiries SET body = 7": "a row of expiries",
    "UPDATE reservations SET state = 'held'": "a row of reservations",
    "UPDATE reservations SET body = x'c1'": "a row of sessions, reservations",
    "UPDATE reservations SET state = 1": "has an inconsistent id or state",
    "DELETE FROM reservations WHERE state < 3": "reservations add up to None",
    "UPDATE counts SET state = 9": "has an inconsistent id or state",
    "UPDATE thresholds SET reorder_point = -9": "a row of thresholds",
    "UPDATE reversals SET by_seq = -1": "a row of reversals",
}


@pytest.mark.parametrize("change", FORGED)
def test_snapshot_with_valid_digest_but_invalid_rows_is_rejected(change: str) -> None:
    """Regression: the snapshot was installed, and crashed the server at once or on each restart."""
    data = forged(sample_store(), lambda database: database.execute(change) and None)
    with pytest.raises(StorageError, match=f"inconsistent: a row of|{FORGED[change]}"):
        StateMachine.from_snapshot(data, head_of(data))


@pytest.mark.parametrize("state", [{"index": 2**52}, {"seq": 2**63 - 1}, {"time_us": 2**63 - 1}])
def test_snapshot_with_out_of_range_counters_is_rejected(state: dict[str, int]) -> None:
    """Regression: the next command raised OverflowError."""
    data = forged(sample_store(), lambda database: None, **state)
    with pytest.raises(StorageError, match="out of range"):
        StateMachine.from_snapshot(data, head_of(data))


def test_snapshot_with_non_utf8_schema_is_rejected() -> None:
    """Regression: decoding SQLite's error message raised UnicodeDecodeError."""
    data = sample_store().replace(b"CREATE TABLE sessions", b"CREATE TABLE sess\xff\xfens")
    with pytest.raises(StorageError, match="damaged"):
        StateMachine.from_snapshot(data, head_of(data))


@pytest.mark.parametrize(
    "change",
    [
        "DELETE FROM ledger",
        "UPDATE ledger SET body = x'c1'",
        "UPDATE levels SET chain = 999",
        f"UPDATE ledger SET body = ({LAST})",
    ],
)
def test_ledger_query_detects_a_corrupt_ledger(change: str) -> None:
    """Regression: the query raised AssertionError or DecodeError, or looped forever."""
    machine = damaged_after_installing(change)
    with pytest.raises(StorageError, match="damaged"):
        machine.query(query_builders.ledger(sku="apple", limit=1_000).encode())


def damaged_after_installing(change: str) -> StateMachine:
    data = forged(sample_store(), lambda database: database.execute(change) and None)
    with pytest.raises(StorageError, match="inconsistent"):
        StateMachine.from_snapshot(data, head_of(data))
    machine = StateMachine.from_snapshot(sample_store(), head_of(sample_store()))
    machine._database.execute(change)
    return machine


def test_reservation_missing_from_its_table_raises_storage_error() -> None:
    """Regression: an AssertionError made the server report corruption as an internal bug."""
    change = "DELETE FROM reservations WHERE state >= 3"
    machine = damaged_after_installing(change)
    with pytest.raises(StorageError, match="reservation 1 is missing"):
        machine.query(query_builders.list_reservations(reference="cart-1").encode())


@pytest.mark.parametrize("table", ["reservations", "counts"])
def test_verify_reports_undecodable_rows(table: str) -> None:
    """Regression: `distinv verify` raised DecodeError."""
    with closing(opened(sample_store())) as database:
        database.execute(f"UPDATE {table} SET body = x'c1'")
        found = list(problems(database))
    assert [each for each in found if "cannot be read" in each]


@pytest.mark.parametrize("answer", [query_results.Number(1, 2), query_results.Levels(1, ())])
def test_query_rejects_result_of_the_wrong_type(answer: query_results.QueryResult) -> None:
    """Regression: AttributeError and IndexError reached the caller."""
    with pytest.raises(InvalidRequest):
        query_builders.level("apple").value(query_results.encode_query_result(answer))


def test_watch_reports_no_change_for_command_without_effects() -> None:
    assert [type(each) for each in watched()] == [Progress]


def watched(*effects: Effect) -> list[Change | Progress]:
    """Return the events that a watch yields for a command with these effects."""
    row = query_results.HistoryRow(1, 0, 1, "till", msgspec.msgpack.encode(effects))
    return list(Watch(after=0).read(query_results.History(1, 7, 0, (1, 0), (row,))))


@pytest.mark.slow
def test_rejected_ballot_cannot_make_the_leader_raise_its_term_too_far() -> None:
    """Regression: the leader jumped one term further than its followers would accept."""
    scenario = Scenario(LEADER)
    ballot = scenario.node.promised
    out_of_reach = Ballot(ballot.term + 2 * TERM_JUMP_MAX, scenario.voter.id)
    scenario.send(BallotRejected(ballot, out_of_reach, 0), voter=True)
    assert scenario.node.promised.term == ballot.term + TERM_JUMP_MAX


@pytest.mark.slow
def test_term_increase_is_limited_separately_for_each_message_in_a_datagram() -> None:
    """Regression: the fuzzer reported two legal term increases in one datagram as a failure."""
    scenario = Scenario(FOLLOWER)
    term, last, voter = scenario.node.promised.term, scenario.node.log.last, scenario.voter
    ballots = [Ballot(term + TERM_JUMP_MAX + more, voter.id) for more in (0, 1)]
    chunks = b"".join(encode_unordered(encode(Append(each, last, (), 0, 0))) for each in ballots)
    scenario.insider.take(voter.forge(scenario.engine.endpoint.boot, chunks), voter.address)
    assert scenario.node.promised == ballots[1]


def test_conflicting_histories_do_not_cause_endless_retries() -> None:
    """Regression: the leader retried at once when a follower claimed unknown committed entries.

    The loop never ended, and made 3,612 round trips in 0.9 s.
    """
    scenario = Scenario(LEADER)
    node = scenario.node
    mismatch = AppendMismatch(node.promised, node.log.last_index, node.log.last_index)
    scenario.engine.endpoint.flush(scenario.net.now)
    for _ in range(50):
        scenario.send(mismatch, voter=True)
    progress = node.role.progress_of(scenario.voter.id)  # type: ignore[union-attr]
    assert progress is not None
    assert progress.mode is Mode.PROBE


@pytest.mark.slow
def test_fuzz_targets_do_not_report_correct_behavior_as_failure() -> None:
    """Covers a key box with an extra byte, and cluster settings with a later release's limit."""
    tickets = TARGETS["tickets"].make(0)
    assert tickets.feed(tickets._examples[-1] + b"\0") == "BadDatagram"
    later = encode_batch([ClusterSettings(2, (Limit(500, 1),))])
    assert TARGETS["entries"].make(0).feed(later) == "taken"


def test_level_with_units_in_transit_but_none_incoming_survives_encoding() -> None:
    """No store has such a level, but a client can decode one."""
    level = LevelRow("MUG", "main", 7, 0, 0, 1, in_transit=5)
    result = query_results.Levels(104, (level,), None)
    assert query_results.decode_query_result(query_results.encode_query_result(result)) == result
