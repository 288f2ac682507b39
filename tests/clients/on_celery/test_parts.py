"""Transport and backend without a worker."""

import base64
import contextlib
import functools
import itertools
import json
import os
import pickle
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from unittest import mock

import celery
import insi
import kombu
import pytest
from celery import chord, group
from celery.app.task import Context
from celery.exceptions import ChordError
from conformance import proxy as faults
from insi.celery import _sources
from insi.celery._fragments import Reassembler, publish_any_size
from kombu.common import Broadcast
from kombu.exceptions import ChannelError, OperationalError

from fake_server import Answer, refusal
from harness.wait import until

from .tasks import add, total


def take_parts(app):
    """The requests of the queued tasks, as a worker would see them."""
    with app.connection() as connection, connection.channel() as channel:
        messages = list(iter(lambda: channel.basic_get("celery", no_ack=True), None))
    return [Context(message.headers | message.decode()[2]) for message in messages]


def test_a_chord_fires_once_however_often_its_parts_return(db, make_app):
    app = make_app()
    chord([add.s(number, 0) for number in range(12)], total.s()).delay()
    *others, last = parts = take_parts(app)

    def finish(part):
        app.backend.mark_as_done(part.id, part.group_index, part)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(finish, others[::-1] * 3))
        assert db.queue("celery").length().ready == 0
        list(pool.map(finish, [last] * 8 + parts))
    (callback,) = db.queue("celery").items()
    assert f'"body": "[[{list(range(12))}]' in callback.text
    assert not list(db.list("chord-"))


def test_a_part_that_runs_again_fires_the_chord_that_its_worker_left(db, make_app, monkeypatch):
    app = make_app()
    chord([add.s(1, 2)], total.s()).delay()
    (part,) = take_parts(app)
    with monkeypatch.context() as patch, pytest.raises(SystemExit):
        patch.setattr(app.backend, "_once", lambda *arguments: sys.exit())
        app.backend.mark_as_done(part.id, 3, part)
    assert db.queue("celery").length().ready == 0
    app.backend.mark_as_done(part.id, 3, part)
    assert db.queue("celery").length().ready == 1


def test_an_outage_of_the_broker_does_not_fail_a_chord(db, make_app, monkeypatch):
    app = make_app()
    chord([add.s(1, 2)], total.s()).delay()
    (part,) = take_parts(app)

    monkeypatch.setattr(insi.celery._retries, "_has_worker", True)

    def fail_once(*arguments, **options):
        patch.undo()
        raise OperationalError("no leader")

    with monkeypatch.context() as patch:
        patch.setattr(insi.celery.Transport.Channel, "_put", fail_once)
        app.backend.mark_as_done(part.id, 3, part)
    assert [request.task for request in take_parts(app)] == ["total"]


@pytest.mark.parametrize(
    ("broker", "tasks"), [("memory://", 2), pytest.param("insi://", 999, marks=pytest.mark.long)]
)
def test_a_callback_that_no_transaction_can_hold_is_sent(db, make_app, broker, tasks):
    app = make_app(broker_url=broker)
    chord([add.s(1, 2)], group(total.s() for _ in range(tasks))).delay()
    (part,) = take_parts(app)
    for _ in range(2):
        app.backend.mark_as_done(part.id, 3, part)
    with app.connection() as connection:
        assert connection.default_channel.queue_purge("celery") == tasks
    assert not list(db.list("chord-"))


def test_a_failed_part_fails_its_chord_and_a_success_stays(db, make_app):
    app = make_app()
    result = chord([add.s(1, 2), add.s(3, 4)], total.s()).delay()
    good, bad = take_parts(app)
    app.backend.mark_as_done(good.id, 3, good)
    app.backend.mark_as_failure(good.id, KeyError("late"), request=good)
    app.backend.mark_as_failure(bad.id, KeyError("bad"), request=bad)
    assert app.AsyncResult(good.id).get(0) == 3
    with pytest.raises(ChordError, match="bad"):
        result.get(0, follow_parents=False)
    assert not list(db.list("chord-")) and not take_parts(app)


@pytest.mark.parametrize(
    ("expires", "evict", "ttl"),
    [(7 * 86400, False, 7 * 86400), (None, True, 400 * 86400), (None, False, 400 * 86400)],
)
def test_results_expire(db, make_app, expires, evict, ttl):
    app = make_app(result_expires=expires, result_backend_transport_options={"evict": evict})
    app.backend.mark_as_done("id", 1)
    assert ttl - 60 < db.cache.get("celery-task-meta-id").ttl <= ttl


