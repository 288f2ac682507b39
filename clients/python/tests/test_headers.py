"""What only Python has of headers and traces. The conformance suite tests the rest."""

import pickle
import subprocess
import sys
from queue import SimpleQueue
from unittest.mock import Mock

import pytest
from opentelemetry import propagate

import insi
from insi.otel import Tracing


@pytest.mark.parametrize("headers", [{1: "a"}, {"a": None}, {"a": b"b"}, [("a", "b")], "a=b"])
def test_headers_that_json_would_change_are_an_error(db, headers):
    with pytest.raises(TypeError, match="mapping of str to str"):
        db.queue("q").push("v", headers=headers)


def test_a_schedule_refuses_headers_that_are_not_utf8(db):
    with pytest.raises(ValueError, match="headers must"):
        db.queue("q").schedule("s", "0 0 1 1 *", "v", headers={"file": "\udcff"})


def test_a_propagator_that_raises_stops_no_producer_and_no_worker(db, monkeypatch, caplog):
    for name in "inject", "extract":
        monkeypatch.setattr(propagate, name, Mock(side_effect=ValueError("malformed")))
    jobs: SimpleQueue[insi.Job] = SimpleQueue()
    with insi.connect(tracing=Tracing()) as traced, traced.queue("odd").worker(jobs.put):
        db.queue("odd").push("v", headers={"a": "b"})
        assert jobs.get(timeout=30).headers == {"a": "b"}
        traced.queue("odd").push("v", headers={"a": "c"})
        assert jobs.get(timeout=30).headers == {"a": "c"}
    assert "malformed" in caplog.text


def test_an_item_with_headers_can_be_hashed_and_pickled(db):
    queue = db.queue("q")
    item = queue.item(queue.push("v", headers={"a": "b"}))
    copy = pickle.loads(pickle.dumps(item))
    assert {item} == {copy} and copy.headers == {"a": "b"}


@pytest.mark.parametrize("tracing", [True, Tracing])
def test_the_option_for_tracing_names_what_it_takes(db, tracing):
    with pytest.raises(TypeError, match=r"insi\.otel\.Tracing\(\)"):
        insi.connect(tracing=tracing)


def test_tracing_without_an_sdk_adds_no_headers(db):
    with insi.connect(tracing=Tracing()) as traced:
        traced.queue("plain").push("v")
        job = traced.queue("plain").pop()
        job.ack()
    assert job.headers == {}


def test_the_library_imports_nothing_of_opentelemetry():
    program = "import sys, insi.aio; assert 'opentelemetry' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)
