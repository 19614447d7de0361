"""Reports of elections agree with the trace and the datagrams, and the comparison adds them up."""

import json
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from distinv.cli.main import main
from distinv.cli.trials.demo_election import report_election
from distinv.core.events import LogMessage
from distinv.testing.election_report import ElectionReport
from distinv.testing.simulator.cluster.elections import Elections
from distinv.testing.simulator.pictures.decoding import Decoder
from distinv.testing.simulator.pictures.recording import Recording
from distinv.testing.simulator.schedules import SCHEDULES
from distinv.testing.simulator.simulation import Outcome, simulate
from distinv.testing.virtual_hosts import Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.wire import messages

PLAIN = SCHEDULES["leader-crash"]
Capture = pytest.CaptureFixture[str]


def crash_leader(seed: int, *settings: str, **options: Any) -> Outcome:
    outcome = simulate(seed, plan=PLAIN.draw(seed).changed(settings), schedule=PLAIN, **options)
    assert outcome.failure == ""
    return outcome


def count_sends(trace: str) -> tuple[int, int]:
    """Return the numbers of plugin and vote messages that a reader of the trace would count."""
    plugin = votes = 0
    for message, receivers in re.findall(r"sends (.*) to (server-.*)", trace):
        if "vote" in message or "refusal" in message:
            votes += len(receivers.split(", "))
        else:
            plugin += len(receivers.split(", "))
    return plugin, votes


@pytest.mark.slow
@pytest.mark.parametrize(("servers", "loss"), [(3, 0), (7, 0), (5, 0.2)])
@pytest.mark.parametrize("election", ["bully", "ring", "silent"])
def test_report_agrees_with_trace_and_datagrams(election: str, servers: int, loss: float) -> None:
    recording = Recording()
    settings = f"election={election}", f"servers={servers}", f"loss={loss}"
    outcome = crash_leader(1, *settings, trace=True, recording=recording)
    (report,) = outcome.elections
    assert report.nominated_by == ("watchdog" if election == "silent" else "plugin")
    trace = "\n".join(outcome.lines).split("crashes with")[1].split("elected leader")[0]
    assert count_sends(trace) == (report.plugin_messages, report.vote_messages)

    began_us = min(at_us for _, at_us in recording.suspicions())
    won = [change for change in recording.changes if change.state.role == "leader"][-1]
    assert (report.leader, report.duration_us) == (recording.names[won.host], won.at_us - began_us)
    decoder = Decoder(recording.world.seals, 1 << 20)
    sent = []
    for datagram in recording.datagrams:
        contents = decoder.messages_in(datagram.data)
        if began_us <= datagram.sent_us <= won.at_us:
            sent += map(type, contents)
    votes = messages.PreVote, messages.PreVoteReply, messages.Prepare, messages.Promise
    assert sent.count(messages.ElectionMessage) == report.plugin_messages
    assert sum(map(sent.count, (*votes, messages.PrepareRejected))) == report.vote_messages


@pytest.mark.slow
def test_result_counts_the_messages_that_a_long_log_omits(monkeypatch: pytest.MonkeyPatch) -> None:
    def winners_lines(lines_max: int) -> list[LogMessage]:
        monkeypatch.setattr("distinv.server.election_trace.LINES_MAX", lines_max)
        network = VirtualNetwork()
        servers = [Server(network, number, expect=3) for number in (1, 2, 3)]
        for server in servers:
            server.settings.trace_clock_ns = lambda: network.now
            server.start()
        assert network.run(10**7, lambda: any(server.serves for server in servers))
        return next(server.lines for server in servers if server.serves)

    short, whole = winners_lines(1), winners_lines(100)
    assert any("omitting" in line.text for line in short)
    assert (
        sum(line.vote_messages for line in short) == sum(line.vote_messages for line in whole) > 0
    )


def step(at_ms: int, **fields: Any) -> LogMessage:
    return LogMessage("debug", "", election_ns=at_ms * 10**6, **fields)


def test_false_suspicion_is_not_part_of_the_next_election() -> None:
    elections = Elections()
    elections.on_step("a", step(1, plugin_messages=5), has_leader=False)
    elections.on_step("a", step(2, ends_election=True), has_leader=True)
    elections.on_leading()
    elections.on_step("b", step(10, plugin_messages=1), has_leader=False)
    elections.on_step("a", step(11, vote_messages=2), has_leader=False)
    elections.on_step("a", step(13, nominated_by="plugin"), has_leader=True)
    assert elections.reports == [ElectionReport("a", "plugin", 3_000, 1, 2)]


