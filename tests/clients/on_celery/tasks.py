"""The application of the tests. A worker gets its settings as JSON in INSI_TEST_CELERY."""

import functools
import json
import os
import signal
import threading
import time

import insi.celery
from celery import Celery, chord, shared_task, signals
from celery.worker.control import control_command

SETTINGS = {"broker_url": "insi://", "result_backend": "insi://"}
app = Celery("tests", set_as_current=False)
app.conf.update(SETTINGS | json.loads(os.environ.get("INSI_TEST_CELERY", "{}")))
database = functools.cache(insi.connect)
if "space_wait" in app.conf:
    insi.celery._retries.SPACE_WAIT = app.conf.space_wait
if "refusal_patience" in app.conf:
    insi._net.outages.REFUSAL_PATIENCE = app.conf.refusal_patience
if "max_wait" in app.conf:
    insi.celery._sources._MAX_WAIT = app.conf.max_wait


@signals.worker_process_init.connect
def make_second_app(**rest):
    if "second_broker" in app.conf:
        Celery("second", broker=app.conf.second_broker).set_default()


@signals.worker_process_init.connect
def trace_tasks(**rest):
    if "spans" in app.conf:
        start_tracing(open(app.conf.spans, "a"))  # noqa: SIM115 - for the life of the process


def start_tracing(out):
    """Writes each span as a line of JSON. Returns the instrumentor, and a tracer."""
    from opentelemetry.instrumentation.celery import CeleryInstrumentor
    from opentelemetry.sdk.trace import TracerProvider, export

    exporter = export.ConsoleSpanExporter(out=out, formatter=lambda span: span.to_json(None) + "\n")
    provider, instrumentor = TracerProvider(), CeleryInstrumentor()
    provider.add_span_processor(export.SimpleSpanProcessor(exporter))
    instrumentor.instrument(tracer_provider=provider)
    return instrumentor, provider.get_tracer("tests")


@control_command()
def flush_pool(state):
    """The consumer does this when it has lost its connection."""
    state.consumer.pool.flush()
    return "flushed"


@shared_task(name="add")
def add(a, b):
    return a + b


@shared_task(name="total")
def total(numbers):
    return sum(numbers)


@shared_task(name="note")
def note(text):
    database().append("notes", f"{text} ")


@shared_task(name="hold", acks_late=True, bind=True)
def hold(task):
    """Runs until the key `release` exists."""
    database().counter("holds").add(1)
    task.update_state(state="HOLDING")
    with database().watch("release", exact=True) as watcher:
        next(frame for frame in watcher if frame.changes)
    return task.request.delivery_info["redelivered"]


@shared_task(name="succeed_at_last", bind=True)
def succeed_at_last(task):
    if task.request.retries < 2:
        raise task.retry(countdown=0.05)
    return task.request.retries


@shared_task(name="retry_when_told", bind=True)
def retry_when_told(task, fifo):
    if not task.request.retries:
        task.update_state(state="WAITING")
        block(fifo)
        raise task.retry(countdown=0.05)
    return database().counter("second tries").add(1)


@shared_task(name="die_once", bind=True, acks_late=True, reject_on_worker_lost=True)
def die_once(task):
    if not task.request.delivery_info["redelivered"]:
        os.kill(os.getpid(), signal.SIGKILL)
    return "alive"


@shared_task(name="large")
def large(size):
    return "x" * size


@shared_task(name="part")
def part(number):
    database().counter("parts").add(1)
    return number


@shared_task(name="kill_worker")
def kill_worker():
    os.killpg(0, signal.SIGKILL)  # each worker of the tests has its own process group


@shared_task(name="kill_or_wait", acks_late=True)
def kill_or_wait(name):
    """The task X kills its worker. The others take longer than it does."""
    queue = database().queue("celery")
    if name == "X":
        os.killpg(0, signal.SIGKILL)
    while any("'X'" in job.text for job in queue.items("leased")):
        time.sleep(0.05)
    database().append("notes", name)


@shared_task(name="block")
def block(fifo):
    """Waits for a writer without yielding to gevent, as a call into a C library does."""
    os.close(os.open(fifo, os.O_RDONLY))


@shared_task(name="hang")
def hang():
    threading.Event().wait()


@shared_task(name="grow", bind=True)
def grow(task, size):
    raise task.retry(args=["x" * size], countdown=0)


@shared_task(name="branch")
def branch(name, padding):
    chord([twig.s(f"{name}.{n}", padding) for n in range(3)], total.s()).apply_async(
        task_id=f"sum-{name}"
    )


@shared_task(name="twig")
def twig(name, padding):
    note.apply_async([name], queue=f"leaves-{name[-1]}")
    return len(padding)
