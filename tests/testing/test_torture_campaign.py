"""`distinv torture` with real processes: short campaigns, option validation and cleanup."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from support.testing.torture_histories import call, done, lines, valid_history

from distinv.cli.main import main
from distinv.errors import ConfigError
from distinv.testing.torture.campaign import Outcome, Settings, run_campaign
from distinv.testing.torture.checker import check
from distinv.testing.torture.faults import privileges
from distinv.testing.torture.faults.disk import SmallDisk
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted
from distinv.testing.torture.history import read_history, write_history
from distinv.testing.torture.report import campaign_report, describe_campaign


def torture(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, Any]:
    """Run `distinv torture --json`, and return its exit status and final JSON object."""
    capsys.readouterr()
    status = main(["torture", "--json", *arguments])
    return status, json.loads(capsys.readouterr().out.splitlines()[-1])


@pytest.mark.slow
def test_short_torture_campaign_passes(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    history = tmp_path / "history.jsonl"
    status, report = torture(
        *(capsys, "--duration", "6", "--servers", "3", "--seed", "4", "--clients", "2"),
        *("--election", "ring", "--loss", "0.01", "--key", "--history", str(history)),
        *("--leader-kills", "2"),
    )
    assert report["problems"] == []
    assert (status, report["verdict"]) == (0, "ok")
    assert report["leader_kills"] >= 2
    assert report["accepted"] > 0
    assert report["refused"] > 0
    assert report["write_gap_ms_max"] > 0
    assert "directory" not in report
    assert all(name in history.read_text("utf-8") for name in ('"worker.1"', '"threaded-worker.3"'))
    # Checking the file alone gives the same verdict, and fails once the file is tampered with.
    status, judged = torture(capsys, "--check", str(history))
    assert (status, judged["verdict"]) == (0, "ok")
    assert judged["operations"] == report["operations"]
    tampered = [
        line
        for line in history.read_text("utf-8").splitlines(keepends=True)
        if '"reference":"opening main"' not in line
    ]
    history.write_text("".join(tampered), "utf-8")
    status, judged = torture(capsys, "--check", str(history))
    assert (status, judged["verdict"]) == (1, "failed")


@pytest.mark.parametrize(
    ("kind", "count"),
    [
        ("leave", "leaves"),
        ("disk_lost", "disks_lost"),
        ("switch", "switches"),
    ],
)
@pytest.mark.slow
@pytest.mark.sampled
def test_torture_passes_with_reconfigurations(
    capsys: pytest.CaptureFixture[str], kind: str, count: str
) -> None:
    """All servers must be running and agree at the end, even if time runs out during a fault."""
    for duration in "4", "16":  # On a busy machine, a short run can end before this kind's turn.
        status, report = torture(
            *(capsys, "--duration", duration, "--servers", "3", "--seed", "1", "--clients", "1"),
            *("--faults", f"{kind},leader_kill"),
        )
        assert report["problems"] == []
        assert (status, report["verdict"]) == (0, "ok")
        if report[count]:
            break
    assert report[count] >= 1


@pytest.mark.parametrize("option", ["--transport", "--client-transport"])
@pytest.mark.slow
@pytest.mark.sampled
def test_torture_over_tcp_reports_the_sockets_that_the_servers_used(
    capsys: pytest.CaptureFixture[str], option: str
) -> None:
    status, report = torture(
        *(capsys, option, "tcp", "--duration", "1", "--servers", "3", "--clients", "1"),
        *("--faults", "partition,loss,leader_kill", "--leader-kills", "1", "--seed", "1"),
    )
    assert (status, report["problems"], report["client_transport"]) == (0, [], "tcp")
    assert report["sockets"]["tcp_connections"] > 0
    assert (report["sockets"]["udp"] == 0) == (option == "--transport")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--transport", "tpc"), "unknown transport 'tpc'"),
        (("--client-transport", "tpc"), "unknown transport 'tpc'"),
        (("--transport", "udp", "--client-transport", "tcp"), "omit --transport"),
    ],
)
def test_unusable_torture_transport_is_a_usage_error(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], complaint: str
) -> None:
    status, printed = torture(capsys, *arguments)
    assert status == 2
    assert complaint in printed["error"]["message"]


@pytest.mark.slow
def test_torture_skips_membership_faults_with_two_servers(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Only one of two servers votes, so only its disk is guaranteed to have all the data."""
    status, report = torture(
        *(capsys, "--duration", "1", "--servers", "2", "--clients", "1"),
        *("--faults", "leave,disk_lost"),
    )
    assert (status, report["verdict"]) == (0, "ok")
    assert (report["leaves"], report["disks_lost"]) == (0, 0)
    assert report["left_out"].keys() == {"leave", "disk_lost"}


