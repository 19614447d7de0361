"""A torture campaign: run real servers under faults, record all client calls, and check them.

    outcome = run_campaign(Settings(servers=5, duration_s=120, seed=7))
    assert outcome.verdict == "ok", outcome.problems

A campaign always cleans up its processes, namespaces and mounts. The servers' data, their logs and
the history are kept only if the campaign fails.
"""

import re
import shutil
import signal
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from random import SystemRandom

import anyio
from anyio.abc import TaskGroup
from attrs import define, field, frozen

from distinv.config import Limits
from distinv.errors import ConfigError
from distinv.plugins.manager import Plugins
from distinv.testing.log_services import LogService, log_service
from distinv.testing.processes import ServerFailed, ServerProcesses
from distinv.testing.torture.campaign_server import program_with
from distinv.testing.torture.checker import CheckResult, check
from distinv.testing.torture.clients.recorder import Recorder
from distinv.testing.torture.clients.workload import Workload, WorkloadFailed
from distinv.testing.torture.evidence import Problem
from distinv.testing.torture.faults import plan
from distinv.testing.torture.faults.disk import SmallDisk
from distinv.testing.torture.faults.log_faults import LogFaults
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.nemesis import Nemesis
from distinv.testing.torture.faults.network import NetworkFaults, TransportFaults
from distinv.testing.torture.faults.plan import Kind, LogKind
from distinv.testing.torture.faults.privileges import NotPermitted, remove_leftovers
from distinv.testing.torture.history import Call, write_history
from distinv.testing.torture.sockets import count_sockets
from distinv.testing.tracebacks import collecting_tracebacks
from distinv.transport.faulty import Cuts
from distinv.wire.key_file import new_key

_DISK_BYTES = 128 << 20
_DISK_BYTES_PER_S = 1 << 20
"""Disk space per second of run time, generous enough that the disk never fills by accident."""
_QUIET_S = 1.0
"""Time for which clients keep running after all faults have healed."""
_UNHANDLED = re.compile("(Exception in callback|exception was never retrieved).*")
_NEED_OTHERS = (Kind.LEAVE, Kind.DISK_LOST)
"""Faults that need at least three servers, because a smaller cluster has only one voter."""


@frozen(kw_only=True)
class Settings:
    """The options of `distinv torture`. See the command's help for details."""

    duration_s: float = 60.0
    leader_kills: int = 0
    """Minimum number of leader kills. The campaign runs past its duration to reach it."""
    servers: int = 5
    clients: int = 3
    callers: int = 4
    think_us: int = 30_000
    election: str = "bully"
    multicast: str = "fanout"
    transport: str | None = None
    client_transport: str | None = None
    server_backend: str = "asyncio"
    loss: float = 0.0
    sealed: bool = False
    namespaces: bool = False
    kinds: tuple[Kind, ...] = plan.ALL
    seed: int = field(factory=lambda: SystemRandom().randrange(1_000_000))
    injected_bug: str = ""
    """Name of a bug from `simulator.injected_bugs` to inject. The campaign should then fail."""
    history: Path | None = None
    """Output file for the history. Without it, the history is kept only on failure."""
    log: str = ""
    """The shared log service to start with three nodes: "postgresql", "nats", or "" for none."""
    log_kinds: tuple[LogKind, ...] = tuple(LogKind)


@define
class Outcome:
    """The result of a campaign."""

    settings: Settings
    recorder: Recorder = field(factory=Recorder)
    faults: Counter[str] = field(factory=Counter)
    left_out: dict[str, str] = field(factory=dict)
    """Fault kinds that had to be skipped, each with the reason."""
    skipped: str = ""
    """The reason why the whole campaign was skipped, or ""."""
    problems: list[Problem] = field(factory=list)
    check_result: CheckResult | None = None
    seconds: float = 0.0
    write_gap_us: int | None = None
    """Longest time without a command response, or None if the campaign ended early."""
    sockets: dict[str, int] = field(factory=dict)
    """The servers' sockets by kind, counted after the faults had healed."""
    directory: Path | None = None
    """The directory that was kept for inspection, or None."""
    interrupted: int = 0
    """Number of the signal that interrupted the campaign, or 0."""

    @property
    def calls(self) -> list[Call]:
        return self.recorder.calls

    @property
    def verdict(self) -> str:
        """One of "ok", "failed", "skipped" or "interrupted"."""
        if self.skipped:
            return "skipped"
        if self.interrupted:
            return "interrupted"
        return "failed" if self.problems else "ok"


