"""Watchers at nodes of this release, while others of the cluster run the first one."""

from harness.client import expect
from harness.wait import until
from harness.watcher import WatchSocket
from upgrading import OLD


def write(client, text):
    """Something new of each kind, and something less; {kind: the index of its last change}."""
    expect(client.batchset([("w/a", text), ("w/b", text), (f"w/{text}", "x" * 9000)]), 200)
    last = {"values": expect(client.delete(f"w/{int(text) - 1}"), 200).index}
    last["atomics"] = expect(client.atomic_add("w/n", 1), 200).index
    expect(client.cache_set(f"w/{text}", text, 600), 200)
    return last | {"cache": expect(client.cache_delete(f"w/{int(text) - 1}"), 200).index}


def follow(node, token, indexes, after=None):
    """What watchers of each kind know at these indexes: {kind: (index, map)}."""
    found = {}
    for kind, index in indexes.items():
        at = after and after[kind][0]
        with WatchSocket(node, token, {"prefix": "w/", "of": kind}, at) as watcher:
            until(lambda watcher=watcher: (watcher.last or 0) >= index, f"{kind} at {node.id}")
            is_whole = watcher.frames[0].get("reset")
            state = {} if is_whole else dict(after[kind][1])
            for frame in watcher.frames:
                state = {} if frame.get("reset") else state
                for change in frame["changes"]:
                    if change.get("deleted"):
                        state.pop(change["key"], None)
                    else:
                        state[change["key"]] = change["value"]
            found[kind] = (watcher.last, state)
    return found


def expect_state(found, text):
    large = {f"w/{text}": "x" * 9000}
    assert found["values"][1] == {"w/a": text, "w/b": text} | large, text
    assert found["atomics"][1] == {"w/n": int(text)}
    assert found["cache"][1] == {f"w/{text}": text}


def test_a_watcher_resumes_where_the_first_release_wrote_meanwhile(make_old):
    """It does not know that changes are retained, and leaves the older ones as they are."""
    upgrade = make_old(new=2)
    first, other, last = upgrade.nodes
    upgrade.lead(first)
    token = upgrade.cluster.create_key("watching")
    client = first.client(token)
    known = follow(other, token, write(client, "1"))
    expect_state(known, "1")
    upgrade.install(other, OLD)
    write(client, "2")
    upgrade.install(other)
    known = follow(other, token, write(client, "3"), known)
    expect_state(known, "3")
    upgrade.check_level_is_old()
    upgrade.install(last)
    upgrade.wait_level()
    indexes = write(client, "4")
    for node in upgrade.nodes:
        expect_state(follow(node, token, indexes, known), "4")
    client.close()
