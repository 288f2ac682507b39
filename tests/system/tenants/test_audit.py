"""The log says who has changed the cluster, and who has destroyed or handed out data."""

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from harness import http2, merged, routes
from harness.certificates import Authority
from harness.client import BASE, expect
from harness.metrics import growing_log
from harness.subscriber import Subscriber
from harness.tenants import Tenant
from harness.wait import until


@pytest.fixture
def shop(node):
    with Tenant(node) as made:
        yield made


def audited(node, send):
    """The response to a request, and the lines that were logged before it."""
    since = node.log.size()
    answer = send()
    names = ("call", "outcome", "by", "client", "scope", "target", "index", "via", "subject")
    return answer, [
        {name: line.fields[name] for name in names if name in line.fields}
        for line in node.log.so_far("audit", since)
    ]


def line(call, by, answer=None, outcome="ok", **fields):
    index = {"index": str(answer.index)} if answer else {}
    return {"call": call, "outcome": outcome, "by": by, "client": "127.0.0.1"} | index | fields


def test_every_write_of_root_and_of_aliases_is_audited():
    for row in routes.rows():
        if row.right in ("ROOT", "MAIN_KEY") and row.kind in ("WRITE", "SUBSCRIBE"):
            only_reads = row.path.startswith(("/admin/insight/", "/admin/limits/get"))
            audits_itself = row.path == "/admin/log"  # once for each connection: test_archive.py
            assert row.has("AUDITED") != (only_reads or audits_itself), row.path


def test_each_call_of_a_merged_pipeline_has_its_line(node, shop):
    """A call that is refused has none."""
    wipes = [merged.call("/delete/prefix", prefix=prefix) for prefix in ("a", "", "c")]
    answers, lines = audited(node, lambda: merged.merge(shop.owner, wipes))
    assert [(one["call"], one["outcome"], int(one["index"])) for one in lines] == [
        ("/delete/prefix", "ok", answers[place].index) for place in (0, 2)
    ]


def test_the_life_of_a_tenant(node):
    with closing(node.root()) as root:

        def check(path, body, **fields):
            answer, lines = audited(node, lambda: expect(root.post(path, body), 200))
            if path.endswith("/create"):
                fields["target"] = answer.json["id"]
                fields["scope"] = root.get_path("/limits", scope=answer.json["id"]).json["scope"]
            assert lines == [line(path, "root", answer, **fields)]
            return fields.get("target"), fields["scope"]

        check("/admin/api/create", {"key_name": "trial", "limits": {"value_bytes": 1}})
        first, scope = check("/admin/api/create", {"key_name": "shop"})
        second, _ = check("/admin/api/create", {"key_name": "more", "scope": first})
        check("/admin/limits", {"scope": first, "subscribers": 1}, scope=scope)
        check("/admin/api/revoke", {"id": second}, scope=scope, target=second)
        check("/admin/api/delete", {"id": first, "data": True}, scope=scope, target=first)
        assert (
            audited(
                node,
                lambda: expect(root.post("/admin/api/delete", {"id": first, "data": True}), 404),
            )[1]
            == []
        )
        assert audited(node, lambda: root.get_path("/admin/backup"))[1] == [
            line("/admin/backup", "root")
        ]
        _, lines = audited(node, lambda: root.post("/admin/cluster/transfer", {"id": node.id}))
        assert lines == [line("/admin/cluster/transfer", "root", target=node.id)]


def test_a_list_of_keys_is_audited_only_with_their_hashes(node):
    with closing(node.root()) as root:
        for hashes, lines in ("true", [line("/admin/api/list", "root")]), ("false", []):
            send = partial(root.get_path, "/admin/api/list", hashes=hashes)
            assert audited(node, send)[1] == lines


