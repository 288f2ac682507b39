"""What a killed insid leaves on the tmpfs never counts, whichever copy of its folder runs next."""

import glob
import os
import shutil
import signal
import subprocess
from contextlib import closing

import pytest

from harness import maps
from harness.client import expect
from harness.subscriber import Subscriber
from harness.wait import until


def write(node, texts):
    with closing(node.root()) as root:
        expect(root.queue_new("q"), 200)
        for text in texts:
            expect(root.post("/append", {"key": "k", "value": text}), 200)
            expect(root.push("q", text), 200)
            expect(root.publish("t", text), 200)


def check(node, texts):
    with closing(node.root()) as root, Subscriber(node, root.token, "t", after=0) as subscriber:
        assert expect(root.get("k"), 200).data == texts
        assert "".join(expect(root.pop("q"), 200).json["value"] for _ in texts) == texts
        until(lambda: len(subscriber.events) >= len(texts), "all events arrive")
        assert "".join(event["data"] for event in subscriber.events) == texts


def kill_with_clean_maps(node):
    """Releases up to 0.5.0 marked a map on the tmpfs as clean when its worker stopped."""
    node.process.send_signal(signal.SIGSTOP)
    for worker in ("storage", "cacheq", "events"):
        position = node.log.size()
        node.signal_worker(worker, signal.SIGTERM)
        node.log.wait_for("map_closed", position, process=worker)
        with open(f"{maps.folder(node, worker)}/mark", "w", encoding="ascii") as mark:
            mark.write("insi-map 1\nboot 00000000-0000-0000-0000-000000000000\nclean 1\n")
    node.kill()


@pytest.mark.varied
@pytest.mark.parametrize(
    ("kept", "lost"),
    [("", "xyz"), ("bcd", ""), ("bcdefg", "x")],
    ids=["older", "newer", "diverged"],
)
def test_a_node_serves_what_its_folder_holds(cluster, node, kept, lost):
    first, second = cluster.scratch.file("first"), cluster.scratch.file("second")
    write(node, "a")
    assert node.stop() == 0
    subprocess.run(["cp", "-a", node.data, first], check=True)
    node.start()
    write(node, kept)
    node.kill()  # so this copy has no map of its own
    os.rename(node.data, second)

    os.rename(first, node.data)
    node.start().wait_started()
    write(node, lost)
    kill_with_clean_maps(node)
    shutil.rmtree(node.data)

    os.rename(second, node.data)
    node.start()
    check(node, "a" + kept)


def test_no_file_on_the_tmpfs_survives_a_start(cluster, node):
    write(node, "a")
    node.kill()
    paths = filter(os.path.isfile, glob.glob(f"{cluster.scratch.tmpfs}/*/**", recursive=True))
    files = {path: os.open(path, os.O_RDONLY) for path in paths}
    node.start().wait_started()
    survivors = [path for path, fd in files.items() if os.fstat(fd).st_nlink]
    for fd in files.values():
        os.close(fd)
    assert files and not survivors
