"""Prometheus metrics and health checks for one server, with an HTTP endpoint.

    metrics = ServerMetrics()
    with metrics.serving("127.0.0.1", 9747):
        async with Cluster("shop", data_dir="node-1", plugins=[metrics]) as cluster:
            await cluster.serve()

Requests are served by threads from the latest `Tick`. They never wait for the server's event loop,
so they can report that it hangs.
"""

import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from socketserver import BaseServer, ThreadingTCPServer
from threading import Semaphore, Thread
from typing import Any

from prometheus_client import CollectorRegistry, Counter, Histogram, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

import distinv
from distinv._util.hosts import format_address
from distinv.errors import ConfigError
from distinv.plugins.hookspecs import hookimpl
from distinv.plugins.observer import ObserverContext, ObserverFactory
from distinv.runtime.observers import CommandAnswered, LeaderElected, Started, Stopped, Synced, Tick
from distinv.transport.sockets import from_sockaddr, open_listener

BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
HANGS_AFTER_S = 10
"""Time without a `Tick` after which the server is unhealthy. Ticks are due every second."""
READY_LAG_MAX = 1_000
"""Maximum lag of a ready server, in log entries. A normal lag is a few entries."""
READY_STALL_MAX_S = 5
"""A server reports that it is not ready if a commit takes longer than this.

The value is half the default client timeout.
"""
CONNECTIONS_MAX = 16

_SECOND_US = 1_000_000
_ROLES = ("leader", "follower", "learner", "candidate", "blank", "relay", "waiting")
_COUNTERS = {
    "received_datagrams": "Datagrams received.",
    "received_bytes": "Bytes received in datagrams.",
    "sent_datagrams": "Datagrams sent.",
    "sent_bytes": "Bytes sent in datagrams.",
    "repaired_segments": "Segments retransmitted after a loss.",
}
_COUNTERS_BY_REASON = {
    "dropped: ": ("dropped_datagrams", "Received datagrams that were dropped."),
    "not taken: ": ("commands_not_taken", "Commands that were not appended to the log."),
}


