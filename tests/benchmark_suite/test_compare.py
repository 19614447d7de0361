"""Tests of the peer comparison, using peers that need no installation."""

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anyio
import pytest
from attrs import define, field

from benchmarks.__main__ import read_options
from benchmarks.harness.turns import Loop
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import Load, PeerFailed, Promises, Work, calling
from benchmarks.peers.echo import Echo
from benchmarks.peers.etcd import GoCallers
from benchmarks.peers.programs import Program, missing_dependency, running
from benchmarks.throughput import compare
from benchmarks.throughput.compare import Rounds

pytestmark = pytest.mark.slow


@define(eq=False)
class Fake:
    """A fake peer whose only server is the test process."""

    name: str
    absent: str = ""
    fails: bool = False
    hangs: bool = False
    title: str = "nothing"
    promises: Promises = field(factory=lambda: Promises("no", "no", "no"))
    works: Sequence[Work] = ("updates", "linearizable reads")
    callers_max: int | None = None
    pids: Sequence[int] = (os.getpid(),)

    def missing(self) -> str:
        return self.absent

    def version(self) -> str:
        return "1.2"

    @asynccontextmanager
    async def start(self, directory: Path) -> AsyncIterator[Fake]:
        assert directory.is_dir()
        yield self

    def load(self, work: Work, callers: int) -> AbstractAsyncContextManager[Load]:
        async def answer(number: int, sku: str) -> None:
            if self.fails:
                raise ConnectionError("unreachable")
            await anyio.sleep(0.1 if self.hangs else 0.003)

        return calling(answer, callers, SKUS)


@pytest.fixture
def run(monkeypatch, run_in_virtual_time):
    def run(*peers: Fake) -> dict[str, Any]:
        monkeypatch.setattr(compare, "PEERS", {peer.name: peer for peer in peers})
        monkeypatch.setattr(compare, "SETTLE_S", 0)
        options = read_options(
            ["compare", "--callers", "2", "--rounds", "2", "--seconds", "0.01", "--wait", "0"]
        )
        return run_in_virtual_time(compare.measure, options)

    return run


def test_comparison_skips_a_missing_or_failing_system_and_says_why(
    run, capsys: pytest.CaptureFixture[str]
) -> None:
    found = run(
        Fake("distinv"),
        Fake("other"),
        Fake("absent", absent="apt-get install absent"),
        Fake("broken", fails=True),
    )
    data = found["compare"]
    assert data["peers"].keys() == {"distinv", "other"}
    assert data["absent"] == {
        "absent": "apt-get install absent",
        "broken": "failed in round 1: ConnectionError: unreachable",
    }
    assert {(row["peer"], row["what"], row["callers"]) for row in data["rows"]} == {
        (peer, *kind)
        for peer in ("distinv", "other")
        for kind in (("updates", 2), ("linearizable reads", 64))
    }
    compare.show(found)
    assert "skipped absent: apt-get install absent" in capsys.readouterr().out


def test_round_without_responses_is_reported(run) -> None:
    data = run(Fake("distinv"), Fake("slow", hangs=True))["compare"]
    assert {row["peer"] for row in data["rows"]} == {"distinv"}
    assert data["peers"]["slow"]["silent"][0] == "2 callers, round 1"


def test_comparison_fails_if_distinv_fails(run) -> None:
    with pytest.raises(BaseExceptionGroup):
        run(Fake("distinv", fails=True))


def loops(*rates: float) -> dict[int, Loop]:
    each = [Loop(rate, 1_000 / rate, 2, 3, 4, [1_000 / rate]) for rate in rates]
    return dict(enumerate(each))


def test_ratios_are_computed_per_round() -> None:
    """Both peers were ten times slower in the second round."""
    ours, theirs = Rounds(Fake("distinv")), Rounds(Fake("other"))
    ours.loops["updates", 64] = loops(300, 30, 400)
    theirs.loops["updates", 64] = loops(100, 10, 100)
    for each in (ours, theirs):
        each.idle_percent, each.peak_mb = [1.0], [50.0]
    row = compare.summarize([ours, theirs])["rows"][1]
    assert row["peer"] == "other"
    assert row["per_s"] == {"median": 100, "min": 10, "max": 100}
    assert row["times_per_s"] == {"median": 3, "min": 3, "max": 4}
    assert row["latency_ms"] == [10]


def test_partly_written_output_line_from_the_go_client_is_ignored(tmp_path: Path) -> None:
    output_path = tmp_path / "answers"
    output_path.write_bytes(b"1700000000000000 1500\n1700000000002000 500\n17000000")
    program: Any = SimpleNamespace(pid=1)
    assert GoCallers(program, output_path).responses() == [(1.7e9, 0.0015), (1.7e9 + 0.002, 0.0005)]


def test_missing_dependency_message_says_how_to_install_it() -> None:
    assert missing_dependency(["python"], ["json"]) == ""
    assert (
        missing_dependency(["no-such-thing"], apt="thing")
        == "no-such-thing is not installed; run apt-get install thing"
    )
    assert "pip install" in missing_dependency(modules=["no_such_thing"])


@pytest.mark.parametrize("late", [False, True])
def test_echo_baseline_responds(
    tmp_path: Path, late: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader would wait forever if it were probed before the followers bound their ports."""

    def start(server: Program, started: Callable[[Program], None] = Program.start) -> None:
        if late and server.name != "echo 0":
            server.command = ["sh", "-c", 'sleep 1; exec "$@"', "sh", *server.command]
        started(server)

    monkeypatch.setattr(Program, "start", start)

    async def ask() -> None:
        async with Echo().start(tmp_path) as servers:
            assert len(servers.pids) == 3
            async with servers.load("updates", 1) as load:
                while len(load.responses()) < 3:
                    await anyio.sleep(0.01)

    anyio.run(ask)


def test_exited_server_error_includes_last_log_line(tmp_path: Path) -> None:
    server = Program("shortlived", ["sh", "-c", "echo first; echo no disk"], tmp_path / "log")
    with running([server]) as programs:
        assert server.process is not None
        server.process.wait()
        with pytest.raises(PeerFailed, match="shortlived exited: no disk"):
            _ = programs.pids


def test_peer_failure_names_the_exited_server(tmp_path: Path) -> None:
    server = Program("shortlived", ["sh", "-c", "echo no disk"], tmp_path / "log")

    def use() -> None:
        with running([server]):
            assert server.process is not None
            server.process.wait()
            raise PeerFailed("no leader")

    with pytest.raises(PeerFailed, match="no leader; shortlived exited: no disk"):
        use()
