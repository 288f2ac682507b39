"""insic cluster, join, remove, transfer against scripted servers: what is sent, printed and refused."""

import json
import os
import re
import signal
from datetime import datetime, timedelta, timezone

import pytest

from fake_server import DROP, NO_LEADER, Answer, ClosedPort, FakeServer, answer, refusal, three
from insic_tool import KEY

DONE = answer(status="ok", index=7)


def member(
    number, state="follower", role="voter", match=12, lag=0, level=1, version="1.2.3", **more
):
    return {
        "id": f"node{number}",
        "raft_address": f"127.0.0.1:{2 + number}",
        "http_address": f"127.0.0.1:{8443 + number}",
        "role": role,
        "state": state,
        "match_index": match,
        "lag": lag,
        "level": level,
        "version": version,
        **more,
    }


def cluster(leader="node1", **more):
    members = [
        member(0, data_bytes=98_041_856, snapshot_age_seconds=277),
        member(1, "leader", data_bytes=512, snapshot_age_seconds=None),
        member(2, "unreachable", "learner", 0, 12, data_bytes=None, snapshot_age_seconds=None),
    ]
    return answer(
        cluster_id="00" * 16,
        leader=leader,
        term=3,
        level=1,
        members=members,
        node={"id": "node0", "commit_index": 12, "workers": {}},
        **more,
    )


# ---- cluster


TABLE = """\
ID     RAFT         HTTP            ROLE     STATE        MATCH  LAG  LEVEL  VERSION  DATA     SNAPSHOT
node0  127.0.0.1:2  127.0.0.1:8443  voter    follower     12     0    1      1.2.3    93.5MiB  4m37s
node1  127.0.0.1:3  127.0.0.1:8444  voter    leader       12     0    1      1.2.3    512B     -
node2  127.0.0.1:4  127.0.0.1:8445  learner  unreachable  0      12   1      1.2.3    -        -
"""


def test_cluster_prints_a_table_of_the_members(insic):
    with three(insic, [cluster()], [DONE], [DONE]) as servers:
        run = insic("--root", "cluster")
        assert (run.status, run.err, run.text) == (0, b"", TABLE)
        assert (servers[0].last.method, servers[0].last.target) == (
            "GET",
            "/db/api/v1/admin/cluster",
        )


def test_cluster_shows_which_node_is_to_be_upgraded(insic):
    """The third has not been met."""
    members = [member(0, level=13), member(1, level=12), member(2, level=None, version=None)]
    mixed = answer(leader="node0", level=12, members=members, node={"id": "node0"})
    with three(insic, [mixed], [DONE], [DONE]):
        run = insic("--root", "cluster")
    ends = [line.split()[7:9] for line in run.text.splitlines()]
    assert ends == [["LEVEL", "VERSION"], ["13", "1.2.3"], ["12", "1.2.3"], ["unknown", "unknown"]]
    assert run.error.startswith("The cluster is at level 12")


def test_cluster_without_a_leader_says_whose_view_it_is(insic):
    with three(insic, [cluster("")], [DONE], [DONE]):
        run = insic("--root", "cluster")
    assert (run.status, run.text) == (0, TABLE)
    assert run.error == "No leader is known; this is the view of node0.\n"


def test_cluster_as_json_is_the_servers_answer(insic):
    with three(insic, [cluster("")], [DONE], [DONE]):
        run = insic("--root", "-o", "json", "cluster")
    assert run.status == 0 and run.err == b""
    assert run.out.startswith(b'{"cluster_id": "0000')


def test_cluster_of_an_answer_that_lacks_the_members(insic):
    with three(insic, [answer(leader="", node={"id": "node0"})], [DONE], [DONE]):
        run = insic("--root", "cluster")
    assert run.status == 1 and "incomplete" in run.error


# ---- ready


READY = answer(status="ok")


def test_ready_asks_all_nodes_without_a_token(insic):
    with three(insic, [READY], [READY], [READY]) as servers:
        run = insic("ready", env={"INSI_API_KEY": KEY})
        assert (run.status, run.err) == (0, b"")
        assert run.text == "NODE   STATE\nnode0  ready\nnode1  ready\nnode2  ready\n"
        for server in servers:
            assert [asked.path for asked in server.asked] == ["/db/api/v1/readyz"]
            assert "authorization" not in server.last.headers


def test_ready_names_a_learner_and_does_not_wait_for_its_vote(insic):
    learner = Answer(200, READY.body, headers={"Insi-Learner": "true"})
    with three(insic, [READY], [READY], [learner]):
        run = insic("ready", "--wait", "1h")
        as_json = insic("-o", "json", "ready")
    assert (run.status, run.error) == (0, "Note: node2 is a learner: it does not vote yet\n")
    assert run.text.endswith("node1  ready\nnode2  ready\n")
    assert json.loads(as_json.out)[1:] == [
        {"node": "node1", "state": "ready"},
        {"node": "node2", "state": "ready", "learner": True},
    ]