LogLine = Callable[[str], None]
"""Callback that receives each line of progress output."""


def run_campaign(
    settings: Settings,
    run_on: Callable[[Callable[[], Awaitable[None]]], None] = anyio.run,
    log: LogLine = lambda line: None,
) -> Outcome:
    """Run a campaign and check its history. `run_on` runs the event loop.

    Call this from the main thread, so that SIGTERM and SIGINT can stop the campaign cleanly. Raises
    ConfigError or PluginError for invalid settings.
    """
    outcome = Outcome(settings)
    _check_settings(settings)
    plugins = Plugins(())
    plugins.election(settings.election)
    plugins.multicast(settings.multicast)
    for transport in (settings.transport, settings.client_transport):
        if transport is not None:
            plugins.transport(transport)
    if settings.history is not None:
        _check_writable(settings.history)
    directory = Path(tempfile.mkdtemp(prefix="distinv-torture-"))
    with ExitStack() as stack:
        try:
            stack.enter_context(_terminable())
            campaign = _Campaign(outcome, directory, stack, log)
            run_on(campaign.run)
        except NotPermitted as reason:
            outcome.skipped = str(reason)
        except _Interrupted as interrupted:
            outcome.interrupted = interrupted.args[0]
        finally:
            stack.close()
            _keep(outcome, directory)
    return outcome


class _Interrupted(Exception):
    """A signal, whose number is the only argument, has stopped the campaign."""


