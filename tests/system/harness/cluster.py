"""A configuration file with N nodes, each run by an insid of its own; N is 1 for most tests."""

import contextlib
import os
import signal

from .binaries import INSID
from .client import Dropped
from .network import Network, address
from .node import Node
from .ports import Ports
from .proxy import Proxies
from .scratch import Scratch
from .settings import RAFT_PORT, Settings
from .wait import until


class Cluster:
    """Owns scratch folders, ports and nodes. finish() checks what holds for every test: nodes stop
    in order, leave nothing on tmpfs, and log no error or secret that the test does not allow.
    network: gives the nodes a network of their own (network.py); proxies: and one proxy for each
    link between them (proxy.py). Both need root: network.Unavailable."""

    def __init__(self, count=1, network=False, proxies=False, insid=INSID, **options):
        self.insid = insid
        self.network = Network(count) if network or proxies else None
        self.proxies = Proxies(self.network, RAFT_PORT) if proxies else None
        hosts = [address(number) for number in range(count)] if self.network else None
        self.scratch = Scratch()
        self.ports = Ports()
        self.settings = Settings(self.scratch, self.ports, count, hosts, **options)
        self.config_path = self.scratch.file("cluster.yaml")
        self.settings.write(self.config_path)
        self.nodes = [self._node(node_id) for node_id in self.settings.node_ids()]
        if self.network:
            for number, node in enumerate(self.nodes):
                node.prefix = self.network.enter(number)
                node.connect = self.network.connect
        self.allowed = []
        self.excused = set()
        self.secrets = self.settings.secrets()
        self.records = {}  # {file name: history} for the folder of a failure
        self.kept = None

    def start(self, settle=True, **how):
        """Starts all nodes, and waits until they have started (Node.wait_started). After the first
        start, each also knows that all are voters: a learner is ready too, but cannot replace a
        leader. Without `settle`, it only waits until they are ready."""
        is_new = not any(node.process for node in self.nodes)
        for node in self.nodes:
            node.start(wait=False, **how)
        for node in self.nodes:
            node.wait_ready()
        for node in self.nodes if settle else ():
            node.wait_started()
            if is_new and len(self.nodes) > 1:
                self.wait_voters(node=node)
        return self

    def allow(self, *patterns):
        """Error lines that this test provokes, as regular expressions."""
        self.allowed.extend(patterns)

    @contextlib.contextmanager
    def excusing(self, node):
        """Allows whatever this node logs meanwhile, crashes too."""
        position = node.log.size()
        yield
        self.excused.update(node.log.problems(since=position))

    def create_key(self, name, node=0):
        """A fresh API key. Remembered, so that finish() can look for it in the logs."""
        client = self.nodes[node].root()
        answer = client.create_key(name)
        client.close()
        assert answer.status == 200, answer
        token = answer.json["key"]
        self.secrets.append(token)
        return token

    def tenant(self, name, node=0):
        """A client with an API key of its own, and so with an empty key space."""
        return self.nodes[node].client(self.create_key(name, node))

    def rewrite(self, **options):
        """Changes the configuration file (a running node reads it on SIGHUP)."""
        self.settings.values.update(options)
        self.settings.write(self.config_path)

    def set_request_timeout(self, timeout, node=None):
        """Of this node or the first one, while it runs. A short one from the start would also hit
        the writes that must succeed."""
        node = node or self.nodes[0]
        position = node.log.size()
        self.rewrite(limits={"requestTimeout": timeout})
        node.process.send_signal(signal.SIGHUP)
        node.log.wait_for("config_reloaded", position, process="gateway0")

    def _node(self, node_id):
        return Node(node_id, self.config_path, self.settings, self.scratch.path, self.insid)

    def add_node(self):
        """One more node of the file, not started. The others need not know."""
        self.nodes.append(self._node(self.settings.add_node(self.ports)))
        self.secrets = list({*self.secrets, *self.settings.secrets()})
        self.rewrite()
        return self.nodes[-1]

    def move_node(self, node):
        """Gives a node that does not run other addresses in the file."""
        kept = self.settings.values["nodes"][node.id]
        for name in ("raftBinding", "httpBinding"):
            kept[name] = f"127.0.0.1:{self.ports.take()}"
        node.http_host, node.http_port = self.settings.http_address(node.id)
        self.rewrite()

    # ---- who leads, and what all have

    @staticmethod
    def ask(node, path, timeout=5):
        """The answer of one node as JSON; None when there is none."""
        client = node.root(timeout)
        try:
            answer = client.get_path(path)
            return answer.json if answer.status == 200 else None
        except Dropped:
            return None
        finally:
            client.close()

    def status(self, node):
        """/admin/cluster as this node answers it; None while it does not."""
        return self.ask(node, "/admin/cluster")

    def term(self, node):
        """The term that this node is in. As long as it stays, nobody has stood for election."""
        return until(lambda: self.status(node), f"{node.id} knows the cluster", pause=0.05)["term"]

    def node(self, node_id):
        return next(node for node in self.nodes if node.id == node_id)

    def number(self, node):
        return self.nodes.index(node)

    def named_leader(self, nodes):
        """The node that all of these name as their leader now, or None."""
        names = {(self.ask(node, "/ping") or {}).get("leader") for node in nodes}
        name = names.pop() if len(names) == 1 else None
        return self.node(name) if name else None

    def wait_leader(self, nodes=None, other_than=None, timeout=30.0):
        """The node that all of these (all) name as their leader."""
        asked = nodes or self.nodes

        def agreed():
            leader = self.named_leader(asked)
            return leader if leader is not other_than else None

        return until(agreed, f"{[node.id for node in asked]} agree on a leader", timeout, 0.05)

    def wait_voters(self, names=None, node=None, timeout=30.0):
        """Until these (all) are the voters, as a node (the first) knows them."""
        wanted, found = set(names or self.settings.node_ids()), [None]

        def agreed():
            status = self.status(node or self.nodes[0])
            found[0] = {one["id"]: one["role"] for one in status["members"]} if status else None
            return found[0] == dict.fromkeys(wanted, "voter")

        try:
            until(agreed, f"{sorted(wanted)} are the voters", timeout, 0.05)
        except AssertionError as error:
            raise AssertionError(f"{error}: {found[0]}") from None

    def followers(self, leader):
        return [node for node in self.nodes if node is not leader]

    def wait_equal(self, nodes=None, timeout=30.0):
        """Until these nodes (all) have applied the same index, and their state hashes are equal
        there. Nobody may write meanwhile."""
        asked = nodes or self.nodes
        last = [None]

        def caught_up():
            answers = last[0] = [self.status(node) for node in asked]
            if None in answers:
                return None
            every = [worker for answer in answers for worker in answer["node"]["workers"].values()]
            if not all(worker["state_hash"] for worker in every):  # a map is being replaced
                return None
            return answers if len({worker["applied_index"] for worker in every}) == 1 else None

        try:
            answers = until(caught_up, "all nodes applied the same index", timeout, 0.05)
        except AssertionError as error:
            shown = [answer and answer["node"] for answer in last[0]]
            raise AssertionError(f"{error}: {shown}") from None
        workers = [answer["node"]["workers"] for answer in answers]
        for name in workers[0]:
            hashes = {other[name]["state_hash"] for other in workers}
            assert len(hashes) == 1, f"the nodes differ: {workers}"

    def check_repaired(self, nodes=None):
        """These nodes (all) are at the same level, and each commits a transaction. Readiness and
        equal state hashes prove neither."""
        asked = nodes or self.nodes
        calls = [{"call": "/set", "key": "repaired", "value": "yes"}]

        def agree():
            levels = {(self.ask(node, "/healthz") or {}).get("level") for node in asked}
            return len(levels) == 1 and None not in levels

        def commits(node):
            with contextlib.closing(node.root()) as root:
                answer = root.post("/transaction", {"do": calls})
            assert answer.json.get("error_type") != "UPGRADE_PENDING", f"{node.id}: {answer}"
            return answer.status == 200

        until(agree, f"{[node.id for node in asked]} are at the same level", pause=0.05)
        for node in asked:
            until(lambda node=node: commits(node), f"{node.id} commits a transaction", pause=0.05)

    # ---- the end

    def log_problems(self, since=None):
        """What stands in the logs (from the positions in since) and may not."""
        found = []
        for node in self.nodes:
            position = (since or {}).get(node.id, 0)
            lines = node.log.problems(self.allowed, position)
            found += [line for line in lines if line not in self.excused]
            found += ["a secret in the log"] * len(node.log.secrets(self.secrets, position))
        return found

    def log_positions(self):
        return {node.id: node.log.size() for node in self.nodes}

    def finish(self, failed=False, name="test"):
        """The problems found; afterwards nothing of the cluster is left, but for the folder of a
        failure (in self.kept)."""
        problems = []
        for node in self.nodes:
            if node.process and not node.clean_up():
                problems.append(f"{node.id} did not stop in order: {node.process.returncode}")
        stopped = [node for node in self.nodes if node.process and node.process.returncode == 0]
        if len(stopped) == len(self.nodes):
            problems += [f"left behind: {path}" for path in self.nodes[0].shm_leftovers()]
        problems += self.log_problems()
        self.ports.release()
        for helper in (self.proxies, self.network):
            if helper:
                helper.close()
        if failed or problems:
            for file, history in self.records.items():
                history.write(self.scratch.file(file))
            self.kept = self.scratch.keep(name)
        elif os.environ.get("INSI_TEST_KEEP_ALL"):
            self.kept = self.scratch.keep(name)
        else:
            self.scratch.remove()
        return problems
