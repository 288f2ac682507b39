"""insic at a node of 0.3.0, which ignores the parameters `ping` and `rewind`."""

import time
from contextlib import closing

from harness.client import expect

SILENCE = 6  # seconds after which insic leaves a node that has agreed to its pings


def test_insic_stays_at_a_quiet_node_that_sends_no_more_pings(make_old, insic):
    cluster = make_old(count=1, level=2).cluster
    common = ["--config", cluster.config_path, "--root"]
    with (
        insic.start(*common, "subscribe", "t") as events,
        insic.start(*common, "watch", "k") as keys,
        closing(cluster.nodes[0].root()) as root,
    ):
        for running in (events, keys):
            running.wait_error("Connected to")
        time.sleep(SILENCE + 1)  # the silence is the scenario
        expect(root.set("k", "1"), 200)
        expect(root.publish("t", "one"), 200)
        assert events.wait_lines(1) == ["Received event on topic 't': one"]
        assert keys.wait_lines(1) == ["set\tk\t1"]
        assert b"Lost" not in events.err + keys.err
