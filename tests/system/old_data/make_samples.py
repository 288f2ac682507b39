"""Makes samples with real releases. Each new level needs one, before it is released:

    build/python/bin/python tests/system/old_data/make_samples.py level-13

It builds the last release of that level, or this tree if RELEASES has none. The other names are
those of situations.py.
"""

import os
import re
import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

import kinds
import samples
from samples import FIRST_ARCHIVE, FIRST_BACKUP
from situations import SITUATIONS

from harness import binaries
from harness.archives import Archive
from harness.client import expect
from harness.cluster import Cluster
from harness.restoring import back_up
from harness.settings import PATIENT
from harness.wait import until


def build(level):
    """Returns the name of the release, and its insid."""
    rows = Path(binaries.SOURCE, "RELEASES").read_text()
    if not (releases := re.findall(rf"(?m)^([\d.]+) +{level} +(\w+)$", rows)):
        subprocess.run(["make", "-s", "all"], cwd=binaries.SOURCE, check=True)
        version = subprocess.check_output([binaries.INSID, "--version"], text=True)
        return version.split()[1], binaries.INSID
    name, commit = releases[-1]
    insid = f"build/releases/{commit}/bin/insid"
    subprocess.run(["make", "-s", insid], cwd=binaries.SOURCE, check=True)
    return name, os.path.join(binaries.SOURCE, insid)


def make_snapshot(cluster, node, level):
    """Of all that is committed. Returns it as a backup, if the release has them."""
    if level >= FIRST_BACKUP:
        return back_up(node)
    node.kill()
    cluster.rewrite(raft={"snapshotLogSize": "16KiB"})
    node.start().log.wait_for("snapshot_made", node.started_at)
    node.kill()
    cluster.rewrite(raft={})
    node.start()
    return None


def prepare_yesterday(cluster, level):
    """Returns the tenants' tokens. Afterwards, all machines have been off for 25 hours."""
    yesterday = {"INSI_TEST_WALL_OFFSET_MS": "-90000000", "INSI_TEST_BOOT_ID": "yesterday"}
    cluster.start(environment=yesterday)
    tokens = {name: cluster.create_key(name) for name in ("early", "late")}
    for token in tokens.values():
        kinds.run_all("prepare", cluster.nodes[0], token, level)
    for node in cluster.nodes:
        assert node.stop() == 0
    return tokens


def outgrow_segment(cluster, level):
    """A worker loads a snapshot only if the log lacks its beginning. The next snapshots cut it."""
    with closing(cluster.nodes[2].root()) as root:
        for _ in range(9):
            expect(root.set("filler", "x" * 2**20), 200)
        expect(root.delete("filler"), 200)
    cluster.wait_equal()
    for node in cluster.nodes[:2]:
        make_snapshot(cluster, node, level)


def write_level(cluster, level):
    """Two tenants write all kinds of data. node0 gets a snapshot with both, and stops. node1 has a
    snapshot with the first, which is also the backup. node2 has only its log. These two are killed,
    so a later release replays their logs, and must come to the state that this one has computed."""
    tokens = prepare_yesterday(cluster, level)
    last, middle, plain = cluster.start().nodes
    outgrow_segment(cluster, level)
    folder = Path(cluster.scratch.path)
    archive = Archive(cluster, folder / "archive", Path(last.insid).with_name("insic"))
    tenants = {}
    for name, node in ("early", middle), ("late", last):
        token = tokens[name]
        tenants[name] = {"token": token, "kinds": kinds.run_all("write", plain, token, level)}
        cluster.wait_equal()
        if level >= FIRST_ARCHIVE:
            archive.catch_up("--target", middle.id)
        backup = make_snapshot(cluster, node, level)
        if backup and node is middle:
            (folder / "backup").write_bytes(backup)
            with closing(node.client(token)) as early:
                tenants[name]["later_lease"] = expect(early.pop("later"), 200).json["id"]
    cluster.wait_equal()
    for node in last, middle:
        first = Path(node.data, "log", f"{1:016x}.log")
        until(lambda first=first: not first.exists(), f"the log of {node.id} is cut")
    middle.kill()
    plain.kill()
    return {"tenants": tenants}


def make(name):
    if name in SITUATIONS:
        level, count, settings, write = SITUATIONS[name]
    else:
        level, count, settings = int(name.removeprefix("level-")), 3, {}
        write = partial(write_level, level=level)
    release, insid = build(level)
    settings = {"confine": None, "limits": PATIENT} | samples.SECRETS | settings
    cluster = Cluster(count, insid=insid, **settings)
    try:
        for node in cluster.nodes:  # no test has these addresses, so its nodes never dial them
            own = cluster.settings.values["nodes"][node.id]
            own["raftBinding"] = own["raftBinding"].replace("127.0.0.1", "127.0.0.2")
        cluster.rewrite()
        notes = write(cluster)
        for node in cluster.nodes:
            assert node.clean_up()
        samples.pack(cluster.scratch.path, name, notes | {"release": release})
    finally:
        cluster.finish()


if __name__ == "__main__":
    os.environ["INSI_TEST_BOOT_ID"] = "today"
    os.environ["INSI_TEST_GATEWAYS"] = "1"
    for argument in sys.argv[1:] or sys.exit(__doc__):
        make(argument)
