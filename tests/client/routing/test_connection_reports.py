"""The errors and log messages that explain why a client has no working server."""

from logging import INFO, WARNING

import pytest

from distinv import errors
from distinv.client.availability import (
    NO_SERVER_ADVICE,
    ConnectionLog,
    ConnectionProblems,
    ConnectionState,
    unreachable,
)
from distinv.client.routing.servers import Server
from distinv.config import MILLISECOND, SECOND
from distinv.entry import NodeId
from distinv.wire.events import Notice

HERE, THERE = ("10.0.0.1", 4747), ("10.0.0.2", 4747)
NORTH = Server(NodeId(1), "north", HERE)
SOUTH = Server(NodeId(2), "south", THERE)
NO_SERVER = f"No server of the cluster 'shop' answers. {NO_SERVER_ADVICE}"


def explain(problems: ConnectionProblems) -> str:
    return str(problems.unavailable("", connected=False))


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("no_leader", errors.NoLeader),
        ("not_leader", errors.NoLeader),
        ("no_quorum", errors.NoQuorum),
        ("overloaded", errors.Overloaded),
        ("", errors.TimedOut),
    ],
)
def test_connected_client_reports_the_servers_reason(reason: str, expected: type) -> None:
    problems = ConnectionProblems("shop", has_key=True)
    assert type(problems.unavailable(reason, connected=True)) is expected


@pytest.mark.parametrize(("kind", "rejected"), [("small_mtu", True), ("wrong_key", False)])
def test_notice_that_is_no_rejection_denies_nothing(kind: str, rejected: bool) -> None:
    problems = ConnectionProblems("shop", has_key=True)
    problems.note(Notice(kind, HERE, "", rejected), 5)
    assert (problems.denied_since, explain(problems)) == (None, NO_SERVER)


def test_latest_rejection_is_reported_with_the_time_of_the_first() -> None:
    problems = ConnectionProblems("shop", has_key=True)
    problems.note(Notice("wrong_key", HERE, "", True), 5)
    assert "10.0.0.1:4747 has another cluster key. " in str(problems.rejection_from(HERE))
    problems.note(Notice("version_mismatch", THERE, "9 to 9"), 6)
    assert problems.denied_since == 5
    assert explain(problems).endswith("2:4747 uses an incompatible protocol version (9 to 9).")
    assert type(problems.rejection_from(THERE)) is errors.VersionMismatch
    assert problems.rejection_from(HERE) is None
    assert problems.rejection_from(None) is None


def test_problems_are_forgotten_once_a_server_accepts_the_client() -> None:
    problems = ConnectionProblems("shop", has_key=False)
    problems.foreign(THERE, 255)
    assert explain(problems).endswith("(00000000000000ff) answers at 10.0.0.2:4747.")
    problems.note(Notice("wrong_key", HERE, "", True), 5)
    assert "this client has none" in explain(problems)
    problems.clear()
    assert (problems.denied_since, explain(problems)) == (None, NO_SERVER)
    assert problems.rejection_from(HERE) is None


def test_history_mismatch_describes_the_latest_finding() -> None:
    problems = ConnectionProblems("shop", has_key=True)
    problems.on_new_cluster(HERE)
    assert "'shop' at 10.0.0.1:4747 has a different id" in explain(problems)
    problems.on_missing_changes(THERE)
    assert "'shop' at 10.0.0.2:4747 lacks changes" in explain(problems)


def test_reason_from_the_current_server_outranks_a_history_mismatch_elsewhere() -> None:
    problems = ConnectionProblems("shop", has_key=True)
    problems.on_missing_changes(THERE)
    assert type(problems.unavailable("no_leader", connected=True)) is errors.NoLeader
    assert type(problems.unavailable("no_leader", connected=False)) is errors.HistoryMismatch
    assert type(problems.unavailable("", connected=True)) is errors.HistoryMismatch


def test_unreachable_leader_is_named_with_fitting_advice() -> None:
    assert str(unreachable(NORTH, SOUTH)) == (
        "This client cannot reach the leader north at 10.0.0.1:4747, although south is reachable. "
        "Check for a firewall or routing problem."
    )
    hidden = str(unreachable(Server(NodeId(255), explored_at=1), None))
    assert "leader 00000000000000ff, although other servers are reachable" in hidden
    assert "load balancer" in hidden


@pytest.mark.parametrize(
    ("state", "level", "text"),
    [
        (ConnectionState(NORTH, NORTH, True), INFO, "north at 10.0.0.1:4747 leads"),
        (ConnectionState(NORTH, NORTH, True, True), INFO, "north at 10.0.0.1:4747 serves"),
        (ConnectionState(NORTH, None, False, True), WARNING, "is waiting for the shared log"),
        (ConnectionState(None, NORTH, False, True), WARNING, "no server of"),
        (ConnectionState(None, None, False), WARNING, "no server of"),
        (ConnectionState(Server(NodeId(3), "west"), None, False), WARNING, "no leader; connected"),
        (ConnectionState(SOUTH, NORTH, False), WARNING, "from this client; connected to south at"),
    ],
)
def test_each_state_has_its_own_message(state: ConnectionState, level: int, text: str) -> None:
    log = ConnectionLog("shop")
    message = log.check(state, 0) or log.check(state, 2 * SECOND)
    assert message is not None
    assert message[0] == level
    assert text in message[1]
    assert "None" not in message[1]


def test_outage_is_logged_once_after_two_seconds_and_a_shorter_one_not_at_all() -> None:
    log = ConnectionLog("shop")
    up, down = ConnectionState(NORTH, NORTH, True), ConnectionState(None, None, False)
    assert log.check(up, SECOND) is not None
    assert log.next_check_at == SECOND + 100 * MILLISECOND
    assert log.check(down, 2 * SECOND) is None
    assert log.check(up, 3 * SECOND) is None
    assert log.check(down, 4 * SECOND) is None
    assert log.check(down, 6 * SECOND - 1) is None
    assert log.check(down, 6 * SECOND) == (WARNING, "no server of the cluster 'shop' answers")
    assert log.check(down, 7 * SECOND) is None
    assert log.next_check_at == 7 * SECOND + 100 * MILLISECOND
    assert log.check(up, 8 * SECOND) is not None
