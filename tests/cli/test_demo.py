"""End-to-end tests of `distinv demo`, with real processes and a real SIGKILL."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest

if TYPE_CHECKING:
    from command_line import CommandLine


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
            print(file=demo.stdin, flush=True)
            assert printed(r"killed (\S+)") != printed(r"(\S+) has taken over|there is no leader")
            demo.send_signal(signal.SIGINT)
            assert "Traceback" not in demo.communicate(timeout=60)[0]
        finally:
            demo.kill()
    assert (demo.returncode, list(tmp_path.iterdir())) == (0, [])


def test_demo_web_rejects_json(distinv: CommandLine) -> None:
    ran = distinv("demo", "--web", "--json")
    assert ran.status != 0
    assert "omit --json" in ran.out + ran.err
