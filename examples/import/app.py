"""Imports a list of addresses, and lets a provider verify each one. See README.md."""

import asyncio
import contextlib
import os
import uuid
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, Any

import insi
import outbox
import sqlalchemy as sa
from fastapi import Body, FastAPI, HTTPException, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import FileResponse, JSONResponse
from pydantic import StringConstraints
from sqlalchemy.ext.asyncio import create_async_engine

Address = Annotated[str, StringConstraints(max_length=254)]
ImportId = Annotated[str, StringConstraints(pattern="^import-[0-9a-f]{32}$")]  # names its batch
STEP = 500  # a transaction has up to 1000 calls

engine = create_async_engine(os.environ.get("DATABASE_URL", "sqlite+aiosqlite:///import.sqlite"))
imports = sa.Table(
    "imports",
    outbox.metadata,
    sa.Column("id", sa.Text, primary_key=True),
    sa.Column("state", sa.JSON, nullable=False),  # the total, and in the end the report
    sa.Column("addresses", sa.JSON, nullable=False),
)

db = insi.aio.connect()
plans, reports = db.queue("import.plans", lease=10), db.queue("import.reports")
checks = db.queue(
    "import.checks", rate_limit=45, rate_per=1, lease=10, max_attempts=5, dead="import.checks.dead"
)


async def load(import_id: str, column: str) -> Any:
    async with engine.connect() as sql:
        found = await sql.scalar(sa.select(imports.c[column]).where(imports.c.id == import_id))
    if found is None:
        raise HTTPException(404, "There is no such import.")
    return found


async def plan(job: insi.aio.Job) -> None:
    """Adds the parts in steps. After a crash, the batch's counts say where to continue."""
    batch, addresses = db.batch(job.text), await load(job.text, "addresses")
    if (await progress(job.text))["status"] == "waiting":
        tx = db.tx().holds(job)
        await tx.batch_begin(batch, then=reports, seal_after=7 * 86400, always=True).commit()
    if not (parts := await batch.progress()):
        return
    with contextlib.suppress(insi.Conflict, insi.NotFound):  # the user has pressed Stop
        for at in range(parts.open + parts.succeeded + parts.failed, len(addresses), STEP):
            tx = db.tx().holds(job)  # an earlier attempt that still runs adds nothing
            await tx.batch_push_many(batch, checks, addresses[at : at + STEP]).commit()
        await batch.seal()


async def check(job: insi.aio.Job) -> None:
    await asyncio.sleep(0.1)  # stands in for a provider that allows 50 calls a second
    if "@" not in job.text:
        await job.fail("Not an address")
    elif job.text.endswith(".invalid"):
        await job.fail("The domain takes no mail")


async def report(job: insi.aio.Job) -> None:
    batch = db.batch(job.text)
    if not (end := await batch.progress()):
        return
    reasons: dict[str, list[str]] = {}
    async for part in batch.failures():
        if part.error != "cancelled":
            reasons.setdefault(part.error.removeprefix("dead: ").split("\n")[0], []).append(
                str(part.preview or part.text)
            )
    state = await load(job.text, "state") | {"verified": end.succeeded, "reasons": reasons}
    state["status"] = "finished" if end.state == "sealed" else "stopped"
    async with engine.begin() as sql:  # not a part of job.tx, so it must be safe to repeat
        await sql.execute(imports.update().where(imports.c.id == job.text).values(state=state))
    job.tx.batch_delete(batch)


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with engine.begin() as sql:
        await sql.run_sync(outbox.metadata.create_all)
    async with db, outbox.relaying(engine, db):  # closing the client lets running jobs finish
        await db.queue("import.checks.dead", expire_after=86400).create(follow_up=True)
        await checks.create(follow_up=True)
        plans.worker(plan)
        checks.worker(check, concurrency=10)
        reports.worker(report)
        yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.exception_handler(RequestValidationError)
async def refuse(_: Request, error: RequestValidationError) -> JSONResponse:
    """FastAPI would echo the input, and fail if that has a lone surrogate."""
    first = error.errors()[0]
    return JSONResponse({"detail": first["msg"], "loc": first["loc"]}, 422)


@app.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("index.html"))


@app.post("/imports")
async def upload(addresses: Annotated[list[Address], Body(max_length=50_000)]) -> dict[str, str]:
    import_id = f"import-{uuid.uuid4().hex}"
    state = {"status": "waiting", "total": len(addresses)}
    async with engine.begin() as sql:
        await sql.execute(imports.insert().values(id=import_id, state=state, addresses=addresses))
        await outbox.push(sql, plans.name, import_id)
    return {"id": import_id}


@app.get("/imports/{import_id}")
async def progress(import_id: ImportId) -> dict[str, Any]:
    batch = await db.batch(import_id).progress()  # first, because `report` deletes it last
    state: dict[str, Any] = await load(import_id, "state")
    if batch and state["status"] == "waiting":
        state |= {"status": "running", "verified": batch.succeeded, "failed": batch.failed}
    return state


@app.post("/imports/{import_id}/stop")
async def stop(import_id: ImportId) -> None:
    with contextlib.suppress(insi.NotFound):
        if await db.batch(import_id).cancel() is not False:
            return
    raise HTTPException(409, "This import is not running.")
