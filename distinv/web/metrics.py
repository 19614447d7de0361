"""Prometheus metrics for the HTTP application's requests and its cluster clients."""

from collections.abc import Iterator, Mapping
from time import perf_counter

from prometheus_client import CollectorRegistry, Counter, Histogram, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response

from distinv.telemetry.metrics import BUCKETS_S
from distinv.web.access import Access
from distinv.web.guards import ConcurrencyLimit


class WebMetrics(Collector):
    def __init__(self, access: Access, limits: Mapping[str, ConcurrencyLimit]) -> None:
        self._access = access
        self._limits = limits
        self._registry = registry = CollectorRegistry()
        self._requests = Counter(
            "distinv_http_requests",
            "Completed HTTP requests.",
            ("operation", "code"),
            registry=registry,
        )
        self._durations = Histogram(
            "distinv_http_request_duration_seconds",
            "Time from a request to the start of its response.",
            ("operation",),
            buckets=BUCKETS_S,
            registry=registry,
        )
        self._series: dict[tuple[str, int], tuple[Counter, Histogram]] = {}
        ProcessCollector(registry=registry)
        registry.register(self)

    def count(self, operation: str, status: int, start_s: float) -> None:
        """Record a request that started at `start_s`, a `perf_counter` value."""
        labels = operation, status
        if labels not in self._series:
            self._series[labels] = self._requests.labels(*labels), self._durations.labels(operation)
        count, duration = self._series[labels]
        count.inc()
        duration.observe(perf_counter() - start_s)

    def collect(self) -> Iterator[Metric]:
        for name, limit in self._limits.items():
            yield GaugeMetricFamily(f"distinv_http_open_{name}", f"Open {name}.", limit.used)
        yield CounterMetricFamily(
            "distinv_client_retries", "Command retries.", self._access.retries()
        )

    def answer(self, request: Request) -> Response:
        encode, media = choose_encoder(request.headers.get("accept", ""))
        return Response(encode(self._registry), media_type=media)
