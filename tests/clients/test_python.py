"""Runs the tests of clients/python against a node, and installs the library as a user would."""

import glob
import os
import shutil
import subprocess
import sys

import pytest

from harness import binaries
from harness.certificates import Authority
from system.cluster.test_load_balancer import HAPROXY, front  # noqa: F401 - a fixture

LIBRARY = os.path.join(binaries.SOURCE, "clients/python")
VENV = os.environ.get("INSI_TEST_VENV", sys.prefix)
PYTHON = os.path.join(VENV, "bin/python")
OFFLINE = ["--no-index", "--no-deps", "--no-build-isolation", "-q"]
OPTIONS = ["-q", "-p", "no:cacheprovider", "--disable-plugin-autoload", "-W", "error"]

pytestmark = pytest.mark.timeout(600)  # a test runs a whole suite


@pytest.fixture
def run(shared, token, tmp_path):
    def run(*command, **variables):
        endpoint = f"http://127.0.0.1:{shared.http_port}"
        environment = os.environ | {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": token} | variables
        ended = subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout + ended.stderr

    return run


@pytest.mark.slow
def test_djangos_own_tests_pass(run, node_in_memory):
    suite = f"{LIBRARY}/tests/django_suite.py"
    output = run(PYTHON, suite, PYTHONPATH=f"{VENV}/sources/django/tests", **node_in_memory)
    assert "OK (skipped=3)" in output


@pytest.mark.slow
@pytest.mark.parametrize("file", sorted(glob.glob("test_*.py", root_dir=f"{LIBRARY}/tests")))
def test_the_tests_of_the_library_pass(run, shared_cluster, file):
    root = shared_cluster.settings.root_token()
    run(PYTHON, "-m", "pytest", *OPTIONS, f"{LIBRARY}/tests/{file}", INSI_API_KEY=root)


@pytest.fixture
def three(make_cluster):
    cluster = make_cluster(3, raft={"electionTimeout": "3s"}).start()
    cluster.wait_voters()
    return cluster


@pytest.mark.extra
@pytest.mark.skipif(not HAPROXY, reason="needs haproxy")
def test_the_blocking_client_works_through_haproxy(run, three, front):  # noqa: F811
    endpoint, root = f"http://127.0.0.1:{front.http_port}", three.settings.root_token()
    tests = [f"{LIBRARY}/tests/test_{name}.py" for name in ("threads", "http")]
    run(PYTHON, "-m", "pytest", *OPTIONS, *tests, INSI_ENDPOINT=endpoint, INSI_API_KEY=root)


CHECK_NAMES = """
import insi, socket, ssl, sys
ca, port, *hosts = sys.argv[1:]
connect = socket.create_connection
socket.create_connection = lambda _, timeout: connect(("127.0.0.1", port), timeout)
context = ssl.create_default_context(cafile=ca)
context.check_hostname = False
for host in hosts:
    try:
        insi.connect(f"https://{host}", ca=context).call("/healthz")
        print(host)
    except insi.Unavailable as error:
        assert "not valid for" in str(error)
assert not context.check_hostname
context.verify_mode = ssl.CERT_NONE
insi.connect("https://other.test", ca=context).call("/healthz")
"""


def test_a_context_without_check_hostname_still_checks_the_name(run, make_cluster, tmp_path):
    names = ["DNS:localhost", "DNS:*.Db.test", "IP:127.0.0.1", "IP:::1"]
    tls = Authority(tmp_path).sign(names=names)
    port = str(make_cluster(tls=tls).start().nodes[0].http_port)
    valid = ["localhost", "A.db.test.", "127.0.0.1", "[::1]"]
    others = ["node", "db.test", "a.b.db.test", "127.0.0.2"]
    assert run(PYTHON, "-c", CHECK_NAMES, tls["ca"], port, *valid, *others).split() == valid


PATCH_LATE = """
import insi, socket, ssl, sys
patch, url, ca = sys.argv[1:]
own = ssl.create_default_context(cafile=ca)
early = insi.connect(url, ca=ca)
exec(patch)
early.call("/healthz")

silent = socket.create_server(("127.0.0.1", 0))
db = insi.connect([f"https://127.0.0.1:{silent.getsockname()[1]}", url], ca=own)
db.set("k", value := "0123456789" * 300_000)
assert db.get("k").value == value
assert db.queue("q").pop(wait=1.2) is None
"""


@pytest.mark.parametrize(
    "patch",
    ["", "import gevent.monkey as m; m.patch_all()", "import eventlet as e; e.monkey_patch()"],
    ids=["threads", "gevent", "eventlet"],
)
def test_tls_works_after_a_late_patch_and_beside_a_silent_node(run, make_cluster, tmp_path, patch):
    tls = Authority(tmp_path).sign()
    cluster = make_cluster(tls=tls).start()
    url, root = f"https://localhost:{cluster.nodes[0].http_port}", cluster.settings.root_token()
    run(PYTHON, "-c", PATCH_LATE, patch, url, tls["ca"], INSI_API_KEY=root)


@pytest.mark.extra
@pytest.mark.parametrize("source", ["wheel", "git"])
def test_it_installs_outside_the_checkout(run, tmp_path, source):
    copy, site = tmp_path / "repository", tmp_path / "site"
    shutil.copytree(LIBRARY, copy / "clients/python", ignore=shutil.ignore_patterns("__pycache__"))
    if source == "wheel":
        run(PYTHON, "-m", "pip", "wheel", *OFFLINE, copy / "clients/python")
        (package,) = tmp_path.glob("insi-*-py3-none-any.whl")
    else:
        git = ["git", "-C", copy, "-c", "user.name=test", "-c", "user.email=test@example.org"]
        for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "test"]):
            run(*git, *command)
        package = f"git+file://{copy}#subdirectory=clients/python"
    run(PYTHON, "-m", "pip", "install", *OFFLINE, "--target", site, package)
    shutil.rmtree(copy)

    program = "import insi.aio; print(insi.__file__, insi.connect().counter('n').add(7))"
    assert run(PYTHON, "-c", program, PYTHONPATH=site) == f"{site}/insi/__init__.py 7\n"
    assert (site / "insi/py.typed").exists()
    version = run(PYTHON, "-c", "import insi; print(insi.__version__)", PYTHONPATH=site).strip()
    assert (site / f"insi-{version}.dist-info").exists()