def test_aliases_and_purged_subscribers(node, shop):
    own = {"by": shop.owner.id, "scope": shop.scope}
    made, lines = audited(node, lambda: shop.owner.get_path("/alias/set"))
    assert lines == [line("/alias/set", answer=made, target=made.json["id"], **own)]
    alias = {"alias": made.json["alias"]}
    answer, lines = audited(node, lambda: shop.owner.post("/alias/delete", alias))
    assert lines == [line("/alias/delete", answer=answer, target=made.json["id"], **own)]
    _, lines = audited(node, lambda: shop.token().post("/events/purge", {}))
    assert lines == [line("/events/purge", via="token", **own)]
    assert made.json["alias"] not in node.log.text()


@pytest.mark.parametrize("form", ["alone", "transaction", "pipeline"])
def test_bulk_deletes_in_each_form(node, shop, form):
    client = shop.owner
    for path, body in (
        ("/delete/prefix", {"prefix": "private"}),
        ("/delete/prefix", {"prefix": "private", "of": "cache"}),
        ("/queue/purge", {"key": "private"}),
        ("/queue/delete", {"key": "private"}),
        ("/queue/delete", {"key": "private-group"}),
    ):
        expect(client.queue_new("private"), 200)
        expect(client.queue_new("private-group", topics=["t"]), 200)
        calls = [{"call": path} | body, {"call": "/set", "key": "a", "value": "1"}]
        send = {
            "alone": lambda: client.post(path, body),  # noqa: B023
            "transaction": lambda: client.post("/transaction", {"do": calls}),  # noqa: B023
            "pipeline": lambda: client.pipeline({"call": path, "body": body})[0],  # noqa: B023
        }[form]
        answer, lines = audited(node, send)
        assert lines == [line(path, client.id, answer, scope=shop.scope)]
    assert "private" not in node.log.text()


def deletions(node, since, event="audit"):
    return [(one.fields["of"], int(one.fields["deleted"])) for one in node.log.so_far(event, since)]


@pytest.mark.parametrize("form", ["alone", "transaction", "pipeline"])
def test_a_bulk_delete_says_what_it_has_hit_and_how_much(node, shop, form):
    client = shop.owner
    fill = [{"call": "/set", "key": f"a{n}", "value": "v"} for n in range(3)]
    fill += [{"call": "/cache/set", "key": f"a{n}", "value": "v"} for n in range(2)]
    fill += [{"call": "/atomic/new", "key": "a"}]
    for key, count in ("purged", 4), ("deleted", 5), ("group", 6):
        expect(client.queue_new(key, topics=["t"] if key == "group" else []), 200)
        fill += [
            {"call": "/queue/push", "key": key, "value": "v", "delay": 60 * n} for n in range(count)
        ]
    expect(client.post("/transaction", {"do": fill}), 200)
    calls = [("/delete/prefix", {"prefix": "a", "of": of}) for of in ("values", "cache", "atomics")]
    calls += [("/queue/purge", {"key": "purged"})]
    calls += [("/queue/delete", {"key": key}) for key in ("deleted", "group", "missing")]
    wanted = [("values", 3), ("cache", 2), ("atomics", 1), *(("jobs", n) for n in (4, 5, 6, 0))]
    since = node.log.size()
    if form == "transaction":
        steps = [fill[0], *({"call": path} | body for path, body in calls)]
        expect(client.post("/transaction", {"do": steps}), 200)
    elif form == "pipeline":
        client.pipeline(*({"call": path, "body": body} for path, body in calls))
    else:
        for number, (path, body) in enumerate(calls):
            expect(client.post(path, body, f"key-{number}"), 200)
        expect(client.post(*calls[3], "key-3"), 200)  # a replay repeats the number
        wanted.append(wanted[3])
    assert sorted(deletions(node, since)) == sorted(wanted)


def test_a_flood_hides_neither_another_kind_of_data_nor_the_amount(node, shop):
    since = node.log.size()
    keys = [f"{number}/" for number in range(300)]
    fill = [{"call": "/cache/set", "key": key, "value": "v"} for key in keys]
    calls = [{"call": "/delete/prefix", "prefix": key, "of": "cache"} for key in keys]
    expect(shop.owner.set("cart", "v"), 200)
    expect(shop.owner.post("/transaction", {"do": fill + calls}), 200)
    expect(shop.owner.post("/delete/prefix", {"prefix": "cart"}), 200)
    node.stop()
    assert deletions(node, since) == [("cache", 1)] * 100 + [("values", 1)]
    assert deletions(node, since, "audit_omitted") == [("cache", 200)]


