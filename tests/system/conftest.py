"""Fixtures: nodes of a test's own, and one node that all contract tests of a process share."""

import functools
import os
import subprocess
import tempfile
import zlib

import pytest

from harness import binaries, browser, disk, scratch, seeds, settings, timing
from harness.client import Client
from harness.cluster import Cluster
from harness.console import Console
from harness.tenants import Tenant
from insic_tool import Tool

for variable in "INSI_ENDPOINT", "INSI_API_KEY":  # no test may reach the user's own cluster
    os.environ.pop(variable, None)

FAILED = pytest.StashKey()
CLUSTERS = pytest.StashKey()
MODULE_FIXTURES = {"copy_sides", "turns", "arena", "machine", "archive"}
# These tests keep their nodes on a disk, even if INSI_TEST_TMP is a tmpfs. Their subject is syncs,
# the page cache or damaged files; or memory, which files on a tmpfs would use up.
DISK_FIXTURES = {"real_disk", "disk_of", "on_tmpfs", "namespace"}  # the last one hides /dev/shm
DISK_FILES = {
    *("bad_days", "compaction", "crash", "damage", "damaged_maps", "disk", "disk_traffic"),
    *("full_disk", "map_moves", "memory", "nemesis", "power", "scrub", "storage_memory"),
    "unreadable",
    "founding",  # before Linux 6.6, a tmpfs has no extended attributes for users
}
# .ci/run takes only a sample of the tests in these folders: those with the mark `gate`.
COSTLY_FOLDERS = {"cluster", "upgrade", "install", "faults", "openapi"}
# In these it also takes the quick tests, and those of the others that are drawn by their names.
SAMPLED_FOLDERS = {
    *("api", "events", "history", "insic", "monitoring", "node", "queues", "tenants"),
    *("conformance", "on_celery", "other_languages"),
}
TESTS_PER_DRAW = 8


# ---- order and outcome of tests


def marks_of(item):
    return {mark.name for mark in item.iter_markers()}


def is_quick(item):
    """Whether the test needs at most the shared node, and little time."""
    fixtures = set(item.fixturenames)
    return (
        ("shared" in fixtures or item.path.parent.name == "insic")
        and not fixtures & {"make_cluster", "shared_chromium", *MODULE_FIXTURES}
        and not marks_of(item) & {"slow", "long", "timing"}
        and item.path.parent.name != "docs"
    )


def is_drawn(item):
    return zlib.crc32(item.name.encode()) % TESTS_PER_DRAW == 0


def is_left_to_the_long_run(item):
    """Whether the test is of a costly kind, and is not part of its sample."""
    marks, folder = marks_of(item), item.path.parent.name
    is_costly = folder in COSTLY_FOLDERS or "timing" in marks  # it runs alone
    is_in_make_test = item.path.parent.parent.name == "system" and is_quick(item)
    if folder in SAMPLED_FOLDERS and not is_in_make_test:
        is_costly |= not is_drawn(item)
    return is_costly and not marks & {"gate", "quick", "long"}


@pytest.hookimpl(tryfirst=True)  # before -m and xdist read the marks
def pytest_collection_modifyitems(items):
    last_cases = {item.function: item for item in items if not item.get_closest_marker("long")}
    for item in items:
        if item.get_closest_marker("varied") and item is not last_cases.get(item.function):
            item.add_marker("extra")
        if is_left_to_the_long_run(item):
            item.add_marker("extra")
        if item.get_closest_marker("extra"):
            item.add_marker("long")
        if is_quick(item):
            item.add_marker("quick")
        if item.get_closest_marker("quick") and is_drawn(item):
            item.add_marker("sanitized")
        # One browser at a time. Each takes as much processor time as a whole suite beside it.
        if "shared_chromium" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group("browser"))
        # Costly fixtures of a module are made once, in one process.
        elif MODULE_FIXTURES & set(item.fixturenames):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
    # The long ones first, or the last minute belongs to one process.
    items.sort(key=lambda item: not any(map(item.get_closest_marker, ("slow", "xdist_group"))))


