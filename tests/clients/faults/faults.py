"""Three nodes behind a proxy, and the faults. Each fault lasts for a `with` block."""

import contextlib
import functools
import signal
import time

from conformance.proxy import Proxy, is_write, relay, reply

from fake_server import Answer

FIRST, LEADER, HEALTHY = range(3)  # the nodes, in the order of every program's endpoints
LATE_SECONDS = 1
STALL_SECONDS = 15


class Site(Proxy):
    """The endpoints of a cluster. `actions` has what happens to all requests for a node."""

    def __init__(self, cluster, make_cluster, outage):
        super().__init__(cluster.nodes)
        self.cluster, self.make_cluster, self.actions = cluster, make_cluster, {}
        self.outage = outage  # seconds for which no node will serve
        self.writes_at = {}  # the node of the last write, by its header Authorization
        if cluster.network:  # its ports stay where the programs are
            self.loop.call_soon_threadsafe(cluster.network.hub.adopt_thread)

    def choose_action(self, request):
        if is_write(request):
            self.writes_at[request.headers.get("authorization")] = request.node
        return self.actions.get(request.node, relay)

    def disconnect(self, node):
        self.cut(node)
        self.heal()


@contextlib.contextmanager
def killed(site, node):
    site.cluster.nodes[node].kill()
    yield
    site.cluster.nodes[node].start()


@contextlib.contextmanager
def frozen(site, *nodes):
    processes = [one for node in nodes for one in site.cluster.nodes[node].all_processes()]
    for process in processes:
        process.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in reversed(processes):
            process.signal(signal.SIGCONT)


@contextlib.contextmanager
def cut_off(site, node):
    site.cluster.network.isolate(node)
    yield
    site.cluster.network.heal()


@contextlib.contextmanager
def late(site, node):
    site.late_by[node] = LATE_SECONDS
    yield
    site.late_by[node] = 0


@contextlib.contextmanager
def proxy_error(status, site, node):
    """Connections stay open, or consumers would leave the node without seeing the status.
    Open streams never see it: conformance/test_refusals.py covers them."""
    site.actions[node] = reply(Answer(status, b"no route\n", {"content-type": "text/plain"}))
    yield
    site.actions.clear()


@contextlib.contextmanager
def other_cluster(site, node):
    (stranger,) = site.make_cluster().start().nodes
    own, site.addresses[node] = site.addresses[node], (stranger.http_host, stranger.http_port)
    site.disconnect(node)
    yield
    site.addresses[node] = own
    site.disconnect(node)


@contextlib.contextmanager
def stalled(site, _):
    """The stall is over when the block begins, because no program can continue before."""
    with frozen(site, FIRST, LEADER, HEALTHY):
        time.sleep(STALL_SECONDS)
    yield


OF_ONE_NODE = {
    "killed": killed,
    "frozen": frozen,
    "cut-off": cut_off,
    "late": late,
    **{str(status): functools.partial(proxy_error, status) for status in (403, 404, 502)},
    "other-cluster": other_cluster,
}
FAULTS = {"all-stalled": (stalled, None)} | {
    f"{place}-{name}": (fault, node)
    for place, node in (("leader", LEADER), ("first", FIRST))
    for name, fault in OF_ONE_NODE.items()
}
