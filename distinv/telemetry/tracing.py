"""OpenTelemetry traces of a command, from the client's call to the leader's disk.

    tracing = Tracing()
    client = InventoryClient("shop", tracer=tracing)
    server = Cluster("shop", data_dir="node-1", plugins=[tracing])

The client makes the sampling decision. It sends the ids of a sampled span with the command, and
servers trace only those commands. A server creates its spans afterwards, from the timestamps in
observer events.
"""

import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from opentelemetry import context, propagate, trace
from opentelemetry.trace import NonRecordingSpan, SpanContext, SpanKind, StatusCode, TraceFlags

from distinv.errors import DistinvError, NotFound, Rejected
from distinv.plugins.hookspecs import hookimpl
from distinv.plugins.observer import ObserverContext, ObserverFactory
from distinv.runtime.observers import CommandAnswered, Synced

_TRACE_ID_BYTES = 16
_SPAN_ID_BYTES = 8
_SYNCS_KEPT = 64
"""Number of recent journal syncs to remember for tracing."""


class Tracing:
    """OpenTelemetry support: a tracer for clients, and a plugin for servers.

    Args:
        provider: Tracer provider; by default, the global one.
    """

    def __init__(self, provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("distinv", tracer_provider=provider)

    @hookimpl
    def distinv_observers(self) -> Mapping[str, ObserverFactory]:
        return {"opentelemetry": lambda context: _ServerSpans(self._tracer, context)}

    @contextmanager
    def command(self, cluster_name: str, kind: str) -> Iterator[bytes]:
        """Wrap a command in a client span. A rejected command does not count as an error.

        Args:
            cluster_name: Name of the cluster that receives the command.
            kind: Kind of command, such as `ship`.

        Yields:
            The trace and span ids to send with the command, or empty bytes if it is not sampled.
        """
        span = self._tracer.start_span(
            f"{kind} {cluster_name}",
            kind=SpanKind.CLIENT,
            attributes=_attributes(cluster_name, kind),
        )
        ids = span.get_span_context()
        sent = ids.trace_id.to_bytes(_TRACE_ID_BYTES) + ids.span_id.to_bytes(_SPAN_ID_BYTES)
        try:
            yield sent if ids.trace_flags.sampled else b""
        except DistinvError as error:
            span.set_attribute("db.response.status_code", error.code)
            if not isinstance(error, Rejected | NotFound):
                span.set_attribute("error.type", error.code)
                span.set_status(StatusCode.ERROR)
            raise
        finally:
            span.end()


@contextmanager
def continuing(headers: Mapping[str, str]) -> Iterator[None]:
    """Attach spans created in the block to the trace in the `traceparent` header."""
    token = context.attach(propagate.extract(headers))
    try:
        yield
    finally:
        context.detach(token)


class _ServerSpans:
    def __init__(self, tracer: trace.Tracer, server: ObserverContext) -> None:
        self._tracer = tracer
        self._server = server
        self._syncs: deque[Synced] = deque(maxlen=_SYNCS_KEPT)

    def on_events(self, events: Sequence[object]) -> None:
        for event in events:
            if type(event) is Synced and event.index:
                self._syncs.append(event)
            elif (
                type(event) is CommandAnswered
                and len(event.trace) == _TRACE_ID_BYTES + _SPAN_ID_BYTES
            ):
                self._record(event)

    def _record(self, command: CommandAnswered) -> None:
        offset_ns = time.time_ns() - time.monotonic_ns()

        def wall_ns(at_us: int) -> int:
            return at_us * 1_000 + offset_ns

        caller = SpanContext(
            int.from_bytes(command.trace[:_TRACE_ID_BYTES]),
            int.from_bytes(command.trace[_TRACE_ID_BYTES:]),
            is_remote=True,
            trace_flags=TraceFlags(TraceFlags.SAMPLED),
        )
        span = self._tracer.start_span(
            command.kind,
            trace.set_span_in_context(NonRecordingSpan(caller)),
            SpanKind.SERVER,
            {
                **_attributes(self._server.cluster_name, command.kind),
                "distinv.server": self._server.server_name,
                "distinv.outcome": command.outcome,
                "distinv.seq": command.seq,
            },
            start_time=wall_ns(command.start_us),
        )
        inside = trace.set_span_in_context(span)
        for name, start_us, end_us in self._steps(command):
            self._tracer.start_span(name, inside, start_time=wall_ns(start_us)).end(wall_ns(end_us))
        span.end(wall_ns(command.end_us))

    def _steps(self, command: CommandAnswered) -> Iterator[tuple[str, int, int]]:
        """Yield the name, start and end of two child spans: "sync journal" and "commit and
        apply".
        """
        for sync in self._syncs:
            if sync.index >= command.index and sync.start_us >= command.start_us:
                yield "sync journal", sync.start_us, sync.end_us
                yield "commit and apply", sync.end_us, command.end_us
                return


def _attributes(cluster_name: str, kind: str) -> dict[str, str]:
    return {"db.system.name": "distinv", "db.namespace": cluster_name, "db.operation.name": kind}