def pytest_configure():
    seeds.of_run()  # before xdist starts its processes
    os.environ.setdefault(settings.GATEWAYS, "1")  # insid's default depends on the cores


def pytest_report_header():
    return f"{seeds.VARIABLE}={seeds.of_run()}"


@pytest.hookimpl(tryfirst=True)  # before the fixtures
def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.skip("only root can look into a worker")
    # insid replaces a worker that is silent for 5 s, also one that the test has frozen.
    os.environ["INSI_TEST_HANG_MS"] = "" if item.get_closest_marker("watchdog") else "600000"
    scratch.needs_disk = item.path.stem.removeprefix("test_") in DISK_FILES or bool(
        DISK_FIXTURES & set(item.fixturenames)
    )
    seeds.begin(f"{item.path.name}::{item.name}")


@pytest.hookimpl(trylast=True)  # after the test, if it has passed
def pytest_runtest_call(item):
    if not item.get_closest_marker("repair"):
        return
    for cluster in item.stash[CLUSTERS]:
        running = [node for node in cluster.nodes if node.is_running()]
        if ready := [node for node in running if cluster.ask(node, "/readyz", 2)]:
            cluster.check_repaired(ready)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    problems = timing.take_problems(marks_of(item)) if call.when != "setup" else []
    if report.passed and problems:
        report.outcome, report.longrepr = "failed", "; ".join(problems)
    if report.failed:
        item.stash[FAILED] = True


def pytest_sessionstart(session):
    if not hasattr(session.config, "workerinput"):  # not in the processes of xdist
        scratch.remove_leftovers()


def pytest_terminal_summary(terminalreporter):
    """What tests measured (record_property("measured ...", text)), in one table."""
    lines = []
    for reports in terminalreporter.stats.values():
        for report in reports:
            if getattr(report, "when", "") == "call":
                lines += [
                    f"{name.removeprefix('measured ')}: {value}"
                    for name, value in report.user_properties
                    if name.startswith("measured ")
                ]
    if lines:
        terminalreporter.section("measured")
        for line in sorted(lines):
            terminalreporter.write_line(line)


# ---- nodes of a test's own


@pytest.fixture
def make_cluster(request):
    """Makes clusters that end with the test: make_cluster(count, **options of cluster.yaml). They
    are not started."""
    made = request.node.stash[CLUSTERS] = []

    def make(count=1, **options):
        made.append(Cluster(count, **options))
        return made[-1]

    yield make
    failed = request.node.stash.get(FAILED, False)
    problems = []
    for cluster in made:
        problems += cluster.finish(failed, request.node.name)
        if cluster.kept:
            print(f"\nlogs and data are kept in {cluster.kept}")
    assert not problems, "\n".join(problems)


@pytest.fixture
def cluster(make_cluster):
    """One node with the default settings."""
    return make_cluster().start()


@pytest.fixture
def on_tmpfs(make_cluster, request):
    """Makes a started cluster; each node has a tmpfs of the given MiB. Requests outlast the
    elections and slow disks that such loads cause."""

    def make(sizes, limits=None, environment=None, **options):
        limits = {"requestTimeout": "15s"} | (limits or {})
        cluster = make_cluster(len(sizes), limits=limits, **options)
        try:
            disks = disk.small_tmpfs(cluster, sizes)
        except disk.Unavailable as reason:
            pytest.skip(f"needs mounts of its own (root): {reason}")
        for one in disks:
            request.addfinalizer(one.close)
        for node in cluster.nodes:
            request.addfinalizer(node.clean_up)
        cluster.start(environment=environment)
        return cluster, disks

    return make