def test_election_includes_the_time_in_which_a_partitioned_leader_still_leads() -> None:
    elections = Elections()
    elections.on_step("a", step(1, plugin_messages=5), has_leader=False)
    elections.on_leading()
    elections.on_step("a", step(3, nominated_by="watchdog"), has_leader=True)
    assert elections.reports == [ElectionReport("a", "watchdog", 2_000, 5, 0)]


def test_demo_counts_from_the_kill_to_the_victory_and_adds_omitted_messages() -> None:
    def record(at_ms: int, **fields: Any) -> str:
        line = {"level": "debug", "message": "", "election_ns": at_ms * 10**6}
        return json.dumps(line | fields) + "\n"

    winner = record(1, vote_messages=9) + record(13, ends_election=True, nominated_by="watchdog")
    voter = record(11, plugin_messages=2) + record(14, plugin_messages=9)
    voter += record(15, ends_election=True, vote_messages=4)
    running = [SimpleNamespace(name="a", log=winner), SimpleNamespace(name="b", log=voter)]
    report = report_election(SimpleNamespace(running=running), 10 * 10**6)
    assert report == ElectionReport("a", "watchdog", 2_000, 2, 4)


@pytest.mark.slow
def test_demo_report_agrees_with_the_steps_that_it_prints(capsys: Capture) -> None:
    assert main(["demo", "--orders", "60", "--election", "ring"]) == 0
    steps, report = capsys.readouterr().out.split("\nelection: ")
    plugin, votes = count_sends(steps)
    assert plugin > 0
    assert f": {plugin} plugin messages, {votes} vote messages\n" in report


@pytest.mark.slow
def test_simulate_prints_each_election(capsys: Capture) -> None:
    command = ["simulate", "--schedule", "leader-crash", "--seed", "1", "--set", "election=silent"]
    assert main([*command, "--json"]) == 0
    (election,) = json.loads(capsys.readouterr().out)["elections"]
    assert main(command) == 0
    assert f"election: {ElectionReport(**election)}\n" in capsys.readouterr().out


@pytest.mark.slow
def test_comparison_adds_up_the_runs_and_plots_them(tmp_path: Path, capsys: Capture) -> None:
    plot = tmp_path / "plot.svg"
    options = ["--sizes", "3", "--losses", "0.1", "--seeds", "0:2", "--diagram", str(plot)]
    assert main(["simulate", "--compare", "ring,silent", *options, "--json"]) == 0
    ring, silent = json.loads(capsys.readouterr().out)["rows"]
    settings = "election=ring", "servers=3", "loss=0.1"
    reports = [crash_leader(seed, *settings).elections[0] for seed in range(2)]
    assert ring["plugin_messages"] == sum(report.plugin_messages for report in reports) / 2
    assert ring["p90_ms"] == max(report.duration_us for report in reports) / 1_000
    assert (ring["by_watchdog"], silent["by_watchdog"]) == (0, 2)
    assert {"ring", "10 % loss", f"{silent['p90_ms']:.0f}"} <= {
        *ET.parse(plot).getroot().itertext()
    }


@pytest.mark.slow
def test_comparison_reports_failed_runs(capsys: Capture) -> None:
    options = ["--sizes", "3", "--losses", "0.99", "--seeds", "0:1"]
    assert main(["simulate", "--compare", "bully", *options]) == 1
    assert "omits 1 failed runs" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "text"),
    [
        ("--compare bully,nothing", "election must be one of"),
        ("--compare bully --sizes 4", "3, 5 or 7"),
        ("--compare bully --set loss=0", "--losses"),
        ("--compare bully --seed 0", "cannot be combined with --seed"),
        ("--sizes 3", "require --compare"),
    ],
)
def test_invalid_comparison_is_refused(options: str, text: str, capsys: Capture) -> None:
    assert main(["simulate", *options.split()]) == 2
    assert text in capsys.readouterr().err


@pytest.mark.slow
def test_comparison_is_the_same_for_any_number_of_jobs(capsys: Capture) -> None:
    command = ["simulate", "--compare", "bully,ring", "--sizes", "3", "--losses", "0.1", "--json"]
    assert main([*command, "--jobs", "1"]) == 0
    rows = json.loads(capsys.readouterr().out)["rows"]
    assert [row["runs"] for row in rows] == [5, 5]
    assert main([*command, "--jobs", "2"]) == 0
    assert json.loads(capsys.readouterr().out)["rows"] == rows