class ServerMetrics(Collector):
    """Plugin that exports the metrics and health of one `Cluster`.

    Args:
        registry: Prometheus registry for the metrics. By default, a new registry is created that
            also has process metrics.
    """

    def __init__(self, registry: CollectorRegistry | None = None) -> None:
        if registry is None:
            registry = CollectorRegistry()
            ProcessCollector(registry=registry)
        self.registry = registry
        self._commands = Counter(
            "distinv_commands",
            "Number of commands that this server has answered, as a leader or a relay.",
            ("kind", "outcome"),
            registry=registry,
        )
        self._durations = Histogram(
            "distinv_command_duration_seconds",
            "Time from the arrival of a command to its reply.",
            ("kind",),
            buckets=BUCKETS_S,
            registry=registry,
        )
        self._syncs = Histogram(
            "distinv_disk_sync_duration_seconds",
            "Time to write to the journal and sync it.",
            buckets=BUCKETS_S,
            registry=registry,
        )
        self._elections = Counter(
            "distinv_elections",
            "Leader elections that this server has observed.",
            registry=registry,
        )
        self._series: dict[tuple[str, str], tuple[Counter, Histogram]] = {}
        """Cache of the metrics for each (kind, outcome) pair. Looking them up by label is slow."""
        self._info = {"version": distinv.__version__}
        self._tick: Tick | None = None
        self._ticked_at = 0.0
        self._stopped = False
        registry.register(self)

    @hookimpl
    def distinv_observers(self) -> Mapping[str, ObserverFactory]:
        return {"prometheus": self._observer}

    def _observer(self, context: ObserverContext) -> ServerMetrics:
        self._info = self._info | {"cluster": context.cluster_name, "server": context.server_name}
        return self

    def on_events(self, events: Sequence[object]) -> None:
        for event in events:
            if type(event) is CommandAnswered:
                self._count(event)
            elif type(event) is Synced:
                self._syncs.observe((event.end_us - event.start_us) / _SECOND_US)
            elif type(event) is Tick:
                self._ticked_at, self._tick = time.monotonic(), event
            elif type(event) is LeaderElected:
                self._elections.inc()
            elif type(event) is Started:
                self._stopped, self._info = False, self._info | {"id": f"{event.node:016x}"}
            elif type(event) is Stopped:
                self._stopped, self._tick = True, None

    def _count(self, command: CommandAnswered) -> None:
        labels = command.kind, command.outcome
        if labels not in self._series:
            self._series[labels] = self._commands.labels(*labels), self._durations.labels(labels[0])
        count, duration = self._series[labels]
        count.inc()
        duration.observe((command.end_us - command.start_us) / _SECOND_US)

    def collect(self) -> Iterator[Metric]:
        """Yield the current metrics. The registry may call this from any thread."""
        tick, labels = self._tick, self._info
        info = GaugeMetricFamily(
            "distinv_server_info", "Identity and version of this server.", labels=[*labels]
        )
        info.add_metric([*labels.values()], 1)
        yield info
        yield GaugeMetricFamily("distinv_ready", "1 if /readyz succeeds.", not self.why_not_ready())
        healthy = not self.why_not_healthy()
        yield GaugeMetricFamily("distinv_healthy", "1 if /healthz succeeds.", healthy)
        if tick is not None:
            yield from _gauges(tick)
            yield from _limit_gauges(tick)
            yield from _counters(tick.counters)

    def why_not_healthy(self) -> str:
        """Return the reason to restart the process, or an empty string if it is healthy."""
        if self._stopped:
            return "the server has stopped"
        if self._tick is not None and time.monotonic() - self._ticked_at > HANGS_AFTER_S:
            return "the server's event loop is not responding"
        return ""

    def why_not_ready(self) -> str:
        """Return why the server is not ready, or an empty string if it is.

        A ready server can serve clients. If three or more servers are running and all are ready,
        it is safe to stop any one of them.
        """
        tick = self._tick
        if problem := self.why_not_healthy():
            return problem
        if tick is None:
            return "the server is starting"
        if tick.namesakes:
            return "another cluster of this name has a leader and data; run `distinv doctor`"
        if tick.withdrawn:
            return "the server is repairing its store"
        if not tick.has_leader:
            return (
                "the server is waiting for its shared log"
                if tick.log
                else "the server has no leader"
            )
        if (stalled_s := tick.stalled_us // _SECOND_US) >= READY_STALL_MAX_S:
            return f"the server has waited {stalled_s} s for a commit"
        if tick.lag > READY_LAG_MAX:
            return f"the server is {tick.lag} log entries behind"
        if tick.membership_problem:
            return tick.membership_problem
        if tick.has_backlog:
            return "the server is still applying the log"
        return ""

    @contextmanager
    def serving(self, host: str, port: int) -> Iterator[tuple[str, int]]:
        """Serve /metrics, /healthz and /readyz for the duration of the block.

        Args:
            host: Address to listen on. "::" means all IPv4 and IPv6 addresses.
            port: TCP port, or 0 for any free port.

        Yields:
            The bound host and port.

        Raises:
            ConfigError: If the address cannot be bound.
        """
        try:
            server = _Server((host, port), self)
        except OSError as error:
            raise ConfigError(
                f"cannot serve metrics on {format_address((host, port))}: {error.strerror}; "
                "choose another address"
            ) from None
        with server:
            Thread(target=server.serve_forever, name="distinv-metrics", daemon=True).start()
            try:
                yield from_sockaddr(server.socket.getsockname())
            finally:
                server.shutdown()


def _gauges(tick: Tick) -> Iterator[Metric]:
    voters = [server for server in tick.servers if server.votes]
    reached = [server for server in voters if server.role != "unreachable"]
    log, stalled_s = tick.log, tick.stalled_us / _SECOND_US
    for name, description, value in (
        (
            "has_leader",
            "1 if this server knows the leader or uses a shared log, otherwise 0.",
            tick.has_leader,
        ),
        ("term", "The term of the last known leader.", tick.term),
        (
            "commit_index",
            "Index of the last log entry that this server knows is committed.",
            tick.progress.commit,
        ),
        (
            "applied_index",
            "Index of the last log entry that this server has applied.",
            tick.progress.applied,
        ),
        ("seq", "Seq of the last command that this server has applied.", tick.progress.seq),
        ("lag_entries", "Committed log entries that this server has not applied.", tick.lag),
        ("commit_stall_seconds", "Time that this server has been waiting for a commit.", stalled_s),
        ("voters", "Number of voters.", len(voters)),
        ("voters_reachable", "Voters that are known to be reachable.", len(reached)),
        (
            "shared_log_failing",
            "1 if the shared log is unusable, otherwise 0.",
            bool(log and log.problem),
        ),
        (
            "shared_log_warnings",
            "Number of unsafe settings in the log service.",
            len(log.warnings) if log else 0,
        ),
        (
            "shared_log_unsafe",
            "1 if the shared log can lose confirmed sales, and the URL does not accept that.",
            bool(log and log.risks),
        ),
        ("store_damaged", "1 if the store is damaged or disputed.", bool(tick.store_problem)),
        ("store_repairs", "Damaged stores replaced since the server started.", tick.repairs),
        (
            "backup_failing",
            "1 if the daily backup has failed or is overdue.",
            bool(tick.backup_problem),
        ),
        ("namesake", "1 if another cluster of this name is serving.", bool(tick.namesakes)),
        ("short_levels", "Levels that have a shortfall.", tick.short_levels),
        ("clients", "Connected clients.", tick.clients),
    ):
        yield GaugeMetricFamily(f"distinv_{name}", description, value)
    free, total = (tick.disk.free_bytes, tick.disk.total_bytes) if tick.disk else (None, None)
    yield GaugeMetricFamily("distinv_disk_free_bytes", "Free space in the data directory.", free)
    yield GaugeMetricFamily(
        "distinv_disk_size_bytes", "Size of the data directory's file system.", total
    )
    roles = GaugeMetricFamily(
        "distinv_role",
        "1 for this server's current role, and 0 for all other roles.",
        labels=["role"],
    )
    for role in _ROLES:
        roles.add_metric([role], role == tick.role)
    yield roles
    queues = GaugeMetricFamily(
        "distinv_queue_length", "Number of entries in each internal queue.", labels=["queue"]
    )
    for queue, length in tick.queues.items():
        queues.add_metric([queue], length)
    yield queues
    yield _copy_ages(tick)
    yield _expiring_credentials(tick)


def _expiring_credentials(tick: Tick) -> Metric:
    remaining = GaugeMetricFamily(
        "distinv_credential_remaining_seconds",
        "Time until a credential in use expires, if it is at most 14 days. Negative after expiry.",
        labels=["credential"],
    )
    for name, remaining_us in tick.expiring_credentials.items():
        remaining.add_metric([name], remaining_us / _SECOND_US)
    return remaining


def _copy_ages(tick: Tick) -> Metric:
    ages = GaugeMetricFamily(
        "distinv_copy_age_seconds",
        "Time since a server with --never-vote was last known to be up to date.",
        labels=["copy", "id"],
    )
    if tick.has_leader:  # A server that is cut off hears of neither progress nor removals.
        for copy in tick.copies:
            ages.add_metric([copy.name, f"{copy.node:016x}"], copy.age_us / 1_000_000)
    return ages


def _limit_gauges(tick: Tick) -> Iterator[Metric]:
    used = GaugeMetricFamily("distinv_limit_used", "Current use of each limit.", labels=["limit"])
    most = GaugeMetricFamily("distinv_limit_max", "Value of each limit.", labels=["limit"])
    for each in tick.limit_use:
        used.add_metric([each.name], each.used)
        most.add_metric([each.name], each.maximum)
    yield used
    yield most
    free = {each.name: max(0, each.maximum - each.used) for each in tick.limit_use}
    yield GaugeMetricFamily(
        "distinv_idempotency_keys_free",
        "Number of further idempotency keys that the cluster accepts.",
        free.get("keys_max", math.inf),
    )


def _counters(counters: Mapping[str, int]) -> Iterator[Metric]:
    for name, description in _COUNTERS.items():
        yield CounterMetricFamily(f"distinv_{name}", description, counters[name])
    for prefix, (name, description) in _COUNTERS_BY_REASON.items():
        family = CounterMetricFamily(f"distinv_{name}", description, labels=["reason"])
        for key, count in counters.items():
            if key.startswith(prefix):
                family.add_metric([key.removeprefix(prefix)], count)
        yield family


# --- HTTP endpoint ------------------------------------------------------------------------------


class _Server(ThreadingTCPServer):
    """HTTP server with one thread per connection. Connections over the limit are closed."""

    daemon_threads = True
    request_queue_size = 4 * CONNECTIONS_MAX

    def __init__(self, address: tuple[str, int], metrics: ServerMetrics) -> None:
        self.socket = open_listener(*address, self.request_queue_size)
        BaseServer.__init__(self, address, _Handler)  # TCPServer would open an IPv4 socket.
        self.metrics = metrics
        self._free = Semaphore(CONNECTIONS_MAX)

    def verify_request(self, request: Any, client_address: Any) -> bool:
        return self._free.acquire(blocking=False)

    def finish_request(self, request: Any, client_address: Any) -> None:
        try:
            super().finish_request(request, client_address)
        except ConnectionError:
            pass  # The client has disconnected.
        finally:
            self._free.release()


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 5

    def do_GET(self) -> None:
        metrics, path = self.server.metrics, self.path.partition("?")[0]
        checks = {"/healthz": metrics.why_not_healthy, "/readyz": metrics.why_not_ready}
        status, media = 200, "text/plain"
        if path == "/metrics":
            encode, media = choose_encoder(self.headers.get("Accept", ""))
            body = encode(metrics.registry)
        elif path in checks:
            problem = checks[path]()
            status, body = 503 if problem else 200, f"{problem or 'ok'}\n".encode()
        else:
            status, body = 404, b"not found: try /metrics, /healthz or /readyz\n"
        self.send_response_only(status)
        self.send_header("Content-Type", media)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Keep HTTP requests out of the server's log."""
