"""Tracing of a command from the application's span to the leader's disk."""

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ALWAYS_OFF

from distinv import OutcomeUnknown, Unavailable, UnknownItem
from distinv.telemetry.tracing import Tracing, continuing
from distinv.testing.cluster import MemoryCluster

pytestmark = pytest.mark.anyio


def recording():
    provider, spans = TracerProvider(shutdown_on_exit=False), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    return Tracing(provider), spans.get_finished_spans


@pytest.mark.slow
async def test_client_and_server_spans_form_one_trace():
    tracing, finished = recording()
    async with MemoryCluster(plugins=[tracing]) as shop, shop.client(tracer=tracing) as client:
        with continuing({"traceparent": f"00-{7:032x}-{8:016x}-01"}):
            await client.put_item("MUG")
    names = {8: "caller"} | {span.context.span_id: span.name for span in finished()}
    assert {span.name: names[span.parent.span_id] for span in finished()} == {
        "put_item shop": "caller",
        "put_item": "put_item shop",
        "sync journal": "put_item",
        "commit and apply": "put_item",
    }
    assert {span.context.trace_id for span in finished()} == {7}


async def test_server_traces_only_sampled_commands():
    tracing, finished = recording()
    never = Tracing(TracerProvider(ALWAYS_OFF, shutdown_on_exit=False))
    async with MemoryCluster(1, plugins=[tracing]) as shop, shop.client(tracer=never) as client:
        await client.put_item("MUG")
    assert finished() == ()


@pytest.mark.slow
async def test_span_status_is_error_for_an_outage_but_not_a_rejection():
    tracing, finished = recording()
    async with MemoryCluster(1) as shop, shop.client(tracer=tracing) as client:
        with pytest.raises(UnknownItem):
            await client.ship({"MUG": 1})
        await shop.crash(shop.servers[0])
        with pytest.raises((Unavailable, OutcomeUnknown)):
            await client.ship({"MUG": 1}, timeout=0.05)
    rejected, failed = finished()
    assert rejected.attributes["db.response.status_code"] == "unknown_item"
    assert (rejected.status.is_ok, failed.status.is_ok) == (True, False)
