"""How old releases get into situations that the sample of their level does not have.

Each function gets a cluster that has not started, and returns the notes of its sample.
"""

import itertools
import shutil
from contextlib import closing
from pathlib import Path

from kinds import HOUR, ok

from harness import damage, disk
from harness.archives import Archive
from harness.publisher import publish_all
from harness.quotas import fill_queue, use
from harness.restoring import back_up
from harness.snapshots import join_from_snapshot
from harness.wait import until

CENSUS_KEYS = 8000  # they take the census several steps
MANY = [str(number) for number in range(2500)]  # more than a page, or a move
PUSHES = {"do": [{"call": "/queue/push", "key": "q", "value": "0123456789"}] * 1000}
TMPFS_MIB = 20


def uncounted(cluster):
    """0.2.0 counts no use, and its API keys have no index."""
    client = cluster.start().tenant("tenant")
    for first in range(0, CENSUS_KEYS, 1000):
        ok(client.batchset([(f"{first + n:08}", "") for n in range(1000)]))
    ok(client.cache_set("a", "", HOUR))
    ok(client.queue_new("a"))
    ok(client.push("a", ""))
    ok(client.publish("a", 1))
    for number in range(300):
        cluster.create_key(f"old{number}")
    cluster.wait_equal()
    cluster.nodes[2].kill()
    return {"token": client.token, "api_keys": 301}


def without_job_ids(cluster):
    """Items of 0.3.0 in every state."""
    client = cluster.start().tenant("tenant")
    for queue in "many", "untouched":
        ok(client.queue_new(queue))
    ok(client.push("untouched", ""))
    for values in itertools.batched(MANY, 500):
        calls = [{"call": "/queue/push", "key": "many", "value": one} for one in values]
        ok(client.post("/transaction", {"do": calls}))
    ok(client.queue_new("jobs", lease=HOUR, max_attempts=2, dead="dead"))
    ok(client.push("jobs", "died"))
    for _ in range(2):
        ok(client.nack("jobs", ok(client.pop("jobs"))["id"]))
    for value in "held", "stuck", "nacked", "returned", "waiting":
        ok(client.push("jobs", value))
    ok(client.push("jobs", "delayed", delay=2 * HOUR))
    leases = {one["value"]: one["id"] for one in (ok(client.pop("jobs")) for _ in range(4))}
    ok(client.nack("jobs", leases["nacked"], delay=HOUR))
    ok(client.nack("jobs", leases["returned"]))
    Path(cluster.scratch.file("backup")).write_bytes(back_up(cluster.nodes[0]))
    return {"token": client.token, "leases": leases, "queue_bytes": use(client, "queue_bytes")}


def backlog(cluster):
    """The cache of 0.5.0 is so full that no leased job can be passed on."""
    client = cluster.start().tenant("tenant")
    ok(client.queue_new("q", lease=HOUR))
    ok(client.queue_new("done"))
    fill_queue(client, "q", "STORAGE_FULL")
    jobs = ok(client.pop("q", count=1000))["items"]
    return {
        "token": client.token,
        "jobs": [{"id": job["id"], "bytes": len(job["value"])} for job in jobs],
    }


def page(client, key):
    """Returns the keys that the cache then has. Later letters have nearer deadlines. Three fit."""
    entry = {"key": key, "value": "x" * 5000, "ttl": 300 * (110 - ord(key)), "evict": True}
    ok(client.post("/cache/set", entry))
    return "".join(client.get_path("/cache/iterate/prefix").data)


def evictable(cluster):
    """0.5.0 evicts by the deadline."""
    client = cluster.start().tenant("tenant")
    assert [page(client, key) for key in "abcd"] == ["a", "ab", "abc", "abd"]
    return {"token": client.token}


def on_tmpfs(fill):
    def write(cluster):
        disks = disk.small_tmpfs(cluster, [TMPFS_MIB] * len(cluster.nodes))
        try:
            client = cluster.start().tenant("tenant")
            return {"token": client.token} | fill(cluster, client)
        finally:
            for one, node in zip(disks, cluster.nodes):
                node.clean_up()
                one.close()

    return write


@on_tmpfs
def full_tmpfs(cluster, client):
    """The tmpfs is as full as the release lets it get."""
    publish_all(cluster.nodes[0], client.token, "t", ["x" * 20_000] * 300)
    ok(client.queue_new("q", lease=600))
    pushed = 0
    while (answer := client.post("/transaction", PUSHES)).status == 200:
        pushed += 1000
    assert answer.error_type == "STORAGE_FULL" and pushed > 0
    return {"pushed": pushed}


@on_tmpfs
def stopped_by_tmpfs(cluster, client):
    """0.4.0 remembers the lost ids of each ack, and no limit counts them."""
    ok(client.queue_new("q"))
    ok(client.push("q", "job"))
    numbers = itertools.count()

    def is_stuck():
        client.post("/queue/ack", {"key": "q", "ids": ["1-1-1"] * 1000}, f"key{next(numbers)}")
        return any(node.log.find("apply_held", process="cacheq") for node in cluster.nodes)

    until(is_stuck, "cacheq stops", 120, 0)
    return {}


def lost_level(cluster):
    """After the loss of its snapshots, a node of 1.0.0 takes the level for 0, and stores that."""
    token = cluster.start().create_key("tenant")
    node = join_from_snapshot(cluster)
    assert node.stop() == 0
    damage.remove_snapshots(node)
    back_up(node.start())
    assert cluster.ask(node, "/healthz")["level"] == damage.newest_level(node) == 0
    archive = Archive(cluster, cluster.scratch.file("archive"), Path(node.insid).with_name("insic"))
    for name in "early", "late":
        with closing(cluster.followers(node)[0].client(token)) as client:
            ok(client.queue_new(name))
            ok(client.post("/queue/batch/new", {"key": name, "then": name}))
            ok(client.push(name, "x", headers={"tenant": "7"}, batch=name))
        cluster.wait_equal()
        archive.catch_up("--target", node.id)
    shutil.copy(*archive.backups(), cluster.scratch.file("backup"))
    return {"token": token, "stuck": node.id}


SITUATIONS = {  # the name of the sample: level, nodes, settings, function
    "uncounted": (1, 3, {}, uncounted),
    "without-job-ids": (2, 1, {}, without_job_ids),
    "backlog": (4, 1, {"cache": {"maxBytes": "32KiB"}}, backlog),
    "evictable": (4, 1, {"cache": {"maxBytes": "16KiB"}}, evictable),
    "full-tmpfs-2": (2, 1, {}, full_tmpfs),
    "full-tmpfs-3": (3, 1, {}, full_tmpfs),
    "stopped-by-tmpfs": (3, 3, {"limits": {"requestTimeout": "2s"}}, stopped_by_tmpfs),
    "lost-level": (10, 3, {}, lost_level),
}
