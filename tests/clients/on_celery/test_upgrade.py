"""A cluster of a lower level is upgraded while old and new libraries use queues that expire."""

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import insi
import pytest

from harness import binaries
from harness.wait import until

from .conftest import PATIENCE
from .producer import EXPIRE_AFTER

OLD_INSID, OLD_LIBRARY = os.environ.get("INSI_OLD_INSID"), os.environ.get("INSI_OLD_LIBRARY")
CLOCKS = 0.05  # cluster time is not exactly the test's


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.skipif(not OLD_INSID, reason="`make test-celery-long` builds an earlier release")
def test_no_job_is_lost_or_expires_early(make_cluster, connect, make_app, start, monkeypatch):
    cluster = make_cluster(3)
    for node in cluster.nodes:
        node.insid = OLD_INSID
    cluster.start().wait_voters()
    db, app = connect(cluster.create_key("upgrade"), *cluster.nodes), make_app()
    old_level = cluster.ask(cluster.wait_leader(), "/healthz")["level"]
    db.queue("celery", expire_after=PATIENCE, dead="dead").create()
    idle = db.queue("idle", expire_after=EXPIRE_AFTER, dead="dead")  # it has no worker
    idle.create()
    for library in "new", "old":
        with monkeypatch.context() as patch:
            if library == "old":
                patch.setenv("PYTHONPATH", OLD_LIBRARY)
            start("on_celery.producer", library)
            app.start_worker(name=library).wait_for("ready")
    names, margins, is_over = [], {}, threading.Event()

    def collect_dead_letters():
        while not is_over.is_set():
            if job := db.queue("dead").pop(wait=1):
                headers = json.loads(job.text)["headers"]
                margins.setdefault(headers["name"], time.time() - headers["earliest"])
                job.ack()

    def send(stage):
        for library in "new", "old":
            db.queue(f"ask-{library}").push(stage)
            names.append(f"{library}-{stage}")
        until(lambda: db.counter("sent").get() == len(names), "all is sent", PATIENCE, 0.05)

    with ThreadPoolExecutor(1) as pool:
        collector = pool.submit(collect_dead_letters)
        try:
            for node in cluster.nodes:
                send(f"before-{node.id}")
                assert node.stop() == 0
                send(f"without-{node.id}")
                node.insid = binaries.INSID
                node.start()
            until(
                lambda: all(
                    cluster.ask(one, "/healthz")["level"] > old_level for one in cluster.nodes
                ),
                "the level rises",
                PATIENCE,
                0.05,
            )
            send("upgraded")
            until(
                lambda: len(margins) == 4 * len(names) or collector.done(),
                "jobs expire",
                PATIENCE,
                0.05,
            )
        finally:
            is_over.set()
        collector.result()
    assert min(margins.values()) > -CLOCKS, margins
    until(
        lambda: sorted(db.get("notes").text.split()) == sorted(names),
        "each task runs once",
        PATIENCE,
        0.05,
    )

    assert idle.length() == insi.QueueLength(delayed=len(names))
    assert db.queue("dead").length() == insi.QueueLength()
    cluster.wait_equal()