def test_results_fit_a_short_max_ttl(make_cluster, connect, make_app):
    cluster = make_cluster(cache={"maxTTL": "1h"}).start()
    db = connect(cluster.create_key("short"), *cluster.nodes)
    make_app().backend.mark_as_done("id", 1)
    assert 3500 < db.cache.get("celery-task-meta-id").ttl <= 3600


def test_an_eta_without_a_zone_is_in_utc(db, make_app, monkeypatch, request):
    make_app(broker_transport_options={"eta_horizon": 600})
    request.addfinalizer(time.tzset)
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "America/Chicago")
        time.tzset()
        add.apply_async((1, 2), eta=datetime.now(UTC).replace(tzinfo=None) + timedelta(minutes=5))
    assert db.queue("celery").length().ready == 1


def test_a_chord_is_one_transaction_although_the_options_differ(db, make_app, monkeypatch):
    app = make_app(broker_transport_options={"timeout": 10})
    chord([add.s(1, 2)], total.s()).delay()
    (part,) = take_parts(app)
    monkeypatch.setattr(insi.Queue, "push", None)
    app.backend.mark_as_done(part.id, 3, part)
    assert [request.task for request in take_parts(app)] == ["total"]


@pytest.mark.parametrize(("states", "watches"), [(["SUCCESS"], 0), (["STARTED", "SUCCESS"], 1)])
def test_get_watches_only_a_result_that_has_a_state(db, make_app, states, watches):
    app, left = make_app(), iter(states)

    def advance():
        app.backend.store_result("id", 7, next(left, "SUCCESS"))

    with mock.patch.object(insi.Client, "watch", wraps=db.watch) as watch:
        found = dict(app.backend.get_many(["id"], 60, interval=0.05, on_interval=advance))
    assert (found["id"]["result"], watch.call_count) == (7, watches)


def test_an_expired_result_is_pending(db, make_app):
    app = make_app(result_expires=1)
    app.backend.mark_as_done("id", 1)
    until(lambda: app.AsyncResult("id").state == "PENDING", "the result expires")


def test_a_result_and_a_group_can_be_forgotten(db, make_app):
    app = make_app()
    app.backend.mark_as_done("done", 1)
    app.backend.mark_as_failure("failed", KeyError("k"))
    assert isinstance(app.AsyncResult("failed").get(propagate=False), KeyError)
    app.GroupResult("group", [app.AsyncResult("done")]).save()
    restored = app.GroupResult.restore("group")
    assert restored.get() == [1]
    restored.forget()
    restored.delete()
    assert [entry.key for entry in db.cache.list()] == ["celery-task-meta-failed"]


def test_a_queue_is_purged_and_deleted_as_kombu_asks(db, make_app):
    app = make_app()
    for countdown in None, 86400:
        add.apply_async((1, 2), countdown=countdown)
    with app.connection() as connection, connection.channel() as channel:
        channel.queue_delete("celery", if_empty=True)
        assert (channel.queue_purge("celery"), channel.queue_purge("celery")) == (2, 0)
        channel.queue_delete("celery", if_empty=True)
    assert not list(db.queues())


def test_only_results_with_evict_give_way_to_tasks(make_cluster, connect, make_app):
    cluster = make_cluster(cache={"maxBytes": "4MiB"}).start()
    connect(cluster.create_key("full"), *cluster.nodes)
    make_app().backend.mark_as_done("kept", "x" * 100_000)
    app = make_app(result_backend_transport_options={"evict": True})
    for number in range(50):
        app.backend.mark_as_done(f"id{number}", "x" * 100_000)
    add.delay("x" * 500_000, "")
    states = [app.AsyncResult(id).state for id in ("kept", "id0", "id49")]
    assert states == ["SUCCESS", "PENDING", "SUCCESS"]


def test_a_full_consumer_leaves_tasks_to_others_and_an_idle_one_waits(db, monkeypatch):
    taken, names = [], ["a", "b"]
    with kombu.Connection("insi://") as connection:
        queues = [kombu.Queue(name) for name in names]
        with connection.Consumer(queues, on_message=taken.append, prefetch_count=1):
            with pytest.raises(TimeoutError):
                connection.drain_events(timeout=0.01)
            until(lambda: len(list(db.queues())) == 2, "the pops create the queues")
            with monkeypatch.context() as patch, pytest.raises(TimeoutError):
                requests, request = [], insi._net.threads.ThreadRuntime.request
                patch.setattr(
                    insi._net.threads.ThreadRuntime,
                    "request",
                    lambda *arguments: requests.append(arguments[3]) or request(*arguments),
                )
                connection.drain_events(timeout=1)
            assert len(requests) <= len(names), requests

            for name in names * 2:
                connection.Producer().publish(name, routing_key=name)
            connection.drain_events(timeout=10)
            with contextlib.suppress(TimeoutError):
                connection.drain_events(timeout=0.1)
            until(lambda: sum(queue.ready for queue in db.queues()) == 3, "the others are ready")
            assert len(taken) == 1


