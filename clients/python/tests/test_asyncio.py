"""The interface for asyncio: cancellation, event loops and memory."""

import asyncio
import contextvars
import dataclasses
import os
import random
import signal
import time
import tracemalloc
from unittest import mock

import pytest

import insi
from insi._net.asyncio import AsyncioRuntime
from insi._net.request import write_request
from insi._net.runtime import now, parse_json
from insi._net.session import ATTEMPT_TIMEOUT, Session


def with_client(test):
    """Runs a coroutine as a test. It gets a client, and must leave no task behind."""

    async def main():
        async with asyncio.timeout(60):
            async with insi.aio.connect() as db:
                await test(db)
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

    return lambda: asyncio.run(main())


async def until_waiting(db, count):
    while (await db.call("/lock/get?key=l"))["waiting"] != count:
        await asyncio.sleep(0.005)


@with_client
async def test_a_lock_that_comes_after_a_cancellation_is_released(db):
    async with db.lock("l"):
        waiter = asyncio.ensure_future(db.lock("l", ttl=600))
        await until_waiting(db, 1)
        waiter.cancel()
        await asyncio.wait([waiter])
    await db.lock("l", wait=20)


@with_client
async def test_a_job_that_comes_after_a_cancellation_keeps_its_attempt(db):
    jobs = db.queue("q", lease=600)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(jobs.pop(wait=20), 0.2)
    await jobs.push("x")
    assert (await jobs.pop(wait=20)).attempt == 1


@with_client
async def test_what_is_granted_during_a_cancellation_is_given_back(db):
    """The cancellation meets a call that does not wait, and then the renewal that confirms it."""
    jobs = db.queue("q", lease=600)
    await jobs.push("x")

    async def cancel(*_):
        asyncio.current_task().cancel()
        await asyncio.Event().wait()

    for take in (lambda: db.lock("l", ttl=600, wait=0), jobs.pop):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await take()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        with mock.patch("insi._lease.Lease.confirm", cancel):
            await asyncio.wait([taking := asyncio.ensure_future(take())])
        assert taking.cancelled()
    await db.lock("l", wait=20)
    assert (await jobs.pop(wait=20)).attempt == 1


@with_client
async def test_a_handler_runs_once_and_to_its_end_in_any_form(db):
    async def work(job):
        job.tx.append("done", job.value)

    async def forgets_to_await(job):
        return work(job)

    def plain(job):
        job.tx.append("done", job.value)

    for name, handler in (("a", plain), ("b", forgets_to_await)):
        jobs = db.queue(name, max_attempts=1, dead="dead")
        await jobs.push(name)
        async with jobs.worker(handler):
            while (length := await jobs.length()).ready + length.leased:
                await asyncio.sleep(0.005)
    assert (await db.get("done")).value == "ab"


@with_client
async def test_a_handler_may_be_a_mock(db):
    """Some releases of Python fail to find its signature."""
    await db.queue("q").worker(mock.AsyncMock()).close()


def test_a_silence_drops_the_idle_connections(balancer):
    async def main():
        async with insi.aio.connect(balancer.url) as db:
            await asyncio.gather(*(db.get("k") for _ in range(50)))
            lock = await db.lock("l", ttl=600)
            balancer.lose_power()
            await lock._lease.renew(4, 20)  # an attempt gets a second

    asyncio.run(main())


@with_client
async def test_a_signal_ends_all_workers_after_their_jobs(db):
    both = asyncio.Barrier(2)

    async def handle(job):
        if await both.wait() == 0:
            os.kill(os.getpid(), signal.SIGTERM)
        job.tx.add("done", 1)

    await db.tx().push("a", "x").push("b", "x").commit()
    await asyncio.gather(db.queue("a").work(handle), db.queue("b").work(handle))
    assert await db.counter("done").get() == 2
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


async def await_a_cancelled_future():
    future = asyncio.get_running_loop().create_future()
    future.cancel()
    await future


@with_client
async def test_a_cancellation_inside_a_handler_fails_only_its_job(db):
    jobs = db.queue("q", lease=600, max_attempts=1, dead="dead")
    async with jobs.worker(lambda job: await_a_cancelled_future()):
        for value in "ab":
            await jobs.push(value)
            assert (await db.queue("dead").pop(wait=10)).value == value


@with_client
async def test_a_cancellation_inside_a_task_does_not_end_its_schedule(db):
    runs = asyncio.Queue()

    async def task():
        runs.put_nowait(None)
        await await_a_cancelled_future()

    async with db.every("tick", 0.01, task), asyncio.timeout(10):
        await runs.get()
        await runs.get()


