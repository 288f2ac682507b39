"""What a later release makes of the situations that old ones have left (situations.py)."""

import itertools
from contextlib import closing

import pytest
from situations import CENSUS_KEYS, MANY, PUSHES, SITUATIONS, TMPFS_MIB, page

from harness import damage, disk
from harness.client import expect
from harness.quotas import CACHE_ENTRY, EVENT, ITEM, QUEUE, VALUE, expect_full, limit, shown, use
from harness.restoring import back_up
from harness.wait import until


@pytest.fixture
def situation(unpack, request):
    """situation(name): its sample, with the settings that it had. `client` has its token."""

    def make(name):
        _, count, settings, _ = SITUATIONS[name]
        sample = unpack(name, count, cache=settings.get("cache", {}))
        sample.client = sample.cluster.nodes[0].client(sample.notes["token"])
        request.addfinalizer(sample.client.close)
        return sample

    return make


def start_on_tmpfs(cluster, request):
    try:
        made = disk.small_tmpfs(cluster, [TMPFS_MIB] * len(cluster.nodes))
    except disk.Unavailable as reason:
        pytest.skip(f"needs mounts of its own (root): {reason}")
    for one, node in zip(made, cluster.nodes):
        request.addfinalizer(one.close)
        request.addfinalizer(node.clean_up)
    cluster.start()


def test_old_data_count_for_the_limits_on_all_nodes(situation):
    sample = situation("uncounted")
    cluster = sample.cluster.start()
    used = {"value_bytes": CENSUS_KEYS * (VALUE + 8), "cache_bytes": CACHE_ENTRY + 1}
    used |= {"queue_bytes": QUEUE + 1 + ITEM, "event_bytes": EVENT + 2}
    limit(cluster.nodes[0], sample.client, value_bytes=used["value_bytes"])
    for node in cluster.nodes:
        with closing(node.client(sample.client.token)) as client:
            until(lambda: "counting" not in shown(client), "the census is done", 60)
            assert {name: use(client, name) for name in used} == used
            expect_full(client.set("more", ""), "value_bytes")
    cluster.wait_equal()


def test_old_keys_get_ids_and_keep_their_data(situation):
    sample = situation("uncounted")
    node, client = sample.cluster.start().nodes[0], sample.client
    with closing(node.root()) as root:
        until(lambda: root.create_key("n", scope="1" * 32).status == 404, "all keys are indexed")
        rows = root.list_keys().data
        assert len({row["id"] for row in rows}) == sample.notes["api_keys"]
        [first] = [row for row in rows if row["key_name"] == "tenant"]
        heir = expect(root.create_key("heir", scope=first["scope"]), 200).json["key"]
        expect(root.post("/admin/api/delete", {"scope": first["scope"]}), 409)
        expect(root.post("/admin/api/revoke", {"id": first["id"]}), 200)
    expect(client.get("00000000"), 401)
    with closing(node.client(heir)) as client:
        expect(client.get("00000000"), 200)
    sample.cluster.wait_equal()


@pytest.mark.parametrize("source", ["backup", "folder"])
def test_items_without_a_job_id_get_one_and_can_be_steered(situation, source):
    """They count for their quota as before, until they leave in all the ways that there are."""
    sample = situation("without-job-ids")
    client, leases = sample.client, sample.notes["leases"]
    if source == "backup":
        sample.restore(source)
    else:
        sample.cluster.start()
    assert use(client, "queue_bytes") == sample.notes["queue_bytes"]
    lists = [client.all_items("jobs", state=state) for state in ("ready", "leased", "delayed")]
    items = list(itertools.chain(client.all_items("dead"), *lists, client.all_items("many")))
    jobs = {one["value"]: one["job"] for one in items}
    assert list(jobs) == [
        "died",
        "returned",
        "waiting",
        "held",
        "stuck",
        "nacked",
        "delayed",
        *MANY,
    ]
    assert len(set(jobs.values())) == len(jobs)
    assert not any("age" in one or "from" in one for one in items)

    assert expect(client.push("jobs", "new"), 200).json["job"] not in jobs.values()
    expect(client.ack("jobs", leases["held"]), 200)
    removed = [jobs[value] for value in ("held", "stuck", "nacked", "waiting")]
    assert expect(client.queue_remove("jobs", removed), 200).json["removed"] == 3
    expect(client.ack("jobs", leases["stuck"]), 409, "LEASE_LOST")
    assert expect(client.queue_remove("many", [jobs["1234"]]), 200).json["removed"] == 1

    again = expect(client.pop("jobs"), 200).json
    assert (again["job"], again["attempt"]) == (jobs["returned"], 2)
    expect(client.nack("jobs", again["id"], error="too old"), 200)
    dead = [(one["job"], one.get("from")) for one in client.all_items("dead")]
    assert dead == [(jobs["died"], None), (jobs["returned"], "jobs")]
    expect(client.queue_move("dead", jobs=[jobs["died"]]), 404, "QUEUE_NOT_FOUND")
    expect(client.queue_move("dead", jobs=[jobs["returned"]]), 200)
    expect(client.queue_move("dead", to="jobs"), 200)
    expect(client.queue_move("many", to="jobs", jobs=[jobs["2000"]]), 200)
    ready = client.all_items("jobs")
    assert [one["value"] for one in ready] == ["new", "returned", "died", "2000"]
    assert all(one["job"] == jobs[one["value"]] for one in ready[1:])
    moved = expect(client.queue_move("many", to="dead"), 200).json
    assert (moved["moved"], moved["more"]) == (1000, True)
    assert [one["job"] for one in client.all_items("dead")] == [
        jobs[value] for value in MANY[:1000]
    ]

    for queue in "jobs", "dead", "many":
        expect(client.queue_purge(queue), 200)
        expect(client.pop(queue), 404, "QUEUE_EMPTY")
        expect(client.queue_delete(queue), 200)
    # An item is left, so that the count cannot hide an error by stopping at 0.
    left = QUEUE + len("untouched") + ITEM
    until(lambda: use(client, "queue_bytes") == left, "only one item counts", 30)
    expect(client.queue_delete("untouched"), 200)
    until(lambda: use(client, "queue_bytes") == 0, "nothing counts", 30)


