"""The integration tests of kombu and Celery, from their source releases."""

import sys
from pathlib import Path

import pytest

from bench.servers import redis
from harness.ports import Ports

SOURCES = Path(sys.prefix) / "sources"  # `make test-celery` unpacks them there
HERE = Path(__file__).parent

SHORT_KOMBU = "TestMessage or test_fanout or TestPriority and simple_buffer"
SHORT_CELERY = [  # each waits three seconds for an idle worker
    "test_tasks.py::test_tasks::test_basic_task",
    "test_canvas.py::test_chain::test_complex_chain",
    "test_canvas.py::test_chord::test_error_propagates_to_chord_from_simple",
    "test_canvas.py::test_chord::test_add_chord_to_chord",
    "test_inspect.py::test_Inspect::test_ping",
]

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture
def run(node_in_memory, start, tmp_path):
    """Runs pytest in a source release. Nothing listens on the port of its dead servers."""
    ports = Ports()
    dead, node = ports.take(), node_in_memory["INSI_ENDPOINT"].replace("http:", "insi:")

    def run(project, *arguments, **variables):
        options = ["-q", "-rfEsR", "--tb=short", "--disable-warnings"]
        options += ["-p", "no:cacheprovider", "-p", "upstream_plugin"]
        defaults = {
            "PYTHONPATH": str(HERE),
            "TEST_BROKER": node,
            "TEST_DEAD_BROKER": f"insi://127.0.0.1:{dead}",
            "TEST_BACKEND": f"redis-in-name-only+{node}",
            "WORKER_LOGLEVEL": "INFO",
            "REDIS_HOST": "127.0.0.1",
            "REDIS_PORT": str(dead),
        }
        variables = node_in_memory | defaults | variables
        program = start("pytest", *options, *arguments, cwd=SOURCES / project, **variables)
        assert program.process.wait() == 0, program.log.read_text()

    yield run
    ports.release()


def run_kombu(run, *options):
    run("kombu", "--noconftest", "-c", "/dev/null", "--pyargs", "kombu_suite", *options)


def run_celery(run, *tests, **variables):
    paths = [f"t/integration/{test}" for test in tests]
    run("celery", "-p", "celery.contrib.pytest", *paths, **variables)


def test_some_of_kombus_tests_pass(run):
    run_kombu(run, "-k", SHORT_KOMBU)


def test_some_of_celerys_tests_pass(run):
    run_celery(run, *SHORT_CELERY)


@pytest.mark.long
def test_all_of_kombus_tests_pass(run):
    run_kombu(run)


@pytest.mark.long
@pytest.mark.parametrize("file", ["canvas", "tasks", "inspect"])
def test_all_of_celerys_tests_pass(run, file):
    notepad = redis().start()
    try:
        run_celery(run, f"test_{file}.py", REDIS_PORT=str(notepad.port))
    finally:
        notepad.stop()
