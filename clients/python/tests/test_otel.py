"""The options of tracing. The conformance suite checks the spans."""

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import insi
from insi.otel import Tracing


def test_spans_go_to_the_provider_that_is_given():
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    with insi.connect(tracing=Tracing(tracer_provider=provider)) as db:
        db.publish("news", 1)
    assert [span.name for span in exporter.get_finished_spans()] == ["publish news"]
