"""Calls that pile up are batched, and each still succeeds or fails alone."""

import asyncio
import json
import threading
import time

import pytest

from fake_server import Answer, refusal
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, also_green
from .proxy import cut_answer, drop_answer, has, hold, is_any, replace_answer, reply, swallow
from .test_jobs import EFFECT, wait_empty

BURST = 16
NO_PATH = Answer(404, json.dumps({"error_type": "NOT_FOUND", "reason": "path"}).encode())
TOO_LARGE = refusal(413, "PAYLOAD_TOO_LARGE")

is_add = has("/atomic/add")


class Jam:
    """Holds the requests that are not batched, so that further calls pile up."""

    def __init__(self, proxy, concerns=is_any):
        self.proxy, self.is_over = proxy, threading.Event()
        proxy.always(lambda request: request.is_alone and concerns(request), hold(self.is_over))

    def pile_up(self, start, is_enough=None):
        """Calls start(number) until a pipeline has come, and returns the calls."""
        calls = []

        def add_burst():
            if self.proxy.pipelines and (not is_enough or is_enough()):
                return True
            if len(calls) < 6 * BURST:
                calls.extend(map(start, range(len(calls), len(calls) + BURST)))
            return False

        until(add_burst, "calls are batched", PATIENCE, 0.1)
        return calls

    def results(self, calls):
        self.is_over.set()
        return [call.result() for call in calls]


def adding(db):
    return lambda _: db.start("counter.add", key="n", amount="1")


def expect_each_once(api, sums):
    assert sorted(map(int, sums)) == list(range(1, len(sums) + 1))
    assert reading.counter(api, "n") == len(sums)


def test_calls_that_pile_up_are_batched_and_reads_apart_from_writes(db, api, proxy):
    texts = [f'{number} "body": \\ é\u2028' for number in range(6 * BURST)]
    items = [{"key": f"old/{text}", "value": text} for text in texts]
    expect(api.post("/batchset", {"items": items}), 200)

    def start(number):
        if number % 2:
            return db.start("get", key=f"old/{texts[number]}")
        return db.start("set", key=f"new/{number}", value=texts[number])

    def methods():
        return {frozenset(call.method for call in one.calls) for one in proxy.pipelines[:]}

    assert not proxy.pipelines, "a single call must not be batched"
    jam = Jam(proxy)
    results = jam.results(jam.pile_up(start, lambda: len(methods()) > 1))
    assert methods() == {frozenset(["GET"]), frozenset(["POST"])}
    assert [entry["value"] for entry in results[1::2]] == texts[1 : len(results) : 2]
    assert reading.values(api, "new/") == {f"new/{n}": texts[n] for n in range(0, len(results), 2)}
    for pipeline in proxy.pipelines:
        assert not pipeline.key and pipeline.status == 200
        writes = [call for call in pipeline.calls if call.method == "POST"]
        assert len({call.slot.partition(":")[0] for call in writes}) == len(writes)


@pytest.mark.parametrize(
    "fault",
    [cut_answer, *map(reply, [Answer(504, b"a page"), TOO_LARGE, refusal(507, "STORAGE_FULL")])],
    ids=["cut", "504", "413", "507"],
)
def test_each_write_of_a_failed_pipeline_happens_once(db, api, proxy, fault):
    proxy.on_pipeline(fault)
    jam = Jam(proxy)
    expect_each_once(api, jam.results(jam.pile_up(adding(db))))
    for call in proxy.pipelines[0].calls:
        attempts = [one for one in proxy.seen(is_add) if one.key == call.key]
        assert len(attempts) > 1
        assert {(one.slot, one.body) for one in attempts} == {(call.slot, call.body)}


def use_many_slots(db, proxy):
    """A library may rule out a clone for a slot that is new."""
    has_all = threading.Event()
    proxy.on(is_add, hold(has_all), times=2 * BURST)
    calls = [db.start("counter.add", key="other", amount="1") for _ in range(2 * BURST)]
    proxy.wait_for(is_add, 2 * BURST)
    has_all.set()
    for call in calls:
        call.result()


