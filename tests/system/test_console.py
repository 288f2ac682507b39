"""The console (docs/guide/console.md) in a real browser."""

import base64
import pathlib
import re
import signal

import pytest

from harness import binaries
from harness.certificates import Authority
from harness.client import expect
from harness.console import PHONE, Console, Relay
from harness.wait import until

FILES = pathlib.Path(binaries.SOURCE, "procs/gateway/console")
MARKUP = "<img src=x onerror=alert(1)>&amp; +%2F#?é"
DATA_VIEWS = ["Values", "Cache", "Counters", "Queues", "Blobs"]


@pytest.fixture
def open_console(chromium):
    """Opens the console of a node. No script may fail, and none may break the page's policy."""
    yield lambda node: Console(chromium, node)
    assert chromium.faults == []


@pytest.fixture
def console(open_console, shared):
    return open_console(shared)


@pytest.fixture
def relay(shared):
    with Relay(shared) as made:
        yield made


@pytest.fixture
def downloaded(chromium, tmp_path):
    """Returns the bytes of a file when the browser has saved it."""
    behavior = {"behavior": "allow", "downloadPath": str(tmp_path)}
    chromium.call("Browser.setDownloadBehavior", behavior)

    def read(name):
        file = tmp_path / name
        return until(lambda: file.exists() and file.read_bytes(), f"the download of {name}", 30)

    return read


def create_key(root, name, **fields):
    return expect(root.post("/admin/api/create", {"key_name": name} | fields), 200).json


def publish_all(client, topic, items):
    calls = [{"call": "/events", "topic": topic, "data": item} for item in items]
    expect(client.post("/transaction", {"do": calls}), 200)


# ---- the files


def test_the_program_serves_its_files_without_a_token(shared):
    client = shared.client()
    files = {f"/console/{file.name}": file for file in FILES.iterdir() if file.suffix != ".json"}
    files |= {path: FILES / "index.html" for path in ("/console", "/console/", "/console?a=b")}
    for path, file in files.items():
        answer = client.call("GET", path, base="")
        assert (answer.status, answer.body) == (200, file.read_bytes()), path
        policy = answer.headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "unsafe" not in policy
        assert answer.headers["X-Content-Type-Options"] == "nosniff"
    for path in ("/consoles", "/console/x.js", "/console/../console", "/db/api/v1/console"):
        expect(client.call("GET", path, base=""), 404, "NOT_FOUND")
    assert expect(client.call("POST", "/console", {}, base=""), 405).headers["Allow"] == "GET, HEAD"
    client.close()


# ---- tokens


def test_a_token_is_checked_and_kept_nowhere(console, api, token):
    expect(api.set("secret", "recipe"), 200)
    for wrong in ("insi_wrong", "ключ"):
        console.submit(wrong)
        console.wait_text("does not know this token")
    console.sign_in(f" {token} ")
    console.go("Events")
    console.wait_text("live")
    console.go("Values")
    console.wait_text("recipe")
    traces = """JSON.stringify([location.href, localStorage, sessionStorage, document.cookie,
        performance.getEntries(), document.body.outerHTML, token.value])"""
    console.wait(lambda: "/iterate/prefix" in console.run(traces), "the addresses of requests")
    assert token not in console.run(traces)
    console.click("Sign out")
    assert "recipe" not in console.run(traces)


def test_a_new_tenant_sees_empty_views_until_its_key_ends(console, root):
    token = create_key(root, "root")["key"]  # The name gives it no rights.
    console.sign_in(token)
    assert console.texts("nav a") == DATA_VIEWS + ["Events", "Usage"]
    for view, noun in zip(DATA_VIEWS, ("keys", "cache entries", "counters", "queues", "blobs")):
        console.go(view)
        console.wait_text(f"No {noun} yet.")
    console.run("location.hash = '#cluster'")
    console.wait_text("This view needs the root token.")
    expect(root.delete_key(token), 200)
    console.wait_text("The key has expired or was revoked.", "form")


