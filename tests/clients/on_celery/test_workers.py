"""Real workers, on one node."""

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from urllib.parse import quote

import insi
import pytest
from celery import chord, group
from celery.exceptions import TaskRevokedError, TimeLimitExceeded, WorkerLostError
from conformance import proxy as faults
from kombu import Exchange, Queue

from fake_server import Answer
from harness.certificates import Authority
from harness.wait import until

from .conftest import PATIENCE
from .tasks import (
    add,
    block,
    die_once,
    grow,
    hang,
    hold,
    kill_or_wait,
    kill_worker,
    large,
    note,
    retry_when_told,
    succeed_at_last,
    total,
)

LEASE = 4  # a renewal may be two thirds of it late, which is longer than a pause
DAY = 24 * 3600
# By default, a worker that is delayed for a second gives back the jobs that it has not yet read.
KEEPS_JOBS = {"max_wait": DAY}


def wait(condition, what):
    return until(condition, what, PATIENCE, 0.05)


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_a_pool_keeps_its_leases_also_through_a_warm_shutdown(db, make_app, pool):
    app = make_app(broker_transport_options={"lease": LEASE}, worker_max_tasks_per_child=3)
    worker = app.start_worker(pool=pool).wait_for("ready")
    canvas = add.s(1, 1) | group(add.s(number) for number in range(5)) | total.s()
    assert canvas.delay().get(PATIENCE) == 20
    assert app.control.ping(["one@test"], timeout=PATIENCE) == [{"one@test": {"ok": "pong"}}]
    assert succeed_at_last.delay().get(PATIENCE) == 2

    queue, later, held = db.queue("celery"), add.apply_async((1, 2), countdown=600), hold.delay()
    wait(lambda: held.state == "HOLDING", "the task runs")

    def wait_until_older(seconds):
        wait(lambda: max(job.age for job in queue.items("leased")) > seconds, "a lease passes")

    wait_until_older(LEASE * 1.2)
    worker.process.send_signal(signal.SIGTERM)
    wait_until_older(LEASE * 2.6)
    db.set("release", "")
    assert worker.process.wait(PATIENCE) == 0
    assert held.get(0) is False and db.counter("holds").get() == 1
    (job,) = queue.items()
    assert later.id in job.text and (job.attempts, job.error) == (0, None)
    assert queue.length().leased == 0


def test_the_task_of_a_killed_worker_returns_within_a_lease(db, make_app):
    app = make_app(broker_transport_options={"lease": LEASE})
    worker, held = app.start_worker(), hold.delay()
    wait(lambda: held.state == "HOLDING", "the task runs")
    worker.kill()
    assert all(job.due <= LEASE for job in db.queue("celery").items("leased"))
    app.start_worker()
    states = []

    def release(meta):
        states.append(meta["status"])
        db.set("release", "")

    assert held.get(PATIENCE, on_message=release) is True
    assert (states[0], states[-1]) == ("HOLDING", "SUCCESS")


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_without_acks_late_a_task_kills_only_one_worker(db, make_app, pool):
    app = make_app(**KEEPS_JOBS)
    kill_worker.delay()
    prefetched = add.delay(1, 2)
    worker = app.start_worker("--concurrency=1", pool=pool)
    assert worker.process.wait(PATIENCE) == -signal.SIGKILL
    (job,) = db.queue("celery").items("leased")
    assert prefetched.id in job.text and not db.queue("celery").length().ready


def test_only_the_task_that_kills_its_worker_fails(db, make_app):
    def is_done():
        return (notes := db.get("notes")) and set(notes.text) == set("abc")

    app = make_app(broker_transport_options={"lease": 3})
    queue = db.queue("celery", max_attempts=3, dead="dead")
    queue.create()
    for name in "aXbc":
        kill_or_wait.delay(name)
    for number in range(5):
        worker = app.start_worker("--concurrency=4", name=f"worker{number}").process
        wait(lambda worker=worker: worker.poll() or is_done(), "it is killed, or has finished")
        if is_done():
            break
        wait(lambda: not queue.length().leased, "its leases end")
    assert is_done() and all("'X'" in job.text for job in db.queue("dead").items())


