"""A cluster whose nodes change their release, and what is in it from before."""

import os
import re
import threading
from collections import namedtuple
from contextlib import closing
from pathlib import Path

from harness import binaries, timing
from harness.client import expect
from harness.subscriber import Subscriber
from harness.wait import until


Release = namedtuple("Release", "name level insid")  # insid is None if the release was not built
FOLDERS = os.environ.get("INSI_RELEASES", "").split()  # one for each row of the file RELEASES


def read_earlier():
    rows = re.findall(r"(?m)^([\d.]+) +(\d+) ", Path(binaries.SOURCE, "RELEASES").read_text())
    return [
        Release(name, int(level), None if folder == "-" else os.path.join(folder, "bin", "insid"))
        for (name, level), folder in zip(rows, FOLDERS or ["-"] * len(rows), strict=True)
    ]


def read_level(name):
    header = Path(binaries.SOURCE, "base", "version.h").read_text()
    return int(re.search(rf"(?m)^#define {name} (\d+)", header)[1])


# Several releases can have one level, so an upgrade need not raise it.
EARLIER = read_earlier()  # oldest first
LEVEL = read_level("INSI_LEVEL")  # of the release under test
SUPPORTED = [one for one in EARLIER if one.level >= read_level("INSI_LOWEST_LEVEL")]
REFUSED = EARLIER[-len(SUPPORTED) - 1]  # the last release whose nodes are no peers of ours
LAST = EARLIER[-1]  # the gate builds only this one

SMALL = {"raft": {"snapshotLogSize": "64KiB"}}  # so that snapshots are made all the time
# What an old release says that does not understand the log of a newer one.
TOO_OLD = ["event=(log|snapshot)_refused", "event=raft_failed", "event=child_gave_up child=raft"]


class Upgrade:
    """Begins with all nodes at an earlier release, except the first `new` ones."""

    def __init__(self, cluster, new=0, release=LAST):
        self.cluster, self.nodes, self.level = cluster, cluster.nodes, release.level
        for node in self.nodes[new:]:
            node.insid = release.insid
        cluster.start().wait_leader()

    @staticmethod
    def is_new(node):
        return node.insid == binaries.INSID

    def install(self, node, insid=binaries.INSID, kill=False, wait=True, **how):
        """Stops the node, or kills it, and starts it with the other programs."""
        if node.is_running():
            node.kill() if kill else expect_stop(node)
        node.insid = insid
        node.start(wait=wait, **how)
        if wait:
            self.cluster.wait_leader()

    def lead(self, node):
        """Has this node lead."""

        def leads():
            if self.cluster.wait_leader() is node:
                return True
            client = self.nodes[0].root()
            client.transfer(node.id)
            client.close()
            return False

        until(leads, f"{node.id} leads", 30, 0.2)

    def finish(self):
        """Upgrades the remaining nodes."""
        for node in self.nodes:
            if not self.is_new(node):
                self.install(node)
        self.wait_level()

    # ---- the level

    def raises(self):
        """{node id: log lines that say that the cluster is above the level that it had}"""
        return {
            node.id: [
                one for one in node.log.so_far("cluster_level") if int(one.fields["level"]) > self.level
            ]
            for node in self.nodes
        }

    def check_level_is_old(self):
        assert not any(self.raises().values()), self.raises()

    def wait_level(self):
        """Until all nodes know that it has risen to ours, which one entry of the log did. If the
        cluster had this level before, no entry may have raised it."""
        must_rise = LEVEL != self.level
        if must_rise:
            until(lambda: all(self.raises().values()), "the level rises", pause=0.05)
        found = {
            (int(line.fields["level"]), line.fields["since_index"])
            for lines in self.raises().values()
            for line in lines
        }
        assert [to for to, _ in found] == ([LEVEL] if must_rise else []), found

        def is_shown(node):  # raft logs it before it tells the gateways
            return (self.cluster.ask(node, "/healthz") or {}).get("level") == LEVEL

        until(lambda: all(map(is_shown, filter(self.is_new, self.nodes))), "the gateways know it")


def expect_stop(node):
    assert node.stop() == 0


def write_until(condition, node, token):
    """Grows the log of the node, whose old parts go with the next snapshots."""
    client = node.client(token)

    def holds():
        expect(client.batchset([(f"more/{one}", "x" * 2000) for one in range(100)]), 200)
        return condition()

    until(holds, f"the log of {node.id} is cut", 60)
    client.close()