def test_keys_with_few_rights_see_their_part(console, root, shared):
    owner = create_key(root, "owner")
    client = shared.client(owner["key"])
    expect(client.batchset([("public/a", "1"), ("private/b", "2")]), 200)
    expect(client.queue_new("public/jobs", max_attempts=2, dead="private/dead"), 200)

    def sign_in_with(right):
        key = create_key(root, right, scope=owner["id"], rights=[right], prefix="public/")
        console.sign_in(key["key"])
        return console.texts("nav a")

    assert sign_in_with("read") == DATA_VIEWS + ["Usage"]
    console.wait_column("Key", ["public/a"])
    console.submit("private/")
    console.wait_text("must begin with 'public/'")
    console.go("Queues")
    assert console.wait_row(Queue="public/jobs")["Dead letters"] == "–"
    console.click("Sign out")

    assert sign_in_with("subscribe") == ["Events", "Usage"]
    console.wait_text("live")
    for topic in ("private/news", "public/news"):
        expect(client.publish(topic, 1), 200)
    console.wait_column("Topic", ["public/news"])
    console.submit("private/*")
    console.wait_text("must begin with 'public/'")
    console.click("Sign out")

    assert sign_in_with("write") == ["Usage"]
    assert console.texts(".tiles strong") == ["write", "write", "public/"]
    client.close()


def test_a_tenant_sees_its_limits_and_root_sees_its_key(open_console, node):
    root, console = node.root(), open_console(node)
    rights = ["read", "write", "subscribe"]
    key = create_key(root, MARKUP, rights=rights, prefix="a", expires_in=3600)
    limits = {"scope": key["id"], "value_bytes": 1 << 20, "subscribers": 0}
    expect(root.post("/admin/limits", limits), 200)
    client = node.client(key["key"])
    expect(client.set("a", "x" * (1 << 19)), 200)
    console.sign_in(key["key"])
    console.go("Usage")
    console.wait_row(Resource="Values, counters, locks", Limit="1 MiB", Share=" 50%")
    console.wait_row(Resource="Cache", Used="0", Limit="none")
    console.go("Events")
    console.wait_text("A limit of subscribers", ".notice")
    console.click("Sign out")
    alias = expect(client.get_path("/alias/set"), 200).json
    expect(root.post("/admin/api/revoke", {"id": create_key(root, "old")["id"]}), 200)
    until(lambda: root.list_keys().data[0]["last_used_at"], "the use is recorded")
    console.sign_in(root.token)
    console.go("API keys")
    row = console.wait_row(Name=MARKUP, Id=key["id"], Rights=", ".join(rights), Prefix="a")
    assert row["Expires"][:10] == root.list_keys().data[0]["expires_at"][:10]
    assert re.fullmatch(r"\S+ (\d\d):00–\1:59 UTC", row["Last used"])
    console.wait_row(Name=f"{MARKUP} (alias of {key['id']})", Id=alias["id"])
    console.wait_row(Name="(a scope without keys; the last was old)")


# ---- data


def test_keys_are_searched_and_paged_with_the_keyboard_alone(console, api, token):
    keys = [f"user/{number:03}" for number in range(70)]
    expect(api.batchset([(key, f"I am {key}") for key in ["a", *keys, "z"]]), 200)
    console.wait_text("", "input:focus")
    console.type(token)
    console.press("Enter")
    console.wait_column("Key", ["a", *keys[:49]])
    console.press("Tab")
    console.type("user/")
    console.press("Enter")
    console.wait_column("Key", keys[:50])
    console.press("Tab", "Tab", "Tab", "Enter")
    console.wait_column("Key", keys[50:])
    console.press("Enter", "Tab", "Enter")  # There is no next page.
    console.wait_text("I am user/050", "dialog")
    console.press("Escape")
    console.wait_text("user/050", "button:focus")
    console.click("Previous")
    console.wait_column("Key", keys[:50])
    console.submit("nobody")
    console.wait_text("No keys begin with “nobody”.")


def test_large_and_binary_values(console, api, token, downloaded):
    large, binary = "€" * 349525, b"\xff\x00INSI"
    expect(api.batchset([("empty", ""), ("large", large)]), 200)
    body = {"key": "binary", "value": base64.b64encode(binary).decode(), "encoding": "base64"}
    expect(api.post("/set", body), 200)
    console.sign_in(token)
    console.wait_column("Value", ["base64 /wBJTlNJ", "empty", "€" * 120 + "…"])
    for key, shown, whole in (
        ("large", "the first 64 KiB are shown", large.encode()),
        ("binary", "ff 00 49 4e 53 49", binary),
    ):
        console.click(key)
        console.wait_text(shown, "dialog")
        console.click("Download")
        assert downloaded(key) == whole
        console.click("Close")
    expect(api.delete("empty"), 200)
    console.click("empty")
    console.wait_text("does not exist", "dialog")


