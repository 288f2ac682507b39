"""insic marks cache entries that may be evicted, and shows their end."""


def test_a_marked_entry_gives_way_and_a_watcher_sees_that(insic, make_cluster):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    root, large = ["--config", cluster.config_path, "--root"], b"x" * 400_000
    for line in ("set page/a - 1h --evict --if-absent", "setnx page/b - 2h --evict"):
        assert insic(*root, "cache", *line.split(), stdin=large).error == ""
    with insic.start(*root, "watch", "page/", "--of", "cache") as watching:
        watching.wait_lines(2)
        for key in ("c", "d"):
            assert insic(*root, "cache", "set", key, "-", stdin=large).error == ""
        assert watching.wait_lines(4)[2:] == ["evicted\tpage/a", "evicted\tpage/b"]
    assert "STORAGE_FULL" in insic(*root, "cache", "set", "e", "-", stdin=large).error
