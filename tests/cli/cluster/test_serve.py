"""Output and shutdown of `distinv serve`, run as a separate process."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from distinv import __version__
from distinv.testing.ports import free_port

pytestmark = pytest.mark.slow

DEADLINE_S = 30
LOG_LINE = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} (INFO   |WARNING|ERROR  |DEBUG  ) node: .+"
)

Program = tuple[str, str]


@contextmanager
def serving(
    directory: Path, *options: str, program: Program = ("-m", "distinv")
) -> Iterator[subprocess.Popen[str]]:
    command = [
        *(sys.executable, *program, "serve", "--cluster", "shop", "--expect", "1"),
        *("--data", str(directory / "node"), "--bind", "127.0.0.1:0"),
        *("--beacon-port", str(free_port()), *options),
    ]
    with subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def events_until(process: subprocess.Popen[str], event: str) -> list[dict[str, Any]]:
    assert process.stdout is not None
    events: list[dict[str, Any]] = []
    while not events or events[-1]["event"] != event:
        events.append(json.loads(process.stdout.readline()))
    return events


@pytest.mark.parametrize(
    ("number", "backend"),
    [(signal.SIGTERM, "asyncio"), (signal.SIGINT, "trio"), (signal.SIGHUP, "asyncio")],
)
def test_serve_shuts_down_cleanly_on_a_signal(
    number: signal.Signals, backend: str, tmp_path: Path
) -> None:
    if number == signal.SIGHUP and signal.getsignal(number) is signal.SIG_IGN:
        pytest.skip("under nohup a server ignores SIGHUP")
    # The server waits for two peers, so it cannot print "ready" before the signal arrives.
    with serving(tmp_path, "--json", "--backend", backend, "--expect", "3") as process:
        (listening,) = events_until(process, "listening")
        assert listening["address"][0] == "127.0.0.1"
        assert (listening["name"], listening["cluster"]) == ("node", "shop")
        assert listening["pid"] == process.pid
        process.send_signal(number)
        out, log = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 0
    assert json.loads(out)["event"] == "stopped"
    lines = log.splitlines()
    assert all(LOG_LINE.fullmatch(line) for line in lines), log
    assert "listening on 127.0.0.1:" in lines[0]
    assert f"as a server of cluster 'shop' (distinv {__version__})" in lines[0]
    assert lines[-1].endswith("node: stopping")


def test_serve_ignores_sighup_under_nohup(tmp_path: Path) -> None:
    # Like `nohup`, rely on the child inheriting the ignored signal.
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with serving(tmp_path, "--json") as process:
            events_until(process, "listening")
            process.send_signal(signal.SIGHUP)
            assert events_until(process, "ready")
            process.terminate()
            process.communicate(timeout=DEADLINE_S)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert process.returncode == 0


def test_serve_logs_bootstrap_and_election_in_order(tmp_path: Path, quick_program: Program) -> None:
    with serving(tmp_path, "--json", program=quick_program) as process:
        events = events_until(process, "ready")
        process.terminate()
        _, log = process.communicate(timeout=DEADLINE_S)
    assert [each["event"] for each in events] == ["listening", "ready"]
    reported = (
        "proposing the cluster",
        "bootstrapped cluster",
        "starting an election",
        "serving clients in term 1",
    )
    places = [log.index(text) for text in reported]
    assert places == sorted(places)


def test_serve_stops_when_stdin_closes(tmp_path: Path) -> None:
    with serving(tmp_path, "--until-stdin-closes", "--log-level", "error") as process:
        # This also closes the server's standard input.
        out, log = process.communicate(timeout=DEADLINE_S)
    assert (process.returncode, out, log) == (0, "", "")


def test_serve_reports_a_startup_error_in_one_line(tmp_path: Path) -> None:
    with serving(tmp_path, "--json") as first:
        events_until(first, "listening")
        with serving(tmp_path, "--json") as second:
            out, log = second.communicate(timeout=DEADLINE_S)
        assert second.returncode == 2
        assert json.loads(out)["error"]["code"] == "storage"
        assert log.count("\n") == 1
        assert log.startswith("distinv: ")
        assert f"is in use by a running server (pid {first.pid})" in log


def test_serve_exits_with_status_3_on_a_runtime_failure(tmp_path: Path) -> None:
    program = (
        "import sys; from distinv.cli.main import main\n"
        "from distinv.storage.journal import Journal; from distinv.errors import StorageError\n"
        "def commit(self, records): raise StorageError('the disk is full')\n"
        "Journal.commit = commit\n"
        "sys.exit(main(sys.argv[1:]))"
    )
    ran = subprocess.run(
        [
            *(sys.executable, "-c", program, "serve", "--cluster", "shop", "--json"),
            *("--data", str(tmp_path / "node"), "--beacon-port", str(free_port())),
        ],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert ran.returncode == 3
    assert json.loads(ran.stdout.splitlines()[-1])["error"]["code"] == "server_stopped"
    assert ran.stderr.splitlines()[-1] == "distinv: the disk is full"
    assert "Traceback" not in ran.stderr


def test_serve_fails_if_its_data_directory_is_removed(
    tmp_path: Path, quick_program: Program
) -> None:
    """Otherwise the server would acknowledge writes that a restart could not find."""
    with serving(tmp_path, "--json", program=quick_program) as process:
        events_until(process, "ready")
        # Deleting the files one by one would race with the server, which creates new ones.
        (tmp_path / "node").rename(tmp_path / "trash")
        process.terminate()
        out, log = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 3
    assert json.loads(out.splitlines()[-1])["error"]["code"] == "server_stopped"
    assert "removed, moved or replaced" in log.splitlines()[-1]
    assert "Traceback" not in log


def test_blocked_log_output_does_not_stall_the_server(
    tmp_path: Path, quick_program: Program
) -> None:
    """A blocking write to a full pipe would stop the event loop."""
    short_exit = "import distinv.cli.serving.background as b; b.FLUSH_TIMEOUT_S = 0.2"
    # A stalled server, or one that prints a traceback, would block this test forever.
    deadline = f"import signal; signal.alarm({4 * DEADLINE_S}); "
    program = ("-c", deadline + short_exit + quick_program[1])
    with serving(tmp_path, "--json", "--log-level", "debug", program=program) as process:
        assert process.stderr is not None
        writer = os.open(f"/proc/{process.pid}/fd/2", os.O_WRONLY | os.O_NONBLOCK)
        with suppress(BlockingIOError):
            while True:
                os.write(writer, b"x" * 4_095 + b"\n")
        os.close(writer)
        events_until(process, "ready")
        process.terminate()
        assert process.wait(timeout=DEADLINE_S) == 0
