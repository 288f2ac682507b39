"""A node with a history goes back to a release without one, and returns."""

from contextlib import closing

from upgrading import RELEASES, Contents, back_up, expect_stop

from harness import rescue
from harness.client import expect

LAST_WITHOUT = 7


def test_a_history_that_an_older_release_has_interrupted_is_dropped(make_old):
    upgrade = make_old(level=LAST_WITHOUT)
    cluster, node = upgrade.cluster, upgrade.nodes[2]
    contents = Contents(cluster)

    def install_with_history():
        expect_stop(node)
        cluster.rewrite(**rescue.HISTORY)
        upgrade.install(node)
        rescue.wait_history(cluster, [node])

    install_with_history()
    with closing(node.root()) as root:
        early = expect(root.set("early", "write"), 200).index
    reach = {one["id"]: one["history_seconds"] for one in cluster.status(node)["members"]}
    assert [name for name, seconds in reach.items() if seconds is not None] == [node.id]
    with (
        rescue.rescue_node(cluster, node.data, early + 1) as opened,
        closing(opened.nodes[0].root()) as root,
    ):
        expect(root.get("early"), 200)

    del cluster.settings.values["history"]
    cluster.rewrite()
    upgrade.install(node, RELEASES[LAST_WITHOUT])
    with closing(node.root()) as root:
        for _ in range(3):  # fills a segment, and cuts the log after it
            late = [expect(root.set("large", "x" * 2**20), 200).index for _ in range(5)][-1]
            back_up(node)
        back_up(node)
    contents.check(node)
    with rescue.empty_node(cluster) as target:
        assert rescue.prepare_committed(target.nodes[0], node.data, late) == "gap"

    install_with_history()
    node.log.wait_for("history_dropped", reason="gap")
    contents.check(node)
    with rescue.empty_node(cluster) as target:
        assert rescue.prepare(target.nodes[0], node.data, early + 1) == "too_old"
