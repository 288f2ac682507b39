"""Calls that succeed, but probably do not do what the program means."""

from .test_job_features import queue_of


def warnings(driver, text):
    return [line for line in driver.log().splitlines() if text in line]


def test_a_wildcard_of_another_system_gets_one_warning(db, driver, proxy):
    foreign = ["orders.>", "orders.#", "orders.*.new", "*.new", "orders.*.*", "a/+/b", "a,b", "v?"]
    for _ in range(2):
        queue_of(db, topics=[*foreign, "orders.*", "*", "c++", "issue#7"])("queue.pop")
    events = db.start("subscribe", topic="users.>")
    proxy.wait_for_stream()
    db("publish", topic="users.>", data=1)
    assert events.next()["data"] == 1
    for topic, line in zip([*foreign, "users.>"], warnings(driver, "wildcard"), strict=True):
        assert topic in line


def test_a_group_that_loses_topics_gets_a_warning(db, driver):
    queue_of(db, topics=["orders.new", "refunds.*", "stock"])("queue.pop")
    queue_of(db)("queue.pop")
    queue_of(db, topics=["orders.*", "refunds.new", "stock"])("queue.pop")
    (line,) = warnings(driver, "loses the topics")
    assert "refunds.*" in line and "orders" not in line and "stock" not in line


def test_a_key_that_may_not_read_still_creates_a_group(connect, three):
    root = connect(token=three.settings.root_token())
    key = root("admin.create_key", name="blind", rights=["write", "subscribe"])["key"]
    assert queue_of(connect(token=key), topics=["t"])("queue.push", value="x")


def test_a_move_warns_of_the_jobs_that_stay(db, driver):
    old, new = queue_of(db, name="old"), queue_of(db, name="new")
    old("queue.push", value="tomorrow", delay=86400)
    new("queue.push", value="now")
    assert new("queue.move", to="old") == 1
    assert old("queue.move", to="new") == 1
    (line,) = warnings(driver, "only ready jobs have moved")
    assert "old" in line and "delayed" in line