def test_a_worker_takes_no_second_suspect_while_the_first_is_only_prefetched(db, proxy, make_app):
    app = make_app(broker_transport_options={"lease": 3}, **KEEPS_JOBS)
    queue = db.queue("celery", max_attempts=3, dead="dead")
    queue.create()
    results = [add.apply_async((1, number), priority=5) for number in range(2)]
    for _ in range(2):
        db.call("/queue/pop", {"key": "celery", "count": 2, "lease": 0.01})
        wait(lambda: queue.length().ready == 2, "the leases end")
    hold.delay()
    app.start_worker("--concurrency=1")
    nack = proxy.wait_for(faults.has("/queue/nack"), timeout=PATIENCE).json
    assert nack["counts"] is False and nack["delay"] and len(nack["ids"]) == 1
    db.set("release", "")
    assert [result.get(PATIENCE) for result in results] == [1, 2]


def test_a_worker_warns_where_an_order_key_cannot_keep_the_order(db, proxy, make_app):
    db.queue("celery").create()
    worker = make_app().start_worker()
    assert succeed_at_last.apply_async(order_key="k").get(PATIENCE) == 2
    assert [push.json["order_key"] for push in proxy.seen(faults.has("/queue/push"))] == ["k"] * 3
    worker.wait_for("succeed_at_last lacks acks_late")
    worker.wait_for("a retry of succeed_at_last runs after the later tasks")


def test_a_blocked_worker_skips_the_task_that_another_has_taken_over(db, make_app, tmp_path):
    app = make_app(broker_transport_options={"lease": 1}, task_track_started=True, **KEEPS_JOBS)
    os.mkfifo(fifo := tmp_path / "fifo")
    first, second = block.delay(str(fifo)), note.delay("once")
    blocked = app.start_worker("--concurrency=1", pool="gevent")
    wait(lambda: first.state == "STARTED", "the task blocks its worker")
    other = app.start_worker(name="other")
    second.get(PATIENCE)
    fifo.write_text("")
    blocked.wait_for(f"skipping task note[{second.id}]")
    other.kill()
    assert add.delay(1, 2).get(PATIENCE) == 3
    assert db.get("notes").text == "once " and first.id not in other.log.read_text()
    assert "Traceback" not in blocked.log.read_text()


@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_time_limit_starts_after_the_ack(db, proxy, make_app, pool):
    proxy.always(faults.has("/queue/remove"), faults.delay(answer_by=3))
    worker = make_app(task_time_limit=2).start_worker(pool=pool)
    quick, endless = add.apply_async((1, 2), ignore_result=True), hang.delay()
    with pytest.raises(TimeLimitExceeded):
        endless.get(PATIENCE)
    worker.wait_for(f"add[{quick.id}] succeeded")


def test_a_child_that_waits_for_its_ack_survives_a_stop(db, proxy, make_app, monkeypatch):
    monkeypatch.setenv("MP_LOG", "1")  # shows billiard's log
    proxy.always(faults.has("/queue/remove"), faults.hold(passes := threading.Event()))
    app = make_app(second_broker=f"insi://:wrong@{proxy.urls[0].removeprefix('http://')}")
    worker = app.start_worker("--loglevel=DEBUG", pool="prefork")
    result = add.apply_async((1, 2), soft_time_limit=PATIENCE)
    proxy.wait_for(faults.has("/queue/remove"), timeout=PATIENCE)
    worker.process.send_signal(signal.SIGTERM)
    worker.wait_for("Stopping Pool")
    passes.set()
    assert worker.process.wait(PATIENCE) == 0 and result.get(0) == 3
    assert worker.log.read_text().count("ensured messages consumed") == 2  # of both children
    assert db.queue("celery").length() == insi.QueueLength()