def test_blobs_are_shown_in_part_and_saved_whole(console, api, token, downloaded):
    page = MARKUP.encode() * 50000
    blobs = {"page": page, "a%2F..%2F+%20b%3F": b"odd name", "%2E%2E": b"dots", "nothing": b""}
    for path, content in blobs.items():
        expect(api.call("PUT", f"/blobs/{path}", content, {"Content-Type": "text/html"}), 200)
    console.sign_in(token)
    console.go("Blobs")
    console.wait_row(Key="page", Type="text/html", Size="2 MiB")
    for key, shown in (("nothing", "0 bytes"), ("a/../+ b?", "odd name"), ("..", "dots")):
        console.click(key)
        console.wait_text(shown, "dialog")
        console.click("Close")
    console.click("page")
    console.wait_text(f"{len(page):,} bytes · text/html · the first 64 KiB", "dialog")
    console.click("Download")
    assert downloaded("page") == page


def test_a_download_can_be_cancelled_and_ends_with_its_dialog(open_console, relay, api, token):
    expect(api.call("PUT", "/blobs/film", b"frames"), 200)
    console = open_console(relay)
    console.sign_in(token)
    console.go("Blobs")
    for ending in ("Cancel download", "Close", "Sign out"):
        if not console.texts("dialog"):
            console.click("film")
        console.wait_text("frames", "dialog")
        relay.stall = "film"
        console.click("Download")
        until(lambda: relay.stalled, "the download runs")
        relay.stall = None
        console.click(ending)
        until(lambda: not relay.stalled, f"{ending} ends the download", 5)  # before its timeout
        assert console.texts(".notice") == []


def test_counters_are_exact_and_queues_are_live(console, api, token):
    expect(api.atomic_add("most", 2**63 - 1), 200)
    expect(api.queue_new("mail", lease=90, max_attempts=1, dead="failed"), 200)
    for item, delay in (("poison", 0), ("b", 0), ("c", 0), ("d", 600)):
        expect(api.push("mail", item, delay=delay), 200)
    lease = api.pop("mail").json["id"]
    console.sign_in(token)
    console.go("Counters")
    console.wait_row(Counter="most", Value="9,223,372,036,854,775,807")
    console.go("Queues")
    console.wait_row(Queue="mail", Ready="2", Leased="1", Delayed="1", Lease="1.5 min")
    console.press("Tab", "Tab", "Tab")
    expect(api.nack("mail", lease), 200)
    assert console.wait_row(Queue="mail", Leased="0")["Dead letters"] == "1 in failed"
    console.press("Enter")  # The focus has outlasted the refresh.
    console.wait_text("poison", "dialog")


def test_long_markup_stays_text_and_fits_a_phone(console, api, token):
    text = MARKUP + "x" * 400
    for answer in (
        api.set(text, text),
        api.cache_set(text, text, 600),
        api.atomic_add(text, 1),
        api.queue_new(text),
        api.push(text, text),
    ):
        expect(answer, 200)
    console.use_screen(PHONE, "dark")
    console.sign_in(token)
    for view in ("Values", "Cache", "Counters", "Queues", "Events"):
        console.go(view)
        if view == "Events":
            console.wait_text("live")
            expect(api.publish(text, text), 200)
        console.wait_text(text, "td")
        if view in ("Values", "Cache", "Queues"):
            console.click(text)
            console.wait_text(text, "dialog pre")
        assert console.texts("#view img") == []
        edges = "[...document.querySelectorAll('*')].map((e) => e.getBoundingClientRect().right)"
        assert max(console.run(edges)) <= PHONE[0], view
        console.press("Escape")


# ---- events


def test_events_resume_and_a_flood_is_bounded(open_console, cluster, node):
    console, token = open_console(node), cluster.create_key("shop")
    console.sign_in(token)
    console.go("Events")
    console.wait_text("live")
    expect(node.client(token).publish('a,"data":', {"id": 2**64 + 1, "index": 1}), 200)
    first = '{"id":18446744073709551617,"index":1}'
    console.wait_row(Topic='a,"data":', Data=first)

    node.restart_worker("gateway", signal.SIGKILL)
    client = node.client(token)
    publish_all(client, "missed", [1, 2])
    console.wait_column("Data", ["2", "1", first])

    expect(client.post("/events", {"topic": "bytes", "data": "/w==", "encoding": "base64"}), 200)
    console.wait_row(Topic="bytes", Data='base64 "/w=="')
    expect(client.publish("large", "x" * 1000000), 200)
    console.wait_row(Topic="large", Data='"' + "x" * 499 + "…")
    for start in range(0, 20000, 1000):
        publish_all(client, "flood", range(start, start + 1000))
    console.wait_text("20,005 received")
    assert console.column("Data") == [str(19999 - back) for back in range(200)]