@pytest.fixture
def disk_of(request):
    """Makes the disk of a cluster's only node."""

    def make(cluster, prepare):
        try:
            made = disk.Disk(cluster.settings.values["dataDir"])
            request.addfinalizer(made.close)
            prepare(made)
        except disk.Unavailable as reason:
            pytest.skip(f"needs mounts of its own (root): {reason}")
        node = cluster.nodes[0]
        node.prefix = made.enter
        request.addfinalizer(node.clean_up)
        return made

    return make


@pytest.fixture
def real_disk():
    """Skips a test that counts what reaches the disk, if no temporary folder is on one."""
    if scratch.is_tmpfs(scratch.temporary_folder()):
        pytest.skip("needs a disk: set INSI_TEST_TMP to a folder on one")


@pytest.fixture
def node(cluster):
    return cluster.nodes[0]


# ---- the shared node


@pytest.fixture(scope="session")
def shared_cluster():
    cluster = Cluster(1)
    cluster.start()
    yield cluster
    problems = cluster.finish(False, "shared")
    if cluster.kept:
        print(f"\nlogs and data are kept in {cluster.kept}")
    assert not problems, "\n".join(problems)


@pytest.fixture
def shared(shared_cluster, request):
    """The shared node. The test must leave it running, and is blamed for errors in its log."""
    node = shared_cluster.nodes[0]
    if not node.is_running():  # an earlier test has been blamed for that
        node.start()
    positions = shared_cluster.log_positions()
    yield node
    if request.node.stash.get(FAILED, False):
        print(node.log.text(positions[node.id])[-20000:])
    assert node.is_running(), node.log.text(positions[node.id])[-3000:]
    problems = shared_cluster.log_problems(positions)
    assert not problems, "\n".join(problems)


@pytest.fixture
def token(shared, shared_cluster, request):
    """An API key of the shared node, and so an empty key space."""
    return shared_cluster.create_key(request.node.name[:100])


@pytest.fixture
def api(shared, token):
    """A client with that key."""
    client = Client(shared.http_port, token)
    yield client
    client.close()


@pytest.fixture
def root(shared):
    client = shared.root()
    yield client
    client.close()


@pytest.fixture
def tenant(shared):
    """A scope of the shared node, to make more keys for."""
    with Tenant(shared) as made:
        yield made


@pytest.fixture(scope="session")
def patience():
    """What time limits of tests are multiplied with: sanitized programs are slower."""
    return 4 if binaries.sanitized() else 1


@pytest.fixture(scope="session")
def public_programs():
    """A folder with copies of the programs, for other users: the checkout may be private."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        programs = "insid", "insic", "libexec"
        subprocess.run(["cp", "-r", *programs, folder], cwd=binaries.BUILD, check=True)
        subprocess.run(["chmod", "-R", "a+rX", folder], check=True)
        yield folder


@pytest.fixture
def insic(tmp_path):
    """insic in an empty folder."""
    return Tool(tmp_path)


@pytest.fixture(scope="module")
def shared_chromium(tmp_path_factory):
    if not browser.is_there():
        assert os.getuid() != 0, "chromium is not installed: make deps-more"
        pytest.skip("chromium is not installed (make deps-more installs it)")
    started = browser.Browser(tmp_path_factory.mktemp("browser") / "chromium.log")
    yield started
    started.close()


@pytest.fixture
def chromium(shared_chromium):
    """A browser. The tabs that the test opens end with it."""
    yield shared_chromium
    shared_chromium.close_tabs()


@pytest.fixture
def open_console(chromium):
    """Opens the console of a node. No script may fail, and none may break the page's policy."""
    yield functools.partial(Console, chromium)
    assert chromium.faults == []


@pytest.fixture(scope="module")
def idle_consoles():
    return []


@pytest.fixture
def console(open_console, chromium, shared, idle_consoles):
    """The shared node's console, signed out. Tests share its tab, because loading the page costs
    three times as much as most tests."""
    if not idle_consoles:
        idle_consoles.append(open_console(shared))
        chromium.keep_last_tab()
    console = idle_consoles.pop()
    console.show()
    yield console
    console.reset()
    idle_consoles.append(console)
