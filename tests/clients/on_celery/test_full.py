"""Workers drain a backlog that has filled the cache or a quota."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import insi
import pytest
from celery import chord
from kombu.exceptions import OperationalError

from harness.wait import until

from .conftest import PATIENCE
from .tasks import add, branch, grow, large, note, total

PADDING = "x" * 100_000


@pytest.mark.slow
def test_a_backlog_drains_while_its_producer_continues(make_cluster, connect, make_app):
    cluster = make_cluster(3, cache={"maxBytes": "4MiB"}).start()
    cluster.wait_voters()
    small = connect(cluster.create_key("small"), *cluster.nodes)
    db = connect(cluster.create_key("backlog"), *cluster.nodes)
    app = make_app(task_acks_late=True, task_publish_retry=False)
    app.set_default()
    accepted, names, stop = [], itertools.count(), threading.Event()

    def produce():
        with contextlib.suppress(OperationalError, insi.StorageFull):
            branch.delay(name := next(names), PADDING)
            accepted.append(name)
            return True
        return False

    def keep_producing():
        while not stop.wait(0.2):
            produce()
            small.queue("jobs").push("small")
            small.queue("jobs").pop().ack()

    def wait_for_chords():
        for name in accepted.copy():
            assert app.AsyncResult(f"sum-{name}").get(PATIENCE) == 3 * len(PADDING)

    until(lambda: not produce(), "the cache is full", PATIENCE)
    assert len(accepted) > 30
    with ThreadPoolExecutor() as pool:
        producer = pool.submit(keep_producing)
        try:
            worker = app.start_worker("--queues=celery,leaves-0", "--task-events", pool="prefork")
            wait_for_chords()
        finally:
            stop.set()
    producer.result()
    wait_for_chords()
    for queue in ("leaves-1", "leaves-2"):
        app.control.add_consumer(queue)
    until(
        lambda: not any(it.ready + it.leased for it in db.queues()), "all is done", PATIENCE, 0.05
    )
    expected = [f"{name}.{number}" for name in accepted for number in range(3)]
    assert sorted(db.get("notes").text.split()) == sorted(expected)
    assert "Traceback" not in worker.log.read_text()


def test_a_full_cache_takes_results_and_revocations(make_cluster, connect, make_app):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    db, app = connect(cluster.create_key("full"), *cluster.nodes), make_app()
    results = [large.delay(5000), chord([add.s(1, 2)], total.s()).delay()]
    revoked = note.apply_async(["revoked"], countdown=0.1)
    db.queue("backlog").push("x" * 1_100_000, follow_up=True)
    with pytest.raises(OperationalError):
        large.apply_async([1], retry=False)
    revoked.revoke()
    app.start_worker()
    assert [result.get(PATIENCE) for result in results] == ["x" * 5000, 3]
    until(lambda: revoked.state == "REVOKED", "the task is discarded", PATIENCE)


def test_a_revocation_that_does_not_fit_reaches_the_running_workers(set_quota, make_app):
    set_quota(1, "cache_bytes")
    with insi.connect() as db, db.subscribe("celery-fanout/*") as commands:
        with pytest.raises(insi.celery.StillFull, match="only running workers"):
            make_app().control.revoke("id")
        assert "revoke" in commands.next(PATIENCE).data


@pytest.fixture
def set_quota(make_cluster, connect):
    cluster = make_cluster().start()
    root = connect(cluster.settings.root_token(), *cluster.nodes)
    key = root.admin.create_key("quota")
    connect(key.key, *cluster.nodes)
    return lambda size, of="queue_bytes": root.call("/admin/limits", {"scope": key.id, of: size})


def test_a_worker_waits_for_space(set_quota, make_app):
    set_quota(100_000)
    worker = make_app().start_worker()
    (large.s(104_000) | note.s()).delay().get(PATIENCE)  # workers get an eighth more
    result = (large.s(200_000) | note.s()).delay()
    worker.wait_for("retrying a write for up to 300 s")
    set_quota(1_000_000)
    result.get(PATIENCE)


def test_a_task_fails_visibly_if_no_space_appears(set_quota, make_app):
    set_quota(100_000)
    worker = make_app(space_wait=0.2).start_worker()
    for task in (large.s(200_000) | note.s(), grow.s(200_000), chord([large.s(200_000)], note.s())):
        with pytest.raises(Exception, match="no space after"):
            task.delay().get(PATIENCE)
    assert worker.log.read_text().count("retrying a write") == 3