def test_each_call_of_a_transaction_has_a_line(node, shop):
    calls = [{"call": "/delete/prefix", "prefix": "a", "of": of} for of in ("values", "cache") * 3]
    answer, lines = audited(node, lambda: shop.owner.post("/transaction", {"do": calls}))
    assert lines == [line("/delete/prefix", shop.owner.id, answer, scope=shop.scope)] * 6


def test_a_refused_transaction_has_no_line_and_a_replay_says_so(node, shop):
    calls = [
        {"call": "/delete/prefix", "prefix": "a"},
        {"call": "/check", "key": "x", "exists": True},
    ]
    assert (
        audited(node, lambda: expect(shop.owner.post("/transaction", {"do": calls}), 409))[1] == []
    )
    for outcome in ("ok", "replayed"):
        answer, lines = audited(
            node, lambda: shop.owner.post("/delete/prefix", {"prefix": "a"}, "k")
        )
        assert lines == [line("/delete/prefix", shop.owner.id, answer, outcome, scope=shop.scope)]


@pytest.mark.varied
@pytest.mark.parametrize("end", ["timeout", "close", "reset"])
def test_an_unknown_outcome_has_a_line(make_cluster, tmp_path, end):
    """During a write, the gateway notices a stream that is reset, but no closed HTTP/1 socket."""
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls, gateway={"processes": 1}, limits={"requestTimeout": "60s"})
    (node,) = cluster.start().nodes
    with closing(node.root()) as root, http2.connect(node) as connection:
        expect(root.queue_new("q"), 200)
        if end != "reset":
            cluster.set_request_timeout("4s")
        node.signal_worker("cacheq", signal.SIGSTOP)
        if end == "timeout":
            expect(root.queue_purge("q"), 503, "OUTCOME_UNKNOWN")
        elif end == "close":
            headers = {"Authorization": f"Bearer {root.token}"}
            with growing_log(node):
                root.connection.request("POST", f"{BASE}/queue/purge", '{"key": "q"}', headers)
            root.close()
        else:
            with growing_log(node):
                http2.post(connection, 1, "/queue/purge", root.token, {"key": "q"})
            http2.abandon(connection, 1)
        node.log.wait_for("audit", call="/queue/purge", outcome="unknown", by="root", of="jobs")
        node.signal_worker("cacheq", signal.SIGCONT)
    cluster.wait_equal()
    assert len(node.log.wait_all("audit")) == 1


def test_a_purge_of_subscribers_that_times_out_has_a_line(cluster, node):
    cluster.set_request_timeout("1s")
    with closing(node.root()) as root:
        node.signal_worker("events", signal.SIGSTOP)
        _, lines = audited(node, lambda: expect(root.post("/events/purge", {}), 503))
        node.signal_worker("events", signal.SIGCONT)
    assert [(one["call"], one["outcome"]) for one in lines] == [("/events/purge", "unknown")]


def test_calls_that_end_while_the_gateway_stops_are_all_accounted_for(node, shop):
    since = node.log.size()
    calls = [{"call": "/queue/purge", "body": {"key": "q"}}] * 300
    expect(shop.owner.queue_new("q"), 200)
    expect(shop.owner.set("k", "0"), 200)
    node.signal_worker("cacheq", signal.SIGSTOP)
    with ThreadPoolExecutor(1) as pool, closing(node.client(shop.owner.token)) as other:
        sent = pool.submit(other.pipeline, *calls, {"call": "/delete", "body": {"key": "k"}})
        until(lambda: shop.owner.get("k").status == 404, "the calls are under way")
        with Subscriber(node, shop.owner.token, "t") as socket:
            node.process.terminate()
            socket.wait_closed()
        node.signal_worker("cacheq", signal.SIGCONT)
        sent.result()
    node.wait_exit()
    omitted = sum(int(one.fields["count"]) for one in node.log.find("audit_omitted", since))
    assert len(node.log.find("audit", since, call="/queue/purge")) + omitted == 300