def test_ready_says_why_a_node_is_not(insic):
    with FakeServer(NO_LEADER) as lost, FakeServer(answer(404)) as strange, ClosedPort() as closed:
        insic.configure(lost.binding, strange.binding, closed.binding)
        run = insic("ready")
        as_json = insic("-o", "json", "ready")
    assert (run.status, run.err) == (1, b"")
    rows = run.text.splitlines()
    assert rows[1] == "node0  not ready: no leader is known"
    assert rows[2] == "node1  no INSI server: HTTP status 404"
    assert rows[3].startswith("node2  no response: Failed to connect to 127.0.0.1 port ")
    states = [f"{row['node']}  {row['state']}" for row in json.loads(as_json.out)]
    took = re.compile(r"after \d+ ms")  # libcurl's words
    assert [took.sub("", state) for state in states] == [took.sub("", row) for row in rows[1:]]


def test_ready_waits_until_the_target_is(insic):
    with three(insic, [NO_LEADER], [NO_LEADER, NO_LEADER, READY], [NO_LEADER]) as servers:
        run = insic("--target", "node1", "ready", "--wait", "1h")
        assert (run.status, run.text) == (0, "NODE   STATE\nnode1  ready\n")
        assert run.error == "Waiting for node1: not ready: no leader is known\n"
        assert [len(server.asked) for server in servers] == [0, 3, 0]


def test_ready_waits_no_longer_than_it_should(insic):
    with FakeServer(NO_LEADER) as server:
        run = insic("--endpoint", server.url, "ready", "--wait", "10ms")
        assert run.status == 1 and f"{server.url}  not ready: no leader is known" in run.text
        assert insic("--endpoint", server.url, "ready", "--wait", "long").status == 2


# ---- watching

LOAD = {
    "reads_per_second": 12034,
    "read_p50_us": 85,
    "read_p99_us": 1250,
    "writes_per_second": 0,
    "write_p50_us": None,
    "write_p99_us": None,
    "memory_bytes": 64 << 20,
    "data_bytes": 512,
}
LOAD_TITLES = "ID STATE LAG READS/S P50 P99 WRITES/S P50 P99 MEMORY DATA".split()
BUSY = "node0 leader 3 12034 85us 1.2ms 0 - - 64.0MiB 512B".split()
SILENT = "node1 unreachable 9 - - - - - - - -".split()


def watched(number=0):
    members = [member(0, "leader", lag=3 + number, **LOAD), member(1, "unreachable", lag=9)]
    return answer(leader="node0", members=members, node={"id": "node0"})


def test_watching_prints_a_line_for_each_node_and_second(insic):
    """The titles come once. Nobody misses more than the seconds in which no node answers."""
    begun = datetime.now(timezone.utc).replace(tzinfo=None)
    with FakeServer(watched(), watched(1), DROP, DROP, watched(2)) as server:
        with insic.start("--endpoint", server.url, "--key", KEY, "cluster", "--watch") as watching:
            lines = [line.split() for line in watching.wait_lines(7)]
            run = watching.end(signal.SIGINT)
    assert run.status == 0
    assert lines[0] == ["TIME", *LOAD_TITLES]
    assert [line[1:] for line in lines[1:3]] == [BUSY, SILENT]
    assert [line[3] for line in lines[1:7:2]] == ["3", "4", "5"]
    times = [datetime.fromisoformat(line[0].removesuffix("Z")) for line in lines[1:7:2]]
    assert times[1] - begun > timedelta(seconds=0.9)  # times[0] may be late
    assert run.error.count("did not respond") == 1


def test_watching_on_a_terminal_draws_the_table_again(insic):
    master, slave = os.openpty()
    with FakeServer(watched(), watched(1)) as server:
        with insic.start(
            "--endpoint", server.url, "--key", KEY, "cluster", "--watch", stdout=slave
        ) as watching:
            os.close(slave)
            shown = b""
            while shown.count(b"node1") < 2:
                shown += os.read(master, 4096)
            assert watching.end(signal.SIGINT).status == 0
    os.close(master)
    before, *screens = shown.decode().split("\x1b[H\x1b[J")
    assert before == ""
    for screen, lag in zip(screens, "34"):
        titles, busy, *_ = [line.split() for line in screen.splitlines()]
        assert titles == LOAD_TITLES
        assert busy == ["node0", "leader", lag, *BUSY[3:]]


def test_watching_as_json_prints_each_answer(insic):
    with FakeServer(watched(), watched(1)) as server:
        with insic.start(
            "--endpoint", server.url, "--key", KEY, "-o", "json", "cluster", "--watch"
        ) as watching:
            lines = [json.loads(line) for line in watching.wait_lines(2)[:2]]
            assert watching.end(signal.SIGTERM).status == 0
    assert [line["members"][0]["lag"] for line in lines] == [3, 4]


