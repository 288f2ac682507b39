"""Celery's own instrumentation for OpenTelemetry."""

import json

from conformance.proxy import has

from harness.wait import until

from .conftest import PATIENCE
from .tasks import add, start_tracing


def test_a_task_continues_the_trace_of_its_request_and_polls_make_no_span(
    proxy, make_app, tmp_path
):
    path = tmp_path / "spans"
    app = make_app(spans=str(path))
    app.start_worker("--concurrency=1", pool="prefork")
    with path.open("a") as out:
        instrumentor, tracer = start_tracing(out)
        try:
            with tracer.start_as_current_span("request"):
                result = add.delay(1, 2)
            assert result.get(timeout=PATIENCE) == 3
        finally:
            instrumentor.uninstrument()
    proxy.wait_for(has("/queue/pop"), 2, PATIENCE)
    until(lambda: path.read_text().count("\n") >= 3, "the task's span ends", PATIENCE, 0.02)
    spans = [json.loads(line) for line in path.read_text().splitlines()]
    names = {span["context"]["span_id"]: span["name"] for span in spans}
    assert sorted((span["name"], names.get(span["parent_id"])) for span in spans) == [
        ("apply_async/add", "request"),
        ("request", None),
        ("run/add", "apply_async/add"),
    ]
