"""Applications and workers for a test."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import insi
import kombu.pools
import pytest
from celery import Celery
from conformance.proxy import Proxy

from harness.wait import until

from . import tasks

PATIENCE = 60


def endpoints(*nodes):
    return ",".join(f"http://127.0.0.1:{node.http_port}" for node in nodes)


class Program:
    """A Python module in a process group of its own, which ends with the test."""

    def __init__(self, log, *arguments, cwd, runner=(sys.executable, "-m"), **variables):
        self.log = log
        with log.open("w") as output:
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *runner, *arguments],
                cwd=cwd,
                env=os.environ | {"PYTHONDONTWRITEBYTECODE": "1"} | variables,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def wait_for(self, text):
        def has_printed():
            assert self.process.poll() is None, self.log.read_text()
            return text in self.log.read_text()

        until(has_printed, f"{self.log.name} has {text!r}", PATIENCE, 0.05)
        return self

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


@pytest.fixture
def start(tmp_path):
    programs = []

    def start(*arguments, cwd=Path(__file__).parents[1], **variables):
        log = tmp_path / f"{arguments[0]}-{len(programs)}.log"
        programs.append(Program(log, *arguments, cwd=cwd, **variables))
        return programs[-1]

    yield start
    for program in programs:
        program.kill()
        print(f"---- {program.log.name}\n{program.log.read_text()[-8000:]}")


@pytest.fixture
def connect(monkeypatch):
    """Points the environment at some nodes, and returns a client for them."""
    with contextlib.ExitStack() as clients:

        def connect(token, *nodes):
            monkeypatch.setenv("INSI_ENDPOINT", endpoints(*nodes))
            monkeypatch.setenv("INSI_API_KEY", token)
            return clients.enter_context(insi.connect())

        yield connect


@pytest.fixture
def db(connect, shared, token):
    return connect(token, shared)


@pytest.fixture
def proxy(db, shared, monkeypatch):
    """Applications and workers go through it, and `db` does not."""
    with contextlib.closing(Proxy([shared])) as proxy:
        monkeypatch.setenv("INSI_ENDPOINT", proxy.urls[0])
        yield proxy


@pytest.fixture
def make_app(start):
    """Makes an application. Its `start_worker` takes more arguments for `celery worker`."""
    with contextlib.ExitStack() as apps:

        def make(**settings):
            def start_worker(*arguments, pool="threads", name="one", mingle=False):
                options = [f"--pool={pool}", f"--hostname={name}@test", "--loglevel=INFO"]
                options += ["--concurrency=2", *([] if mingle else ["--without-mingle"])]
                command = ["celery", "--app=on_celery.tasks", "worker", *options, *arguments]
                return start(*command, INSI_TEST_CELERY=json.dumps(settings))

            app = apps.enter_context(Celery("tests"))
            app.conf.update(tasks.SETTINGS | settings)
            app.start_worker = start_worker
            return app

        yield make
    kombu.pools.reset()  # the next test has the same URL, and another token
