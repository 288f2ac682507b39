"""For mypy alone: both interfaces have exact types, and reject mistakes.

In strict mode, an ignore comment without an error is an error itself.
"""

from collections.abc import Iterator
from typing import assert_type

import insi


def threads(db: insi.Client, other: insi.aio.Client) -> None:
    assert_type(db.get("k"), insi.Entry | None)
    assert_type(db.cache.set("k", b"v", ttl=1), int)
    assert_type(db.list(prefix="k"), Iterator[insi.Entry])
    assert_type(next(db.subscribe("t")), insi.Event | insi.Gap)
    assert_type(db.mirror()["k"], str | bytes)
    with db.lock("l") as lock:
        assert_type(lock.lost.wait(1), bool)
        assert_type(db.tx().holds(lock).push(db.queue("q"), "v").commit(), insi.Commit)
        db.set("k", "v", index=1, lock=lock)
    assert_type(db.queue("q").signal_by_key("order 9", "paid", unique="event 1"), None)
    db.cache.set("k", "v", index=1)  # type: ignore[call-arg]
    db.set("k", 1)  # type: ignore[arg-type]
    db.cache.set("k", "v", timeout=1)  # type: ignore[call-arg]
    db.tx().push(other.queue("q"), "v")  # type: ignore[arg-type]


def steps(job: insi.Job) -> None:
    assert_type(job.step("a", lambda tx: [1]), list[int])
    assert_type(job.step("b", lambda tx: tx.set("k", "v")), None)
    assert_type(job.step("c", lambda tx: 1, tries=3), int)
    job.step("d", print, 3)  # type: ignore[call-overload]
    job.wait("go")  # type: ignore[call-arg]


async def awaited_steps(job: insi.aio.Job) -> None:
    async def charge(tx: insi.aio.Tx) -> str:
        return "receipt"

    assert_type(await job.step("a", charge), str)
    assert_type(await job.step("b", charge, tries=3), str)
    assert_type(await job.step("c", lambda tx: 1), int)
    assert_type(await job.step("d", lambda tx: tx.set("k", "v")), None)
    job.sleep("nap", 1)  # type: ignore[unused-coroutine]


async def coroutines(db: insi.aio.Client) -> None:
    assert_type(await db.get("k"), insi.Entry | None)
    async for event in db.subscribe("t"):
        assert_type(event, insi.Event | insi.Gap)
    assert_type(await db.watch(), insi.aio.Stream[insi.Batch])
    async with db.lock("l") as lock:
        assert_type(await db.tx().holds(lock).commit(), insi.Commit)
    db.set("k", "v")  # type: ignore[unused-coroutine]
    await db.queue("q").work(print)  # type: ignore[arg-type]