@with_client
async def test_a_stream_survives_a_cancelled_read(db):
    async with db.subscribe("t") as events:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(events), 0.05)
        cursor = events.cursor
        await db.publish("t", 1)
        assert (await anext(events)).data == 1
    async for event in db.subscribe("t", after=cursor):
        assert event.data == 1
        break


@with_client
async def test_close_ends_streams_and_mirrors(db):
    await db.mirror()
    reader = asyncio.ensure_future(anext(await db.subscribe("t"), "the end"))
    await db.get("k")
    await db.close()
    assert await reader == "the end"


@with_client
async def test_a_burst_of_calls_needs_few_connections(db):
    await asyncio.gather(*(db.counter("n").add() for _ in range(500)))
    await asyncio.gather(*(db.blobs.put("b", "x") for _ in range(250)))
    assert len(os.listdir("/proc/self/fd")) < 200
    assert await db.counter("n").get() == 500


@with_client
async def test_the_block_of_a_lost_lock_raises_unless_it_has_its_own_exception(db):
    for expected in insi.LockLost, KeyError:
        with pytest.raises(expected):
            async with db.lock("l") as lock:
                await db.call("/lock/release", {"key": "l", "fence": lock.fence})
                if expected is KeyError:
                    raise KeyError


@with_client
async def test_a_blob_passes_through_little_memory(db):
    chunk, count, received = os.urandom(1 << 18), 128, 0

    async def chunks():
        for _ in range(count):
            yield chunk

    tracemalloc.start()
    try:
        await db.blobs.put("b", chunks())
        async for part in await db.blobs.get("b"):
            received += len(part)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert received == len(chunk) * count
    assert peak < received / 8


@with_client
async def test_a_blob_may_come_from_an_asynchronous_file(db):
    class File:  # as those of aiofiles
        async def seekable(self):
            return True

        async def __aiter__(self):
            yield b"content"

    await db.blobs.put("b", File())
    assert await (await db.blobs.get("b")).read() == b"content"


@with_client
async def test_a_source_that_fails_raises_its_own_error_and_stores_nothing(db):
    async def chunks():
        yield b"half"
        raise OSError("the disk is on fire")

    with pytest.raises(OSError, match="on fire"):
        await db.blobs.put("b", chunks())
    assert await db.blobs.stat("b") is None


@with_client
async def test_a_write_that_times_out_without_a_connection_has_not_happened(db):
    await db.get("k")  # the connection of another call does not count
    asyncio.get_running_loop().sock_connect = lambda *_: asyncio.Event().wait()
    async with insi.aio.connect(timeout=0.1) as unreachable:
        with pytest.raises(insi.Unavailable):
            await unreachable.set("k", "v")


def test_a_client_refuses_a_second_event_loop():
    db = insi.aio.connect()
    with asyncio.Runner() as first:
        first.run(db.get("k"))
        with pytest.raises(RuntimeError, match="another event loop"):
            asyncio.run(db.get("k"))
        first.run(db.close())


@with_client
async def test_a_handler_that_blocks_the_loop_still_times_out(db):
    def handle(job):
        job.tx.set("k", "v")
        time.sleep(0.02)

    jobs = db.queue("q", max_attempts=1, dead="dead")
    job_id = await jobs.push("x")
    async with jobs.worker(handle, timeout=0.01):
        with pytest.raises(insi.JobFailed, match="timeout of 0.01 s"):
            await jobs.result(job_id, wait=30)
    assert await db.get("k") is None


@with_client
async def test_calls_that_wait_for_a_pipeline_write_nothing_after_a_close(db):
    other = insi.aio.connect()
    writes = [asyncio.ensure_future(other.set(f"k{n}", "v")) for n in range(10)]
    await asyncio.sleep(0)  # the first two leave alone, and the others wait for them
    await other.close()
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    assert {type(outcome) for outcome in outcomes[2:]} == {insi.Closed}
    assert await db.get_many(f"k{n}" for n in range(2, 10)) == [None] * 8


@with_client
async def test_each_job_begins_with_the_context_of_the_caller(db):
    tenant, seen = contextvars.ContextVar("tenant"), asyncio.Queue()
    tenant.set("caller")
    await db.tx().push("q", "a").push("q", "b").commit()
    async with db.queue("q").worker(lambda job: seen.put(tenant.set(job.text).old_value)):
        assert [await seen.get(), await seen.get()] == ["caller", "caller"]


