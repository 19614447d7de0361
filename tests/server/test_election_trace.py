"""The debug log of elections, on whole servers in virtual time."""

from itertools import count

import pytest
from support.server.virtual_cluster import MS, VirtualCluster

from distinv.core.events import Send
from distinv.election.bully import Bully
from distinv.server import election_trace
from distinv.wire.messages import ElectionMessage


def after_failover(election: str = "bully", *, traced: bool = True) -> VirtualCluster:
    cluster = VirtualCluster(3, late=3)
    clock = count(1)
    for server in cluster.servers:
        server.settings.election_label = election
        server.settings.trace_clock_ns = clock.__next__ if traced else None
        server.start()
    cluster.settle()
    cluster.put_mugs()
    for server in cluster.servers:
        server.lines.clear()
    cluster.leader.crash()
    cluster.settle()
    return cluster


def steps(cluster: VirtualCluster) -> list[str]:
    lines = [line for server in cluster.servers for line in server.lines if line.election_ns]
    return [line.text for line in sorted(lines, key=lambda line: line.election_ns)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("election", "announcement"), [("bully", "COORDINATOR"), ("ring", "ELECTED({})")]
)
def test_trace_shows_each_stage_in_order(election: str, announcement: str) -> None:
    cluster = after_failover(election)
    winner = cluster.leader.name
    remaining = iter(steps(cluster))
    for expected in (
        "suspecting leader",
        f"sends {announcement.format(winner)} to s",
        f"the '{election}' election nominates",
        f"sends its pre-vote to {winner}",
        "sends a vote request",
        "sends its vote",
        "elected leader",
    ):
        assert any(expected in step for step in remaining), expected


def test_each_survivor_marks_the_result_once() -> None:
    cluster = after_failover()
    cluster.run(100 * MS)
    marks = [sum(line.ends_election for line in server.lines) for server in cluster.servers]
    assert sorted(marks) == [0, 1, 1]


@pytest.mark.slow
def test_trace_changes_no_decision() -> None:
    traced = after_failover()
    plain = after_failover(traced=False)
    assert (traced.now, traced.turns, traced.leader.id) == (plain.now, plain.turns, plain.leader.id)
    assert steps(plain) == []


@pytest.mark.slow
@pytest.mark.parametrize("describe", [None, lambda *_: 1 / 0, lambda *_: 7, lambda *_: "a\nb"])
def test_bytes_replace_a_missing_or_faulty_description(monkeypatch, describe) -> None:
    monkeypatch.setattr(Bully, "describe_message", describe)
    cluster = after_failover()
    assert any(step.startswith(r"sends b'\x91\x03' to s") for step in steps(cluster))
    assert not cluster.leader.engine.node.election_failure


@pytest.mark.slow
def test_trace_falls_silent_in_a_long_outage(monkeypatch) -> None:
    monkeypatch.setattr(election_trace, "LINES_MAX", 10)
    cluster = after_failover()
    cluster.run(100 * MS)
    for server in cluster.servers:
        server.lines.clear()
    cluster.leader.crash()
    cluster.run(10_000 * MS)
    assert sum(step.startswith("sends") for step in steps(cluster)) == 10
    assert sum(step.startswith("omitting") for step in steps(cluster)) == 1


@pytest.mark.slow
def test_plugin_is_not_asked_to_describe_a_message_of_its_predecessor() -> None:
    node = after_failover("ring").leader.engine.node
    lines = []
    trace = election_trace.ElectionTrace(node, lines, {Send: lambda *_: None}, lambda: 1)
    trace._on_send(Send(node.self_id, ElectionMessage("bully", b"\x07")), 0)
    assert [line.text.partition(" to ")[0] for line in lines] == [r"sends b'\x07'"]