@pytest.mark.parametrize("when", ["connected", "after_a_flush"])
def test_a_shrink_takes_only_children_that_wait_for_no_ack(db, proxy, make_app, when):
    proxy.always(faults.has("/queue/remove"), faults.hold(passes := threading.Event()))
    app = make_app()
    app.start_worker(pool="prefork")
    result = add.apply_async((1, 2), soft_time_limit=PATIENCE)
    proxy.wait_for(faults.has("/queue/remove"), timeout=PATIENCE)
    one_reply = {"reply": True, "limit": 1, "timeout": PATIENCE}
    if when == "after_a_flush":
        assert "flushed" in str(app.control.broadcast("flush_pool", **one_reply))
    for count, reply in [(1, "will shrink"), (2, "All processes busy")]:
        assert reply in str(app.control.pool_shrink(count, **one_reply))
    passes.set()
    assert result.get(PATIENCE) == 3


def test_an_early_ack_counts_as_completed(db, make_app):
    make_app().start_worker("--concurrency=1", "--max-tasks-per-child=1", pool="prefork")
    assert [add.delay(1, number).get(PATIENCE) for number in range(3)] == [1, 2, 3]
    queue = next(db.queues("celery"))
    assert (queue.pushed, queue.completed, queue.timed_runs, queue.leased) == (3, 3, 0, 0)


def test_a_worker_outlasts_the_refusals_of_a_proxy(db, proxy, make_app):
    app = make_app()
    result = (add.s(1, 2) | add.s(4)).delay()
    proxy.on(faults.has("/queue/remove"), faults.drop_answer)
    for call in ("/queue/pop", "/queue/remove", "/queue/push", "/cache/setnx"):
        proxy.on(faults.has(call), faults.reply(Answer(404)), times=5)
    app.start_worker()
    assert result.get(PATIENCE) == 7 and result.parent.get(PATIENCE) == 3


@pytest.mark.parametrize("status", [403, 500])
def test_a_result_that_a_firewall_refuses_fails_only_its_task(db, proxy, make_app, status):
    def has_page(request):
        return request.has("/cache/setnx") and b"<script>" in request.body

    proxy.always(has_page, faults.reply(Answer(status, b"blocked")))
    app = make_app(refusal_patience=1)
    app.start_worker("--concurrency=1")
    refused = add.delay("<scr", "ipt>")
    assert add.delay(1, 2).get(PATIENCE) == 3
    assert refused.state == "FAILURE"


def test_a_reply_that_a_firewall_refuses_does_not_stop_its_worker(db, proxy, make_app):
    """The reply to `inspect active` quotes the arguments of tasks, which a firewall may dislike."""

    def is_reply(request):
        return b"pong" in request.body

    proxy.always(is_reply, faults.reply(Answer(403, b"blocked")))
    app = make_app()
    app.start_worker().wait_for("ready.")
    app.control.ping(timeout=0.01)
    proxy.wait_for(is_reply, timeout=PATIENCE)
    assert add.delay(1, 2).get(PATIENCE) == 3


def test_a_task_fails_visibly_if_a_firewall_refuses_its_retry(db, proxy, make_app):
    proxy.always(lambda request: b"x" * 20 in request.body, faults.reply(Answer(403, b"blocked")))
    make_app(refusal_patience=1).start_worker()
    with pytest.raises(Exception, match="403"):
        grow.delay(20).get(PATIENCE)


def test_a_chord_fails_visibly_if_a_firewall_refuses_its_callback(db, proxy, make_app):
    def is_callback(request):
        return request.call == "/transaction" and request.has("/queue/push")

    proxy.always(is_callback, faults.reply(Answer(403, b"blocked")))
    make_app(refusal_patience=1).start_worker()
    with pytest.raises(Exception, match="403"):
        chord([add.s(1, 2), add.s(3, 4)])(total.s()).get(PATIENCE)


def test_a_task_fails_if_its_child_dies_in_the_ack(db, proxy, make_app):
    def is_first_ack(request):  # or a retry of it, which must not get its answer either
        acks = proxy.seen(faults.has("/queue/remove"))
        return request.has("/queue/remove") and request.key == acks[0].key

    proxy.always(is_first_ack, faults.delay(answer_by=PATIENCE))
    worker = make_app(task_time_limit=300).start_worker("--concurrency=1", pool="prefork")
    result, pid = add.delay(1, 2), worker.process.pid
    proxy.wait_for(faults.has("/queue/remove"), timeout=PATIENCE)
    wait(lambda: db.queue("celery").length() == insi.QueueLength(), "the job is removed")
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        os.kill(int(child), signal.SIGKILL)
    with pytest.raises(WorkerLostError):
        result.get(PATIENCE)