def test_a_flood_is_summarized_and_hides_nothing_else(node, shop):
    with Tenant(node) as other:
        since = node.log.size()
        shop.owner.pipeline(*[{"call": "/delete/prefix", "body": {"prefix": "a"}}] * 500)
        expect(shop.owner.get_path("/alias/set"), 200)
        expect(other.owner.post("/delete/prefix", {"prefix": "a"}), 200)
    node.stop()
    flood = {"call": "/delete/prefix", "scope": shop.scope}
    lines = len(node.log.find("audit", since, **flood))
    omitted = sum(
        int(one.fields["count"]) for one in node.log.find("audit_omitted", since, **flood)
    )
    assert lines <= 200 and lines + omitted == 500
    node.log.wait_for("audit", since, call="/alias/set", scope=shop.scope)
    node.log.wait_for("audit", since, call="/delete/prefix", scope=other.scope)


def test_a_line_names_the_subject_of_a_token_as_text(node, shop):
    visitor = shop.token(subject="ada by=root")
    calls = [{"call": "/delete/prefix", "prefix": "a"}]
    answer, lines = audited(node, lambda: visitor.post("/transaction", {"do": calls}))
    fields = {"scope": shop.scope, "via": "token", "subject": "ada by=root"}
    assert lines == [line("/delete/prefix", shop.owner.id, answer, **fields)]


def test_no_caller_hides_the_line_of_another(node, shop):
    call = {"call": "/delete/prefix", "body": {"prefix": "a"}}
    aliases = [shop.alias(shop.owner) for _ in range(14)]
    for flooder in [shop.token(subject="ada"), shop.token(subject="bob"), *aliases]:
        flooder.pipeline(*[call] * 110)
    for client in (shop.owner, shop.key()):
        answers, lines = audited(node, lambda: client.pipeline(call, call))  # noqa: B023
        assert lines == [line("/delete/prefix", client.id, x, scope=shop.scope) for x in answers]
    node.stop()
    of_tokens = {"by": shop.owner.id, "via": "token"}
    omitted = sum(int(one.fields["count"]) for one in node.log.find("audit_omitted", **of_tokens))
    assert omitted > 0 and len(node.log.find("audit", **of_tokens)) + omitted == 220
    assert len(node.log.find("audit", call="/delete/prefix")) < 1500


def test_a_summary_has_the_lowest_index_of_the_missing_lines(node, shop):
    call = {"call": "/delete/prefix", "body": {"prefix": "a"}}
    indexes = {answer.index for _ in range(3) for answer in shop.owner.pipeline(*[call] * 100)}
    node.stop()
    shown = {int(one.fields["index"]) for one in node.log.find("audit", by=shop.owner.id)}
    summary = node.log.find("audit_omitted", by=shop.owner.id)[0]
    assert int(summary.fields["index"]) == min(indexes - shown)


def test_a_level_that_leaves_the_lines_out_gets_a_warning(cluster, node):
    since = node.log.size()
    cluster.rewrite(logging={"level": "warn"}, limits={"maxValue": "1KiB"})
    node.process.send_signal(signal.SIGHUP)
    with closing(node.root()) as root:
        until(lambda: root.set("k", "x" * 2000).status != 200, "the gateway has reloaded")
        expect(root.create_key("shop"), 200)
    assert "audit lines" in node.log.wait_for("config_note", since).fields["reason"]
    assert not node.log.so_far("audit", since)
    cluster.rewrite(logging={"level": "info"})  # the harness reads the lines of a stop
    node.process.send_signal(signal.SIGHUP)
    node.log.wait_for("config_reloaded", since, process="gateway0")
