"""An archive begins as soon as one node has the call, and continues through the upgrade."""

from functools import partial
from pathlib import Path

import pytest
from upgrading import EARLIER, NEW, Contents, Upgrade

from harness import archive_trial, rescue
from harness.archives import Archive

LAST_WITHOUT = 8


def test_the_archiver_skips_old_nodes_and_passes_the_raise_of_the_level(make_old, tmp_path):
    upgrade = make_old(level=LAST_WITHOUT)
    archive = Archive(upgrade.cluster, tmp_path)
    assert "needs release 0.10.0" in archive.catch_up("--timeout", "8s", status=1)
    upgrade.install(upgrade.nodes[2])
    archive.catch_up()
    contents = Contents(upgrade.cluster)
    for node in upgrade.nodes[:2]:
        upgrade.install(node)
    upgrade.wait_level()
    archive.catch_up()
    assert len(archive.backups()) == 1
    with rescue.rescue_node(upgrade.cluster, tmp_path) as opened:
        contents.check(opened.nodes[0])


@pytest.mark.long
@pytest.mark.timeout(600)
def test_all_points_are_true_after_drawn_faults_and_an_upgrade(make_cluster, tmp_path):
    upgrade = Upgrade(archive_trial.make_three(make_cluster, tmp_path), level=LAST_WITHOUT)
    upgrade.install(upgrade.nodes[2])
    installs = [partial(upgrade.install, node) for node in upgrade.nodes[:2]]
    archive_trial.Trial(upgrade.cluster, tmp_path).run(4, installs)
    upgrade.wait_level()


@pytest.mark.parametrize("release", [one for one in (*EARLIER, NEW) if one.level > LAST_WITHOUT])
def test_the_archive_of_each_release_opens(make_old, tmp_path, release):
    cluster = make_old(1, release=release).cluster
    archive = Archive(cluster, tmp_path, Path(release.insid).with_name("insic"))
    archive.catch_up()
    contents = Contents(cluster)
    archive.catch_up()
    archive.verify()
    with rescue.rescue_node(cluster, tmp_path) as opened:
        contents.check(opened.nodes[0])