def test_a_backlog_in_a_full_cache_drains(situation):
    sample = situation("backlog")
    client = sample.client
    sample.cluster.start()
    expect(client.push("q", "v"), 507, "STORAGE_FULL")
    expect(client.queue_new("q", dead="dead"), 200)
    for job in sample.notes["jobs"]:
        push = {"call": "/queue/push", "key": "done", "value": "x" * 2 * job["bytes"]}
        ack = {"call": "/queue/ack", "key": "q", "id": job["id"]}
        expect(client.post("/transaction", {"do": [ack, push]}), 200)
    assert client.queue_length("done").json["length"] == len(sample.notes["jobs"])


def test_old_entries_are_evicted_first_and_by_their_deadlines(situation):
    sample = situation("evictable")
    sample.cluster.start()
    assert [page(sample.client, key) for key in "efgh"] == ["abe", "aef", "efg", "fgh"]


@pytest.mark.varied
@pytest.mark.parametrize("level", [3, 2])
def test_queues_that_fill_the_tmpfs_can_be_worked_off_and_filled_again(situation, request, level):
    """Small items of 0.3.0 grow to three times their size when they are leased."""
    sample = situation(f"full-tmpfs-{level}")
    client, batches = sample.client, []
    start_on_tmpfs(sample.cluster, request)
    while (answer := client.pop("q", count=1000)).status == 200:
        batches.append([item["id"] for item in answer.json["items"]])
    expect(answer, 404)
    assert sum(map(len, batches)) == sample.notes["pushed"]
    for ids in batches:
        assert expect(client.ack("q", ids), 200).json["lost"] == []
    expect(client.post("/transaction", PUSHES), 200)


@pytest.mark.extra
def test_a_cluster_that_a_full_tmpfs_has_stopped_recovers(situation, request):
    sample = situation("stopped-by-tmpfs")
    cluster, client = sample.cluster, sample.client
    start_on_tmpfs(cluster, request)
    assert expect(client.pop("q"), 200).json["value"] == "job"
    until(lambda: client.cache_set("k", "v").status == 200, "all nodes have sent their new limit")
    expect(client.publish("t", 1), 200)
    cluster.wait_equal()


def check_parts(node, token, names):
    with closing(node.client(token)) as client:
        for name in names:
            job = expect(client.pop(name), 200).json
            assert (job["headers"], job["batch"]) == ({"tenant": "7"}, name)


def test_a_node_that_has_lost_its_level_heals(situation):
    sample = situation("lost-level")
    cluster = sample.cluster.start()
    node = cluster.node(sample.notes["stuck"])
    check_parts(node, sample.client.token, ["early", "late"])
    back_up(node)
    assert damage.newest_level(node) >= 12
    cluster.check_repaired()


@pytest.mark.varied
@pytest.mark.parametrize("flag", ["--rescue", "--restore"])
@pytest.mark.parametrize("source, names", [("backup", ["early"]), ("archive", ["early", "late"])])
def test_its_backup_and_its_archive_are_whole(unpack, source, names, flag):
    sample = unpack("lost-level", 1)
    assert b"INSISNP\n\1\0\0\0" in (sample.folder / "backup").read_bytes(), "it names level 0"
    check_parts(sample.restore(source, flag), sample.notes["token"], names)
    sample.cluster.check_repaired()
