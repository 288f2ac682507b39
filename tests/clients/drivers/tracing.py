"""OpenTelemetry's SDK for the Python driver, with automatic instrumentation of aiohttp."""

import contextlib

from insi.otel import Tracing
from opentelemetry import baggage, context, trace
from opentelemetry.instrumentation.aiohttp_client import AioHttpClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
AioHttpClientInstrumentor().instrument()


def option(mode):
    return Tracing(as_child=mode == "child")


@contextlib.contextmanager
def within(name, tenant):
    token = context.attach(baggage.set_baggage("tenant", tenant))
    try:
        with provider.get_tracer("driver").start_as_current_span(name):
            yield
    finally:
        context.detach(token)


def current():
    span = trace.get_current_span().get_span_context()
    return {"span": f"{span.span_id:016x}", "tenant": baggage.get_baggage("tenant")}


def spans():
    return [
        {
            "name": span.name,
            "kind": span.kind.name.lower(),
            "trace": f"{span.context.trace_id:032x}",
            "id": f"{span.context.span_id:016x}",
            "parent": span.parent and f"{span.parent.span_id:016x}",
            "links": [f"{link.context.span_id:016x}" for link in span.links],
            "attributes": dict(span.attributes),
            "error": None if span.status.is_ok else span.status.description or "",
            "start": span.start_time / 1e9,
            "end": span.end_time / 1e9,
        }
        for span in exporter.get_finished_spans()
    ]