def test_a_lost_child_and_a_worker_without_prefetch(db, make_app):
    app = make_app(worker_disable_prefetch=True)
    app.start_worker("--concurrency=1", pool="prefork")
    assert die_once.delay().get(PATIENCE) == "alive"
    held = hold.delay()
    wait(lambda: held.state == "HOLDING", "the task runs")
    others = [add.delay(1, 2) for _ in range(3)]
    wait(lambda: db.queue("celery").length().ready == 3, "other workers could have the rest")
    db.set("release", "")
    assert [result.get(PATIENCE) for result in others] == [3, 3, 3]


def test_a_worker_keeps_its_task_through_an_outage(make_cluster, connect, make_app):
    """The outage is longer than the lease and than the timeout of the worker's calls."""
    cluster = make_cluster().start()
    db, (node,) = connect(cluster.create_key("outage"), *cluster.nodes), cluster.nodes
    app = make_app(broker_transport_options={"lease": 1, "timeout": 2})
    app.conf.broker_transport_options = {}  # only the worker needs them; these pushes must succeed
    worker, held = app.start_worker(), hold.delay()
    wait(lambda: held.state == "HOLDING", "the task runs")
    node.kill()
    worker.wait_for("cannot receive messages").wait_for("cannot renew jobs")
    node.start()
    assert add.delay(1, 2).get(PATIENCE) == 3
    db.set("release", "")
    assert held.get(PATIENCE) is False
    wait(lambda: db.queue("celery").length() == insi.QueueLength(), "it is acknowledged")
    assert db.counter("holds").get() == 1
    assert app.control.ping(["one@test"], timeout=PATIENCE)


def test_a_retry_waits_out_an_outage(db, proxy, make_app, tmp_path):
    os.mkfifo(fifo := tmp_path / "fifo")
    app = make_app(broker_transport_options={"timeout": 0.3}, task_publish_retry=False)
    app.conf.broker_transport_options = {}  # only the worker needs them
    worker, result = app.start_worker(), retry_when_told.delay(str(fifo))
    wait(lambda: result.state == "WAITING", "the task runs")
    outage = proxy.always(faults.is_any, faults.reset)
    fifo.write_text("")
    worker.wait_for("cannot reach the broker")
    lost = proxy.always(faults.has("/queue/push"), faults.drop_answer)
    outage.times = 0
    worker.wait_for("cannot send a task")
    lost.times = 0
    assert result.get(PATIENCE) == 1
    wait(lambda: db.queue("celery").length() == insi.QueueLength(), "it is acknowledged")
    assert next(db.queues("celery")).pushed == 2


@pytest.mark.parametrize("serializer", ["json", "msgpack"])
def test_a_revocation_outlasts_the_workers_and_spares_a_later_task(db, make_app, serializer):
    app = make_app(task_serializer=serializer, accept_content=["json", serializer])
    distant = note.apply_async(["distant"], countdown=90 * DAY)
    for text in "first", "second":
        note.apply_async([text], task_id="reminder", countdown=0.1)
        app.control.revoke([distant.id, "reminder"])
    note.apply_async(["third"], task_id="reminder", countdown=0.1)
    assert [round(mark.ttl / DAY) for mark in db.cache.list("celery-revoked/")] == [31, 31]
    queue = db.queue("celery")
    queue.now(job.id for job in queue.items("delayed"))
    app.start_worker()
    wait(lambda: db.get("notes") and queue.length() == insi.QueueLength(), "all tasks are gone")
    assert (db.get("notes").text, distant.state) == ("third ", "REVOKED")


