"""examples/import in Chromium, its outbox on PostgreSQL, and docs/guide/postgresql.md."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import httpx
import psycopg
import pytest

from harness import binaries
from harness.client import expect
from harness.shell import Shell, scripts
from harness.wait import until

EXAMPLE = Path(binaries.SOURCE, "examples/import")
PYTHON = shlex.quote(sys.executable)
STATUS, COUNTS, ERROR = (
    f"document.getElementById('{name}').textContent" for name in ("status", "counts", "error")
)
REASONS = """Object.fromEntries([...document.querySelectorAll('details')].map(
    (group) => [...group.children].map((part) => part.textContent)))"""
# With a number, it kills itself between that many pushes and the deletion of the last one's row.
RELAY = """
import asyncio, itertools, os, sys
import insi, outbox, sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

engine, deletions = create_async_engine(os.environ["DATABASE_URL"]), itertools.count(1)

@sa.event.listens_for(engine.sync_engine, "before_cursor_execute")
def crash(connection, cursor, statement, *_):
    if statement.startswith("DELETE") and str(next(deletions)) in sys.argv:
        os.kill(os.getpid(), 9)

async def main():
    async with insi.aio.connect() as db, outbox.relaying(engine, db):
        await asyncio.Event().wait()

asyncio.run(main())
"""
FILL = """
import asyncio, os, outbox
from sqlalchemy.ext.asyncio import create_async_engine

async def main():
    async with create_async_engine(os.environ["DATABASE_URL"]).connect() as sql:
        await sql.run_sync(outbox.metadata.create_all)
        await outbox.push(sql, "full", "refused")
        for number in range(200):
            await outbox.push(sql, "jobs", str(number))
        await sql.commit()
        await outbox.push(sql, "jobs", "rolled back")

asyncio.run(main())
"""

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(3).start()


@pytest.fixture
def token(cluster):
    return cluster.create_key("import")


@pytest.fixture
def shell(cluster, token, tmp_path):
    for name in ("app.py", "outbox.py", "index.html"):
        shutil.copy(EXAMPLE / name, tmp_path)
    with Shell(tmp_path, cluster.nodes[0], token) as made:
        endpoints = ",".join(f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes)
        made.how["env"]["INSI_ENDPOINT"] = endpoints
        yield made


@pytest.fixture
def postgres(shell, cluster):
    """A connection to a new server, which the shell's programs use."""
    not_root = "unshare --map-user=1" if os.getuid() == 0 else ""  # PostgreSQL insists on that
    port = cluster.ports.take()
    shell.run(f"{not_root} initdb -D pg --username=test --encoding=UTF8 --no-sync --auth=trust")
    server = shell.start(f"exec {not_root} postgres -D pg -F -h 127.0.0.1 -k '' -p {port}")
    address = f"test@127.0.0.1:{port}/postgres"
    shell.how["env"]["DATABASE_URL"] = f"postgresql+psycopg://{address}"

    def connect():
        with contextlib.suppress(psycopg.OperationalError):
            return psycopg.connect(f"postgresql://{address}", autocommit=True)

    with until(connect, "PostgreSQL is ready", 60, 0.1) as connection:
        yield connection
    server.send_signal(signal.SIGINT)
    server.wait(60)


def serve(shell, port):
    (script,) = scripts("../examples/import/README.md")
    process = shell.start(f"exec {PYTHON} -m {script.splitlines()[-1]} --port {port} 2>>log")

    def answers():
        assert process.poll() is None, shell.run("cat log")
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}"):
            return True

    until(answers, "the service is ready", 120, 0.1)
    return process


def upload(chromium, port, addresses):
    page = chromium.open(f"http://127.0.0.1:{port}/")
    page.wait("document.querySelector('textarea')?.value", "the page has loaded")
    page.run(f"document.querySelector('textarea').value = {json.dumps(addresses)}.join('\\n')")
    page.run("document.querySelector('#start').click()")
    return page