class _Campaign:
    """The state and phases of a running campaign."""

    def __init__(self, outcome: Outcome, directory: Path, stack: ExitStack, log: LogLine) -> None:
        """Set up namespaces and mounts, which `stack` removes on exit. May raise NotPermitted."""
        settings = outcome.settings
        self._outcome = outcome
        self._settings = settings
        self._stack = stack
        self._tracebacks = stack.enter_context(collecting_tracebacks())
        self._started = time.monotonic()
        self._log_file = stack.enter_context((directory / "faults.log").open("w", buffering=1))
        self._log_callback = log
        namespaces = None
        if settings.namespaces:
            namespaces = stack.enter_context(Namespaces(settings.servers))
            stack.enter_context(namespaces.entered())
            if Kind.LOSS in settings.kinds and (reason := namespaces.why_no_loss()):
                outcome.left_out[Kind.LOSS.value] = reason
        self._client_cuts = Cuts()
        self._log_kinds = settings.log_kinds if settings.log else ()
        self._servers = ServerProcesses(
            settings.servers,
            cluster="torture",
            directory=directory,
            election=settings.election,
            multicast=settings.multicast,
            backend=settings.server_backend,
            key=new_key() if settings.sealed or settings.namespaces else None,
            loss=settings.loss,
            seed=settings.seed,
            steered=not settings.namespaces,
            places=namespaces.places if namespaces else None,
            program=program_with(settings.injected_bug, twice=LogKind.TWICE in self._log_kinds),
            transport=settings.transport,
        )
        self._network: NetworkFaults = namespaces or TransportFaults(
            self._servers, self._client_cuts
        )
        self._disk = self._mount_disk(directory) if Kind.DISK_FULL in settings.kinds else None

    def _mount_disk(self, directory: Path) -> SmallDisk | None:
        remove_leftovers()
        size_bytes = _DISK_BYTES + int(self._settings.duration_s) * _DISK_BYTES_PER_S
        try:
            disk = SmallDisk.mount(directory / f"server-{self._settings.servers}", size_bytes)
        except NotPermitted as reason:
            self._outcome.left_out[Kind.DISK_FULL.value] = str(reason)
            return None
        self._stack.callback(lambda: disk.close(keep=bool(self._outcome.problems)))
        return disk

    async def run(self) -> None:
        outcome = self._outcome
        try:
            await _until_signal(self._run_with_service)
        except ServerFailed as failure:
            outcome.problems.append(Problem("servers", str(failure)))
        except WorkloadFailed as failure:
            outcome.problems.append(Problem("progress", str(failure)))
        except _Interrupted, ConfigError:
            raise
        except Exception as error:  # Keep the evidence even if the campaign itself has a bug.
            text = "".join(traceback.format_exception(error))
            outcome.problems.append(Problem("campaign", text))
        finally:
            outcome.problems += [Problem("exception", text) for text in self._tracebacks.take()]
            outcome.seconds = time.monotonic() - self._started
        self._log("checking the history")
        outcome.check_result = check(outcome.calls)
        outcome.problems.extend(outcome.check_result.problems)

    async def _run_with_service(self) -> None:
        if not self._settings.log:
            await self._run_phases(None)
            return
        async with log_service(self._settings.log) as service:
            self._servers.log = service.url
            await self._run_phases(service)

    async def _run_phases(self, service: LogService | None) -> None:
        self._log(f"starting {self._settings.servers} servers, seed {self._settings.seed}")
        async with self._servers as servers:
            workload = self._make_workload(servers)
            await workload.open()
            strategies = (self._settings.election, self._settings.multicast)
            nemesis = Nemesis(
                servers, self._network, workload.recorder, self._disk, self._log, strategies
            )
            self._outcome.faults = nemesis.counts
            log_faults = None
            if service is not None:
                log_faults = LogFaults(service, workload.recorder, nemesis.counts, self._log)
                if LogKind.ROLLBACK in self._log_kinds:
                    await service.save()
                    await servers.leader()
            async with _group() as group:
                group.start_soon(workload.run)
                workload.recorder.start_clock()
                await self._torture(nemesis, log_faults)
                self._log("healing all faults")
                await nemesis.heal()
                await anyio.sleep(_QUIET_S)
                self._outcome.write_gap_us = workload.recorder.stop_clock()
                self._outcome.sockets = count_sockets(each.pid for each in servers.servers)
                workload.close()
            if log_faults is not None and LogKind.ROLLBACK in self._log_kinds:
                await log_faults.roll_back_and_recover(servers)
            self._log("the clients have finished; running the final reads")
            await workload.audit()
            await self._compare_servers(servers)
            nemesis.count_snapshots()
            self._outcome.problems += _unhandled_exceptions(servers)

    def _make_workload(self, servers: ServerProcesses) -> Workload:
        settings = self._settings
        return Workload(
            self._outcome.recorder,
            lambda name: servers.client(
                name,
                cuts=None if settings.namespaces else self._client_cuts,
                transport=settings.client_transport,
            ),
            seed=settings.seed,
            clients=settings.clients,
            callers=settings.callers,
            think_us=settings.think_us,
            make_blocking_client=lambda name: servers.blocking_client(
                name, transport=settings.client_transport
            ),
        )

    async def _torture(self, nemesis: Nemesis, log_faults: LogFaults | None) -> None:
        """Inject faults until the time is up and enough leaders have been killed."""
        settings = self._settings
        kinds = self._permitted()
        hurry = kinds == (Kind.LEADER_KILL,)
        until = time.monotonic() + settings.duration_s
        kills = plan.leader_kills(settings.seed, settings.servers, hurry=hurry)
        other_faults = plan.other_faults(settings.seed, settings.servers, kinds)
        async with _group() as group:
            group.start_soon(nemesis.guard)
            if Kind.LEADER_KILL in kinds:
                group.start_soon(nemesis.kill_leaders, kills)
            group.start_soon(nemesis.inject, other_faults)
            if log_faults is not None:
                group.start_soon(log_faults.run, settings.seed, self._log_kinds)
            while time.monotonic() < until or (
                nemesis.counts[Kind.LEADER_KILL] < settings.leader_kills
            ):
                await anyio.sleep(0.05)
            group.cancel_scope.cancel()

    def _permitted(self) -> tuple[Kind, ...]:
        impossible = [Kind.LOSS] if Kind.LOSS in self._outcome.left_out else []
        if self._disk is None:
            impossible.append(Kind.DISK_FULL)
        if self._settings.log:
            # Servers on a shared log have no votes to give up, and no strategies to switch.
            impossible += (Kind.LEAVE, Kind.SWITCH)
        elif self._settings.servers < Limits().voters_min:
            impossible += _NEED_OTHERS
            reason = (
                "a cluster of this size has only one voter, so the fault could destroy the only "
                "complete copy of the data"
            )
            self._outcome.left_out |= dict.fromkeys(_NEED_OTHERS, reason)
        return tuple(kind for kind in self._settings.kinds if kind not in impossible)

    async def _compare_servers(self, servers: ServerProcesses) -> None:
        statuses = await servers.wait_converged()
        voters = {each.voters for each in statuses if not self._settings.log}
        if any(len(each) % 2 == 0 or len(each) > Limits().voters_max for each in voters):
            text = (
                "the number of voters must be odd and must not exceed voters_max, but the "
                f"servers report {sorted(map(len, voters))}"
            )
            self._outcome.problems.append(Problem("servers", text))
        if len(elections := {each.election for each in statuses}) > 1:
            text = f"the servers use different elections: {', '.join(sorted(elections))}"
            self._outcome.problems.append(Problem("servers", text))
        found = [
            {
                "name": each.name,
                "seq": each.seq,
                "digest": each.digest,
                "state_digest": each.state_digest,
            }
            for each in statuses
        ]
        answer = {"outcome": "value", "servers": found}
        self._outcome.recorder.note("auditor", "servers", answer)

    def _log(self, text: str) -> None:
        line = f"{time.monotonic() - self._started:8.3f} {text}"
        self._log_file.write(line + "\n")
        self._log_callback(line)


