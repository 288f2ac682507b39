"""A cluster whose nodes change their release, and what is in it from before."""

import os
import re
import subprocess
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


def read_level():
    header = Path(binaries.SOURCE, "base", "version.h").read_text()
    return int(re.search(r"(?m)^#define INSI_LEVEL (\d+)", header)[1])


# Several releases can have one level, so an upgrade need not raise it.
EARLIER = read_earlier()  # oldest first
LEVEL = read_level()  # of the release under test
NEW = Release("new", LEVEL, binaries.INSID)
LAST = EARLIER[-1]
LAST_LOWER = [one for one in EARLIER if one.level < LEVEL][-1]  # LAST, unless that has our level
RECENT = [LAST] if LAST is LAST_LOWER else [LAST_LOWER, LAST]  # the gate builds only these
RELEASES = {one.level: one.insid for one in reversed(EARLIER)}  # the first release of each level
OLD = RELEASES[0]

# What an old release says that does not understand the log of a newer one.
TOO_OLD = ["event=(log|snapshot)_refused", "event=raft_failed", "event=child_gave_up child=raft"]


class Upgrade:
    """Begins with all nodes at an earlier release, except the first `new` ones. That is `release`,
    or else the first release of `level`."""

    def __init__(self, cluster, new=0, level=0, release=None):
        self.cluster, self.nodes = cluster, cluster.nodes
        self.level = release.level if release else level
        for node in self.nodes[new:]:
            node.insid = release.insid if release else RELEASES[level]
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

    def wait_shown(self, node):
        """Until the node, which runs the new release, says which release each member runs."""
        version = subprocess.run([binaries.INSID, "--version"], capture_output=True, text=True, check=True)

        def is_right():
            shown = self.cluster.status(node) or {"members": []}
            runs = {one["id"]: (one["level"] > 0, one["version"]) for one in shown["members"]}
            sizes = {one["id"] for one in shown["members"] if one["data_bytes"] is not None}
            return runs == {
                one.id: (True, version.stdout.split()[-1]) if self.is_new(one) else (False, None)
                for one in self.nodes
            } and sizes <= {one.id for one in self.nodes if self.is_new(one)}

        until(is_right, f"{node.id} shows who runs what", pause=0.05)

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

    def wait_level(self, level=LEVEL):
        """Until all nodes know that it has risen to this one, which one entry of the log did. If
        the cluster had this level before, no entry may have raised it."""
        must_rise = level != self.level
        if must_rise:
            until(lambda: all(self.raises().values()), "the level rises", pause=0.05)
        found = {
            (int(line.fields["level"]), line.fields["since_index"])
            for lines in self.raises().values()
            for line in lines
        }
        assert [to for to, _ in found] == ([level] if must_rise else []), found

        def is_shown(node):  # raft logs it before it tells the gateways
            return (self.cluster.ask(node, "/healthz") or {}).get("level") == level

        until(lambda: all(map(is_shown, filter(self.is_new, self.nodes))), "the gateways know it")
        self.level = level


def expect_stop(node):
    assert node.stop() == 0


def back_up(node):
    with closing(node.root()) as client:
        return expect(client.call("GET", "/admin/backup"), 200).body


def write_until(condition, node, token, value="x" * 2000):
    """Grows the log of the node, whose old parts go with the next snapshots."""
    client = node.client(token)

    def holds():
        expect(client.batchset([(f"more/{one}", value) for one in range(100)]), 200)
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
        # The time of a rescue node stands still at the last write, which must follow the expiry.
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

    def check(self, node, shift=0):
        """shift: how much higher the indexes of events are than when they were published."""
        client, other = node.client(self.token), node.client(self.other)
        found = {item["key"]: item["value"] for item in client.iterate_all("value/", values="true")}
        assert found == self.values
        assert expect(client.get("set"), 200).index == self.index
        expect(client.get("deleted"), 404)
        assert expect(client.get("bumped"), 200).data == "21"
        assert expect(client.atomic_get("atomic"), 200).json["value"] == 35
        if node.insid == OLD:  # it serves the cache before it knows cluster time

            def knows_time():
                return client.cache_get("cached/0").json.get("ttl", 0) <= 3600

            until(knows_time, f"{node.id} knows cluster time", pause=0.05)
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
            subscriber.wait_index(self.events[-1] + shift)
            events = subscriber.events
            assert [event["index"] - shift for event in events] == self.events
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
