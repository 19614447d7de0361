"""Base class that manages a log service's processes, ports and files, and injects faults."""

import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, ClassVar, Self

import anyio
import anyio.to_thread

import distinv.testing.log_services.watchdog as watchdog
from distinv._util import platforms
from distinv.errors import ConfigError
from distinv.testing.ports import PORTS
from distinv.testing.server_process import ServerFailed

HOST = "127.0.0.1"
_DEADLINE_S = 90
"""Timeout that allows for startup or an election on a very busy machine."""
_POLL_S = 0.05


class LogService(ABC):
    """A local log service with fault injection, as an async context manager.

    Call only one method at a time. Any async method may raise ServerFailed.

    Args:
        nodes: Number of nodes, 1 or 3.

    Raises:
        ConfigError: The service is not installed, or `nodes` is invalid.
    """

    url: str
    """The URL for `--log`, set on startup. It contains no password and never changes."""
    _how_to_install: ClassVar[str]

    def __init__(self, nodes: int) -> None:
        platforms.require_posix("starting a temporary log service")
        program = self.find_program()
        if program is None:
            raise ConfigError(self._how_to_install)
        if nodes not in (1, 3):
            raise ConfigError(f"a log service must have 1 or 3 nodes, not {nodes}")
        self._program = program
        self._nodes = range(nodes)
        self._running: dict[int, subprocess.Popen[bytes]] = {}
        self._paused: set[int] = set()
        self._identity: dict[str, Any] = {}
        """`Popen` arguments that select the user who runs the service."""
        self._resources = ExitStack()

    async def __aenter__(self) -> Self:
        self._directory = Path(tempfile.mkdtemp(prefix="distinv-log-"))
        self._watchdog = self._resources.enter_context(
            subprocess.Popen(
                [sys.executable, "-I", "-S", watchdog.__file__, self._directory],
                stdin=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
        )
        try:
            await self._set_up()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        with self._resources:
            await self._kill(*self._nodes)

    @staticmethod
    @abstractmethod
    def find_program() -> Path | None:
        """Return the path of the server executable, or None if it is not installed."""

    def pids(self) -> list[int]:
        """Return the ids of all current processes of the service."""
        return [pid for each in self._running.values() for pid in watchdog.family(each.pid)]

    async def kill_leader(self) -> None:
        """Kill the leader with SIGKILL. Another node takes over, if there is one."""
        await self._kill(await self._leader())

    async def pause_leader(self) -> None:
        """Pause the leader with SIGSTOP.

        NATS elects a new leader. PostgreSQL stays unavailable until `heal` or `kill_leader` is
        called.
        """
        leader = await self._leader()
        if leader in self._running:
            watchdog.signal_family(self._running[leader].pid, signal.SIGSTOP)
            self._paused.add(leader)

    async def lose_quorum(self) -> None:
        """Kill all followers with SIGKILL, or the only node of a single-node service."""
        leader = await self._leader()
        await self._kill(*([node for node in self._nodes if node != leader] or [leader]))

    async def heal(self) -> None:
        """Undo all faults, and wait until every node is replicating again."""
        while self._paused:
            watchdog.signal_family(self._running[self._paused.pop()].pid, signal.SIGCONT)
        await self._kill(*(n for n, each in self._running.items() if each.poll() is not None))
        await self._start_missing()

    async def save(self) -> None:
        """Copy the data of all nodes for `roll_back`. This heals and restarts the service."""
        await self.heal()
        await self._restart_after_copy("node", "saved")

    async def roll_back(self) -> None:
        """Restart all nodes with their data from the last `save`.

        Raises:
            ConfigError: `save` has not been called.
        """
        if not (self._directory / "saved0").exists():
            raise ConfigError("call save() before roll_back()")
        await self._restart_after_copy("saved", "node")

    @abstractmethod
    async def _set_up(self) -> None:
        """Set `url` and start the service for the first time."""

    @abstractmethod
    async def _start_missing(self) -> None:
        """Start all stopped nodes, and wait until every node is replicating."""

    @abstractmethod
    async def _leader(self) -> int: ...

    def _data(self, node: int) -> Path:
        return self._directory / f"node{node}"

    async def _restart_after_copy(self, source: str, target: str) -> None:
        await self._kill(*self._nodes)
        for node in self._nodes:
            await self._remove(self._directory / f"{target}{node}")
            await self._run("cp", "-a", f"{source}{node}", f"{target}{node}")
        await self._start_missing()

    async def _remove(self, directory: Path) -> None:
        await anyio.to_thread.run_sync(shutil.rmtree, directory, True)

    def _take_port(self) -> int:
        """Reserve and return a free TCP port.

        As a lock, this method binds the UDP port with the same number. Other services and
        `ReservedPorts` skip a port number if its UDP port is in use.
        """
        for _ in PORTS:
            port = secrets.choice(PORTS)
            with suppress(OSError), ExitStack() as stack, socket.socket() as probe:
                stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((HOST, port))
                probe.bind((HOST, port))
                self._resources.push(stack.pop_all())
                return port
        raise ServerFailed("no TCP port is free on this machine")

    def _popen(self, command: Sequence[str | Path], output: Any) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=self._directory,
            env={key: value for key, value in os.environ.items() if not key.startswith("PG")},
            start_new_session=True,
            **self._identity,
        )

    def _spawn(self, node: int, *command: str | Path) -> None:
        with (self._directory / f"output{node}").open("ab") as output:
            self._running[node] = self._popen(command, output)
        self._update_watchdog()

    async def _run(self, *command: str | Path) -> str:
        """Run a command to completion and return its output."""
        with tempfile.TemporaryFile() as output, self._popen(command, output) as process:
            self._update_watchdog(process.pid)
            try:
                with anyio.move_on_after(_DEADLINE_S):
                    while process.poll() is None:
                        await anyio.sleep(_POLL_S / 10)
            finally:
                if process.poll() is None:
                    watchdog.signal_family(process.pid, signal.SIGKILL)
                self._update_watchdog()
            output.seek(0)
            text = output.read().decode(errors="replace").strip()
        if process.returncode:
            raise ServerFailed(f"{command[0]} failed: {text}")
        return text

    async def _kill(self, *nodes: int) -> None:
        processes = [self._running.pop(node) for node in nodes if node in self._running]
        alive = [process.pid for process in processes if process.poll() is None]
        killed = [each for pid in alive for each in watchdog.signal_family(pid, signal.SIGKILL)]
        self._paused -= set(nodes)
        self._update_watchdog()
        with anyio.move_on_after(_DEADLINE_S, shield=True):
            while any(p.poll() is None for p in processes) or any(map(watchdog.is_alive, killed)):
                await anyio.sleep(_POLL_S / 10)
        for node in nodes:
            watchdog.free_shared_memory(self._data(node))

    def _update_watchdog(self, *others: int) -> None:
        pids = [*others, *(process.pid for process in self._running.values())]
        assert self._watchdog.stdin is not None
        self._watchdog.stdin.write(f"{' '.join(map(str, pids))}\n".encode())

    async def _until[T](self, what: str, check: Callable[[], Awaitable[T | None]]) -> T:
        """Poll `check` until it returns a truthy value, and return that value."""
        failure = ""
        with anyio.move_on_after(_DEADLINE_S):
            while all(process.poll() is None for process in self._running.values()):
                try:
                    if found := await check():
                        return found
                except ServerFailed as error:
                    failure = f" ({error})"
                await anyio.sleep(_POLL_S)
        outputs = sorted(self._directory.glob("output*"))
        ends = "\n".join(path.read_text(errors="replace")[-1_000:] for path in outputs)
        raise ServerFailed(f"gave up waiting for {what}{failure}; node output:\n{ends}")
