"""`--traces` follows the standard OpenTelemetry variables."""

import os
from collections.abc import Sequence
from typing import Any

import pytest
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter

from distinv.cli.monitoring import exported_traces


def exported_names(monkeypatch: pytest.MonkeyPatch, **variables: str) -> list[str]:
    """Return the service name of each span that is exported for one command."""
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    for name, value in variables.items():
        monkeypatch.setenv(f"OTEL_{name}", value)
    names: list[str] = []

    def export(self: OTLPSpanExporter, spans: Sequence[Any]) -> None:
        names.extend(span.resource.attributes["service.name"] for span in spans)

    monkeypatch.setattr(OTLPSpanExporter, "export", export)
    with exported_traces("distinv") as tracing, tracing.command("shop", "ship"):
        pass
    return names


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "names"),
    [
        ({}, ["distinv"]),
        ({"SERVICE_NAME": ""}, ["distinv"]),
        ({"RESOURCE_ATTRIBUTES": "team=shop,service.name=stock%20api"}, ["stock api"]),
        ({"RESOURCE_ATTRIBUTES": "service.name=stock", "SERVICE_NAME": "tills"}, ["tills"]),
        ({"TRACES_EXPORTER": "none"}, []),
        ({"TRACES_SAMPLER": "always_off"}, []),
    ],
)
def test_traces_respect_the_otel_variables(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], names: list[str]
) -> None:
    assert exported_names(monkeypatch, **variables) == names


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variable", "value"), [("EXPORTER_OTLP_PROTOCOL", "grpc"), ("TRACES_EXPORTER", "zipkin")]
)
def test_unsupported_otel_value_logs_a_warning(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, variable: str, value: str
) -> None:
    assert exported_names(monkeypatch, **{variable: value}) == ["distinv"]
    assert f"OTEL_{variable}={value} is not supported" in caplog.text
