"""The programs that `make test-arm64` has cross-built, under QEMU."""

import shutil
from contextlib import closing
from pathlib import Path
from subprocess import check_output

from harness import binaries
from harness.client import expect
from harness.settings import PATIENT

ARM64 = Path(binaries.BUILD, "arm64")
QEMU = [f"{ARM64}/qemu/usr/bin/qemu-aarch64-static", "-L", f"{ARM64}/sysroot"]
SMALL_MAPS = {"INSI_TEST_MAP_BYTES": str(1 << 30)}  # QEMU 7 keeps a record for each mapped page


def install(folder: Path) -> str:
    """Returns an insid whose workers are scripts, because the kernel cannot execute arm64."""
    (folder / "libexec").mkdir()
    for program in (ARM64 / "build/libexec").iterdir():
        script = folder / "libexec" / program.name
        script.write_text(f'#!/bin/sh\nexec {" ".join(QEMU)} {program} "$@"\n')
        script.chmod(0o755)
    return shutil.copy(ARM64 / "build/insid", folder)


def test_three_nodes_open_native_data_serve_and_fail_over(make_cluster, tmp_path: Path) -> None:
    def insic(*words: str) -> str:
        options = ["--config", cluster.config_path, "--root", "--timeout", "1m"]
        return check_output([*QEMU, ARM64 / "build/insic", *options, *words], text=True).strip()

    cluster = make_cluster(3, limits=PATIENT, gateway={"processes": 1})
    cluster.start(environment=SMALL_MAPS).wait_voters()
    with closing(cluster.nodes[0].root()) as client:
        expect(client.set("old", "native"), 200)
        expect(client.queue_new("jobs"), 200)
    insid = install(tmp_path)
    for node in cluster.nodes:
        assert node.stop() == 0
        node.prefix, node.insid = QEMU, insid
    cluster.start(environment=SMALL_MAPS)

    insic("set", "new", "emulated")
    insic("queue", "push", "jobs", "job")
    leader = cluster.wait_leader()
    leader.kill()
    with closing(cluster.wait_leader(cluster.followers(leader), leader).root()) as client:
        assert expect(client.pop("jobs"), 200).json["value"] == "job"
        expect(client.publish("topic", 1), 200)
    assert [insic("get", key) for key in ("old", "new")] == ["native", "emulated"]

    leader.prefix, leader.insid = [], binaries.INSID  # both processors must reach the same state
    leader.start(environment=SMALL_MAPS)
    cluster.wait_equal()
