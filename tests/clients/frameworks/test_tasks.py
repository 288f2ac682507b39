"""The backend for Django's tasks, and its worker."""

import os
import signal
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from unittest.mock import MagicMock

import insi
import pytest
from django.conf import settings
from django.core.management import CommandError, call_command
from django.tasks import default_task_backend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.test import override_settings
from django.utils import timezone
from insi.django_tasks import Backend
from tasks import test_immediate_backend, test_tasks

from harness import processes
from harness.wait import until

from . import jobs
from .conftest import PATIENCE, overfill

QUEUE = "tasks/default/default"


def run_next(db):
    job = db.queue(QUEUE).pop(PATIENCE)
    default_task_backend._handle(job)
    job.ack()


class Immediate(Backend):
    """Sends each task through INSI, and runs it at once."""

    def enqueue(self, task, args, kwargs):
        result = super().enqueue(task, args, kwargs)
        run_next(self._records.db)
        return self.get_result(result.id)


@pytest.fixture(autouse=True)
def new_backend():
    with override_settings(TASKS=settings.TASKS):
        yield


@pytest.mark.usefixtures("db")
@override_settings(TASKS={"default": {"BACKEND": f"{__name__}.Immediate", "QUEUES": []}})
class TestRunning(test_immediate_backend.ImmediateBackendTestCase):
    # These are about what Django's ImmediateBackend is, or lacks.
    test_using_correct_backend = test_throws_keyboard_interrupt = None
    test_cannot_get_result = test_cannot_refresh_result = test_cannot_pass_run_after = None


@pytest.mark.usefixtures("db")
class TestEnqueuing(test_tasks.TaskTestCase):
    # These examine Django's DummyBackend.
    test_using_correct_backend = test_get_backend = None
    test_enqueue_task = test_enqueue_task_async = None

    def setUp(self):
        ours = settings.TASKS["default"] | {"BACKEND": "insi.django_tasks.Backend"}
        self.enterContext(self.settings(TASKS=settings.TASKS | {"default": ours}))


@pytest.fixture
def start_worker():
    workers = []

    def start(*options, **variables):
        command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "django", "insi_worker"]
        how = {"cwd": Path(__file__).parents[1], "env": os.environ | variables}
        workers.append(subprocess.Popen([*command, *options], **how))
        return workers[-1]

    yield start
    for worker in workers:
        worker.kill()
        worker.wait()


def reaches(result, status="SUCCESSFUL"):
    until(lambda: result.refresh() or result.status == status, status, PATIENCE, 0.05)
    return result


def test_higher_priorities_run_first(db):
    results = [jobs.count.using(priority=n).enqueue() for n in (-100, -1, 0, 1, 2, 10, 50, 100)]
    for _ in results:
        run_next(db)
    assert [reaches(result).return_value for result in results] == list(range(8, 0, -1))


def test_a_task_waits_for_its_time_however_far_that_is(db):
    far = jobs.count.using(run_after=timezone.now() + timedelta(days=90)).enqueue()
    queue = db.queue(QUEUE)
    assert queue.now(job.id for job in queue.items("delayed")) == 1  # as after 30 days
    default_task_backend._handle(queue.pop())
    assert [job.attempts for job in queue.items("delayed")] == [0]
    assert jobs.count.get_result(far.id) == far


def test_only_the_whole_id_finds_a_result(db):
    nonce, job = (result := jobs.count.enqueue()).id.split("-", 1)
    assert len(result.id) < 64
    for wrong in ("", nonce, f"-{job}", f"{nonce}-\0", "-" * 1000):
        with pytest.raises(TaskResultDoesNotExist):
            jobs.count.get_result(wrong)


def test_a_finished_task_does_not_run_again_if_its_ack_is_lost(db):
    jobs.count.enqueue()
    default_task_backend._handle(job := db.queue(QUEUE).pop())
    job.nack()
    run_next(db)
    assert db.counter("runs").get() == 1