@pytest.mark.slow
def test_missing_history_file_is_a_usage_error(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    status, printed = torture(capsys, "--check", str(tmp_path / "none"))
    assert (status, printed["error"]["code"]) == (2, "config")


@pytest.mark.slow
def test_unknown_torture_fault_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    status, printed = torture(capsys, "--faults", "pause,gremlins")
    assert status == 2
    assert "unknown fault 'gremlins'; choose from leader_kill," in printed["error"]["message"]


@pytest.mark.slow
def test_empty_fault_list_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    for text in ("", " , "):
        status, printed = torture(capsys, "--faults", text)
        assert status == 2
        assert "--faults is empty; choose from leader_kill, kill" in printed["error"]["message"]


@pytest.mark.slow
def test_option_to_count_leader_kills_fails_if_that_fault_is_disabled(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Without that fault, the campaign would never end."""
    status, printed = torture(capsys, "--leader-kills", "10", "--faults", "pause")
    assert (status, printed["error"]["code"]) == (2, "config")
    assert "--leader-kills requires leader_kill in --faults" in printed["error"]["message"]


@pytest.mark.parametrize("servers", [0, 65])
def test_campaign_rejects_a_server_count_out_of_range(servers: int) -> None:
    with pytest.raises(ConfigError, match=f"servers must be from 1 to 64, not {servers}"):
        run_campaign(Settings(servers=servers))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "value", "complaint"),
    [
        ("--servers", "65", "'65' is not a whole number from 1 to 64"),
        ("--servers", "0", "'0' is not a whole number from 1 to 64"),
        ("--servers", "many", "'many' is not a whole number from 1 to 64"),
        ("--duration", "abc", "'abc' is not a number above 0"),
        ("--duration", "0", "'0' is not a number above 0"),
        ("--leader-kills", "x", "'x' is not a whole number of at least 0"),
        ("--clients", "0", "'0' is not a whole number of at least 1"),
        ("--loss", "half", "'half' is not a probability of at least 0 and below 1"),
        ("--seed", "x", "'x' is not a whole number"),
    ],
)
def test_invalid_torture_option_error_states_the_allowed_values(
    capsys: pytest.CaptureFixture[str], option: str, value: str, complaint: str
) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["torture", option, value])
    assert f"argument {option}: {complaint}" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(
    "given", [("--duration", "5"), ("--faults", ""), ("--namespaces",), ("--leader-kills", "1")]
)
def test_check_option_cannot_be_combined_with_campaign_options(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, given: tuple[str, ...]
) -> None:
    path = tmp_path / "history.jsonl"
    write_history(path, [])
    status, printed = torture(capsys, "--check", str(path), *given)
    assert status == 2
    assert printed["error"]["message"].startswith(f"{given[0]} cannot be combined with --check")


@pytest.mark.slow
def test_check_option_reports_whether_servers_were_compared(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:

    path = tmp_path / "history.jsonl"
    for calls, compared in ((valid_history(), True), (valid_history()[:-1], False)):
        write_history(path, calls)
        status, report = torture(capsys, "--check", str(path))
        assert (status, report["verdict"], report["servers_compared"]) == (0, "ok", compared)
        assert main(["torture", "--check", str(path)]) == 0
        output = capsys.readouterr().out.splitlines()
        assert ("servers were not compared" in output) is not compared
        assert output[-1].startswith("verdict ok")


def test_interrupted_campaign_reports_neither_a_verdict_nor_downtime() -> None:
    outcome = Outcome(Settings(seed=1), interrupted=signal.SIGINT)
    output = list(describe_campaign(outcome))
    assert output[-1] == "interrupted; the history was not checked"
    assert not [line for line in output if not line or "longest time" in line or "verdict" in line]
    report = campaign_report(outcome)
    assert (report["verdict"], report["write_gap_ms_max"]) == ("interrupted", None)


@pytest.mark.slow
def test_unknown_torture_bug_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    status, printed = torture(capsys, "--inject-bug", "gremlins")
    assert (status, printed["error"]["code"]) == (2, "config")


@pytest.mark.slow
def test_unknown_torture_election_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    status, printed = torture(capsys, "--election", "coin")
    assert (status, printed["error"]["code"]) == (2, "plugin")


@pytest.mark.slow
def test_namespaces_campaign_is_skipped_without_root(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    status, printed = torture(capsys, "--namespaces")
    assert (status, printed["verdict"]) == (0, "skipped")
    assert "root is required" in printed["reason"]


@pytest.mark.slow
def test_namespaces_campaign_is_skipped_without_the_ip_command(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(privileges.shutil, "which", lambda name: None)
    status, printed = torture(capsys, "--namespaces")
    assert (status, printed["reason"]) == (0, "the command 'ip' is not installed")


@pytest.fixture
def network() -> Any:
    """Three hosts in network namespaces, connected by a bridge."""
    try:
        made = Namespaces(3)
    except NotPermitted as reason:
        pytest.skip(str(reason))
    with made:
        yield made


@pytest.mark.parametrize("more", [(), ("--transport", "tcp")])
@pytest.mark.slow
@pytest.mark.sampled
def test_torture_campaign_passes_in_network_namespaces(more: tuple[str, ...]) -> None:
    """Run end to end with real broadcasts, encryption and link faults.

    The campaign uses worker threads, so it needs its own process (see `Namespaces.entered`).
    """
    command = [sys.executable, "-m", "distinv", "torture", "--json", "--namespaces"]
    command += ["--duration", "5", "--servers", "3", "--seed", "1", *more]
    campaign = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    report = json.loads(campaign.stdout.splitlines()[-1])
    if report["verdict"] == "skipped":
        pytest.skip(report["reason"])
    assert report["problems"] == []
    assert (campaign.returncode, report["verdict"], report["namespaces"]) == (0, "ok", True)
    assert not any(map(privileges._is_orphan, privileges._namespaces()))


_LISTEN = """
import socket, sys
heard = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
heard.bind(("", 4746))
heard.settimeout(20)
print("ready", flush=True)
names = []
while not names or names[-1] != "end":
    names.append(heard.recvfrom(100)[0].decode())
print(" ".join(sorted(names[:-1])), flush=True)
"""
_SAY = """
import socket, sys
said = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
said.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
for host, text in zip(sys.argv[1::2], sys.argv[2::2]):
    try:
        said.sendto(text.encode(), (host, 4746))
    except OSError:
        pass
"""


_TIMES = count(1)


def received(network: Namespaces, listener: int, speaker: int) -> str:
    """Send "direct" by unicast and "all" by broadcast, and return what the listener receives.

    Datagrams that were queued during an earlier call and delivered late are ignored.
    """
    mark = f"-{next(_TIMES)}"
    listening = subprocess.Popen(
        [*network.places[listener].prefix, sys.executable, "-c", _LISTEN],
        stdout=subprocess.PIPE,
        text=True,
    )
    assert listening.stdout is not None
    assert listening.stdout.readline() == "ready\n"
    address = f"10.213.37.{listener + 1}"
    say = [sys.executable, "-c", _SAY]
    said = [address, "direct" + mark, "10.213.37.255", "all" + mark]
    subprocess.run([*network.places[speaker].prefix, *say, *said], check=True)
    subprocess.run([*network.places[listener].prefix, *say, "127.0.0.1", "end"], check=True)
    with listening:
        words = listening.stdout.readline().split()
    return " ".join(word.removesuffix(mark) for word in words if word.endswith(mark))


@pytest.mark.slow
def test_namespace_faults_block_the_expected_traffic(network: Namespaces) -> None:
    assert received(network, 1, 0) == "all direct"
    network.cut_one_way(0, "mute", 1)
    assert (received(network, 1, 0), received(network, 0, 1)) == ("", "all direct")
    network.heal()
    network.cut_one_way(0, "deaf", 1)
    assert (received(network, 1, 0), received(network, 0, 1)) == ("all direct", "")
    network.heal()
    network.cut_one_way(0, "pair", 1)
    assert received(network, 1, 0) == "all"
    assert (received(network, 2, 0), received(network, 0, 1)) == ("all direct", "all direct")
    network.heal()
    network.partition([0, 2])
    assert (received(network, 1, 0), received(network, 2, 0)) == ("", "all direct")
    network.heal()
    for server in (0, 1):  # These cover the bridge port and the host interface.
        network.isolate(server)
        assert (received(network, 2, server), received(network, server, 2)) == ("", "")
        network.heal()
    assert received(network, 1, 0) == "all direct"


@pytest.mark.slow
def test_namespace_loss_drops_packets_in_the_kernel(network: Namespaces) -> None:
    if reason := network.why_no_loss():
        pytest.skip(reason)
    network.lose(1.0)
    assert received(network, 1, 0) == ""
    network.heal()
    assert received(network, 1, 0) == "all direct"


def test_small_disk_fills_up_and_is_freed(tmp_path: Path) -> None:
    try:
        disk = SmallDisk.mount(tmp_path / "disk", 1 << 20)
    except NotPermitted as reason:
        pytest.skip(str(reason))
    try:
        disk.fill()
        with pytest.raises(OSError, match="No space left"):
            (disk.path / "file").write_bytes(bytes(8_192))
        disk.free()
        (disk.path / "file").write_bytes(bytes(8_192))
    finally:
        disk.close(keep=True)
    assert (tmp_path / "disk.disk" / "file").stat().st_size == 8_192
    assert not (disk.path / "file").exists()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.slow
def test_torture_cleans_up_after_a_signal(tmp_path: Path, number: signal.Signals) -> None:
    """All servers are killed, even paused ones, and the mounts and the directory are removed."""
    command = [sys.executable, "-m", "distinv", "torture", "--servers", "2", "--json"]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    ran = subprocess.Popen(
        [*command, "--faults", "pause,disk_full"],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    log: list[Path] = []
    while not log or "pause" not in log[0].read_text("utf-8"):
        with suppress(subprocess.TimeoutExpired):
            pytest.fail(f"the campaign ended early: {ran.communicate(timeout=0.02)}")
        log = list(tmp_path.glob("distinv-torture-*/faults.log"))
    ran.send_signal(number)
    out, _ = ran.communicate(timeout=30)
    assert ran.returncode == 128 + number
    report = json.loads(out.splitlines()[-1])
    assert (report["verdict"], report["write_gap_ms_max"]) == ("interrupted", None)
    assert list(tmp_path.iterdir()) == []
    assert not [each for each in _command_lines() if str(tmp_path) in each]
    assert not [path for _, path in privileges._mounts() if str(tmp_path) in path]


def _command_lines() -> list[str]:
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            found.append(path.read_bytes().replace(b"\0", b" ").decode("utf-8", "replace"))
        except OSError:
            continue  # The process has just exited.
    return found


@pytest.mark.slow
def test_checker_handles_a_long_history() -> None:
    """A quadratic checker would take minutes for these 20,000 calls."""

    calls = [call("desk", (0, 1), "put_item", {"sku": "a"}, done(1), 1)]
    rows = []
    for seq in range(2, 20_002):
        answer = done(seq, ("a", "main", seq - 1))
        calls.append(
            call("desk", (2 * seq, 2 * seq + 1), "receive", lines(f"R{seq}", a=1), answer, seq)
        )
        rows.append([seq, "a", "main", 1, seq - 1, "receive", f"R{seq}"])
    last = (100_000, 100_001)
    page = {"outcome": "value", "entries": rows, "next": None}
    calls.append(call("audit", last, "ledger", {"after": None}, page, 20_001))
    assert check(calls).problems == ()


@pytest.mark.slow
@pytest.mark.sampled
def test_torture_detects_an_injected_bug(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """With the injected bug, a command that a client retries takes effect twice."""
    for seed in range(2, 8):  # On a busy machine, few commands are in flight when a leader dies.
        status, report = torture(
            *(capsys, "--inject-bug", "retry-applied-twice", "--duration", "1", "--servers", "3"),
            *("--faults", "leader_kill", "--leader-kills", "6", "--seed", str(seed)),
        )
        if status:
            break
    assert (status, report["verdict"]) == (1, "failed")
    kept = Path(report["directory"])
    try:
        assert {"twice", "answer", "lost"} & {each["kind"] for each in report["problems"]}
        assert check(read_history(kept / "history.jsonl")).problems
        assert (kept / "server-1" / "journal").is_dir()
    finally:
        shutil.rmtree(kept)