def test_watching_ends_when_the_token_is_refused_or_nobody_reads(insic):
    denied = refusal(401, "AUTHENTICATION_FAILED")
    with FakeServer(watched(), denied) as server:
        run = insic.at(server, "cluster", "--watch")
        assert run.status == 1 and "AUTHENTICATION_FAILED" in run.error
    with FakeServer(refusal(500, "INTERNAL_ERROR")) as server:
        assert insic.at(server, "cluster", "--watch").status == 1
        assert len(server.asked) == 1
    with FakeServer(watched()) as server:
        reader, writer = os.pipe()
        os.close(reader)
        run = insic.at(server, "cluster", "--watch", stdout=writer)
        os.close(writer)
    assert (run.status, run.err) == (0, b"")


# ---- changes


def test_join_asks_the_first_node_and_names_the_seconds_raft_binding(insic):
    with three(insic, [DONE], [DONE], [DONE]) as servers:
        run = insic("--root", "join", "node1", "node2")
        assert (run.status, run.err, run.text) == (0, b"", "OK\n")
        assert [len(server.asked) for server in servers] == [0, 1, 0]
        asked = servers[1].last
        assert (asked.method, asked.path) == ("POST", "/db/api/v1/admin/cluster/join")
        assert asked.json == {"id": "node2", "raft_address": "127.0.0.1:4"}


def test_join_goes_on_with_the_others_when_the_first_cannot_be_reached(insic):
    with ClosedPort() as closed, FakeServer(DONE) as server:
        insic.configure(closed.binding, server.binding)
        run = insic("--root", "join", "node0", "node1")
    assert (run.status, run.text) == (0, "OK\n")


def test_join_of_a_node_that_listens_everywhere_names_its_domain(insic):
    with FakeServer(DONE) as server:
        path = insic.configure(server.binding, "0.0.0.0:1", domains=["", "db1.example.org"])
        with open(path, encoding="utf-8") as file:
            text = file.read()
        insic.write(
            "cluster.yaml", text.replace("raftBinding: 127.0.0.1:3", "raftBinding: 0.0.0.0:3")
        )
        assert insic("--root", "join", "node0", "node1").status == 0
        assert server.last.json == {"id": "node1", "raft_address": "db1.example.org:3"}


@pytest.mark.parametrize(
    "nodes, message",
    [
        (("nodeX", "node1"), "no node 'nodeX' in the configuration; it has: node0 node1"),
        (("node0", "nodeX"), "no node 'nodeX' in the configuration; it has: node0 node1"),
        (("node0", "node0"), "a node cannot join itself"),
    ],
)
def test_join_of_nodes_that_are_none_is_wrong_usage(insic, nodes, message):
    with FakeServer(DONE) as server:
        insic.configure(server.binding, "127.0.0.1:1")
        run = insic("--root", "join", *nodes)
        assert (run.status, run.out) == (2, b"") and not server.asked
    assert run.error == (f"Error: {message}\nUsage: insic --root join <leader-id> <follower-id>\n")


@pytest.mark.parametrize("command", ["remove", "transfer"])
def test_remove_and_transfer(insic, command):
    with three(insic, [NO_LEADER], [DONE], [DONE]) as servers:
        run = insic("--root", command, "node2")
        assert (run.status, run.err, run.text) == (0, b"", "OK\n")
        assert [len(server.asked) for server in servers] == [1, 1, 0]
        asked = servers[1].last
        assert (asked.method, asked.path) == ("POST", f"/db/api/v1/admin/cluster/{command}")
        assert asked.json == {"id": "node2"}


@pytest.mark.parametrize(
    "refused, message",
    [
        (refusal(404, "NOT_FOUND", "no such member"), "Error: no such member (NOT_FOUND)\n"),
        (refusal(409, "CONFLICT", "it is a learner"), "Conflict: it is a learner\n"),
        (
            refusal(503, "OUTCOME_UNKNOWN", "it may or may not have happened"),
            "Error: it may or may not have happened (OUTCOME_UNKNOWN)\n",
        ),
    ],
)
def test_refusals_are_told(insic, refused, message):
    with three(insic, [refused], [DONE], [DONE]):
        run = insic("--root", "transfer", "node2")
    assert (run.status, run.out, run.error) == (1, b"", message)


# ---- tokens


@pytest.mark.parametrize(
    "arguments", [("cluster",), ("remove", "n"), ("transfer", "n"), ("join", "a", "b")]
)
def test_without_any_token_the_root_flag_is_asked_for(insic, arguments):
    with FakeServer(DONE) as server:
        run = insic("--endpoint", server.url, *arguments)
        assert (run.status, run.out) == (1, b"") and not server.asked
    assert run.error == f"Error: {arguments[0]} requires --root flag\n"


def test_the_root_token_may_come_as_a_key_but_for_join(insic):
    with FakeServer(DONE) as server:
        assert insic.at(server, "remove", "node2").text == "OK\n"
        assert server.last.token == KEY
        assert (
            insic("--endpoint", server.url, "transfer", "n", env={"INSI_API_KEY": "k"}).text
            == "OK\n"
        )
        assert server.last.token == "k"
        run = insic.at(server, "join", "a", "b")
        assert run.status == 1 and len(server.asked) == 2
    assert run.error == "Error: join requires --root flag\n"
