"""Cache and queues on a tmpfs that is smaller than cache.maxBytes: what does not fit is 507, and all
else goes on."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import metrics
from harness.cache_load import KEYS, CacheLoad
from harness.client import expect
from harness.log import wait_for_any
from harness.publisher import publish_all
from harness.restoring import back_up
from harness.runs import drain, kept_bytes, push_all
from harness.wait import until

TMPFS_MIB = 64  # what containers have


def check_goes_on(client):
    """What frees room, what needs none, and reads."""
    for n in range(20):
        expect(client.cache_delete(f"k{n}"), 200)
        assert client.cache_get(f"k{n}").status in (200, 404)  # the load may have set it again
    expect(client.queue_delete("nothing"), 200)
    until(lambda: client.call("GET", "/readyz").status == 200, "it is ready, after any election")


@pytest.mark.long
def test_what_does_not_fit_is_refused_while_snapshots_are_made(on_tmpfs):
    cluster, _ = on_tmpfs([TMPFS_MIB], raft={"snapshotLogSize": "4MiB"})
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    client = node.client(token)
    pids = [process.pid for process in node.all_processes()]
    expect(client.queue_new("q"), 200)
    items = 0
    while client.push("q", "i" * 10_000).status == 200 and items < 100:
        items += 1
    with CacheLoad([node], token) as load:
        load.wait_for(507, 200)
        node.log.wait_for("snapshot_made", node.log.size(), 60)
        load.wait_for(507, 200)
        check_goes_on(client)
        for _ in range(items):
            assert expect(client.pop("q"), 200).json["value"] == "i" * 10_000
    assert set(load.counts) == {200, 507} and load.lost == 0, load.counts
    for n in range(KEYS):
        expect(client.cache_delete(f"k{n}"), 200)
    until(lambda: client.cache_set("again", "v" * 100_000).status == 200, "there is room again")
    assert [process.pid for process in node.all_processes()] == pids
    assert node.log.lacks("apply_held")
    client.close()


@pytest.mark.long
def test_the_smallest_tmpfs_of_a_cluster_is_not_overrun(on_tmpfs):
    cluster, _ = on_tmpfs([300, 200, 48], raft={"snapshotLogSize": "8MiB"})
    token = cluster.create_key("tenant")
    with CacheLoad(cluster.nodes[:2], token) as load:
        load.wait_for(507, 300)
        for node in cluster.nodes:
            client = node.client(token)
            check_goes_on(client)
            client.close()
        load.wait_for(507, 300)
    assert set(load.counts) == {200, 507} and load.lost == 0, load.counts
    cluster.wait_equal()
    assert all(node.log.lacks("apply_held") for node in cluster.nodes)
    wait_for_any(cluster.nodes, "cache_limited", id="node2")


@pytest.mark.long
def test_a_member_that_was_away_still_counts(on_tmpfs):
    """Else it would have to hold more than it can when it is back."""
    cluster, _ = on_tmpfs([200, 200, 48])
    token = cluster.create_key("tenant")
    small, others = cluster.nodes[2], cluster.nodes[:2]
    with CacheLoad(others, token) as load:
        load.wait_for(507, 100)
        small.stop()
        cluster.wait_leader(others).restart_worker("raft", 9)
        cluster.wait_leader(others)
        load.wait_for(507, 300)
    small.start()
    cluster.wait_equal()
    assert small.log.lacks("apply_held")


@pytest.mark.long
def test_a_snapshot_replaces_what_leaves_no_room_for_it(on_tmpfs):
    """A follower that fell behind has the old state and is sent the new one."""
    cluster, _ = on_tmpfs([TMPFS_MIB] * 3, raft={"snapshotLogSize": "1MiB"})
    token = cluster.create_key("tenant")
    late = cluster.followers(cluster.wait_leader())[0]
    others = [node for node in cluster.nodes if node is not late]
    publish_all(others[0], token, "t", ["x" * 20_000] * 1000)  # more than is retained
    with CacheLoad(others, token) as load:
        load.wait_for(507, 50)
        late.kill()  # its maps stay on tmpfs
        for _ in range(4):  # then the others' logs begin after what it has
            positions = [node.log.size() for node in others]
            for node, position in zip(others, positions):
                node.log.wait_for("snapshot_made", position, 60)
        late.start()
    late.log.wait_for("snapshot_loaded", process="cacheq")
    cluster.wait_equal()


@pytest.mark.extra
@pytest.mark.parametrize("sizes", [[150], pytest.param([500, 150, 500], marks=pytest.mark.long)])
def test_large_values_are_stored_up_to_the_limit_of_the_cache(on_tmpfs, sizes):
    """The tmpfs has no space for the pieces of one and for the value itself."""
    cluster, _ = on_tmpfs(sizes, limits={"maxValue": "40MiB", "maxBody": "64MiB"})
    client = cluster.tenant("tenant")
    expect(client.cache_set("small", "v"), 200)
    cluster.wait_equal()
    statuses = [client.cache_set(f"k{n}", "v" * (40 << 20)).status for n in (0, 0, 1)]
    assert statuses == [200, 200, 507], statuses
    expect(client.cache_set("small", "w"), 200)
    expect(client.cache_delete("small"), 200)
    cluster.wait_equal()
    assert all(node.log.lacks("apply_held") for node in cluster.nodes)
    client.close()


@pytest.mark.extra
def test_the_room_that_a_rehearsal_took_is_not_needed_again(on_tmpfs, tmp_path):
    """The pages of an aborted transaction stay in the map's file, where the next one finds them."""
    held = tmp_path / "held"  # without the verdict of events, cacheq has to rehearse
    cluster, disks = on_tmpfs(
        [150],
        limits={"maxValue": "40MiB", "maxBody": "64MiB"},
        environment={"INSI_TEST_FAIL": f"verdict_given_events:hold:{held}"},
    )
    node, client = cluster.nodes[0], cluster.tenant("tenant")
    value = "v" * (40 << 20)
    event = {"call": "/events", "topic": "t", "data": 1}
    entry = {"call": "/cache/set", "key": "k", "value": value, "ttl": 600}
    expect(client.publish("t", 0), 200)
    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(client.call, "POST", "/transaction", {"do": [event, entry]})
        until(lambda: disks[0].free() < 2 * len(value), "cacheq rehearses")
        node.log.wait_for("failpoint", process="events")
        held.write_text("continue")
    expect(answer.result(), 200)
    assert node.log.lacks("map_moved_to_disk")
    expect(client.cache_delete("k"), 200)
    client.close()


