"""Maps of older releases get a checksum, and going back and forth raises no false alarm."""

import pytest
from upgrading import NEW, RELEASES, Contents, back_up, expect_stop

from harness import damage, maps
from harness.snapshots import write

LEVEL_WITHOUT = 5  # 0.6.0


@pytest.mark.varied
@pytest.mark.parametrize("level", range(LEVEL_WITHOUT, -1, -1))
def test_an_old_map_gets_a_checksum(make_old, level):
    upgrade = make_old(1, level=level)
    contents, node = Contents(upgrade.cluster), upgrade.nodes[0]
    upgrade.install(node)
    node.log.wait_for("scrub_done", repairs=0)
    assert not upgrade.cluster.log_problems()
    upgrade.cluster.allow(*damage.REBUILD)
    damage.replace(damage.map_file(node), b"of another", b"of anyther")
    assert node.scrub().stdout == damage.REPAIRED
    contents.check(node)


def test_a_node_goes_back_and_forth_with_its_maps_and_snapshots(make_old):
    upgrade = make_old(level=LEVEL_WITHOUT)
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    contents = Contents(cluster)
    for _ in range(2):  # more than a segment, so that a lost map needs a snapshot
        write(cluster, contents.token, node, 100, value="x" * 45_000)
    for loses_maps in (False, True):
        for insid in (NEW.insid, RELEASES[LEVEL_WITHOUT], NEW.insid)[loses_maps:]:
            back_up(node)
            expect_stop(node)
            position = node.log.size()
            if loses_maps:
                maps.remove_saved(node)
            upgrade.install(node, insid)
            contents.check(node)
            assert insid != NEW.insid or node.scrub().stdout == damage.CLEAN
            node.log.expect_if(loses_maps, "snapshot_loaded", position)
    assert node.log.lacks("map_discarded")
    upgrade.check_level_is_old()
    cluster.wait_equal()
