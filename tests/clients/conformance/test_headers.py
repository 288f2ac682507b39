"""The headers that programs give to their jobs. test_tracing.py has those of traces."""

import pytest

from harness.wait import until

from .driver import NAMES, PATIENCE
from .proxy import is_write
from .test_job_features import pairs, queue_of

ODD = {"tenant": "é😀", "Tenant": '"\\\0\n', "__proto__": "", "value": "1"}
FULL = {f"{one:02}": "é" * 127 for one in range(32)}
WRONG = [FULL | {"x": ""}, {"": "v"}, {"\0": "v"}, {"n": "é" * 4096}]


def test_each_library_reads_the_headers_of_the_next(everyone):
    for number, (producer, consumer) in enumerate(pairs(everyone)):
        name = f"jobs{number}"
        jobs, theirs = queue_of(producer, name=name, topics=[name]), queue_of(consumer, name=name)
        jobs("queue.push", value=b"\xff", headers=ODD, order_key="k")
        producer("publish", topic=name, data=1, headers=FULL, follow_up=True)
        push = {"op": "push", "queue": jobs, "value": "v"}
        event = {"op": "publish", "topic": name, "data": 1, "headers": ODD}
        producer(
            "tx", calls=[push | {"headers": FULL, "follow_up": True}, push | {"headers": {}}, event]
        )
        wanted = [ODD, FULL, FULL, {}, ODD]
        assert [item["headers"] or {} for item in theirs("queue.items")] == wanted
        assert theirs.open("queue.pop")("job.headers") == ODD
        work = theirs.start("queue.work", concurrency=1)
        for headers in wanted[1:]:
            ask = work.next()
            assert ask.headers == headers
            ask.answer()
        work.stop()


def test_a_schedule_gives_each_job_its_headers(db, api):
    jobs = queue_of(db)
    api.set("jobs/schedule/s", "0")  # so it makes up a time at once
    running = jobs.start("queue.schedule", name="s", cron="* * * * *", value="v", headers=ODD)
    found = until(lambda: api.queue_items("jobs").json.get("data"), "it pushes", PATIENCE, 0.02)
    running.stop()
    assert found[0]["headers"] == ODD


def writes(db, jobs, **options):
    push, event = {"value": "v", **options}, {"topic": "t", "data": 1, **options}
    return [
        jobs.start("queue.push", **push),
        db.start("publish", **event),
        db.start("tx", calls=[{"op": "push", "queue": jobs, **push}]),
        db.start("tx", calls=[{"op": "publish", **event}]),
    ]


@pytest.mark.parametrize("name", [name for name in NAMES if name != "js"])
@pytest.mark.parametrize("headers", WRONG, ids=range(len(WRONG)))
def test_headers_beyond_their_limits_are_an_error_at_once(db, proxy, headers):
    """TypeScript only warns, because 0.8.0 took any option. Its headers.test.ts checks that."""
    jobs = queue_of(db)
    never = jobs.start("queue.schedule", name="s", cron="0 0 1 1 *", value="v", headers=headers)
    for call in *writes(db, jobs, headers=headers), never:
        assert "headers must" in call.error().message
    assert not proxy.seen(is_write)
