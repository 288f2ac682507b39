"""Fixtures. Each process of pytest has three nodes and one process of each driver, and each test
has a scope, a proxy and clients of its own. A test that takes `driver` or `db` runs once for each
driver."""

import contextlib

import pytest

from fake_server import FakeServer
from harness.cluster import Cluster
from system.conftest import FAILED

from .driver import INSIC, NAMES, Driver
from .proxy import Proxy

NO_ELECTIONS = {"electionTimeout": "3s"}  # when a busy machine holds up the leader


def driver_of(test):
    return test.callspec.params.get("name") if hasattr(test, "callspec") else None


def is_wanted(test):
    return driver_of(test) != INSIC or test.get_closest_marker("also_insic")


def pytest_collection_modifyitems(items):
    items[:] = filter(is_wanted, items)


def run_three(name, **settings):
    cluster = Cluster(3, raft=NO_ELECTIONS, **settings)
    try:
        cluster.start()
        yield cluster
    finally:
        problems = cluster.finish(False, name)
    assert not problems, "\n".join(problems)


@pytest.fixture(scope="session")
def three():
    """Tests must leave these nodes alone, and make their faults in a proxy."""
    yield from run_three("conformance")


@pytest.fixture
def token(three, request):
    return three.create_key(request.node.name[:100])


@pytest.fixture
def api(three, token):
    """The harness's own client in the scope of the test. It does not pass the proxy."""
    with contextlib.closing(three.nodes[0].client(token, timeout=90)) as client:
        yield client


@pytest.fixture
def servers():
    """Closes proxies and scripted servers, after the clients that use them."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def proxies():
    return []


@pytest.fixture
def make_proxy(servers, proxies):
    def make(cluster):
        proxies.append(proxy := servers.enter_context(contextlib.closing(Proxy(cluster.nodes))))
        return proxy

    return make


@pytest.fixture
def proxy(make_proxy, three):
    return make_proxy(three)


@pytest.fixture(scope="session")
def idle_drivers():
    """By name. Starting one takes longer than most tests."""
    idle = {}
    yield idle
    for driver in idle.values():
        driver.close()


@pytest.fixture
def get_driver(request, idle_drivers, servers, proxies):
    """get_driver(name) lends a driver to the test. With `is_own` or variables it starts one that
    ends with the test."""
    lent, own = {}, []

    def get(name, is_own=False, **variables):
        if is_own or variables:
            own.append(Driver(name, **variables))
            return own[-1]
        if name not in lent:
            lent[name] = idle_drivers.pop(name, None) or Driver(name)
        return lent[name]

    yield get
    try:
        for proxy in proxies:
            proxy.heal()
        if request.node.stash.get(FAILED, False):
            for driver in (*lent.values(), *own):
                print(f"---- stderr of {driver.name}\n{driver.log()[-1000:]}")
            return
        for driver in (*lent.values(), *own):
            if driver not in own or driver.process.returncode is None:
                driver.tidy()
        idle_drivers.update(lent)
        lent.clear()
    finally:
        for driver in (*lent.values(), *own):
            driver.close()


@pytest.fixture(params=[*NAMES, INSIC])
def name(request):
    return request.param


@pytest.fixture
def driver(get_driver, name):
    return get_driver(name)


@pytest.fixture
def connect(driver, proxy, token):
    """Makes clients that reach the nodes through the proxy. They stay at a node until it fails,
    so that a test knows where to make its fault."""
    defaults = {"endpoints": proxy.urls, "token": token, "follow_leader": False}
    return lambda **options: driver.connect(**defaults | options)


@pytest.fixture
def db(connect):
    return connect()


@pytest.fixture
def everyone(get_driver, proxy, token):
    """A client of each driver, in one scope."""
    return [get_driver(name).connect(endpoints=proxy.urls, token=token) for name in NAMES]


@pytest.fixture
def scripted(driver, servers):
    """scripted(answers…) returns a client, and the FakeServer that is its only node."""

    def make(*answers):
        server = servers.enter_context(FakeServer(*answers))
        return driver.connect(endpoints=[server.url], token="insi_scripted"), server

    return make