def test_the_span_of_a_failed_task_has_its_error_although_the_job_is_done(db):
    result, tracer = jobs.repeat.enqueue("x", times="no number"), MagicMock()
    with insi.connect(tracing=tracer) as traced:
        run_next(traced)
    reaches(result, "FAILED")
    assert isinstance(tracer.start.return_value.end.call_args.args[0], TypeError)


def test_a_result_that_is_too_large_fails_its_task(db):
    result = jobs.repeat.enqueue("x", times=5 << 20)
    run_next(db)
    assert "does not fit" in reaches(result, "FAILED").errors[0].traceback


@pytest.mark.parametrize(
    ("text", "times"), [("ж" * 800_000, 1), ("\\\udcff", 2)], ids=["long", "odd"]
)
def test_text_is_stored_as_utf8_where_possible(db, text, times):
    result = jobs.repeat.enqueue(text, times)
    run_next(db)
    result.refresh()
    assert result.return_value == text * times


def test_a_worker_stops_although_an_import_handles_sigterm(db, start_worker, tmp_path):
    worker = start_worker(SITE_TOUCH_ON_SIGTERM=str(tmp_path / "flushed"))
    reaches(jobs.count.using(queue_name="queue_1").enqueue())
    until(lambda: processes.catches(worker.pid, signal.SIGTERM), "the worker handles SIGTERM")
    worker.terminate()
    assert worker.wait(PATIENCE) == 0 and (tmp_path / "flushed").exists()


def test_a_worker_calls_only_tasks(db):
    db.queue(QUEUE).push('{"task": "os.getpid", "nonce": ""}')
    with pytest.raises(InvalidTask):
        run_next(db)


@pytest.mark.parametrize("option", ["--backend=other", "--queue=other", "--concurrency=0"])
def test_the_command_names_a_wrong_option(option):
    with pytest.raises(CommandError, match="other|concurrency"):
        call_command("insi_worker", option)


def test_a_task_that_kills_its_workers_fails(db, start_worker):
    result = jobs.crash.enqueue()
    for _ in range(2):
        assert start_worker(SITE_LEASE="2").wait(PATIENCE) == 7
    assert reaches(result, "FAILED").errors[0].exception_class is insi.JobFailed
    assert result.attempts == 2


def test_a_worker_starts_and_enqueues_in_a_full_cache(small_db, start_worker):
    result = jobs.delegate.enqueue()
    overfill(small_db)
    with pytest.raises(insi.StorageFull):
        jobs.count.enqueue()
    start_worker()
    assert reaches(jobs.count.get_result(reaches(result).return_value)).return_value == 1


def test_a_result_survives_a_full_cache(small_db, start_worker):
    start_worker()
    result = reaches(jobs.repeat.enqueue("x", 20_000))
    overfill(small_db)
    assert jobs.repeat.get_result(result.id).return_value == "x" * 20_000


def test_each_task_runs_once_through_a_failover_and_a_stop(leader, start_worker):
    worker = start_worker("--concurrency=3")
    with insi.connect() as db, db.lock("gate"):
        running = reaches(jobs.wait_for_lock.enqueue(), "RUNNING")
        soon = timezone.now() + timedelta(seconds=1)
        results = [jobs.count.using(queue_name="queue_1", run_after=soon).enqueue()]
        for n in range(29):
            results.append(jobs.count.enqueue())
            if n == 10:
                leader.kill()
        assert sorted(reaches(result).return_value for result in results) == list(range(1, 31))
        assert results[0].started_at >= soon
        worker.terminate()
    assert worker.wait(PATIENCE) == 0
    assert (reaches(running).return_value, running.attempts) == (31, 1)


def test_a_result_that_a_firewall_refuses_fails_only_its_task(db, firewall, monkeypatch):
    monkeypatch.setattr("insi._net.outages.REFUSAL_PATIENCE", 1)
    db.queue(QUEUE, lease=1).create()
    result = jobs.repeat.enqueue("ipt><scr", 2)
    run_next(db)
    result.refresh()
    assert result.status == "FAILED" and "a proxy refuses it" in result.errors[0].traceback