def test_events_that_were_dropped_during_a_pause_are_a_gap(open_console, make_cluster):
    node = make_cluster(events={"retention": "1MiB"}).start().nodes[0]
    console, root = open_console(node), node.root()
    console.sign_in(root.token)
    console.go("Events")
    console.wait_text("live")
    console.click("Pause")
    for number in range(30):
        expect(root.publish(f"event {number}", "x" * 100000), 200)
    console.wait_text("paused 0 received")
    console.click("Resume")
    console.wait_row(Topic="event 29")
    assert console.column("Topic")[-1] == "gap"


def test_a_hidden_tab_receives_no_events(console, api, token):
    console.sign_in(token)
    console.go("Events")
    console.wait_text("live")
    with console.hidden():
        until(lambda: api.get_path("/limits").json["use"]["subscribers"] == 0, "no subscriber")
        expect(api.publish("meanwhile", 1), 200)
    console.wait_column("Topic", ["meanwhile"])
    console.click("Pause")
    with console.hidden():
        pass
    console.click("Resume")  # The user's pause has lasted.


def test_a_silent_connection_times_out(open_console, relay, api, token):
    console = open_console(relay)
    console.sign_in(token)
    console.go("Events")
    console.wait_text("live")
    relay.stall = "/events/stream"
    expect(api.publish("unheard", 1), 200)
    until(lambda: relay.stalled, "the stream is silent")
    relay.stall = None
    console.expire_timeouts()
    console.wait_column("Topic", ["unheard"])

    relay.stall = "/limits"
    console.go("Usage")
    until(lambda: relay.stalled, "the body is held back")
    console.expire_timeouts()
    console.wait_text("does not answer", ".notice")


# ---- the cluster


def test_over_tls_and_http_2(open_console, make_cluster, tmp_path):
    node = make_cluster(tls=Authority(tmp_path / "ca").sign()).start().nodes[0]
    console, root = open_console(node), node.root()
    assert console.run("performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
    console.sign_in(root.token)
    console.go("Events")
    console.wait_text("live")
    console.click("Pause")  # This resets one stream. The connection stays.
    until(lambda: root.get_path("/limits").json["use"]["subscribers"] == 0, "no subscriber")
    expect(root.publish("meanwhile", 1), 200)
    console.click("Resume")
    console.wait_column("Topic", ["meanwhile"])
    expect(root.call("PUT", "/blobs/song", b"la" * 100000), 200)
    console.go("Blobs")
    console.click("song")
    console.wait_text("200,000 bytes", "dialog")
    assert console.texts("dialog pre") == ["la" * 32768]


def test_the_workers_are_shown_while_raft_is_down(open_console, make_cluster):
    node = make_cluster(limits={"requestTimeout": "300ms"}).start().nodes[0]
    console = open_console(node)
    raft, _ = node.signal_worker("raft", signal.SIGSTOP)
    console.sign_in(node.root().token)
    console.wait_text("Could not list the nodes")
    console.wait_row(Worker="raft")
    raft.signal(signal.SIGCONT)
    console.wait_text("1 of 1")


@pytest.mark.slow
def test_the_cluster_under_load_and_with_nodes_down(open_console, make_cluster):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    leader = cluster.wait_leader()
    console, root = open_console(leader), leader.root()
    console.sign_in(root.token)
    console.wait_text("3 of 3")
    assert {"raft", "storage", "cacheq", "events"} < set(console.column("Worker"))
    for _ in range(30):
        expect(root.set("a", "b"), 200)
        expect(root.get("missing"), 404)
    expect(root.get_path("/nowhere"), 404)
    console.wait_row(Call="(unknown calls)")
    reads = console.wait_row(Call="GET /get")
    assert reads["4xx/s"] == reads["All/s"] != "0" and reads["p99 ≤"].endswith("s")
    console.wait(lambda: not {"● writes 0", "● writes –"} & set(console.texts(".writes")), "load")

    first, second = cluster.followers(leader)
    first.kill()
    console.wait_row(Node=first.id, State="unreachable")
    console.wait_text("2 of 3")
    console.go("Values")
    console.wait_row(Key="a")
    assert not console.is_dimmed()
    second.kill()
    console.wait_text("knows no leader", "#trouble")
    assert console.is_dimmed()
    console.go("Cluster")
    console.wait_row(Node=first.id, Lag="–")
    assert not console.is_dimmed()
    leader.kill()
    console.wait_text("does not answer", "#trouble")
    console.wait(console.is_dimmed, "the view is dimmed")
    cluster.start()
    console.wait_text("3 of 3")
    console.wait(lambda: console.texts(".notice") == [], "no warning is left")