def test_a_job_whose_lease_has_ended_is_not_delivered_twice_to_one_consumer(db):
    with kombu.Connection("insi://") as connection, connection.channel() as channel:
        connection.Producer(channel).publish("once", routing_key="jobs")
        message = channel.basic_get("jobs")
        assert db.queue("jobs").now([message.delivery_tag]) == 1
        assert channel.basic_get("jobs") is None
        message.ack()
    assert db.queue("jobs").length() == insi.QueueLength()


def test_a_job_that_is_done_is_deleted_although_another_has_its_lease(db):
    with kombu.Connection("insi://") as connection, connection.channel() as channel:
        connection.Producer(channel).publish("once", routing_key="jobs")
        message = channel.basic_get("jobs")
        assert db.queue("jobs").now([message.delivery_tag]) == 1 and db.queue("jobs").pop()
        message.ack()
    assert db.queue("jobs").length() == insi.QueueLength()


def test_a_job_whose_ack_is_refused_keeps_its_lease_and_holds_up_no_other(db, proxy):
    queue, options = db.queue("jobs"), {"transport_options": {"lease": 3}}
    with kombu.Connection("insi://", **options) as connection, connection.channel() as channel:
        for body in "abcdef":
            connection.Producer(channel).publish(body, routing_key="jobs")
        messages = list(iter(lambda: channel.basic_get("jobs"), None))
        id = channel._leases["jobs"]._held[messages[0].delivery_tag]
        firewall = proxy.always(
            lambda sent: sent.has("/queue/ack") and id in sent.json["ids"],
            faults.reply(Answer(403)),
        )
        for message in messages:
            message.ack()
        until(lambda: queue.length().leased == 1, "the others are acknowledged", 30, 0.05)
        proxy.wait_for(
            faults.has("/queue/extend"), len(proxy.seen(faults.has("/queue/extend"))) + 2
        )
        firewall.times = firewall.used + 2  # these may meet the end of the channel
    assert queue.length() == insi.QueueLength()


def test_a_job_returns_if_a_firewall_refuses_its_ack_for_ever(db, proxy, monkeypatch):
    monkeypatch.setattr("insi._net.outages.REFUSAL_PATIENCE", 1)
    proxy.always(faults.has("/queue/ack"), faults.reply(Answer(403)))
    options = {"transport_options": {"lease": 1}}
    with kombu.Connection("insi://", **options) as connection, connection.channel() as channel:
        connection.Producer(channel).publish("x", routing_key="jobs")
        channel.basic_get("jobs").ack()
        until(lambda: channel.basic_get("jobs"), "it is delivered again", 30, 0.1)


def test_a_command_of_a_task_fails_if_a_firewall_refuses_it_for_ever(proxy, make_app, monkeypatch):
    monkeypatch.setattr("insi._net.outages.REFUSAL_PATIENCE", 0.2)
    monkeypatch.setattr("insi.celery._retries._has_worker", True)
    proxy.always(faults.has("/events"), faults.reply(Answer(403)))
    with pytest.raises(insi.BadResponse):
        make_app().control.revoke("id")


@pytest.mark.parametrize("path", ["/queue/push", "/events"])
def test_a_worker_sends_a_message_once_although_a_proxy_has_replaced_its_success(
    db, proxy, make_app, monkeypatch, path
):
    monkeypatch.setattr("insi.celery._retries._has_worker", True)
    app = make_app()
    app.send_task("first")
    proxy.on(faults.has(path), faults.replace_answer(Answer(404, b"a page")), times=5)
    proxy.requests.clear()
    if path == "/events":
        with app.producer_or_acquire() as producer:
            exchange = kombu.Exchange("news", "fanout")
            producer.publish("x", exchange=exchange, declare=[exchange], retry=True)
    else:
        app.send_task("second")
        assert db.queue("celery").length().ready == 2
    attempts = proxy.seen(faults.has(path))
    assert len(attempts) == 6 and len({(one.key, one.slot, one.body) for one in attempts}) == 1


