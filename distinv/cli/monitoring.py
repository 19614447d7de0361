"""Logging and tracing setup for the long-running commands `serve` and `web`."""

from __future__ import annotations

import argparse
import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from distinv.cli.options import require_extra
from distinv.cli.output import JsonLogFormatter, LogFormatter

if TYPE_CHECKING:
    from distinv.telemetry.tracing import Tracing

_LOG_FORMAT = "%(asctime)s %(levelname)-7s %(message)s"
_LOG_LEVELS = ("debug", "info", "warning", "error")


def add_monitoring(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--log-level", choices=_LOG_LEVELS, default="info", help="minimum level to log"
    )
    parser.add_argument(
        "--log-format",
        choices=("text", "json"),
        default="text",
        help="log format; json writes one object per line, for log collectors",
    )
    parser.add_argument(
        "--traces",
        action="store_true",
        help="export OpenTelemetry traces to the endpoint in OTEL_EXPORTER_OTLP_ENDPOINT",
    )


def set_up_log(options: argparse.Namespace) -> None:
    handler = logging.StreamHandler(sys.stderr)
    lines = LogFormatter(_LOG_FORMAT)
    handler.setFormatter(JsonLogFormatter() if options.log_format == "json" else lines)
    logging.basicConfig(level=logging.WARNING, handlers=[handler], force=True)
    logging.getLogger("distinv").setLevel(options.log_level.upper())


@contextmanager
def exported_traces(service: str) -> Iterator[Tracing]:
    """Yield a tracer that exports spans over OTLP/HTTP from a background thread.

    The standard OTEL_* environment variables configure it.
    """
    require_extra("tracing", "opentelemetry.sdk", "opentelemetry.exporter.otlp.proto.http")
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.resources import OTELResourceDetector, Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

    from distinv.telemetry.tracing import Tracing

    name = OTELResourceDetector().detect().attributes.get("service.name") or service
    provider = TracerProvider(resource=Resource.create({"service.name": name}))
    if _setting("OTEL_TRACES_EXPORTER", supported=("otlp", "none")) == "otlp":
        _setting(
            "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
            "OTEL_EXPORTER_OTLP_PROTOCOL",
            supported=("http/protobuf",),
        )
        provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    try:
        yield Tracing(provider)
    finally:
        provider.shutdown()


def _setting(*variables: str, supported: tuple[str, ...]) -> str:
    """Read a setting from the environment, trying each variable in order.

    Return `supported[0]` if the setting is missing or unsupported.
    """
    for variable in variables:
        value = os.environ.get(variable, "").strip().lower()
        if value in supported:
            return value
        if value:
            logging.getLogger("distinv").warning(
                "%s=%s is not supported; using %s", variable, value, supported[0]
            )
            break
    return supported[0]