@with_client
async def test_concurrent_pushes_with_one_order_key_keep_the_order_of_the_calls(db):
    def push(number):
        if number % 7 == 3:
            tx = db.tx().push("other", "x", order_key="k")
            return tx.push("q", str(number), order_key="k").commit()
        return db.queue("q").push(str(number), order_key="k", priority=99 * (number == 5))

    pushes = [asyncio.ensure_future(push(number)) for number in range(40)]
    await asyncio.sleep(0)
    pushes[10].cancel()
    outcomes = await asyncio.gather(*pushes, return_exceptions=True)
    assert isinstance(outcomes[5], insi.BadRequest)
    order = []
    while job := await db.queue("q").pop():
        order.append(int(job.value))
        await job.ack()
    assert order == [number for number in range(40) if number not in (5, 10)]
    assert not db._session.push_lines


def test_pushes_with_one_order_key_give_up_together_in_an_outage(balancer):
    async def main():
        async with insi.aio.connect(balancer.url, timeout=0.3) as db, asyncio.timeout(30):
            pushes = (db.queue("q").push("x", order_key="k") for _ in range(500))
            return await asyncio.gather(*pushes, return_exceptions=True)

    balancer.go_down()
    first, *later = map(type, asyncio.run(main()))
    assert first is insi.OutcomeUnknown and later.count(insi.Unavailable) > 400
    assert set(later) <= {insi.Unavailable, insi.OutcomeUnknown}


@with_client
async def test_last_attempts_after_ordinary_failures_start_together(db):
    queue, count = db.queue("q", lease=12, max_attempts=3, dead="dead"), 40
    await asyncio.gather(*(queue.push("x") for _ in range(count)))
    for _ in range(2):
        jobs = await asyncio.gather(*(queue.pop() for _ in range(count)))
        await asyncio.gather(*(job.nack(error="no") for job in jobs))
    together = asyncio.Barrier(count + 1)
    async with queue.worker(lambda job: together.wait(), concurrency=count, timeout=10):
        await asyncio.wait_for(together.wait(), 10)


@with_client
async def test_concurrent_reads_are_batched_unless_their_values_are_large(db):
    for size, is_batched in (50_000, False), (64, True):
        await db.cache.set("k", bytes(size), 60)
        for _ in range(2):
            with mock.patch("insi._net.session.parse_json", wraps=parse_json) as parse:
                await asyncio.gather(*(db.cache.get("k") for _ in range(20)))
        assert parse.called == is_batched


@with_client
async def test_a_pipeline_that_is_refused_too_late_is_not_made_again_for_a_clone(db):
    """A proxy replaces the success, and a clone of this machine takes the slots meanwhile."""
    exchange, refused, stall = Session._exchange, [], 0

    async def refuse_first_pipeline(session, endpoint, request, *rest):
        nonlocal stall
        answer = await exchange(session, endpoint, request, *rest)
        if request.path != "/pipeline" or refused:
            return answer
        refused.extend(parse_json(request.body)["do"])
        for call in refused:
            clone = write_request(call["call"], {"key": "other", "delta": 1})
            clone.headers["Idempotency-Slot"] = call["slot"] + "0"
            await exchange(session, endpoint, clone, *rest)
        stall = ATTEMPT_TIMEOUT
        return dataclasses.replace(answer, status=413, json=None)

    with (
        mock.patch.object(Session, "_exchange", refuse_first_pipeline),
        mock.patch("insi._net.pipeline.now", lambda: now() + stall * 1.1),
    ):
        adds = [db.counter("n").add(1) for _ in range(20)]
        outcomes = await asyncio.gather(*adds, return_exceptions=True)
    assert await db.counter("n").get() == 20
    assert sum(isinstance(one, insi.OutcomeUnknown) for one in outcomes) == len(refused) > 0


@with_client
async def test_the_error_of_an_uploads_source_keeps_its_traceback(db):
    async def source():
        yield b"x"
        raise OSError("no disk")

    with pytest.raises(OSError, match="no disk") as failure:
        await db.blobs.put("b", source())
    assert failure.traceback[-1].name == "source"