def test_the_retries_of_kombu_send_a_task_once_to_each_of_its_queues(db, proxy):
    exchange = kombu.Exchange("both")
    queues = [kombu.Queue(name, exchange, "key") for name in "ab"]
    with kombu.Connection("insi://", transport_options={"timeout": 1}) as connection:
        for name in "ab":
            lost = proxy.always(
                lambda sent, name=name: sent.has("/queue/push") and sent.json["key"] == name,
                faults.drop_answer,
            )
            policy = {"errback": lambda *_, lost=lost: setattr(lost, "times", 0)}
            connection.Producer().publish(
                name, "key", exchange=exchange, declare=queues, retry=True, retry_policy=policy
            )
            assert lost.times == 0, "kombu has retried"
    assert [queue.ready for queue in db.queues()] == [2, 2]


@pytest.mark.parametrize("size", [10, 2_200_000], ids=["whole", "fragments"])
def test_the_retries_of_kombu_send_a_broadcast_once(db, proxy, size):
    queue, received = kombu.Queue("mine", kombu.Exchange("all", "fanout")), []
    with (
        kombu.Connection("insi://") as reader,
        reader.Consumer(queue, on_message=received.append, no_ack=True),
        kombu.Connection("insi://") as writer,
    ):
        # Only the last event of the message is that small.
        proxy.on(
            lambda sent: sent.has("/events") and len(sent.body) < 690_000,
            faults.replace_answer(Answer(500, b"a page")),
            times=3,
        )
        bodies, policy = [os.urandom(size).hex(), "last"], {"retry_errors": (insi.Error,)}
        for body in bodies:
            writer.Producer().publish(body, exchange="all", retry=True, retry_policy=policy)
            reader.drain_events(timeout=60)
    assert [message.payload for message in received] == bodies


def test_a_message_that_is_published_twice_arrives_twice(db):
    with kombu.Connection("insi://") as connection, connection.channel() as channel:
        message = channel.prepare_message("hello")
        for _ in range(2):
            channel.basic_publish(message, "", "plain")
    assert db.queue("plain").length().ready == 2


def test_a_task_with_an_eta_waits_while_its_revocation_cannot_be_read(db, proxy, make_app):
    app = make_app()
    add.apply_async((1, 2), countdown=1)
    plain = add.delay(3, 4)
    proxy.always(lambda sent: b"celery-revoked" in sent.body, faults.reply(Answer(403)))
    assert [request.id for request in take_parts(app)] == [plain.id]
    assert [job.attempts for job in db.queue("celery").items("delayed")] == [0]


def test_a_task_whose_eta_is_beyond_the_longest_delay_is_delayed_again(db, make_app):
    app, queue = make_app(), db.queue("celery")
    add.apply_async((1, 2), countdown=90 * 86400)
    queue.now(job.id for job in queue.items("delayed"))
    assert not take_parts(app)
    assert [round(job.due / 86400) for job in queue.items("delayed")] == [30]


def test_a_task_that_is_sent_again_on_purpose_is_no_replay(db, proxy, make_app):
    app = make_app()
    app.send_task("first")
    proxy.on(faults.has("/queue/push"), faults.replace_answer(Answer(413, b"a page")))
    with pytest.raises(insi.BadResponse):
        app.send_task("again", task_id="fixed")
    app.send_task("again", task_id="fixed")
    assert db.queue("celery").length().ready == 3


def test_a_push_of_a_large_callback_is_sent_once(db, proxy, make_app, monkeypatch):
    app = make_app()
    chord([add.s(1, 2)], total.s()).delay()
    (part,) = take_parts(app)
    monkeypatch.setattr("insi.celery._retries._has_worker", True)
    proxy.on(faults.has("/queue/push"), faults.reply(refusal(400, "BATCH_TOO_LARGE")))
    proxy.on(faults.has("/queue/push"), faults.replace_answer(Answer(404, b"a page")), times=5)
    app.backend.mark_as_done(part.id, 3, part)
    assert db.queue("celery").length().ready == 1


def test_an_exchange_or_a_queue_does_not_include_one_with_a_longer_name(db, make_app):
    with make_app().connection() as connection, connection.channel() as channel:
        for name in "mail", "mail2":
            kombu.Queue(f"{name}.out", kombu.Exchange(name), "key")(channel).declare()
        connection.Producer(channel).publish("x", "key", exchange="mail")
        assert [queue.name for queue in db.queues()] == ["mail.out"]
        with pytest.raises(ChannelError, match="NOT_FOUND"):
            channel.queue_declare("mail", passive=True)


def test_a_job_that_an_operator_brings_back_is_delivered_again(db):
    options = {"transport_options": {"lease": 1}}
    with kombu.Connection("insi://", **options) as connection, connection.channel() as channel:
        connection.Producer(channel).publish("again", routing_key="jobs")
        message = channel.basic_get("jobs")
        db.queue("aside").create()
        db.call("/queue/move", {"key": "jobs", "to": "aside", "jobs": [message.delivery_tag]})
        message.ack()
        until(lambda: not channel._leases["jobs"]._done, "the ack is refused")
        db.call("/queue/move", {"key": "aside", "to": "jobs"})
        assert until(lambda: channel.basic_get("jobs"), "it is delivered", 10, 0.1).body == b"again"


