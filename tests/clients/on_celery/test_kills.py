"""Tasks and chords on three nodes, while nodes and workers are killed."""

import collections
import functools
from concurrent.futures import ThreadPoolExecutor

import insi
import pytest
from celery import chord

from harness.wait import until

from .conftest import PATIENCE
from .tasks import part, total

PARTS = 20  # of a chord


@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("tasks", "rounds"), [(300, 1), pytest.param(10_000, 10, marks=pytest.mark.long)]
)
def test_no_task_is_lost_and_each_chord_fires_once(make_cluster, connect, make_app, tasks, rounds):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    db = connect(cluster.create_key("kills"), *cluster.nodes)
    # Nobody consumes the callbacks until the end, so their queue shows how often chords have fired.
    app = make_app(
        broker_transport_options={"lease": 4}, task_acks_late=True, task_routes={"total": "fired"}
    )
    app.set_default()
    survivor = app.start_worker(pool="prefork")
    victim = app.start_worker("--concurrency=8", name="victim")

    def send(first):
        return chord([part.s(first + n) for n in range(PARTS)], total.s()).delay()

    def wait_for(count, goal, what):
        """A busy machine may take any time for all of them, but not for the next one."""

        def has_more_than(before):
            return count() > before

        while (before := count()) < goal:
            until(functools.partial(has_more_than, before), f"{what}: {before}", PATIENCE, 0.05)

    sent, share = {}, tasks // rounds
    with ThreadPoolExecutor(2) as senders:
        for begin in range(0, tasks, share):
            victim.wait_for("ready")
            sent |= {n: senders.submit(send, n) for n in range(begin, begin + share, PARTS)}
            wait_for(db.counter("parts").get, begin + share // 3, "parts run")
            leader = cluster.wait_leader()
            victim.kill()
            leader.kill()
            victim = app.start_worker("--concurrency=8", name="victim")
            wait_for(db.counter("parts").get, begin + share * 2 // 3, "parts run again")
            leader.start()

    fired, results = db.queue("fired"), {n: future.result() for n, future in sent.items()}
    wait_for(lambda: fired.length().ready, len(results), "chords fire")
    until(lambda: db.queue("celery").length() == insi.QueueLength(), "all is done", PATIENCE, 0.05)
    jobs = [job.text for job in fired.items()]
    firings = collections.Counter(sum(it.id in job for job in jobs) for it in results.values())
    assert firings == {1: len(results)}

    app.control.add_consumer("fired")
    for first, result in results.items():
        numbers = list(range(first, first + PARTS))
        assert result.get(PATIENCE) == sum(numbers) and result.parent.get(0) == numbers
    assert not list(db.list("chord-"))
    assert survivor.process.poll() is None and "broker lost" not in survivor.log.read_text()
