"""End-to-end tests of `distinv demo`, with real processes and a real SIGKILL."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING

import anyio
import httpx
import pytest

from distinv.cli.trials.demo_election import merge_logs, read_election
from distinv.testing.processes import ServerFailed, ServerProcess

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


@pytest.mark.parametrize("transport", ["tcp", "udp"])
@pytest.mark.slow
def test_demo_json_report_has_no_problems(distinv: CommandLine, transport: str) -> None:
    ran = distinv(
        *("demo", "--orders", "300", "--election", "ring", "--loss", "0.02", "--json"),
        *("--transport", transport),
    )
    assert ran.err == ""
    report = ran.json
    assert (report["problems"], report["transport"]) == ([], transport)
    assert (ran.status, report["verdict"], report["leader_kills"]) == (0, "ok", 1)
    assert report["accepted"] + report["refused"] == report["orders"] == 300
    assert report["accepted"] > 0
    assert report["refused"] > 0
    assert report["write_gap_ms_max"] > 0
    servers = report["servers"]
    assert [server["name"] for server in servers] == ["server-1", "server-2", "server-3"]
    assert {server["digest"] for server in servers} == {report["digest"]}
    assert len({server["seq"] for server in servers}) == 1
    assert re.fullmatch(r"[0-9a-f]{16}", report["digest"])


@pytest.mark.slow
def test_demo_prints_its_progress_and_verdict(distinv: CommandLine) -> None:
    ran = distinv("demo", "--orders", "120", "--backend", "trio", "--servers", "1")
    assert ran.status == 0
    assert "killed the leader, server-1, with SIGKILL" in ran.out
    assert "verdict ok: nothing lost, nothing sold twice, all servers agree" in ran.out
    assert re.search(r"^server-1 +leader +\d+ +[0-9a-f]{16}$", ran.out, re.MULTILINE)


@pytest.mark.slow
def test_demo_web_serves_a_shop_and_kills_the_leader_on_enter(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "distinv", "demo", "--web"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | {"TMPDIR": str(tmp_path)},
    ) as demo:

        def printed(pattern: str) -> str:
            return next(found[1] for line in demo.stdout if (found := re.match(pattern, line)))

        try:
            url = printed(r"open (http://127\.0\.0\.1:\S+)")
            with httpx.Client(trust_env=False, timeout=30) as browser:
                assert "Metal lantern" in browser.get(url).text
                assert browser.get(url, headers={"Host": "shop.example"}).is_client_error
            status = shlex.split(printed(r"  (.* distinv status .*)"))
            print("s\n", file=demo.stdin, flush=True)  # The kill directly follows the switch.
            assert printed(r"switched to the (\S+)|the switch") == "ring"
            killed = printed(r"killed (\S+)")
            assert printed(r"the (\S+) election|there is no leader") == "ring"
            assert printed(r" +[\d.]+ ms  \S+ (sends)|\S+ has taken over")
            assert printed(r".*the '(\w+)' election nominates|\S+ has taken over") == "ring"
            assert killed != printed(r"(\S+) has taken over|there is no leader")
            printed(r"(\S+) restarted with pid")
            assert re.search(r"\bring\b", subprocess.check_output(status, text=True))
            demo.send_signal(signal.SIGINT)
            assert "Traceback" not in demo.communicate(timeout=60)[0]
        finally:
            demo.kill()
    assert (demo.returncode, list(tmp_path.iterdir())) == (0, [])


def line(at_ms: int, message: str, level: str = "debug", *, ends: bool = False) -> str:
    step = {"election_ns": at_ms * 10**6, "ends_election": ends}
    return json.dumps({"level": level, "message": message, **step}) + "\n"


class LaggingServer:
    """A server whose log grows by one line each time that it is read."""

    def __init__(self, *lines: str) -> None:
        self._lines = iter(lines)
        self._written = ""

    @property
    def log(self) -> str:
        self._written += next(self._lines, "")
        return self._written


def election_of(*running: LaggingServer) -> list[str]:
    servers = SimpleNamespace(running=running, watcher=SimpleNamespace(servers=()))
    return anyio.run(read_election, servers, "ring", 10 * 10**6)[2:]


def test_election_is_read_once_every_log_has_its_result() -> None:
    earlier = line(1, "knows", ends=True)
    result = line(14, "knows", ends=True)
    winner = LaggingServer(line(13, "elected", "info") + result)
    voter = LaggingServer(earlier, line(11, "suspects"), line(12, "votes"), result)
    words = [step.split()[-1] for step in election_of(winner, voter)]
    assert words == ["suspects", "votes", "elected"]


def test_log_without_a_result_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.cli.trials.demo_election._LOG_TIMEOUT_S", 0)
    (note,) = election_of(LaggingServer())
    assert "steps may be missing" in note


def test_logs_are_merged_from_the_kill_to_the_result() -> None:
    winner = line(1, "earlier") + line(11, "asks") + line(13, "elected", "info") + '{"time": '
    voter = '7\n{"message": "unrelated"}\n' + line(12, "votes") + line(14, "later")
    merged = [step.strip() for step in merge_logs([voter, winner], 10 * 10**6)]
    assert merged == ["1.0 ms  asks", "2.0 ms  votes", "3.0 ms  elected"]
    assert merge_logs([line(1, "again", "info") * 70], 0)[30] == "  ... 10 more"


def test_demo_web_rejects_json(distinv: CommandLine) -> None:
    ran = distinv("demo", "--web", "--json")
    assert ran.status != 0
    assert "omit --json" in ran.out + ran.err


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_demo_reports_a_failed_restart_in_one_line(
    distinv: CommandLine, monkeypatch: pytest.MonkeyPatch, backend: str
) -> None:
    async def fail(server: ServerProcess) -> None:
        raise ServerFailed("the port is in use")

    monkeypatch.setattr(ServerProcess, "start", fail)
    ran = distinv("demo", "--orders", "40", "--servers", "1", "--backend", backend)
    assert ran.status != 0
    assert ran.err == "distinv: the port is in use\n"
