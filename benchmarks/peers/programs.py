"""Process management for the peers' servers, which must never outlive the suite."""

import importlib.util
import re
import shutil
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from pathlib import Path
from signal import Signals

import anyio
from attrs import define, field

from benchmarks.peers.api import Load, PeerFailed, Work
from distinv.testing.ports import ReservedPorts

HOST = "127.0.0.1"
TIMEOUT_S = 30.0
_POLL_S = 0.05


@define(eq=False)
class Program:
    """One server's command, log file and running process."""

    name: str
    command: Sequence[str]
    log: Path
    user: str = ""
    """User to run the process as; empty for the current user."""
    stop_signal: Signals = Signals.SIGKILL
    """Signal that stops the server. Some servers need a gentler one to free kernel resources."""
    process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        if self.process is None or self.process.poll() is not None:
            raise PeerFailed(f"{self.name} exited: {self.last_log_line()}")
        return self.process.pid

    def start(self) -> None:
        # If setpriv is available, have the kernel stop the server when the suite dies.
        signal = self.stop_signal.name.removeprefix("SIG")
        tied = ["setpriv", "--pdeathsig", signal] if shutil.which("setpriv") else []
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*as_user(self.user), *tied, *self.command],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self) -> None:
        """Stop the server if it is running."""
        process, self.process = self.process, None
        if process is not None:
            process.send_signal(self.stop_signal)
            process.wait()
            if process.stdin is not None:
                process.stdin.close()

    def last_log_line(self) -> str:
        lines = self.log.read_text("utf-8", "replace").strip().splitlines()
        return lines[-1] if lines else "(no output)"


@define(eq=False)
class Programs:
    """The servers of one peer."""

    servers: list[Program] = field(factory=list)

    @property
    def pids(self) -> tuple[int, ...]:
        return tuple(server.pid for server in self.servers)


@define(eq=False)
class Loadable:
    """Running servers that support only load, not kills or restarts."""

    programs: Programs
    load: Callable[[Work, int], AbstractAsyncContextManager[Load]]

    @property
    def pids(self) -> Sequence[int]:
        return self.programs.pids


@contextmanager
def running(servers: Sequence[Program]) -> Iterator[Programs]:
    """Start the servers and kill them on exit, since their data is disposable.

    If the block raises PeerFailed and a server has exited, add its last log line to the error.
    """
    programs = Programs(list(servers))
    try:
        for server in servers:
            server.start()
        yield programs
    except PeerFailed as error:
        for server in servers:
            if server.process is not None and server.process.poll() is not None:
                why = f"{server.name} exited: {server.last_log_line()}"
                raise PeerFailed(f"{error}; {why}") from error
        raise
    finally:
        for server in servers:
            server.kill()


async def until(holds: Callable[[], Awaitable[bool]], what: str) -> None:
    """Poll until `holds` returns true, ignoring its errors. Raise PeerFailed on timeout."""
    last: Exception | None = None
    with anyio.move_on_after(TIMEOUT_S):
        while True:
            try:
                if await holds():
                    return
            except Exception as error:  # Each peer's client has its own exception types.
                last = error
            await anyio.sleep(_POLL_S)
    raise PeerFailed(f"{what} after {TIMEOUT_S:g} s" + (f": {last!r}" if last else ""))


def as_user(name: str) -> list[str]:
    """Return the command prefix that runs a program as user `name`; empty if `name` is empty."""
    return ["setpriv", "--reuid", name, "--regid", name, "--clear-groups"] if name else []


def free_ports(count: int) -> list[int]:
    """Return free ports outside the ephemeral range, so that restarted servers can rebind them."""
    ports = ReservedPorts()
    try:
        return [ports.take() for _ in range(count)]
    finally:
        ports.release()


def program_path(name: str) -> str | None:
    """Find a program next to the Python interpreter or on the PATH."""
    beside = Path(sys.executable).parent / name
    return str(beside) if beside.exists() else shutil.which(name)


def version_of(program: str, option: str = "--version") -> str:
    """Return the version number that a program prints, or an empty string."""
    path = program_path(program)
    if path is None:
        return ""
    output = subprocess.run([path, option], capture_output=True, text=True, check=False)
    found = re.search(r"\d+(\.\d+)+", output.stdout)
    return found.group() if found else ""


def missing_dependency(
    programs: Sequence[str] = (), modules: Sequence[str] = (), apt: str = ""
) -> str:
    """Name the first missing dependency and how to install it, or return an empty string."""
    absent = [name for name in programs if program_path(name) is None]
    if absent:
        how = f"apt-get install {apt}" if apt else "pip install -e '.[benchmarks]'"
        return f"{absent[0]} is not installed; run {how}"
    for name in modules:
        if importlib.util.find_spec(name) is None:
            return f"the Python module {name} is not installed; run pip install -e '.[benchmarks]'"
    return ""
