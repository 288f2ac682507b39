"""Jobs and results that are JSON, fair keys, and transactions that nobody commits."""

import json

import pytest

from .driver import NAMES, PATIENCE, REFUSED
from .runs import Player, find, wait_dead

ORDER = {"id": 9, "lines": ["é", None, 1.5], "paid": True}
NOT_IN_GO = pytest.mark.parametrize("name", [name for name in NAMES if name != "go"])


def test_objects_and_arrays_are_stored_as_json_and_text_stays_text(db):
    jobs = db.open("queue", name="jobs")
    jobs("queue.push", data=ORDER)
    db("tx", calls=[{"op": "push", "queue": jobs, "data": [1, "2"]}])
    jobs("queue.push", value='{ "a": 1 }')
    stored = [item["value"] for item in jobs("queue.items")]
    assert [json.loads(text) for text in stored[:2]] == [ORDER, [1, "2"]]
    assert stored[2] == '{ "a": 1 }'
    assert [jobs.open("queue.pop")("job.data") for _ in stored] == [ORDER, [1, "2"], {"a": 1}]
    for other in ("9", "null", '"text"', "{broken", b"\xff"):
        jobs("queue.push", value=other)
        jobs.open("queue.pop").fails("job.data")


@NOT_IN_GO
def test_a_batch_takes_json_and_no_push_takes_a_scalar(db):
    jobs, batch = db.open("queue", name="jobs"), db.open("batch", name="import")
    batch("batch.begin", then=jobs)
    for scalar in (9, None, True):
        jobs.fails("queue.push", *REFUSED, data=scalar)
    batch("batch.push", queue=jobs, data=ORDER)
    assert [json.loads(item["value"]) for item in jobs("queue.items")] == [ORDER]


def test_a_result_is_stored_as_json(db):
    jobs = db.open("queue", name="jobs", results=600)
    results = [ORDER, [], 42, 0, False]
    ids = [jobs("queue.push", value=str(place)) for place in range(len(results))]
    jobs.start("queue.work", lambda ask: ask.answer(result=results[int(ask.value)]), concurrency=1)
    assert [jobs("queue.result_data", id=id, wait=PATIENCE) for id in ids[:2]] == results[:2]
    texts = [jobs("queue.result", id=id, wait=PATIENCE)["value"] for id in ids[2:]]
    assert texts == ["42", "0", "false"]


def test_fair_keys_take_turns_within_their_limits(db):
    limits = {"fair_max_leased": 2, "fair_rate_limit": 100, "fair_rate_per": 60}
    jobs, batch = db.open("queue", name="jobs", keep_runs=600, **limits), db.open("batch", name="b")
    batch("batch.begin", then=jobs)
    jobs("queue.push", value="1", fair_key="acme")
    db("tx", calls=[{"op": "push", "queue": jobs, "value": "2", "fair_key": "acme"}])
    batch("batch.push", queue=jobs, value="3", fair_key="acme")
    jobs("queue.signal_by_key", order_key="k", name="go", data=1, start="4", fair_key="bolt")
    assert [item["fair_key"] for item in jobs("queue.items")] == ["acme"] * 3 + ["bolt"]
    popped = [jobs.open("queue.pop") for _ in range(3)]
    assert [job("job.fair_key") for job in popped] == ["acme", "bolt", "acme"]
    assert jobs("queue.pop") is None
    popped[0]("job.ack")
    assert [run["fair_key"] for run in jobs("queue.runs")] == ["acme"]
    assert limits.items() <= db("queues", prefix="jobs")[0].items()
    db.open("queue", name="jobs", fair_max_leased=0, fair_rate_limit=0)("queue.create")
    assert not any(map(db("queues", prefix="jobs")[0].get, limits))


def test_only_a_dropped_transaction_warns_and_once_for_each_kind(get_driver, name, proxy, token):
    driver = get_driver(name, is_own=True)
    db = driver.connect(endpoints=proxy.urls, token=token)
    create = {"op": "create", "key": "a", "value": "1"}
    db("tx", calls=[create])
    db.fails("tx", "Conflict", calls=[create])
    db("tx.discard", calls=[create])
    db("tx.drop", calls=[])
    for key in ("order/1", "order/2"):
        db("tx.drop", calls=[{"op": "set", "key": key, "value": "a secret"}])
    db("close")
    driver.process.stdin.close()
    driver.process.wait(PATIENCE)
    (line,) = [line for line in driver.log().splitlines() if "never committed" in line]
    assert "set" in line.lower() and "secret" not in line


@NOT_IN_GO
def test_a_handler_or_step_that_returns_an_uncommitted_transaction_fails(db, api):
    jobs = db.open("queue", name="jobs", max_attempts=2, dead="dead")
    job, player = jobs("queue.push", value="9"), Player(jobs)
    mistake = {"client": db, "return_tx": [{"op": "set", "key": "mail", "value": "9"}]}
    run = player.next()
    assert "commit" in run.fail_step("mail", **mistake)
    run.reraise()
    player.next().end(**mistake)
    assert "commit" in wait_dead(api, job)["error"]
    assert not find(api, job, "dead").get("journal") and db("get", key="mail") is None