@pytest.mark.parametrize("does_node_end", [False, True], ids=["stays", "ends"])
def test_a_refused_pipeline_is_not_made_again_after_a_clone_has_taken_its_slots(
    db, api, proxy, does_node_end
):
    """If the node ends, the attempt after the refusal cannot even be sent."""

    def write_as_clone(calls):
        for call in calls:
            name, _, number = call.slot.partition(":")
            slot = {"idempotency-key": "clone", "idempotency-slot": f"{name}:{int(number) + 1}"}
            expect(api.call("POST", call.call, b'{"key":"other","delta":1}', slot), 200)

    async def overtake(connection, pipeline):
        await connection.forward(pipeline)
        await asyncio.to_thread(write_as_clone, pipeline.calls)
        if does_node_end:
            proxy.servers[connection.node].close()
            for other in proxy.connections - {connection}:
                other.abort()
        await connection.respond(pipeline, Answer(413, b"a page", {"connection": "close"}))

    use_many_slots(db, proxy)
    earlier = len(proxy.pipelines)
    proxy.on_pipeline(overtake)
    jam = Jam(proxy)
    calls = jam.pile_up(adding(db), lambda: len(proxy.pipelines) > earlier)
    jam.is_over.set()
    until(lambda: all(call.ended.is_set() for call in calls), "all calls end", PATIENCE)
    failed = [call for call in calls if "error" in call.reply]
    assert failed and all(call.error("OutcomeUnknown") for call in failed)
    assert reading.counter(api, "n") == len(calls)


@pytest.mark.parametrize("is_frozen", [False, True], ids=["dies", "freezes"])
@also_green
def test_each_write_happens_once_if_its_node_fails_before_it_answers(
    connect, api, proxy, is_frozen
):
    async def fail(connection, pipeline):
        await connection.forward(pipeline)
        await asyncio.to_thread(proxy.freeze if is_frozen else proxy.cut, connection.node)
        await swallow(connection, pipeline)

    db = connect(timeout=6 if is_frozen else 30)  # a frozen node gets half of it
    db("set", key="k", value="1")
    proxy.on_pipeline(fail)
    jam = Jam(proxy)
    expect_each_once(api, jam.results(jam.pile_up(adding(db))))
    lost = proxy.pipelines[0]
    elsewhere = {request.key for request in proxy.seen(is_add) if request.node != lost.node}
    assert {call.key for call in lost.calls} <= elsewhere


@also_green
def test_a_pipeline_that_is_applied_but_never_answered_has_unknown_outcomes(connect, api, proxy):
    async def apply_in_silence(connection, pipeline):
        await connection.forward(pipeline)
        await swallow(connection, pipeline)

    # With one endpoint, the first attempt takes the whole timeout, so it alone decides the error.
    db = connect(endpoints=proxy.urls[:1], timeout=5)
    proxy.on_pipeline(apply_in_silence, times=1000)
    proxy.always(is_any, swallow)
    calls = Jam(proxy).pile_up(lambda number: db.start("set", key=str(number), value="x"))
    until(lambda: all(call.ended.is_set() for call in calls), "all calls give up", PATIENCE)
    for key in until(lambda: reading.values(api), "the pipeline is applied", PATIENCE):
        calls[int(key)].error("OutcomeUnknown")


@pytest.mark.parametrize("name", sorted({"go"} & set(NAMES)))
def test_without_merging_each_write_is_a_request(connect, api, proxy):
    jam, add = Jam(proxy), adding(connect(merging=False))
    calls = [add(number) for number in range(BURST)]
    proxy.wait_for(is_add, BURST)
    expect_each_once(api, jam.results(calls))
    assert not proxy.pipelines


def test_a_refusal_concerns_only_its_own_call(db, api, proxy):
    expect(api.set("taken", "1"), 200)

    def start(number):
        return db.start("create", key="taken" if number % 3 == 0 else f"new/{number}", value="2")

    def is_mixed():
        return any({call.status for call in one.calls} == {200, 409} for one in proxy.pipelines[:])

    jam = Jam(proxy)
    calls = jam.pile_up(start, is_mixed)
    jam.results([call for number, call in enumerate(calls) if number % 3])
    assert {call.error("Conflict").reason for call in calls[::3]} == {"exists"}
    assert len(reading.values(api, "new/")) == len(calls) - len(calls[::3])
    assert len(proxy.seen(has("/setnx"))) == len(calls), "a call was repeated"