@pytest.mark.filterwarnings("ignore:coroutine 'Job.* was never awaited")
@pytest.mark.parametrize("then", ["returns", "raises", "makes a task", "lets a task begin"])
@pytest.mark.parametrize(
    ("method", "argument", "queue", "attempts"),
    [("nack", 600, "q", 1), ("postpone", 600, "q", 0), ("fail", "no user", "dead", None)],
)
def test_a_job_is_returned_once_without_await(then, method, argument, queue, attempts):
    tasks, sends, begun = [], [], asyncio.Event()

    async def handle(job):
        begun.set()
        job._attempt._send_nack = mock.AsyncMock(wraps=job._attempt._send_nack)
        sends.append(job._attempt._send_nack)
        job.tx.set("k", "v")
        call = getattr(job, method)(argument)
        if "task" in then:
            tasks.append(asyncio.create_task(call))
        if then == "lets a task begin":
            await asyncio.sleep(0)
        del call  # so that Python warns within this test
        if then == "raises":
            raise ValueError

    @with_client
    async def check(db):
        jobs = db.queue("q", lease=600, dead="dead")
        job_id = await jobs.push("x")
        async with jobs.worker(handle):
            await begun.wait()
        await asyncio.gather(*tasks)
        item = await db.queue(queue).item(job_id)
        if method == "fail":
            assert item.error == "no user"
        else:
            assert (item.state, item.attempts) == ("delayed", attempts) and item.due > 500
        assert [send.await_count for send in sends] == [1] and not await db.get("k")

    check()


@pytest.mark.parametrize("method", ["nack", "postpone", "fail"])
def test_only_the_mock_of_an_async_job_is_awaitable(method):
    for job in mock.Mock(spec=insi.aio.Job), mock.create_autospec(insi.aio.Job, instance=True):
        asyncio.run(getattr(job, method)(1))
    assert not asyncio.iscoroutine(
        getattr(mock.create_autospec(insi.Job, instance=True), method)(1)
    )


@pytest.mark.parametrize("seed", range(10))
def test_a_mailbox_loses_no_item_to_cancellations_and_timeouts(seed):
    """The places of calls are such items, too."""
    draw, numbers, taken = random.Random(seed), [], []
    mailbox = AsyncioRuntime(None, [], None, {}).mailbox()

    async def take():
        if (number := await mailbox.get(draw.choice([None, 0, 600]))) is not None:
            taken.append(number)

    async def main():
        tasks = [asyncio.create_task(take())]
        for number in range(500):
            match draw.randrange(4):
                case 0:
                    numbers.append(number)
                    mailbox.put(number)
                case 1:
                    tasks.append(asyncio.create_task(take()))
                case 2:
                    draw.choice(tasks[-3:]).cancel()
                case 3:
                    await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        assert all(task.cancelled() or not task.exception() for task in tasks)
        assert not mailbox._getters
        while not mailbox.empty():
            await take()

    asyncio.run(main())
    assert sorted(taken) == numbers


@with_client
async def test_a_mailbox_serves_the_longest_wait_first(db):
    """Otherwise a call could wait for a place until its timeout."""
    mailbox = db._session.runtime.mailbox()
    waits = asyncio.gather(*(mailbox.get() for _ in range(3)))
    await asyncio.sleep(0)
    for number in range(4):
        mailbox.put(number)
    assert await mailbox.get() == 3
    assert await waits == [0, 1, 2]


@with_client
async def test_the_item_of_a_cancelled_wait_stays_first(db):
    mailbox = db._session.runtime.mailbox()
    waiter = asyncio.create_task(mailbox.get())
    await asyncio.sleep(0)
    mailbox.put(1)
    mailbox.put(2)
    waiter.cancel()
    await asyncio.wait([waiter])
    assert [await mailbox.get(0) for _ in range(3)] == [1, 2, None]


@with_client
async def test_a_cancelled_wait_does_not_search_the_line(db):
    """Cancelling half of a long line would block the loop for seconds."""
    comparisons = []

    class Future(asyncio.Future):
        __hash__ = asyncio.Future.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return self is other

    mailbox = db._session.runtime.mailbox()
    waiters = [asyncio.create_task(mailbox.get()) for _ in range(100)]
    with mock.patch.object(asyncio.get_running_loop(), "create_future", Future):
        await asyncio.sleep(0)
    for waiter in reversed(waiters):
        waiter.cancel()
    await asyncio.wait(waiters)
    assert len(comparisons) <= len(waiters)


@with_client
async def test_a_flag_ends_all_waits_and_stays_set(db):
    flag = db._session.runtime.flag()
    waits = asyncio.gather(flag.wait(), flag.wait(600), flag.wait())
    assert not await flag.wait(0)
    flag.set()
    assert await waits == [True] * 3
    assert await flag.wait(0) and flag.is_set()