@pytest.mark.long
@pytest.mark.watchdog
def test_a_large_job_is_handed_out_where_it_has_little_room(on_tmpfs):
    """Each of these calls writes the whole item again. Three copies fit. A compaction may add a
    fourth, and cacheq then restarts with its map on the disk."""
    cluster, _ = on_tmpfs([150], limits={"maxValue": "40MiB", "maxBody": "64MiB"})
    client = cluster.tenant("tenant")
    expect(client.queue_new("q"), 200)
    expect(client.push("q", "v" * (40 << 20)), 200)
    for _ in range(2):
        lease = expect(client.pop("q", lease=60), 200).json["id"]
        expect(client.extend("q", lease, 90), 200)
        expect(client.nack("q", lease), 200)
    log = cluster.nodes[0].log
    for ended in log.so_far("child_exited"):
        assert ended.fields["child"] == "cacheq" and "tmpfs" in ended.fields["reason"]
        log.wait_for("map_moved_to_disk", process="cacheq")
    client.close()


@pytest.mark.parametrize(
    ("mib", "size", "call"),
    [
        (32, 1400, "move"),
        pytest.param(32, 1400, "nack", marks=pytest.mark.long),
        pytest.param(44, 500_000, "extend", marks=pytest.mark.long),
    ],
)
def test_a_full_queue_can_be_worked_on(on_tmpfs, mib, size, call):
    """Two of the small items share a page until they move. An extend copies the large ones."""
    cluster, _ = on_tmpfs([mib])
    node, client = cluster.nodes[0], cluster.tenant("tenant")
    publish_all(node, client.token, "t", ["x" * 20_000] * 600)  # events take all of their part
    expect(client.queue_new("dead"), 200)
    expect(client.queue_new("q", lease=600, max_attempts=1, dead="dead"), 200)
    pushes = [{"call": "/queue/push", "key": "q", "value": "v" * size}] * (500_000 // size)
    count, ids = 0, []
    while (answer := client.post("/transaction", {"do": pushes})).status == 200:
        count += len(pushes)
    expect(answer, 507, "STORAGE_FULL")
    assert count * size > 2 << 20
    while call == "move" and expect(client.queue_move("q", to="dead"), 200).json["more"]:
        pass
    while call != "move" and len(ids) < count:
        ids += [item["id"] for item in expect(client.pop("q", count=1000), 200).json["items"]]
    for at in range(0, len(ids), 1000):
        body = {"key": "q", "ids": ids[at : at + 1000]} | ({"lease": 9} if call == "extend" else {})
        assert expect(client.post(f"/queue/{call}", body), 200).json["lost"] == []
    assert client.queue_length("dead").json["length"] == (0 if call == "extend" else count)
    expect(client.queue_purge("q"), 200)
    assert node.log.lacks("apply_held")
    client.close()


@pytest.mark.long
def test_a_large_event_that_does_not_fit_goes_to_the_disk(on_tmpfs):
    cluster, disks = on_tmpfs([150], limits={"maxValue": "40MiB", "maxBody": "64MiB"})
    client = cluster.tenant("tenant")
    disks[0].fill(30)
    for event in ("v" * (38 << 20), "v"):
        expect(client.publish("t", event), 200)
    cluster.nodes[0].log.wait_for("map_moved_to_disk", process="events")
    client.close()


@pytest.mark.extra
def test_results_of_transactions_do_not_overfill_the_tmpfs(on_tmpfs):
    cluster, _ = on_tmpfs([64])
    node, client = cluster.nodes[0], cluster.tenant("tenant")
    publish_all(node, client.token, "t", ["x" * 20_000] * 1000)
    expect(client.call("POST", "/queue/new", {"key": "q"}), 200)
    expect(client.cache_set("k", "v" * 500_000, 600), 200)
    item = {"key": "q", "value": "v" * 500_000}
    until(lambda: client.call("POST", "/queue/push", item).status == 507, "it is full", 30)
    read, pop = {"call": "/cache/get", "key": "k"}, {"call": "/queue/pop", "key": "q", "lease": 60}

    def status(calls, key=None):
        body = {"do": calls + [{"call": "/set", "key": "a", "value": "b"}]}
        headers = {"Idempotency-Key": key} if key else {}
        return client.call("POST", "/transaction", body, headers=headers).status

    assert [status([read] * 32) for _ in range(4)] == [200] * 4
    assert [status([read], f"key{n}") for n in range(60)] == [200] * 3 + [429] * 57
    assert status([pop] * 30) == 413
    assert status([pop]) == 200
    assert status([{"call": "/cache/delete", "key": "k"}], "small") == 200
    assert node.log.lacks("apply_held")
    client.close()


@pytest.mark.extra
@pytest.mark.parametrize("size", [1000, pytest.param(200, marks=pytest.mark.extra)])
def test_a_full_cache_and_a_full_share_of_runs_fit_a_container(on_tmpfs, size):
    cluster, _ = on_tmpfs([TMPFS_MIB])
    node, client, root = cluster.nodes[0], cluster.tenant("tenant"), cluster.nodes[0].root()
    publish_all(node, client.token, "t", ["x" * 20_000] * 1000)  # events take all of their part
    expect(client.queue_new("q", keep_runs=3600), 200)
    drained = []
    for _ in range(2):  # the second turn fills the cache beside a full share
        while (answer := push_all(client, "q", ["v" * size] * 200)).status == 200:
            pass
        expect(answer, 507, "STORAGE_FULL")
        drained.append(drain(client, "q"))
    assert drained[0] == drained[1]
    assert 0.99 < kept_bytes(root) / (metrics.read(root).get("cache_limit_bytes") / 8) <= 1
    assert node.log.lacks("map_moved_to_disk") and node.log.lacks("apply_held")
    client.close()
    root.close()


def check_without_a_size(node, gauge):
    with closing(node.root()) as root:
        for number in range(18):  # a snapshot checks the free space again after 16 MiB
            expect(root.cache_set(f"k{number}", "v" * 1_000_000, 3000), 200)
        expect(root.set("k", "v"), 200)
        expect(root.publish("t", 1), 200)
        assert metrics.read(root).get("map_on_disk") == 0
        assert gauge not in root.call("GET", "/metrics").body.decode()
    assert back_up(node)
    assert node.stop() == 0
    assert node.log.lacks("board_on_disk") and node.log.lacks("map_not_copied")


@pytest.mark.extra
def test_only_memory_limits_a_tmpfs_without_a_size(on_tmpfs):
    cluster, _ = on_tmpfs([0])
    check_without_a_size(cluster.nodes[0], "insi_tmpfs_size_bytes")


@pytest.mark.extra
def test_a_disk_without_a_size_is_not_full(make_cluster, disk_of):
    cluster = make_cluster()
    disk_of(cluster, lambda disk: disk.tmpfs(0))
    check_without_a_size(cluster.start().nodes[0], "insi_disk_size_bytes")