@pytest.mark.parametrize("max_attempts", [None, 2])
def test_a_requeued_message_does_not_block_its_queue(db, max_attempts):
    db.queue("jobs", max_attempts=max_attempts, dead="dead").create()
    with kombu.Connection("insi://") as connection, connection.channel() as channel:
        for body, priority in [("poison", 3), ("good", 3), ("last", 6)]:
            connection.Producer(channel).publish(body, routing_key="jobs", priority=priority)
        seen = []
        for _ in range(3):
            message = channel.basic_get("jobs")
            seen.append((message.payload, message.delivery_info["redelivered"]))
            message.reject(requeue=message.payload == "poison")
    first, again, good = ("poison", False), ("poison", True), ("good", False)
    assert seen == ([first, again, good] if max_attempts else [first, good, again])
    lengths = [db.queue(name).length().ready for name in ("jobs", "dead")]
    assert lengths == ([1, 1] if max_attempts else [2, 0])


@pytest.mark.parametrize(("max_attempts", "together"), [(3, 1), (4, 3), (None, 3)])
def test_tasks_whose_workers_have_died_get_their_last_attempt_apart(db, max_attempts, together):
    queue = db.queue("jobs", max_attempts=max_attempts, dead="dead")
    for body in "abc":
        queue.push(body)
    for _ in range(2):
        db.call("/queue/pop", {"key": "jobs", "count": 3, "lease": 0.01})
        until(lambda: queue.length().ready == 3, "the leases end")
    options = {"transport_options": {"lease": 600}}
    with kombu.Connection("insi://", **options) as connection, connection.channel() as channel:
        while queue.length().ready:
            messages = list(iter(lambda: channel.basic_get("jobs"), None))
            assert len(messages) == together
            for message in messages:
                message.ack()
            until(lambda: not channel._leases["jobs"]._held, "the acks are committed")
            queue.now(job.id for job in queue.items("delayed"))
    assert queue.length() == db.queue("dead").length() == insi.QueueLength()


@pytest.mark.parametrize("cause", ["suspect", "max_leased", "expire_after"])
def test_a_task_that_a_worker_must_not_hold_waits_for_its_eta_in_the_queue(db, make_app, cause):
    app, queue = make_app(), db.queue("celery", max_attempts=3, dead="dead")
    queue.create()
    waiting = add.apply_async((1, 2), countdown=700)
    if cause != "suspect":
        db.queue("celery", **{cause: 1 if cause == "max_leased" else 300}).create()
    for _ in range(2 if cause == "suspect" else 0):
        db.call("/queue/pop", {"key": "celery", "lease": 0.01})
        until(lambda: queue.length().ready, "the lease ends")
    plain = add.delay(3, 4)
    with app.connection() as connection, connection.channel() as channel:
        assert channel.basic_get("celery").headers["id"] == plain.id
    (job,) = queue.items("delayed")
    assert waiting.id in job.text and 600 < job.due < 700
    assert job.attempts == (2 if cause == "suspect" else 0)


@pytest.mark.parametrize("in_chord", [False, True])
def test_a_task_keeps_its_place_and_cannot_expire_before_its_eta(db, make_app, in_chord):
    app, queue = make_app(), db.queue("celery")
    if in_chord:
        reminder = chord([add.s(1, 2)], total.s().set(countdown=700)).delay()
        (part,) = take_parts(app)
        app.backend.mark_as_done(part.id, 3, request=part)
    else:
        reminder = add.apply_async((1, 2), countdown=700)
    add.apply_async((1, 2), countdown=500 * 86400)
    add.delay(3, 4)
    assert [reminder.id in job.text for job in queue.items()] == [True, False]
    db.queue("celery", expire_after=1).create()
    until(lambda: next(db.queues("celery")).discarded, "the later task expires")
    assert [reminder.id in job.text for job in queue.items()] == [True]


@pytest.mark.parametrize("setting", ["expire_after", "max_leased", "rate_limit"])
def test_an_early_task_holds_up_no_other_and_keeps_its_place(db, make_app, setting):
    make_app()
    queue = db.queue("celery", **{setting: 600}, rate_per=1 if setting == "rate_limit" else None)
    queue.create()
    early, plain = add.apply_async((1, 2), countdown=700), add.delay(3, 4)
    assert [plain.id in job.text for job in queue.items()] == [True]
    queue.now(job.id for job in queue.items("delayed"))
    assert [early.id in job.text for job in queue.items()] == [True, False]