def test_only_the_call_that_is_limited_waits_and_is_repeated(db, api, proxy):
    limited = refusal(429, "RATE_LIMITED")
    limited.headers["retry-after"] = "1"
    proxy.on(lambda request: not request.is_alone, reply(limited))
    jam = Jam(proxy)
    sums = jam.results(jam.pile_up(adding(db)))
    expect_each_once(api, sums)
    assert len(proxy.seen(is_add)) == len(sums) + 1
    first, second = proxy.seen(lambda request: request.key == proxy.pipelines[0].calls[0].key)
    assert second.at - first.at > 0.99


def test_a_call_that_times_out_leaves_its_neighbours_alone(connect, api, proxy):
    db, victims = connect(timeout=4), []

    def is_victim(request):
        if not victims and not request.is_alone:
            victims.append(request.key)
        return request.key in victims

    proxy.always(is_victim, reply(refusal(503, "OUTCOME_UNKNOWN")))
    jam = Jam(proxy)
    calls = jam.pile_up(adding(db))
    jam.is_over.set()
    until(lambda: all(call.ended.is_set() for call in calls), "all calls end", PATIENCE)
    (failed,) = [call for call in calls if "error" in call.reply]
    failed.error("OutcomeUnknown")
    expect_each_once(api, [call.result() for call in calls if call is not failed])


def test_a_cancelled_call_leaves_its_neighbours_alone(db, api, proxy, name):
    if name == "python":
        pytest.skip("nothing cancels a thread")
    may_answer = threading.Event()

    async def answer_late(connection, pipeline):
        answer = await connection.forward(pipeline)
        await asyncio.to_thread(may_answer.wait, PATIENCE)
        await connection.respond(pipeline, answer)

    proxy.on_pipeline(answer_late)
    jam = Jam(proxy)
    calls = jam.pile_up(lambda number: db.start("append", key=f"log/{number}", value="x"))
    number = int(proxy.pipelines[0].calls[0].json["key"].removeprefix("log/"))
    cancelled = calls.pop(number)
    cancelled("stop")
    assert cancelled.ended.wait(PATIENCE)
    assert proxy.pipelines[0].status is None, "the call has waited for its pipeline"
    may_answer.set()
    jam.results(calls)
    assert list(reading.values(api, "log/").values()) == ["x"] * (len(calls) + 1)
    assert len(proxy.seen(has("/append"))) == len(calls) + 1, "a call was repeated"


def test_requests_that_hang_do_not_hold_back_later_calls(db, proxy):
    is_over = threading.Event()
    proxy.always(has("/append"), hold(is_over))
    hanging = []
    for count in range(1, 13):
        hanging.append(db.start("append", key="log", value="x"))
        proxy.wait_for(has("/append"), count)
    db("set", key="k", value="2")
    assert len(proxy.seen(has("/append"))) == len(hanging), "it has waited for their timeout"
    is_over.set()
    for call in hanging:
        call.result()


@also_green
def test_a_call_does_not_wait_for_a_few_requests_in_flight(db, proxy):
    """A call that waited would leave after 20 ms. A busy machine only adds to a delay."""
    is_over, least = threading.Event(), [PATIENCE] * 6
    proxy.always(is_add, hold(is_over))

    def measure():
        is_over.clear()
        calls, before = [], len(proxy.seen(is_add))
        for ahead, delay in enumerate(least):
            began = time.monotonic()
            calls.append(adding(db)(ahead))
            least[ahead] = min(delay, proxy.wait_for(is_add, before + len(calls)).at - began)
        is_over.set()
        for call in calls:
            call.result()
        return max(least) < 0.018

    until(measure, "each call is sent at once", PATIENCE)