def test_a_signed_revocation_is_stored_by_a_sender_that_trusts_only_others(db, tmp_path):
    files = "-keyout", tmp_path / "key", "-out", tmp_path / "cert"
    signing = "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=web"
    subprocess.run([*signing, *files], check=True, capture_output=True)
    program = """if True:
        from celery import Celery
        import insi.celery
        app = Celery(broker="insi://", task_serializer="auth", accept_content=["auth"])
        app.setup_security(key="key", cert="cert", store="trusted/*.pem")
        app.control.revoke("distant")
    """
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
    assert [mark.key for mark in db.cache.list("celery-revoked/")] == ["celery-revoked/distant"]


def test_a_retry_is_revoked_only_by_what_came_during_its_run(db, make_app, tmp_path):
    os.mkfifo(fifo := tmp_path / "fifo")
    app = make_app()
    app.control.revoke("reused")
    app.start_worker().wait_for("ready")
    reused = retry_when_told.apply_async([str(fifo)], task_id="reused")
    fifo.write_text("")
    assert reused.get(PATIENCE) == 1

    result = retry_when_told.delay(str(fifo))
    wait(lambda: result.state == "WAITING", "the task runs")
    app.control.revoke(result.id, destination=["nobody"])  # as if all workers had forgotten it
    fifo.write_text("")
    with pytest.raises(TaskRevokedError):
        result.get(PATIENCE)


def test_priorities_routes_retries_and_times(db, make_app):
    app = make_app(task_routes={"note": "notes"}, worker_prefetch_multiplier=1)
    notes = [note.apply_async([priority], priority=priority) for priority in (9, 3, None, 6)]
    assert next(db.queue("notes").items()).text.startswith('{"task": "note"')
    app.start_worker("--queues=celery,notes", "--concurrency=1").wait_for("ready")
    for result in notes:
        result.get(PATIENCE)
    assert db.get("notes").text == "None 3 6 9 "

    with pytest.raises(insi.ValueTooLarge):
        note.delay("x" * 2**22)
    with pytest.raises(insi.ValueTooLarge):
        large.delay(2**22).get(PATIENCE)
    with pytest.raises(Exception, match="ValueTooLarge"):
        chord([large.s(2_400_000), large.s(2_400_000)], note.s()).delay().get(PATIENCE)
    with pytest.raises(TaskRevokedError):
        add.apply_async((1, 2), countdown=0.2, expires=0.1).get(PATIENCE)

    # The worker holds a near task. Far ones wait in the queue, for up to 30 days.
    queue, inspect = db.queue("celery"), app.control.inspect(["one@test"], timeout=PATIENCE)
    near, *_ = (add.apply_async((1, 2), countdown=it) for it in (3600, DAY, 99 * DAY))
    delayed = list(queue.items("delayed"))
    assert [round(job.due / 3600) for job in delayed] == [23, 30 * 24]

    def scheduled():
        return [task["request"]["id"] for task in inspect.scheduled()["one@test"]]

    wait(lambda: scheduled() == [near.id], "the worker holds it")

    queue.push("this is no task")
    assert add.delay(1, 2).get(PATIENCE) == 3