@pytest.mark.parametrize("rate_limit", [0, 100])
def test_a_consumer_that_wastes_turns_warns_once(db, caplog, monkeypatch, rate_limit):
    monkeypatch.setattr(_sources, "_MAX_WAIT", 0.01)
    db.queue("texts", rate_limit=rate_limit, rate_per=600).push("task")
    woken = threading.Semaphore(0)
    with (
        contextlib.closing(_sources.Leases(db, "texts", 600, None, 3600, mock.Mock())) as leases,
        contextlib.closing(_sources.Jobs(woken.release, leases)) as source,
    ):
        for _ in range(2):
            source.ask(1)
            assert woken.acquire(timeout=30), "it has popped the task"
            assert woken.acquire(timeout=30), "it has given the task back"
    assert caplog.text.count("give that queue its own workers") == bool(rate_limit)


@pytest.mark.parametrize("countdown", [700, 5000])
@pytest.mark.parametrize("setting", ["expire_after", "max_leased", "refused"])
def test_a_task_of_a_bounded_queue_is_delayed_until_its_eta(
    db, proxy, make_app, countdown, setting
):
    if setting == "refused":
        proxy.always(lambda sent: sent.query.get("prefix") == "celery", faults.reply(Answer(403)))
    else:
        db.queue("celery", **{setting: 300}).create()
    make_app()
    add.apply_async((1, 2), countdown=countdown)
    delay = sum(job.age + job.due for job in db.queue("celery").items("delayed"))
    assert delay == pytest.approx(countdown, abs=60)


@pytest.mark.parametrize(
    ("bound", "flag"), [("max_length", "--max-length"), ("message_ttl", "--expire-after")]
)
def test_the_bounds_of_kombu_delete_nothing_and_name_those_of_insi(db, bound, flag):
    with kombu.Connection("insi://") as connection:
        queue = kombu.Queue("bounded", channel=connection.default_channel, **{bound: 1})
        for body in "abc":
            connection.Producer().publish(body, routing_key="bounded", declare=[queue])
        (listed,) = db.queues()
        assert (listed.ready, listed.max_length, listed.expire_after) == (3, None, None)
        with pytest.warns(UserWarning, match=f"insic queue new bounded {flag}"):
            queue.get()


@pytest.mark.parametrize("setting", [{"max_leased": 1}, {"paused": True}, {"pause_for": 600}])
def test_get_nowait_returns_while_ready_jobs_are_held_back(db, setting):
    options = {"transport_options": {"consumer": "reader"}}
    with kombu.Connection("insi://", **options) as connection, connection.SimpleQueue("q") as queue:
        for body in "ab":
            queue.put(body)
        queue.get_nowait()
        db.call("/queue/new", {"key": "q", **setting})
        with pytest.raises(queue.Empty):
            queue.get_nowait()
        assert next(db.queue("q").items("leased")).consumer.startswith("reader:")


def test_an_order_key_is_passed_on_and_outlasts_a_requeue(db, make_app):
    app, queue = make_app(), db.queue("celery")
    first, _ = (add.apply_async((1, number), order_key=7) for number in range(2))
    with app.connection() as connection, connection.channel() as channel:
        channel.basic_get("celery").requeue()
    holder, blocked = queue.items_of_key("7")
    assert first.id in holder.text and blocked.state == "blocked"


@pytest.mark.parametrize(("key", "queue"), [("", "celery"), ("k" * 481, "celery"), ("k", "all")])
def test_an_order_key_that_cannot_work_is_refused(db, make_app, key, queue):
    with make_app(task_queues=[kombu.Queue("celery"), Broadcast("all")]).connection() as worker:
        Broadcast("all").declare(channel=worker.default_channel)
    with pytest.raises(ValueError, match="order_key"):
        add.apply_async((1, 2), order_key=key, queue=queue)
    assert not list(db.queues())


def test_the_lease_of_a_task_lasts_most_of_the_time_to_its_eta(db, make_app):
    app = make_app(broker_transport_options={"lease": 4})
    add.apply_async((1, 2), countdown=700)
    with app.connection() as connection, connection.channel() as channel:
        job, queue = channel.basic_get("celery").delivery_tag, db.queue("celery")
        until(lambda: 400 < (queue.item(job).due or 0) < 510, "it is renewed only once", 30, 0.05)
    assert queue.length().ready == 1


