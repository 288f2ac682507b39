"""API keys that are revoked while a cluster is in trouble, and clients that keep trying them.

No node may accept a write with a revoked key, answer a stale read with a valid key with 401 or
404, or show a lower level, even just after a restart."""

import collections
from functools import partial

from .client import Dropped, expect
from .load import Load
from .wait import until

STOCK = 20  # keys that wait for their revocation, so that nodes that go down know them
PAUSE = 0.01  # between two tries: a node that has just started gets one at once


class Revocations(Load):
    """Use it as a context manager. Each node has a client that writes with the key that was revoked
    last, and one that reads with a key that stays valid."""

    def __init__(self, cluster):
        self.nodes = cluster.nodes
        self.root = cluster.settings.root_token()
        client = self.nodes[0].root()
        made = expect(client.create_key("valid"), 200).json
        self.valid, self.scope = made["key"], made["id"]
        self.stock = collections.deque(
            expect(self._create(client), 200).json["key"] for _ in range(STOCK)
        )
        client.close()
        expect(self._ask(self.nodes[0], self.valid, lambda one: one.set("valid", "1"), 30), 200)
        for node in self.nodes:  # from now on, no node may miss the key or its value
            expect(self._ask(node, self.valid, lambda one: one.get("valid"), 30), 200)
        self.level = self._ask(self.nodes[0], None, self._health, 30).json["level"]
        self.revoked, self.refusals = [], collections.Counter()
        jobs = [(self._revoke, self.nodes)]
        jobs += [(job, [node]) for job in (self._write, self._read) for node in self.nodes]
        super().__init__(partial(self._run, *job) for job in jobs)

    def _create(self, client):
        return client.create_key("doomed", scope=self.scope)

    @staticmethod
    def _health(client):
        return client.call("GET", "/healthz")

    @staticmethod
    def _ask(node, token, call, timeout=2):
        client = node.client(token, timeout)
        try:
            return call(client)
        finally:
            client.close()

    def _run(self, job, nodes):
        while not self.stopping.wait(PAUSE):
            for node in nodes:
                try:
                    job(node)
                except Dropped:
                    pass
                except Exception as error:
                    error.add_note(f"at {node.id}")
                    raise

    def _revoke(self, node):
        if len(self.stock) <= STOCK:
            answer = self._ask(node, self.root, self._create)
            if answer.status != 200:
                return
            self.stock.append(answer.json["key"])
        answer = self._ask(node, self.root, lambda client: client.revoke_key(self.stock[0]))
        if answer.status in (200, 404):  # 404: an earlier try has done it
            self.revoked.append(self.stock.popleft())

    def _write(self, node):
        if not self.revoked:
            return
        answer = self._ask(node, self.revoked[-1], lambda one: one.set(f"revoked/{node.id}", "1"))
        assert answer.error_type in ("AUTHENTICATION_FAILED", "NO_LEADER"), (
            f"a revoked key got {answer}"
        )
        self.refusals[node.id] += answer.status == 401

    def _read(self, node):
        level = self._ask(node, None, self._health).json.get("level", self.level)
        assert level >= self.level, f"/healthz shows level {level}"
        answer = self._ask(node, self.valid, lambda one: one.get("valid", consistency="stale"))
        assert answer.error_type in (None, "NO_LEADER"), f"a valid key got {answer}"

    def wait_progress(self, timeout=30):
        """Until another key is revoked, and every node has refused one again."""
        revoked, refusals = len(self.revoked), self.refusals.copy()

        def has_progressed():
            self.check_alive()
            return len(self.revoked) > revoked and len(self.refusals - refusals) == len(self.nodes)

        until(has_progressed, "keys are revoked and refused", timeout, 0.05)

    def check(self):
        """Also finds writes whose clients got no answer."""
        self.check_alive()
        client = self.nodes[0].client(self.valid)
        assert client.iterate_all("revoked/") == [], "revoked keys have written"
        client.close()
        print(f"{len(self.revoked)} keys revoked, {self.refusals.total()} writes refused")