def cut_log(node, token, index):
    """Writes until the node no longer needs its log up to the index."""

    def is_cut():
        return any(int(line.fields["index"]) > index for line in node.log.find("log_cut"))

    write_until(is_cut, node, token)


def outrun(cluster, stopped, token):
    """Afterwards, this node needs a snapshot from whichever other node leads."""
    others = cluster.followers(stopped)
    with closing(others[0].client(token)) as client:
        missed = expect(client.set("more/missed", ""), 200).index
    for node in others:
        cut_log(node, token, missed)


class Contents:
    """Some of everything that a cluster keeps, written through one of its nodes. check() looks
    whether a node still shows it all."""

    VALUES = 400

    def __init__(self, cluster):
        self.cluster = cluster
        self.token, self.other = cluster.create_key("contents"), cluster.create_key("other")
        client = cluster.nodes[0].client(self.token)
        self.values = {f"value/{one:04d}": f"{one}." * (1 + one % 50) for one in range(self.VALUES)}
        self.values |= {"value/ключ": "значение \U0001f511", "value/large": "x" * 300_000}
        items = list(self.values.items())
        for first in range(0, len(items), 100):
            expect(client.batchset(items[first : first + 100]), 200)
        self.index = expect(client.set("set", "once"), 200).index
        expect(client.set("deleted", "x"), 200)
        expect(client.delete("deleted"), 200)
        for _ in range(7):
            expect(client.bump("bumped", 3), 200)
            expect(client.atomic_add("atomic", 5), 200)
        for one in range(50):
            expect(client.cache_set(f"cached/{one}", f"c{one}", 3600), 200)
        with timing.expiring():
            expect(client.cache_set("expired", "x", 0.05), 200)
        expect(client.queue_new("queue"), 200)
        for one in range(60):
            expect(client.push("queue", f"item {one}"), 200)
        self.popped = 0
        until(lambda: client.cache_get("expired").status == 404, "the entry expires", pause=0.01)
        self.events = [expect(client.publish("topic", {"n": one}), 200).index for one in range(80)]
        client.close()
        self._write_others()

    def _write_others(self):
        """Another key's data, and a key that is deleted with all it has."""
        client = self.cluster.nodes[-1].client(self.other)
        expect(client.set("set", "of another"), 200)
        client.close()
        self.gone = self.cluster.create_key("gone")
        client = self.cluster.nodes[0].client(self.gone)
        for first in range(0, 600, 100):
            expect(client.batchset([(f"k{one}", "x" * 500) for one in range(first, first + 100)]), 200)
        client.close()
        root = self.cluster.nodes[0].root()
        expect(root.delete_key(self.gone), 200)
        root.close()

    def check(self, node):
        client, other = node.client(self.token), node.client(self.other)
        found = {item["key"]: item["value"] for item in client.iterate_all("value/", values="true")}
        assert found == self.values
        assert expect(client.get("set"), 200).index == self.index
        expect(client.get("deleted"), 404)
        assert expect(client.get("bumped"), 200).data == "21"
        assert expect(client.atomic_get("atomic"), 200).json["value"] == 35
        for one in range(50):
            entry = expect(client.cache_get(f"cached/{one}"), 200).json
            assert entry["data"] == f"c{one}" and 3000 < entry["ttl"] <= 3600, entry
        expect(client.cache_get("expired"), 404)
        assert expect(client.pop("queue"), 200).json["value"] == f"item {self.popped}"
        self.popped += 1
        assert expect(client.queue_length("queue"), 200).json["length"] == 60 - self.popped
        assert expect(other.get("set"), 200).data == "of another"
        gone = node.client(self.gone)
        expect(gone.get("k1"), 401)
        for one in (client, other, gone):
            one.close()
        with Subscriber(node, self.token, "topic", after=0) as subscriber:
            subscriber.wait_index(self.events[-1])
            events = subscriber.events
            assert [event["index"] for event in events] == self.events
            assert [event["data"]["n"] for event in events] == list(range(80))


class WaitingPop:
    """A pop that waits at a node; push() at another one must feed it."""

    def __init__(self, cluster, node, token, queue):
        self.cluster, self.token, self.queue = cluster, token, queue
        client = node.client(token)
        expect(client.queue_new(queue), 200)
        self.answer, self.client = None, client
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        self.answer = self.client.pop(self.queue, 60)

    def feed(self, node, value):
        client = node.client(self.token)
        expect(client.push(self.queue, value), 200)
        client.close()
        self.thread.join(20)
        assert not self.thread.is_alive(), "the pop still waits"
        assert expect(self.answer, 200).json["value"] == value
        self.client.close()