@pytest.mark.parametrize(("limit", "size"), [("1MiB", 4_000_000), ("64KiB", 200_000)])
def test_a_broadcast_may_exceed_max_value(make_cluster, connect, limit, size):
    cluster = make_cluster(limits={"maxValue": limit}).start()
    connect(cluster.create_key("large"), *cluster.nodes)
    queue, received = kombu.Queue("mine", kombu.Exchange("all", "fanout")), []
    bodies = [os.urandom(size // 2).hex(), "small"]
    with (
        kombu.Connection("insi://") as connection,
        connection.Consumer(queue, on_message=received.append, no_ack=True),
    ):
        for body in bodies:
            connection.Producer().publish(body, exchange="all")
            connection.drain_events(timeout=60)
    assert [message.payload for message in received] == bodies


def test_a_reply_may_exceed_max_value(db):
    exchange, received = kombu.Exchange("reply.celery.pidbox"), []
    queue, bodies = kombu.Queue("mine", exchange, "id"), ["x" * 2**22, "small"]
    with (
        kombu.Connection("insi://") as connection,
        connection.Consumer(queue, on_message=received.append, no_ack=True),
    ):
        for body in bodies:
            connection.Producer().publish(body, "id", exchange=exchange, serializer="json")
            connection.drain_events(timeout=60)
    assert [message.payload for message in received] == bodies


def test_fragments_may_alternate_and_a_missing_one_is_logged(caplog):
    def split(text):
        def publish(topic, data):
            if len(data) > 600:
                raise insi.ValueTooLarge
            fragments.append(data)

        fragments = []
        publish_any_size(publish, "topic", text)
        return fragments

    texts, reassembler = [os.urandom(1100).hex() for _ in range(3)], Reassembler()
    events = [event for turn in zip(*map(split, texts), strict=True) for event in turn]
    assert [it.decode() for it in map(reassembler.add, events[1:]) if it] == texts[1:]
    assert caplog.text.count("dropping a broadcast") == 1


@pytest.mark.timeout(60)
def test_outside_a_worker_an_outage_ends_in_a_timeout(make_cluster, connect, make_app):
    cluster = make_cluster().start()
    connect(cluster.create_key("outage"), *cluster.nodes)
    make_app(result_backend_transport_options={"timeout": 300})
    result = (add.s(1, 2) | add.s(3)).delay()
    with pytest.raises(celery.exceptions.TimeoutError):  # while it reads the parent
        result.get(timeout=3, interval=0.05, on_interval=functools.cache(cluster.nodes[0].kill))
    with pytest.raises(celery.exceptions.TimeoutError):
        result.parent.get(timeout=0.1)
    backend = make_app(result_backend_transport_options={"timeout": 0.2}).backend
    with pytest.raises(insi.Unavailable):
        backend.store_result("id", None, "SENT")


def test_large_jobs_are_given_back_in_several_calls(db):
    with kombu.Connection("insi://") as connection, connection.channel() as channel:
        for _ in range(20):
            connection.Producer(channel).publish("x" * 750_000, routing_key="jobs")
            assert channel.basic_get("jobs")
    assert db.queue("jobs").length().ready == 20


def test_an_option_without_effect_is_reported(db, make_app):
    make_app(broker_transport_options={"visibility_timeout": 60}, result_chord_expires=60)
    with pytest.warns(UserWarning) as warnings:
        add.delay(1, 2)
    shown = " ".join(str(warning.message) for warning in warnings)
    assert "visibility_timeout has no effect" in shown and "result_chord_expires" in shown
    with kombu.Connection("insi://") as connection:
        queue = kombu.Queue("brief", expires=10, channel=connection.default_channel)
        queue.declare()
        with pytest.warns(UserWarning, match="expires of a queue"):
            queue.get()
    with pytest.raises(ValueError, match="broker_use_ssl"):
        make_app(broker_use_ssl=True).connection().connect()


@pytest.mark.parametrize("setting", ["broker_vhost", "redis_db"])
def test_a_database_number_outside_the_url_is_refused(db, make_app, setting):
    make_app(**{setting: "2"})
    with pytest.raises(ValueError, match=f"{setting}.*insi:///2"):
        add.delay(1, 2)
    assert not list(db.queues())
    make_app(**{setting: "2"}, broker_url="insi:///2", result_backend="insi:///2")
    with pytest.warns(UserWarning, match=f"{setting} has no effect"):
        add.delay(1, 2)
    assert [queue.name for queue in db.queues()] == ["db2:celery"]


def test_a_queue_reads_like_a_list_of_redis(db, make_app):
    with make_app(broker_url="insi://?prefix=a/").connection() as connection:
        client = connection.channel().client
        assert client.llen("celery") == 0 and client.lindex("celery", -1) is None
        for number, countdown in enumerate([None, None, None, 86400]):
            add.apply_async((number, "é"), countdown=countdown)
        assert client.llen("celery") == db.queue("a/celery").length().ready == 3
        bodies = [json.loads(client.lindex("celery", index))["body"] for index in range(-3, 3)]
        assert [json.loads(base64.b64decode(body))[0][0] for body in bodies] == [2, 1, 0] * 2
        assert client.lindex("celery", 3) is client.lindex("celery", -4) is None
        items = [client.lindex("celery", index) for index in range(3)]
        for start, end in itertools.product(range(-4, 5), repeat=2):
            assert client.lrange("celery", start, end) == items[start : end + 1 or None]
        assert client.lrange("other", 0, -1) == [] and client.exists("celery", "other") == 1


def test_urls_need_no_import(db, start, tmp_path):
    (tmp_path / "celeryconfig.py").write_text("broker_url = 'insi://'")
    sender = start("celery", "call", "add", cwd=tmp_path, CELERY_LOADER="insi.celery:Loader")
    store = "import celery; celery.Celery(backend='insi://').backend.mark_as_done('id', 1)"
    (tmp_path / "store.py").write_text(store)
    assert start("store", cwd=tmp_path).process.wait() == sender.process.wait() == 0
    assert db.queue("celery").length().ready == 1 and db.cache.get("celery-task-meta-id")


@pytest.mark.parametrize("host", ["127.0.0.1", "insi://127.0.0.1?connect_timeout=30"])
def test_port_and_token_may_be_separate_settings(shared, token, host):
    connection = kombu.Connection(host, transport="insi", port=shared.http_port, password=token)
    with connection.clone() as clone:
        assert clone.channel().client.llen("celery") == 0


def test_a_url_may_have_only_the_connect_timeout_of_kombu(db):
    clone = kombu.Connection("insi://?connect_timeout=30&prefix=a").clone()
    with clone:
        assert (clone.connect().prefix, clone.connect_timeout) == ("a", 30)
    with pytest.raises(ValueError, match="login_method"):
        kombu.Connection("insi://?login_method=PLAIN").connect()


@pytest.mark.parametrize(("path", "prefix"), [("/0", ""), ("/1", "db1:"), ("/2?prefix=a", "adb2:")])
def test_a_database_number_extends_the_prefix(make_app, shared, token, path, prefix):
    url = f"insi://:{token}@127.0.0.1:{shared.http_port}{path}"
    app = make_app(broker_url=url, result_backend=url)
    assert app.connection().clone().transport.prefix == prefix
    assert app.backend.get_key_for_task("id") == f"{prefix}celery-task-meta-id"


def test_a_database_number_follows_global_keyprefix(db, make_app):
    options = {"global_keyprefix": "shop"}
    app = make_app(result_backend="insi:///2?prefix=a", result_backend_transport_options=options)
    assert app.backend.get_key_for_task("id") == "shop_db2:celery-task-meta-id"


def test_kombu_retries_urls_that_have_a_query(make_cluster):
    url = f"insi://:secret@127.0.0.1:{make_cluster().ports.take()}?prefix=a"
    with pytest.raises(OperationalError):
        connection = kombu.Connection(f"{url};{url}", connect_timeout=0.05)
        connection.ensure_connection(max_retries=2, interval_start=0, interval_step=0)


def test_no_object_shows_the_token(make_app):
    url = "insi://:secret@127.0.0.1:1;insi://:secret@127.0.0.1:2"
    if celery.VERSION < (5, 7):  # it takes the backend's URLs for one
        url = "insi://:secret@127.0.0.1:1/;insi://127.0.0.1:2"
    app = make_app(broker_url=url, result_backend=url)
    connection, backend = app.connection(), app.backend
    shown = [connection, connection.as_uri(), connection.transport, backend, backend.as_uri()]
    shown += [app.conf.humanize(), app.bugreport(), pickle.dumps(app.AsyncResult("id"))]
    assert not [it for it in shown if "secret" in f"{it} {it!r}"]


@pytest.mark.parametrize(
    "url",
    ["insi://secret@host", "insi://:secret/more@host", "insi://:secret@host/x", "insis://:secret@"],
)
def test_a_wrong_url_is_refused_without_its_token(make_app, url):
    with pytest.raises(ValueError, match="URL|host") as refusal:
        make_app(result_backend=url).backend.as_uri()
    with pytest.raises(ValueError, match="URL|host") as other:
        kombu.Connection(url).connect()
    ours = [it for it in refusal.traceback + other.traceback if "/src/insi/" in str(it.path)]
    texts = [value for it in ours for value in it.locals.values() if isinstance(value, str | list)]
    assert texts and "secret" not in f"{refusal.value} {other.value} {texts}"