def test_renewals_pops_and_large_calls_are_not_batched(db, proxy):
    jobs = db.open("queue", name="jobs", lease=60)
    for _ in range(4):
        jobs("queue.push", value="x")
    popped = [jobs.open("queue.pop") for _ in range(2)]
    jam = Jam(proxy, is_add)
    calls = jam.pile_up(adding(db))
    own = []
    for number, job in enumerate(popped):
        own.append(job.start("job.extend", lease=60))
        own.append(jobs.start("queue.pop"))
        own.append(db.start("set", key="large", value="x" * 8192))
        own.append(db.start("lock", key=f"lock/{number}", ttl=6))
    proxy.wait_for(has("/lock/renew"), 2)
    jam.results(calls + own)
    assert {call.call for one in proxy.pipelines for call in one.calls} == {"/atomic/add"}


def test_the_acks_of_a_worker_are_batched_and_survive_a_lost_answer(db, api, proxy):
    jobs = db.open("queue", name="jobs", lease=600)
    db("tx", calls=[{"op": "push", "queue": jobs, "value": "x"}] * 2 * BURST)
    work = jobs.start("queue.work", concurrency=2 * BURST)
    asks = work.take(2 * BURST)
    proxy.on_pipeline(drop_answer)
    jam = Jam(proxy, has("/queue/ack"))
    for ask in asks:
        ask.answer(calls=EFFECT)
    until(lambda: proxy.pipelines, "acks are batched", PATIENCE, 0.02)
    jam.is_over.set()
    wait_empty(api)
    work.stop()
    assert all(
        call.has("/queue/ack") or call.has("/queue/pop") for call in proxy.pipelines[0].calls
    )
    assert reading.counter(api, "effects") == len(asks)
    assert {request.status for request in proxy.seen(has("/queue/ack"))} == {None, 200}


def test_stale_reads_are_batched_apart_from_those_that_need_a_leader(db, proxy):
    db("set", key="k", value="1")

    def start(number):
        return db.start("get", key="k", stale=bool(number % 2))

    def kinds():
        return {
            frozenset(call.query.get("consistency") for call in one.calls)
            for one in proxy.pipelines[:]
        }

    jam = Jam(proxy)
    entries = jam.results(jam.pile_up(start, lambda: len(kinds()) > 1))
    assert kinds() == {frozenset(["stale"]), frozenset([None])}
    assert {entry["value"] for entry in entries} == {"1"}


def test_reads_that_are_too_large_together_are_sent_alone(db, proxy):
    db("set", key="k", value="1")
    proxy.always(lambda request: not request.is_alone, reply(TOO_LARGE))
    jam = Jam(proxy)
    entries = jam.results(jam.pile_up(lambda _: db.start("get", key="k")))
    assert {entry["value"] for entry in entries} == {"1"}


@pytest.mark.parametrize("answer", [NO_PATH, Answer(403, b"a page")], ids=["hidden", "firewall"])
def test_a_node_without_the_path_gets_calls_one_by_one(db, api, proxy, answer):
    proxy.on_pipeline(reply(answer), times=1000)
    jam = Jam(proxy)
    sums = jam.results(jam.pile_up(adding(db)))
    asked, before = len(proxy.pipelines), len(proxy.seen(is_add))
    jam.is_over.clear()
    calls = [adding(db)(number) for number in range(BURST)]
    proxy.wait_for(is_add, before + BURST)
    expect_each_once(api, sums + jam.results(calls))
    assert len(proxy.pipelines) == asked, "the client has not remembered the node"
    assert len({request.node for request in proxy.seen()}) == 1, "it has left the node"


@pytest.mark.parametrize("name", sorted(set(NAMES) - {"go"}))
def test_the_calls_of_a_refused_pipeline_take_no_new_slots(db, proxy):
    """The proxy has passed it on, and a clone of the machine has then used their slots."""
    proxy.on_pipeline(replace_answer(Answer(404, b"<html>")))

    def is_repeated(request):
        first = proxy.pipelines[0].calls if proxy.pipelines else []
        return request.key in [call.key for call in first]

    proxy.always(is_repeated, reply(refusal(422, "KEY_REUSED")))
    jam = Jam(proxy)
    calls = jam.pile_up(adding(db))
    jam.is_over.set()
    assert all(call.ended.wait(PATIENCE) for call in calls)
    failed = [call.error("OutcomeUnknown") for call in calls if "error" in call.reply]
    assert len(failed) == len(proxy.pipelines[0].calls)
