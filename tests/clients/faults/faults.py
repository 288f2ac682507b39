"""Three nodes behind a proxy, and the faults. Each fault lasts for a `with` block."""

import contextlib
import functools
import json
import signal
import time

from conformance.proxy import Proxy, is_write, relay, reply, with_json

from fake_server import Answer

FIRST, LEADER, HEALTHY = range(3)  # the nodes, in the order of their endpoints
LATE_SECONDS = 1
STALL_SECONDS = 15


class Site(Proxy):
    """The endpoints of a cluster. `actions` has what happens to all requests for a node."""

    def __init__(self, cluster, make_cluster, fault, victim):
        super().__init__(cluster.nodes)
        self.cluster, self.make_cluster, self.actions = cluster, make_cluster, {}
        self.victim = victim
        self.stops_cluster = victim != FIRST and fault in (killed, frozen, cut_off, stalled)
        self.spares_streams = getattr(fault, "func", None) is proxy_error
        self.outage = STALL_SECONDS * (fault is stalled)  # seconds for which no node will serve
        self.writes_at = {}  # the node of the last write, by its header Authorization
        self.busy = {}  # the request that is under way on each connection
        self.met = set()  # that header and the node, of the requests during the fault
        self.is_faulty = False
        if victim == FIRST:
            self.change_answer = self.hide_leader
        if cluster.network:  # its ports stay where the programs are
            self.loop.call_soon_threadsafe(cluster.network.hub.adopt_thread)

    def hide_leader(self, request, answer):
        """Callers come to the first node, also after a hiccup. In the fault, each node claims to
        lead, so that they stay where they are."""
        if request.call != "/ping" or answer.status != 200:
            return answer
        body = json.loads(answer.body)
        leader = body["node"] if self.is_faulty else self.cluster.nodes[FIRST].id
        return with_json(answer, body | {"leader": leader})

    def choose_action(self, request):
        action = self.actions.get(request.node, relay)
        if is_write(request):
            self.writes_at[request.headers.get("authorization")] = request.node

        async def act(connection, request):
            self.busy[connection] = request
            try:
                if self.is_faulty:
                    self.note(request)
                await action(connection, request)
            finally:
                del self.busy[connection]

        return act

    def note(self, request):
        if request.call != "/ping":
            self.met.add((request.headers.get("authorization"), request.node))

    @contextlib.contextmanager
    def faulty(self):
        """Notes who meets the fault that lasts for this block."""
        self.is_faulty = True
        if not self.spares_streams:
            for request in self.busy.copy().values():
                self.note(request)
        yield
        self.is_faulty = False

    async def _reroute(self, node, address):
        self.addresses[node] = address
        for connection in self.connections:
            if connection.node == node and connection in self.busy:
                connection.abort()
            elif connection.node == node and connection.node_writer:
                connection.node_writer.transport.abort()
                connection.node_writer = None

    def reroute(self, node, address):
        """Idle connections stay open, or callers might leave without asking the new address."""
        self._run(self._reroute(node, address))


@contextlib.contextmanager
def killed(site, node):
    with site.faulty():
        site.cluster.nodes[node].kill()
        yield
    site.cluster.nodes[node].start()


@contextlib.contextmanager
def frozen(site, *nodes):
    processes = [one for node in nodes for one in site.cluster.nodes[node].all_processes()]
    try:
        with site.faulty():
            for process in processes:
                process.signal(signal.SIGSTOP)
            yield
    finally:
        for process in reversed(processes):
            process.signal(signal.SIGCONT)


@contextlib.contextmanager
def cut_off(site, node):
    with site.faulty():
        site.cluster.network.isolate(node)
        yield
    site.cluster.network.heal()


@contextlib.contextmanager
def late(site, node):
    with site.faulty():
        site.late_by[node] = LATE_SECONDS
        yield
    site.late_by[node] = 0


@contextlib.contextmanager
def proxy_error(status, site, node):
    """Connections stay open, or consumers would leave the node without seeing the status.
    Open streams never see it: conformance/test_refusals.py covers them."""
    refuse = reply(Answer(status, b"no route\n", {"content-type": "text/plain"}))

    async def act(connection, request):
        if status == 502 and is_write(request):  # only the answer is lost
            await connection.forward(request)
        await refuse(connection, request)

    with site.faulty():
        site.actions[node] = act
        yield
    site.actions.clear()


@contextlib.contextmanager
def other_cluster(site, node):
    (stranger,) = site.make_cluster().start().nodes
    own = site.addresses[node]
    with site.faulty():
        site.reroute(node, (stranger.http_host, stranger.http_port))
        yield
    site.reroute(node, own)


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