def test_stop_ends_an_import_on_sqlite_with_a_report(shell, cluster, token, chromium):
    service = serve(shell, port := cluster.ports.take())
    addresses = ["bob", *(f"{number}@example.org" for number in range(50_000))]
    upload(chromium, port, addresses).wait(f"{ERROR}.includes('at most 50000')", "it is refused")
    upload(chromium, port, ["a", "\ud800"]).wait(f"{ERROR}.startsWith('Address 2: ')", "a 422")
    for path, status in ("%00", 422), (f"import-{'0' * 32}", 404):
        assert httpx.get(f"http://127.0.0.1:{port}/imports/{path}").status_code == status

    began = time.monotonic()
    page = upload(chromium, port, addresses[:50_000])
    with contextlib.closing(cluster.nodes[0].client(token)) as api:

        def batches():
            return api.get_path("/queue/batch/list").data

        until(lambda: any(it["failed"] for it in batches()), "the first part has run", 60)
        shell.kill(service)  # while it adds the other parts
        service = serve(shell, port)
        [batch] = until(lambda: [it for it in batches() if it["state"] == "sealed"], "a seal", 300)
        assert batch["open"] + batch["succeeded"] + batch["failed"] == 50_000
        page.wait(f"{COUNTS}.includes(' verified · 1 failed · ')", "progress", 60)
        page.run("document.querySelector('#stop').click()")
        page.wait(f"{STATUS} === 'Stopped'", "the report", 120)
        until(lambda: not batches(), "the batch is deleted")
    verified, failed, rest = map(int, re.findall(r"\d+", page.run(COUNTS).replace(",", "")))
    assert verified + failed + rest == 50_000 and verified <= 45 * (time.monotonic() - began + 1)

    again = chromium.open(page.run("location.href"))
    again.wait(f"{STATUS} === 'Stopped'", "the same report")
    assert again.run(REASONS) == page.run(REASONS) == {"Not an address: 1": "bob"}

    early = upload(chromium, port, addresses[:50_000])  # it is stopped while its batch is filling
    early.wait(f"{STATUS} === 'Verifying…'", "the batch has begun", 60)
    early.run("document.querySelector('#stop').click()")
    early.wait(f"{STATUS} === 'Stopped'", "the report", 120)
    service.terminate()
    service.wait(60)
    log = shell.run("cat log")
    assert "shutdown complete" in log and "Traceback" not in log, log


def test_an_import_on_postgresql_survives_its_service_and_the_leader(
    shell, cluster, chromium, postgres
):
    def status():
        return postgres.execute("SELECT state ->> 'status' FROM imports").fetchall()

    service = serve(shell, port := cluster.ports.take())
    addresses = ["<b>bob</b>", *(f"{number}@example.org" for number in range(600)), "zoë@a.invalid"]
    page = upload(chromium, port, addresses)
    page.wait(f"{COUNTS}.includes('verified')", "progress", 60)
    shell.kill(service)
    cluster.wait_leader().kill()
    assert status() == [("waiting",)]
    serve(shell, port)
    page.wait(f"{STATUS} === 'Finished'", "the report", 180)
    assert (page.run(COUNTS), page.run(ERROR)) == ("600 verified · 2 failed", "")
    reasons = {"Not an address: 1": addresses[0], "The domain takes no mail: 1": addresses[-1]}
    assert page.run(REASONS) == reasons and status() == [("finished",)]


def test_each_committed_row_becomes_one_job(shell, cluster, token, postgres):
    def rows():
        return {value for (value,) in postgres.execute("SELECT value FROM outbox")}

    def relay(crash_at=""):
        return shell.start(f"exec {PYTHON} -c {shlex.quote(RELAY)} {crash_at}")

    leader = cluster.wait_leader()
    survivor = next(node for node in cluster.nodes if node is not leader)
    with contextlib.closing(survivor.client(token)) as api:
        expect(api.queue_new("full", max_length=1), 200)
        expect(api.push("full", "first"), 200)
        shell.run(f"{PYTHON} -c {shlex.quote(FILL)}")
        for process in [relay(crash_at) for crash_at in (1, 10, 20)]:
            assert process.wait(120) == -signal.SIGKILL
        assert {job["value"] for job in api.all_items("jobs")} & rows(), "pushed, but not deleted"

        left = len(rows())
        with postgres.transaction():  # as a relay that is frozen
            postgres.execute("SELECT 1 FROM outbox WHERE value = '100' FOR UPDATE")
            relay()
            relay()
            until(lambda: len(rows()) < left, "the relays work", 120, 0.01)
            leader.kill()
            until(lambda: rows() == {"refused", "100"}, "two rows block no others", 120, 0.1)
        until(
            lambda: api.post("/queue/new", {"key": "full", "max_length": 2}).status == 200, "space"
        )
        until(lambda: not rows(), "the outbox is empty", 60, 0.1)
        assert sorted(job["value"] for job in api.all_items("jobs")) == sorted(map(str, range(200)))
        assert [job["value"] for job in api.all_items("full")] == ["first", "refused"]


def test_the_guide_s_service_passes_its_test(tmp_path):
    service, test = scripts("guide/postgresql.md", "python")
    (fixtures,) = scripts("guide/testing.md", "python", "The setup for pytest")
    for name, code in {"app.py": service, "test_app.py": test, "conftest.py": fixtures}.items():
        (tmp_path / name).write_text(code)
    shutil.copy(EXAMPLE / "outbox.py", tmp_path)
    variables = {"PATH": f"{binaries.BUILD}:{os.environ['PATH']}"}
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=variables, check=True)