def test_control_events_and_broadcasts_leave_nothing_behind(db, make_app, shared):
    app = make_app(broker_transport_options={"eta_horizon": 0}, worker_send_task_events=True)
    # With threads, Celery before 5.7 drops the events that occur while it publishes others.
    for worker in [
        app.start_worker(name=name, pool="solo", mingle=True) for name in ("one", "two")
    ]:
        worker.wait_for("ready")
    assert len(app.control.ping(timeout=PATIENCE, limit=2)) == 2

    events, is_listening = [], threading.Event()

    def listen():
        with app.connection() as connection:
            receiver = app.events.Receiver(connection, {"*": events.append}, routing_key="task.#")
            receiver.on_consume_ready = lambda *arguments, **options: is_listening.set()
            for _ in receiver.itercapture(timeout=PATIENCE):
                if {"task-revoked", "task-succeeded"} <= {event["type"] for event in events}:
                    return

    (listener := threading.Thread(target=listen)).start()
    assert is_listening.wait(PATIENCE)
    db.queue("celery").pause()
    revoked = note.apply_async(["revoked"], countdown=1.5)
    assert len(app.control.revoke(revoked.id, reply=True, limit=2, timeout=PATIENCE)) == 2
    db.queue("celery").resume()
    assert add.delay(1, 2).get(PATIENCE) == 3
    listener.join()
    assert all(event["type"].startswith("task-") for event in events)
    assert revoked.state == "REVOKED" and not db.get("notes")

    # The producer has not declared these exchanges and bindings.
    for queue, kind, key in (("all", "fanout", "all"), ("eu", "topic", "eu.*")):
        replies = app.control.add_consumer(
            queue, queue, kind, key, reply=True, limit=2, timeout=PATIENCE
        )
        assert len(replies) == 2
    wait(lambda: len(list(db.list("celery-binding/eu/"))) == 1, "the workers consume")
    active = app.control.inspect(timeout=PATIENCE, limit=2).active_queues
    wait(lambda: [len(queues) for queues in active().values()] == [3, 3], "both consume")
    note.apply_async(["all"], exchange="all", routing_key="all", queue=None, declare=[])
    note.apply_async(["eu"], queue=Queue("x", Exchange("eu", "topic"), "eu.de"), declare=[])
    notes = ["all", "all", "eu"]
    wait(lambda: (it := db.get("notes")) and sorted(it.text.split()) == notes, "they run")
    assert [queue.name for queue in db.queues()] == ["celery", "eu"]


@pytest.mark.parametrize("where", ["options", "query"])
def test_tls_a_prefix_and_a_token_that_never_shows(
    make_cluster, make_app, tmp_path, monkeypatch, where
):
    tls = Authority(str(tmp_path)).sign()
    cluster = make_cluster(tls=tls).start()
    port = cluster.nodes[0].http_port
    with insi.connect(
        f"https://localhost:{port}", cluster.settings.root_token(), ca=tls["ca"]
    ) as db:
        token = db.admin.create_key("shop", prefix="shop:").key
    monkeypatch.delenv("INSI_API_KEY", raising=False)
    quoted = f"%{ord(token[0]):02X}{quote(token[1:], safe='')}"
    url = f"insis://:{quoted}@localhost:{cluster.ports.take()};insis://:{quoted}@localhost:{port}"
    options = {"ca": tls["ca"], "global_keyprefix": "shop:"}
    if where == "query":
        url, options = url.replace(";", f"?ca={quote(tls['ca'])}&prefix=shop:;"), {}
    app = make_app(
        broker_url=url,
        result_backend=url,
        broker_transport_options=options,
        result_backend_transport_options=options,
    )
    worker = app.start_worker("--loglevel=DEBUG", "--task-events").wait_for("ready")
    assert chord([add.s(1, 2), add.s(3, 4)], total.s()).delay().get(PATIENCE) == 10
    inspect = app.control.inspect(["one@test"], timeout=PATIENCE)
    shown = f"{inspect.stats()} {inspect.conf()} {inspect.report()} {worker.log.read_text()}"
    assert "insis://" in shown and token[1:] not in shown


def test_workers_share_the_rate_limit_of_their_queue(db, make_app):
    app = make_app(task_acks_late=True, worker_prefetch_multiplier=1)
    queue = db.queue("celery", rate_limit=3, rate_per=DAY)
    queue.create()
    note.apply_async(["later"], countdown=700)  # it must not use a turn before its time
    for number in range(5):
        note.delay(number)
    for name in "one", "two":
        app.start_worker(name=name).wait_for("ready")

    def notes():
        return sorted(entry.text.split()) if (entry := db.get("notes")) else []

    wait(lambda: notes() == ["0", "1", "2"] and not queue.length().leased, "three tasks have run")
    length = queue.length()
    assert (length.ready, length.delayed) == (2, 1) and length.resumes_in > DAY / 2
    db.queue("celery", rate_limit=4, rate_per=DAY).create()
    wait(lambda: notes() == ["0", "1", "2", "3"], "a higher limit applies at once")
    assert queue.length().ready == 1