# --- validation and cleanup -------------------------------------------------------------------


def _check_settings(settings: Settings) -> None:
    """Raise ConfigError if the campaign could not start or would never end."""
    servers_max = Limits().servers_max
    if not 1 <= settings.servers <= servers_max:
        raise ConfigError(
            f"the number of servers must be from 1 to {servers_max}, not {settings.servers}"
        )
    if settings.log and settings.namespaces:
        raise ConfigError(
            "--log cannot be combined with --namespaces, because the log service listens on "
            "loopback"
        )
    if settings.transport and settings.client_transport not in (None, settings.transport):
        raise ConfigError(
            f"servers with --transport {settings.transport} cannot be reached with "
            f"{settings.client_transport}; omit --transport, so that they listen on UDP and TCP"
        )
    if settings.leader_kills and Kind.LEADER_KILL not in settings.kinds:
        raise ConfigError(f"--leader-kills requires {Kind.LEADER_KILL} in --faults")


def _unhandled_exceptions(servers: ServerProcesses) -> Iterator[Problem]:
    """Yield a problem for each server in which asyncio has logged an exception and carried on."""
    for server in servers.servers:
        if found := _UNHANDLED.search(server.log):
            yield Problem("servers", f"{server.name} logged: {found[0]}")


def _check_writable(path: Path) -> None:
    """Raise ConfigError now if the history could not be written after the campaign."""
    try:
        path.open("ab").close()
    except OSError as error:
        raise ConfigError(f"cannot write the history {path}: {error.strerror}") from error


def _keep(outcome: Outcome, directory: Path) -> None:
    """Write the history if requested, and keep the directory only if the campaign failed."""
    if outcome.settings.history is not None:
        write_history(outcome.settings.history, outcome.calls)
    if outcome.verdict == "failed":
        write_history(directory / "history.jsonl", outcome.calls)
        outcome.directory = directory
    else:
        shutil.rmtree(directory, ignore_errors=True)


@asynccontextmanager
async def _group() -> AsyncIterator[TaskGroup]:
    """Open a task group that raises its first exception directly, without an exception group."""
    try:
        async with anyio.create_task_group() as group:
            yield group
    except BaseExceptionGroup as errors:
        first: BaseException = errors
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from None


async def _until_signal(play: Callable[[], Awaitable[None]]) -> None:
    """Run `play`. On SIGTERM or SIGINT, cancel it, let it clean up, and raise `_Interrupted`."""
    received: list[int] = []
    with anyio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with _group() as group:

            async def watch(signals: AsyncIterator[signal.Signals] = signals) -> None:
                async for signalled in signals:
                    received.append(signalled)
                    group.cancel_scope.cancel()

            group.start_soon(watch)
            await play()
            group.cancel_scope.cancel()
    if received:
        raise _Interrupted(received[0])


@contextmanager
def _terminable() -> Iterator[None]:
    """Turn SIGTERM into an exception, so that cleanup also runs outside the event loop."""

    def stop(number: int, frame: object) -> None:
        raise _Interrupted(number)

    before = signal.signal(signal.SIGTERM, stop)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
