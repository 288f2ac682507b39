"""The console (docs/guide/console.md) in a real browser."""

import base64
import contextlib
import json
import pathlib
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

import pytest

from harness import batches, binaries
from harness.certificates import Authority
from harness.client import expect
from harness.console import MARKUP, PHONE, Relay
from harness.wait import until

FILES = pathlib.Path(binaries.SOURCE, "procs/gateway/console")
DATA_VIEWS = ["Values", "Cache", "Counters", "Locks", "Queues", "Batches", "Blobs"]
PNG = base64.b64decode(  # 3 by 2 pixels
    "iVBORw0KGgoAAAANSUhEUgAAAAMAAAACAQAAAAC1D1u3AAAADElEQVR4nGNgYGAAAAAEAAH2FzhVAAAAAElFTkSuQmCC"
)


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


def set_bytes(client, key, value):
    body = {"key": key, "value": base64.b64encode(value).decode(), "encoding": "base64"}
    expect(client.post("/set", body), 200)


def fail_jobs(client, key, values):
    """Makes a queue whose dead letters have these values. Returns their jobs."""
    expect(client.queue_new(key, lease=600, max_attempts=1, dead=f"{key}.dead"), 200)
    jobs = [expect(client.push(key, value), 200).json["job"] for value in values]
    for value in values:
        expect(client.nack(key, client.pop(key).json["id"], error=f"cannot {value}"), 200)
    return jobs


def values_in(client, key):
    return [item["value"] for item in client.all_items(key, 1000)]


def publish_all(client, topic, items):
    calls = [{"call": "/events", "topic": topic, "data": item} for item in items]
    expect(client.post("/transaction", {"do": calls}), 200)


def write_and_follow(console, client):
    """A write, a link and a stream, which all must keep the page's scheme and prefix."""
    console.go("Queues")
    console.click("New queue")
    console.fill("Name", "mail")
    console.confirm("Create", "Created.")
    console.wait_text("No jobs are ready.")
    expect(client.queue_length("mail"), 200)
    console.go("Events")
    console.wait_text("live")
    expect(client.publish("followed", 1), 200)
    console.wait_row(Topic="followed")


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


@pytest.mark.parametrize("path", ["/console", "/console/"])
def test_behind_a_proxy_that_adds_a_prefix(open_console, relay, api, token, path):
    expect(api.set("secret", "recipe"), 200)
    relay.prefix = "/tools/insi"
    console = open_console(relay, relay.prefix + path)
    console.sign_in(token)
    console.wait_row(Key="secret", Value="recipe")
    assert console.run("document.styleSheets.length") == 1
    assert console.run("[...document.images].every((image) => image.naturalWidth > 0)")
    write_and_follow(console, api)


# ---- tokens


def test_a_token_is_checked_and_kept_nowhere(open_console, shared, api, token):
    console = open_console(shared)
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
    assert console.texts("#views a") == DATA_VIEWS + ["Events", "Usage"]
    nouns = {"Values": "keys", "Cache": "cache entries"}
    for view in DATA_VIEWS:
        console.go(view)
        none = f"No {nouns.get(view, view.lower())} yet."
        console.wait_text("Nobody holds a lock." if view == "Locks" else none)
    assert console.texts(".hint") == []
    console.run("location.hash = '#cluster'")
    console.wait_text("This view needs the root token.")
    console.go("Values")
    console.click("New key")
    console.fill("Value", "an hour of work")
    expect(root.delete_key(token), 200)
    console.wait_text("You are signed out.", "dialog")
    assert console.run("document.querySelector('textarea').value") == "an hour of work"
    console.click("Cancel")
    console.wait_text("The key has expired or was revoked.", "form")


def test_keys_with_few_rights_see_their_part(console, root, shared):
    owner = create_key(root, "owner")
    client = shared.client(owner["key"])
    expect(client.batchset([("public/a", "1"), ("private/b", "2")]), 200)
    expect(client.queue_new("public/jobs", max_attempts=2, dead="private/dead"), 200)
    [job] = fail_jobs(client, "public/mail", ["send"])
    expect(client.atomic_add("public/hits", 1), 200)
    expect(client.acquire("public/lock", ttl=600), 200)
    expect(client.blob("PUT", "public/blob", b"bytes"), 200)

    def sign_in_with(*rights):
        key = create_key(root, rights[0], scope=owner["id"], rights=rights, prefix="public/")
        console.sign_in(key["key"])
        return console.texts("#views a")

    assert sign_in_with("read") == DATA_VIEWS + ["Usage"]
    console.wait_column("Key", ["a"])
    assert console.buttons() == ["Refresh", "Search"]
    console.submit("private/")
    console.wait_text("must begin with 'public/'")
    console.go("Queues")
    assert console.wait_row(Queue="public/jobs")["Dead letters"] == "–"
    for view, place, loaded in (
        ("values", {"key": "public/a"}, "Written at"),
        ("counters", {}, "hits"),
        ("locks", {"key": "public/lock"}, "Fence"),
        ("queues", {"key": "public/mail", "state": "dead"}, "cannot send"),
        ("queues", {"key": "public/mail.dead", "job": job}, "cannot send"),
        ("blobs", {"key": "public/blob"}, "Written at"),
    ):
        console.visit(view, **place)
        console.wait_text(loaded)
        assert set(console.buttons()) <= {"Search", "Find", "Download", "cannot send"}, view
        assert console.texts("[type=checkbox]") == []
    console.click("Sign out")

    sign_in_with("read", "write")
    console.visit("values", prefix="pub")  # That is more than the key may delete.
    console.wait_column("Key", ["public/a"])
    assert console.buttons() == ["New key", "Refresh", "Search"]
    console.visit("queues", key="public/jobs")
    console.click("Pause")
    console.wait_text("FORBIDDEN", "dialog")
    console.click("Cancel")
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
    console.wait_row(Name="None; the last was old")
    console.go("Tenants")
    row = console.wait_row(**{"API keys": "2"})
    assert row["Tenant"].startswith(MARKUP) and row["Values, counters, locks"].endswith("of 1 MiB")
    console.submit("old")
    console.wait_column("API keys", ["0"])
    console.go("Values")
    console.wait_text("sees no tenant's data", ".hint")


def test_root_creates_limits_and_revokes_keys(console, root, tenant, shared):
    expect(tenant.owner.set("public/a", "1"), 200)
    expect(root.post("/admin/limits", {"scope": tenant.scope, "blob_bytes": 5}), 200)
    console.sign_in(root.token)
    console.visit("tenants", scope=tenant.scope)
    console.click("New API key")
    for label, text in (("Name", MARKUP), ("Prefix", "public/"), ("Expires in", "soon")):
        console.fill(label, text)
    for label in ("write", "publish", "Create"):
        console.click(label)
    console.wait_text("“Expires in” must be a time", "dialog")
    console.fill("Expires in", "2h")
    console.confirm("Create", "Created.")
    [secret] = console.texts("dialog pre")
    console.press("Escape")
    console.wait_text("The secret is not shown again.", "dialog")
    console.click("Close")
    console.wait_row(Name=MARKUP, Rights="read, subscribe", Prefix="public/")
    assert secret not in console.run("document.body.outerHTML")
    client = shared.client(secret)
    assert expect(client.get("public/a"), 200).data == "1"
    assert tenant.rows()[1]["expires_at"] is not None

    console.click("Set limits")
    console.fill("Cache", "1.5 MiB")
    console.fill("Blobs", "")
    expect(root.post("/admin/limits", {"scope": tenant.scope, "subscribers": 7}), 200)
    console.confirm("Save", "Saved.")
    limits = client.get_path("/limits").json["limits"]
    assert {name: limit for name, limit in limits.items() if limit is not None} == {
        "cache_bytes": 3 << 19,
        "subscribers": 7,
    }

    console.click(f"Revoke {MARKUP}")
    console.wait_text(f"Programs that use {MARKUP}", "dialog")
    console.confirm("Revoke", "Revoked.")
    console.wait_column("Name", ["owner"])
    expect(client.ping(), 401)
    client.close()


def test_a_new_tenant_takes_limits_and_its_keys_come_in_pages(console, root):
    console.sign_in(root.token)
    console.visit("tenants")
    console.click("New tenant")
    console.fill("Name", "paged")
    console.fill("Cache", "2 MiB")
    console.confirm("Create", "Created.")
    [first] = [row for row in root.list_keys().data if row["key_name"] == "paged"]
    assert root.get_path("/limits", scope=first["id"]).json["limits"]["cache_bytes"] == 2 << 20
    console.press("Escape")
    console.wait_text("The secret is not shown again.", "dialog")
    console.click("Close")
    for number in range(51):
        create_key(root, f"visit {number}", scope=first["id"], prefix="a")
    names = [row["key_name"] for row in root.list_keys().data if row["scope"] == first["scope"]]
    console.visit("tenants", scope=first["scope"])
    console.wait_column("Name", names[:50])
    console.click("Next")
    console.wait_column("Name", names[50:])


def test_a_new_key_gets_each_field_of_its_form_and_its_secret_is_copied(console, root, shared):
    limits = {
        "Values, counters, locks": ("1MiB", "value_bytes", 1 << 20),
        "Cache": ("2KiB", "cache_bytes", 2 << 10),
        "Queues": ("3GiB", "queue_bytes", 3 << 30),
        "Blobs": ("4000", "blob_bytes", 4000),
        "Retained events": ("5TiB", "event_bytes", 5 << 40),
        "Requests per second at a node": ("600", "requests_per_second", 600),
        "Subscribers at a node": ("7", "subscribers", 7),
    }
    console.sign_in(root.token)
    console.go("API keys")
    console.click("New API key")
    console.fill("Name", "each field")
    console.fill("Expires in", "90min")
    for label, (text, _, _) in limits.items():
        console.fill(label, text)
    for label in ("read", "write", "publish", "subscribe", "Create"):
        console.click(label)
    console.wait_text("Choose at least one right.", "dialog")
    console.click("read")
    console.confirm("Create", "Created.")
    console.run("navigator.clipboard.writeText = async (text) => void (window.copied = text)")
    console.click("Copy")
    console.wait_text("Copied", "dialog")
    with contextlib.closing(shared.client(console.run("copied"))) as client:
        found = expect(client.get_path("/limits"), 200).json["limits"]
    assert found == {name: amount for _, name, amount in limits.values()}
    [key] = [row for row in root.list_keys().data if row["key_name"] == "each field"]
    left = datetime.fromisoformat(key["expires_at"]).timestamp() - time.time()
    assert (key["rights"], left) == (["read"], pytest.approx(5400, abs=300))


def test_a_tenant_keeps_its_name_when_a_key_is_replaced(console, root):
    old = create_key(root, "rotated")
    for name, fields in (
        ("a page", {"prefix": "public/"}),
        ("a reader", {"rights": ["read"]}),
        ("a guest", {"expires_in": 3600}),
        ("worker", {}),
    ):
        create_key(root, name, scope=old["id"], **fields)
    console.sign_in(root.token)
    console.visit("tenants", name="rotated")
    console.wait_text("rotated, worker", "tbody a")
    create_key(root, "rotated", scope=old["id"])
    expect(root.post("/admin/api/revoke", {"id": old["id"]}), 200)
    console.click("rotated, worker")
    console.wait_text("rotated, worker has the scope")


def test_root_opens_a_tenant_and_leaves_no_key(open_console, node):
    root, console = node.root(), open_console(node)
    name = "é" * 64
    key = create_key(root, name, prefix="a")
    expect(node.client(key["key"]).set("a", "of the tenant"), 200)

    def open_tenant():
        console.click(f"Open {name}")
        console.wait_row(Key="a", Value="of the tenant")
        return root.list_keys().data[1]

    def await_revocation():
        until(lambda: len(root.list_keys().data) == 1, "the key is revoked")

    console.sign_in(root.token)
    console.go("Tenants")
    visit = open_tenant()
    assert visit["key_name"].endswith("é (opened by root)") and visit["expires_at"]
    assert "Tenants" not in console.texts("#views a")
    console.click("Back to root")
    await_revocation()

    expect(root.post("/admin/api/revoke", {"id": open_tenant()["id"]}), 200)
    console.wait_text("The key has expired or was revoked.", "#report")
    open_tenant()
    console.click("Sign out")
    await_revocation()

    console.sign_in(root.token)
    console.go("Tenants")
    console.run(f"window.rootToken = '{root.token}'")
    console.run("""{ const send = fetch;
        window.fetch = async (url, options) => {
            if (options.headers.Authorization.endsWith(rootToken)) return send(url, options);
            Object.assign(window, {fetch: send, hasFailed: true});
            return new Response("", {status: 403});
        } }""")
    console.click(f"Open {name}")
    console.wait(lambda: console.run("window.hasFailed"), "the tenant's first request fails")
    await_revocation()
    console.click("Cancel")  # The error's dialog opens when the revocation is answered.
    open_tenant()
    console.run("""const send = fetch;
        window.fetch = (url, options) => url.pathname.endsWith("/revoke")
            ? Promise.resolve(new Response("", {status: 403})) : send(url, options)""")
    console.click("Back to root")
    console.wait_text("may stay valid until it expires", "#report")


# ---- links and trees


def test_keys_are_searched_and_paged_with_the_keyboard_alone(open_console, shared, api, token):
    console = open_console(shared)
    names = [f"{number:03}" for number in range(70)]
    expect(api.batchset([("a", ""), *((f"user/{name}", f"I am {name}") for name in names)]), 200)
    console.wait_text("", "input:focus")
    console.type(token)
    console.press("Enter")
    console.wait_column("Key", ["a", "user/ 70\xa0keys"])
    console.press("Tab", "Tab", "Tab")
    console.type("user/")
    console.press("Enter")
    console.wait_column("Key", names[:50])
    console.press("Tab", "Tab", "Tab", "Tab", "Enter")
    console.wait_column("Key", names[50:])
    console.press("Enter", "Tab", "Enter")  # There is no next page.
    console.wait_text("I am 050", "pre")
    console.press("Tab", "Tab", "Enter")
    console.wait_text("This deletes user/050", "dialog")
    console.press("Enter")  # The focus is on Cancel.
    console.wait_text("Delete", "#view button:focus")
    expect(api.get("user/050"), 200)
    console.run("history.back()")
    console.wait_column("Key", names[50:])
    console.click("Previous")
    console.wait_column("Key", names[:50])
    console.submit("nobody")
    console.wait_text("No keys begin with “nobody”.")


def test_a_link_outlasts_a_reload_and_signing_in(open_console, shared, api, token):
    console = open_console(shared)
    key = f"a/{MARKUP}\u202e\n"
    expect(api.batchset([(key, "found"), ("a/b", "")]), 200)
    console.sign_in(token)
    console.click("a/")
    console.click(f"{MARKUP}\\u202e\\u000a")
    console.wait_text("found", "pre")
    console.reload()
    console.sign_in(token)
    console.wait_text("found", "pre")
    console.run("history.back()")
    console.wait_row(Key="b")


def test_a_tree_leaps_over_large_folders_and_deletes_one(console, api, token):
    for start in range(0, 6000, 1000):
        expect(api.batchset([(f"big/{start + n:04}", "") for n in range(1000)]), 200)
    greatest = "big/" + "\U0010ffff" * 119
    small = [f"c{folder:02}:{key}" for folder in range(60) for key in range(3)]
    expect(api.batchset([(key, "") for key in ("a/only", greatest, "big0", *small)]), 200)
    rows = ["a/only", "big/ 250+\xa0keys", "big0", *(f"c{n:02}: 3\xa0keys" for n in range(60))]
    console.sign_in(token)
    console.wait_column("Key", rows[:50])
    requests = "performance.getEntries().filter(({name}) => name.includes('/iterate/')).length"
    assert console.run(requests) <= 3
    console.click("Next")
    console.wait_column("Key", rows[50:])
    console.choose("Folders", "/ only")
    console.wait_column("Key", rows[:3] + small[:47])
    console.click("big/")
    console.click("Delete all")
    console.wait_text("all keys that begin with big/", "dialog")
    console.confirm("Delete all", "Deleted 6,001 keys.")
    console.wait_text("No keys begin with “big/”.")
    assert api.iterate_all() == ["a/only", "big0", *small]


# ---- values and the cache


def test_large_and_binary_values_and_json(console, api, token, downloaded):
    large, binary = "€" * 349525, b"\xff\x00INSI"
    stored = '{"b":18446744073709551617,"1":[1.10,{ },"a,\\":{"],"b":[]}'
    expect(api.batchset([("empty", ""), ("json", stored), ("large", large)]), 200)
    set_bytes(api, "binary", binary)
    console.sign_in(token)
    console.wait_column("Value", ["base64 /wBJTlNJ", "empty", stored, "not loaded"])
    for key, shown, whole in (
        ("large", "Only the beginning is shown", large.encode()),
        ("binary", "ff 00 49 4e 53 49", binary),
    ):
        console.visit("values", key=key)
        console.wait_text(shown)
        console.click("Download")
        assert downloaded(key) == whole
    console.visit("values", key="json")
    lines = ['"b": 18446744073709551617,', '"1": [', "  1.10,", "  { },", '  "a,\\":{"', "],"]
    console.wait_text("\n  ".join(["{", *lines, '"b": []\n}']), "pre")
    console.click("Show as stored")
    assert console.texts("pre") == [stored]
    console.visit("values", key="never")
    console.wait_text("This key does not exist.")


def test_a_new_value_and_an_edit_overwrite_nothing(console, api, token):
    expect(api.set("taken", "theirs"), 200)
    console.sign_in(token)
    console.click("New key")
    console.fill("Key", "taken")
    console.fill("Value", "mine")
    console.click("Create")
    console.wait_text("already exists", "dialog")
    console.fill("Key", "free")
    console.confirm("Create", "Created.")
    assert [api.get(key).data for key in ("taken", "free")] == ["theirs", "mine"]

    console.click("Edit")
    console.append("Value", ", edited")
    expect(api.set("free", "newer"), 200)
    console.click("Save")
    console.wait_text("newer", "dialog pre")
    console.click("Save")  # as in a double click
    console.wait_text("newer", "#view pre")  # The view has refreshed behind the dialog.
    assert api.get("free").data == "newer"
    console.click("Replace the newer value")
    console.confirm("Save", "Saved.")
    assert api.get("free").data == "mine, edited"

    console.wait_text("mine, edited", "#view pre")
    console.click("Edit")
    console.append("Value", " twice")
    console.visit("values")  # as with the back button
    expect(api.delete("free"), 200)
    console.click("Save")
    console.click("Create it again")
    console.confirm("Save", "Saved.")
    assert api.get("free").data == "mine, edited twice"

    console.click("free")
    console.click("Delete")
    console.confirm("Delete", "Deleted.")
    console.wait_column("Key", ["taken"])


def test_an_edit_keeps_the_bytes_that_it_leaves_alone(console, api, token):
    console.sign_in(token)
    for number, (before, typed, added) in enumerate(
        (
            (b"\xef\xbb\xbf\r\na\r\n", "b\n", b"b\r\n"),
            (b"\na\n", "b\n", b"b\n"),
            ("a\r\né\n".encode(), "DQ==", b"\r"),  # Mixed line ends are edited in base64.
            (b"\xff\x00\xfe", "AQ==", b"\x01"),
        )
    ):
        set_bytes(api, str(number), before)
        console.visit("values", key=number)
        console.click("Edit")
        console.append("Value", typed)
        console.confirm("Save", "Saved.")
        found = api.get(str(number)).json
        after = base64.b64decode(found["data"]) if "encoding" in found else found["data"].encode()
        assert after == before + added


def test_an_edit_of_the_cache_compares_the_value_and_keeps_the_time(console, api, token):
    console.sign_in(token)
    console.go("Cache")
    console.click("New cache entry")
    for label, text in (("Key", "session"), ("Value", "ada"), ("Time to live", "20h")):
        console.fill(label, text)
    console.confirm("Create", "Created.")
    console.click("Edit")
    assert 19 * 3600 < api.cache_get("session").json["ttl"] <= 20 * 3600
    console.fill("Value", "bob")
    expect(api.cache_set("session", "eve", 5 * 3600), 200)
    console.click("Save")
    console.wait_text("eve", "dialog pre")
    console.click("Replace the newer value")
    console.confirm("Save", "Saved.")
    entry = api.cache_get("session").json
    assert entry["data"] == "bob" and 4 * 3600 < entry["ttl"] <= 5 * 3600
    console.go("Cache")
    assert console.wait_row(Key="session", Value="bob")["Expires in"].startswith(("4 h", "5 h"))


def test_an_edit_keeps_an_entry_evictable_unless_the_user_says_otherwise(console, api, token):
    box = "Evictable: it may vanish sooner when the cache is full"
    console.sign_in(token)
    console.go("Cache")
    console.click("New cache entry")
    console.fill("Key", "page")
    console.click(box)
    console.confirm("Create", "Created.")
    console.go("Cache")
    assert console.wait_row(Key="page")["Expires in"].startswith("evictable")
    console.click("page")
    for value, evict in (("kept", True), ("cleared", None)):
        console.click("Edit")
        assert console.facts()["Evictable"] == "yes"
        console.fill("Value", value)
        if not evict:
            console.click(box)
        console.confirm("Save", "Saved.")
        console.wait_text(value, "#view pre")
        assert api.cache_get("page").json.get("evict") is evict
    assert console.facts()["Evictable"] == "no"


def test_broken_json_is_stored_only_after_a_question(console, api, token):
    console.sign_in(token)
    for key, before, typed in (("object", '{"a":true}', '{"a":false,,'), ("flag", "true", "flase")):
        expect(api.set(key, before), 200)
        console.visit("values", key=key)
        console.click("Edit")
        for _ in range(2):  # Typing takes the answer back.
            console.fill("Value", typed)
            console.click("Save")
            console.wait_text("was JSON, and no longer is", "dialog")
            console.click("Store it although it is not JSON")
        assert api.get(key).data == before
        console.confirm("Save", "Saved.")
        assert api.get(key).data == typed

    expect(api.queue_new("mail"), 200)
    console.visit("queues", key="mail")
    console.click("New job")
    console.fill("Value", '{"to":"ada"')
    console.click("Add")
    console.wait_text("looks like JSON, but is not", "dialog")
    console.fill("Value", "[urgent] ada")
    console.confirm("Add", "Added.")
    assert values_in(api, "mail") == ["[urgent] ada"]


# ---- counters, locks and blobs


def test_counters_are_exact(console, api, token):
    console.sign_in(token)
    console.go("Counters")
    console.click("New counter")
    console.fill("Key", "most")
    console.fill("Value", str(2**63 - 1))
    console.confirm("Create", "Created.")
    console.wait_row(Key="most", Value="9,223,372,036,854,775,807")
    for how, amount, shown in (
        ("Subtract", "2", "9,223,372,036,854,775,805"),
        ("Set to", "7", "7"),
    ):
        console.click("Change most")
        console.choose("Change", how)
        console.fill("Amount", amount)
        console.confirm("Save", "Saved.")
        console.wait_row(Key="most", Value=shown)
    console.click("Delete most")
    console.confirm("Delete", "Deleted.")
    assert api.atomic_iterate().data == []


def test_a_counter_is_not_created_twice_and_does_not_fall_below_zero(console, api, token):
    expect(api.atomic_add("stock", 5), 200)
    console.sign_in(token)
    console.go("Counters")
    console.click("New counter")
    console.fill("Key", "stock")
    console.click("Create")
    console.wait_text("CONFLICT", "dialog")
    console.click("Cancel")
    console.click("Change stock")
    console.choose("Change", "Subtract")
    console.fill("Amount", "6")
    console.click("Save")
    console.wait_text("CONFLICT", "dialog")
    console.choose("Change", "Add")
    console.confirm("Save", "Saved.")
    console.wait_row(Key="stock", Value="11")


def test_a_lock_shows_who_holds_it_and_who_waits(console, api, token, shared):
    fence = api.acquire("report", ttl=600, owner=MARKUP).json["fence"]
    console.sign_in(token)
    with ThreadPoolExecutor() as pool, contextlib.closing(shared.client(token, timeout=90)) as bob:
        waiter = pool.submit(bob.acquire, "report", wait=60, ttl=600, owner="bob")
        until(lambda: api.lock_get("report").json["waiting"], "bob waits")
        console.go("Locks")
        console.wait_row(Lock="report", Holders=MARKUP, Waiting="1")
        console.click("report")
        console.wait_column("Waiter", ["bob"])
        console.click(f"Release fence {fence}")
        console.confirm("Release", "Released.")
        expect(waiter.result(), 200)
    console.wait_column("Holder", ["bob"])


def test_blobs_are_shown_in_part_and_saved_whole(console, api, token, downloaded):
    page = MARKUP.encode() * 50000
    blobs = {"page": page, "a%2F..%2F+%20b%3F": b"odd name", "%2E%2E": b"dots", "nothing": b""}
    for path, content in blobs.items():
        expect(api.call("PUT", f"/blobs/{path}", content, {"Content-Type": "text/html"}), 200)
    console.sign_in(token)
    for key, shown in (("nothing", "It is empty."), ("a/../+ b?", "odd name"), ("..", "dots")):
        console.go("Blobs")
        console.click(key)
        console.wait_text(shown, "section")
    console.go("Blobs")
    console.wait_row(Key="page", Type="text/html", Size="2 MiB")
    console.click("page")
    console.wait_text("Only the beginning is shown")
    assert console.facts()["Size"] == f"{len(page):,} bytes"
    console.click("Download")
    assert downloaded("page") == page


def test_images_are_shown_by_their_bytes_and_svg_is_text(console, api, token):
    svg = '<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"/>'
    set_bytes(api, "image", PNG)
    expect(api.blob("PUT", "image", PNG + bytes(1 << 20), content_type="text/html"), 200)
    expect(api.blob("PUT", "drawing", svg.encode(), content_type="image/svg+xml"), 200)
    expect(api.blob("PUT", "broken", PNG[:20], content_type="image/png"), 200)
    console.sign_in(token)
    for view in ("values", "blobs"):
        console.visit(view, key="image")
        console.wait_text("3 × 2 pixels")
        assert console.run("document.querySelector('#view img').src").startswith("blob:")
    for key, shown in (("drawing", svg), ("broken", "89 50 4e 47")):
        console.visit("blobs", key=key)
        console.wait_text(shown, "pre")
        assert console.texts("#view :is(img, svg)") == []
    assert token not in console.run("JSON.stringify(performance.getEntries())")


def test_blobs_are_uploaded_replaced_and_deleted(console, api, token, tmp_path):
    (file := tmp_path / "a+b.png").write_bytes(PNG)
    kept = {"cache_control": "max-age=60", "content_disposition": 'inline; filename="€"'.encode()}
    expect(api.blob("PUT", "img/a+b.png", b"theirs", **kept), 200)
    console.sign_in(token)
    console.visit("blobs", prefix="img/")
    console.click("New blob")
    console.attach(file)
    console.click("Upload")
    console.wait_text("already exists", "dialog")
    console.fill("Key", "img/new")
    console.confirm("Upload", "Uploaded.")
    console.wait_text("3 × 2 pixels")
    assert api.blob("GET", "img/new").body == PNG

    console.visit("blobs", key="img/a+b.png")
    console.click("Replace")
    console.attach(file)
    console.confirm("Replace", "Uploaded.")
    console.wait_text("3 × 2 pixels")
    facts = {"Type": "image/png", "Content-Disposition": 'inline; filename="€"'}
    assert console.facts().items() > (facts | {"Cache-Control": "max-age=60"}).items()
    console.click("Delete")
    console.confirm("Delete", "Deleted.")
    console.wait_column("Key", ["new"])


def test_a_write_that_has_not_happened_is_not_reported_as_done(console, api, token, tmp_path):
    (file := tmp_path / "mine").write_bytes(b"mine")
    expect(api.blob("PUT", "report", b"old"), 200)
    console.sign_in(token)
    console.visit("blobs", key="report")
    console.click("Replace")
    console.attach(file)
    expect(api.blob("PUT", "report", b"theirs"), 200)
    console.click("Replace")
    console.wait_text("changed or deleted meanwhile", "dialog")
    assert api.blob("GET", "report").body == b"theirs"
    console.click("Cancel")
    console.go("Values")
    console.click("New key")
    console.fill("Key", "k")
    console.fill("Value", "!")
    console.choose("Format", "Bytes in base64")
    console.click("Create")
    console.wait_text("must be a string of base64", "dialog")


def test_a_download_can_be_cancelled_and_ends_with_its_view(open_console, relay, api, token):
    expect(api.call("PUT", "/blobs/film", b"frames"), 200)
    console = open_console(relay)
    console.sign_in(token)
    for ending in ("Cancel download", "Blobs", "Sign out"):
        console.go("Blobs")
        console.click("film")
        console.wait_text("frames", "pre")
        relay.stall = "/blob/get"
        console.click("Download")
        until(lambda: relay.stalled, "the download runs")
        relay.stall = None
        console.cancel_timeouts()  # They would end it, too.
        console.click(ending)
        until(lambda: not relay.stalled, f"{ending} ends the download")
        assert console.texts(".notice") == []


# ---- queues


def test_jobs_are_shown_by_state_and_a_refresh_keeps_focus_and_choice(console, api, token):
    fail_jobs(api, "mail", ["send"])
    jobs = [api.push("mail", value).json["job"] for value in ("a", "b", "c", "x" * 5000)]
    expect(api.push("mail", "later", delay=7000), 200)
    expect(api.pop("mail"), 200)
    console.sign_in(token)
    console.go("Queues")
    counts = {"Ready": "3", "Leased": "1", "Delayed": "1", "Dead letters": "1"}
    console.wait_row(Queue="mail", **counts)
    console.click("1 dead letter of mail")
    console.wait_text("10 min", ".tiles")
    row = console.wait_row(Value="send", Error="cannot send", From="mail", Attempts="1")
    assert row["Age"].endswith((" s", " min"))
    console.click("Leased 1")
    assert " min" in console.wait_row(Job=jobs[0], Attempts="1")["Lease ends in"]
    console.click("Delayed 1")
    assert console.wait_row(Value="later")["Ready in"].startswith("1 h")
    console.click("Ready 3")
    console.wait_column("Value", ["b", "c", "not loaded"])
    console.click(f"Choose {jobs[2]}")
    expect(api.pop("mail"), 200)
    console.wait_column("Job", jobs[2:])
    focused = "[document.activeElement.ariaLabel, document.activeElement.checked]"
    assert console.run(focused) == [f"Choose {jobs[2]}", True]
    console.fill("Job", jobs[3])
    console.press("Enter")
    console.wait_text("x" * 5000, "pre")
    assert console.facts()["State"] == "ready"


def test_a_queue_shows_whether_it_is_working(console, api, token):
    def works(shows_it):
        expect(api.push("mail", "job"), 200)
        for settle in api.nack, api.ack:
            expect(settle("mail", api.pop("mail").json["id"]), 200)
        return shows_it()

    expect(api.queue_new("mail", lease=600), 200)
    console.sign_in(token)
    console.go("Queues")
    console.wait_row(**{"Last completed": "–", "Workers": "none"})
    console.wait(lambda: works(lambda: len(console.texts("td :is(.good, .bad)")) == 2), "rates")
    assert console.column("Last completed")[0].endswith(" ago")
    console.click("mail")
    legend = re.compile(r"completed [0.]*[1-9].*failed [0.]*[1-9].*ready", re.DOTALL)
    console.wait(lambda: works(lambda: legend.search("".join(console.texts(".legend")))), "charts")
    assert console.facts()["Mean run time"] != "–" and console.facts()["Completed"] != "0"

    expect(api.push("mail", "first"), 200)
    console.use_screen(PHONE)
    console.wait_row(Value="first")
    top = console.run("document.querySelector('tbody tr').getBoundingClientRect().top + scrollY")
    assert top < PHONE[1] - 120


def test_a_dead_letter_queue_stands_with_its_queue(console, api, token):
    for key, dead in {"m": "a", "n": "a", "o": "b", "x": "y", "y": "x"}.items():
        expect(api.queue_new(key, dead=dead), 200)
    expect(api.push("a", "its own job"), 200)
    console.sign_in(token)
    console.go("Queues")
    console.wait_column("Queue", ["m", "a dead letters", "n", "o", "x", "y"])
    console.submit("b")
    console.wait_column("Queue", ["b"])


def test_jobs_are_found_by_their_text(console, api, token):
    fail_jobs(api, "mail", ["bob", "eve"])
    values = [*map(str, range(300)), "to Ada@example.org", "x" * 20000 + '"Jos\\u00e9"']
    calls = [{"call": "/queue/push", "key": "mail", "value": value} for value in values]
    expect(api.post("/transaction", {"do": calls}), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.fill("Job", "ada@example.org")
    console.press("Enter")
    console.wait_column("Value", ["to Ada@example.org"])
    console.wait_text("Searched 302 jobs of this tab for “ada@example.org”.")
    assert not {"Move all", "Purge"} & set(console.buttons())
    binary = base64.b64encode(b"\x80\x04" + "josé".encode()).decode()
    expect(api.post("/queue/push", {"key": "mail", "value": binary, "encoding": "base64"}), 200)
    console.submit("JOSÉ")
    console.wait(lambda: len(console.rows()) == 2, "the escaped and the binary name")
    console.click("Dead letters 2")
    console.wait_text("No job of this tab has this text")
    console.fill("Job", "cannot eve")
    console.press("Enter")
    console.wait_column("Value", ["eve"])
    assert not {"Retry all", "Purge dead letters"} & set(console.buttons())
    console.fill("Job", console.column("Job")[0][:-1])
    console.press("Enter")
    console.wait_text("No job can have this id.")


def test_a_search_counts_the_values_that_are_too_large_for_it(open_console, make_cluster):
    cluster = make_cluster(limits={"maxValue": "2MiB", "maxBody": "4MiB"}).start()
    with contextlib.closing(cluster.tenant("large")) as api:
        expect(api.queue_new("mail"), 200)
        for value in "needle", "needle".ljust(2**20 + 1):
            expect(api.push("mail", value), 200)
    console = open_console(cluster.nodes[0])
    console.sign_in(api.token)
    console.visit("queues", key="mail", text="needle")
    console.wait_text("1 value of more than 1 MiB could not be searched.")
    assert console.column("Value") == ["needle"]


def test_a_long_search_shows_its_progress_stops_and_continues(console, api, token):
    expect(api.queue_new("mail"), 200)
    values = [f"needle {n}" if n == 7 or n >= 2440 else "hay" for n in range(2500)]
    for start in range(0, len(values), 500):
        calls = [{"call": "/queue/push", "key": "mail", "value": v} for v in values[start:][:500]]
        expect(api.post("/transaction", {"do": calls}), 200)
    console.sign_in(token)
    console.run("""var send = fetch, held = new Promise((resolve) => (window.release = resolve));
        window.fetch = (url, options) => url.searchParams.has("after")
            ? held.then(() => send(url, options)) : send(url, options)""")
    console.visit("queues", key="mail", text="needle")
    console.wait_text("Searched 1,000 of 2,500 jobs, and found 1…")
    console.click("Stop")
    console.run("release()")
    console.wait_text("Stopped. Searched 2,000 jobs")
    assert console.column("Value") == ["needle 7"] and "Stop" not in console.buttons()
    console.click("Next")
    console.wait_column("Value", values[2440:2490])
    console.click("Next")
    console.wait_column("Value", values[2490:])


def test_priorities_names_and_a_delay_that_is_ended(console, api, token):
    expect(api.queue_new("mail"), 200)
    jobs = [api.push("mail", value, delay=7000).json["job"] for value in "abc"]
    console.sign_in(token)
    console.visit("queues", key="mail", state="delayed")
    console.click(f"Run now {jobs[0]}")
    assert console.texts("dialog td") == ["a"]
    console.confirm("Run now", "Ended the delay of 1 job.")
    console.click(f"Choose {jobs[1]}")
    console.confirm("Run chosen now", "Ended the delay of 1 job.")
    console.click(jobs[2])
    console.confirm("Run now", "Ended the delay of 1 job.")
    console.wait(lambda: console.facts()["State"] == "ready", "the job is ready")
    console.visit("queues", key="mail")
    for report in ("Added.", "Not added"):
        console.click("New job")
        console.fill("Value", '{"task": "shop.add", "body": [1, 2]}')
        console.fill("Priority", "5")
        console.fill("Unique name", "sum")
        console.confirm("Add", report)
    console.wait_column("Priority", ["5", "0", "0", "0"])
    assert console.column("Value") == ['shop.add … "body": [1, 2]}', "a", "b", "c"]
    console.click(console.column("Job")[0])
    console.wait_text("shop.add", "h2")
    assert {"Priority": "5", "Unique name": "sum"}.items() <= console.facts().items()


def test_a_new_job_is_indented_and_delayed_and_a_choice_is_cleared(console, api, token):
    expect(api.queue_new("mail", lease=600), 200)
    console.sign_in(token)
    console.go("Queues")
    console.click("New queue")
    console.fill("Name", "mail")
    console.fill("Lease", "1s")
    console.click("Create")
    console.wait_text("This queue already exists.", "dialog")
    console.click("Cancel")
    console.visit("queues", key="mail", state="delayed")
    console.click("New job")
    console.fill("Value", f'{{"to":[{2**64},"a,b"],"cc":{{}}}}')
    console.click("Indent JSON")
    console.fill("Delay", "2h")
    console.confirm("Add", "Added.")
    [job] = expect(api.queue_items("mail", state="delayed"), 200).data
    assert job["value"] == json.dumps({"to": [2**64, "a,b"], "cc": {}}, indent=2)
    assert job["due"] == pytest.approx(7200, abs=300)
    assert api.get_path("/queue/list").data[0]["lease"] == 600
    console.click(f"Choose {job['job']}")
    console.wait_text("1 chosen")
    console.click("Clear")
    console.wait(lambda: "Clear" not in console.buttons(), "nothing is chosen")


def test_run_now_leaves_a_job_that_has_begun_while_the_dialog_was_open(console, api, token):
    expect(api.queue_new("mail", lease=600), 200)
    job = api.push("mail", "a", delay=7000).json["job"]
    console.sign_in(token)
    console.visit("queues", key="mail", state="delayed")
    console.click(f"Run now {job}")
    expect(api.post("/queue/move", {"key": "mail", "to": "mail", "jobs": [job]}), 200)
    expect(api.pop("mail"), 200)
    console.confirm("Run now", "The job is already running.")
    expect(api.pop("mail"), 404, "QUEUE_EMPTY")


def test_order_keys_and_the_limit_on_leases(console, api, token):
    for key in "mail", "other":
        expect(api.queue_new(key, lease=600), 200)
    for key in "ada", "bob", "bob":
        expect(api.push("mail", "hello", order_key=key), 200)
    expect(api.pop("mail"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.click("Settings")
    console.fill("Max. leased", "4")
    console.fill("Topics", "users.*")
    console.click("Order by topic")
    console.confirm("Save", "Saved.")
    console.wait_text("The jobs of one topic run in order.")
    assert console.facts()["Max. leased"] == "4"
    console.click("New job")
    console.fill("Order key", "ada")
    console.confirm("Add", "Added.")
    console.click("Blocked 2")
    console.wait_column("Order key", ["bob", "ada"])
    console.click("Ready 1")
    console.click("Move all")
    console.fill("To the queue", "other")
    console.confirm("Move", "Moved 2 jobs. 1 blocked, 0 delayed and 1 leased ones stay")


def test_a_job_is_added_with_headers_and_shows_them_as_text(console, api, token):
    expect(api.queue_new("mail"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.click("New job")
    console.fill("Headers", "tenant")
    console.click("Add")
    console.wait_text("Write the header “tenant” as NAME=VALUE.")
    console.fill("Headers", "<b>&é=<img src=x>=1\n\n__proto__=")
    console.confirm("Add", "Added.")
    [job] = api.all_items("mail")
    assert job["headers"] == {"<b>&é": "<img src=x>=1", "__proto__": ""}
    console.visit("queues", key="mail", job=job["job"])
    console.wait_row(Name="<b>&é", Text="<img src=x>=1")


def test_an_order_key_leads_to_its_jobs_and_their_consumer(console, api, token):
    expect(api.queue_new("mail", lease=600, max_leased=1, dead="dead"), 200)
    for key, value in ("<b>&é", "first"), ("bob", "other"), ("<b>&é", "second"):
        expect(api.push("mail", value, order_key=key), 200)
    expect(api.pop("mail", consumer="web-1:4711:0a1b2c3d"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail", state="blocked")
    console.wait_text("consumers hold as many as “Max. leased” allows")
    assert "Oldest blocked" in console.facts()
    console.click("<b>&é")
    console.wait_column("State", ["leased", "blocked"])
    console.wait_row(Value="first", Consumer="web-1:4711:0a1b2c3d")
    assert not {"Purge", "Move all"} & set(console.buttons())
    console.fill("Job", "bob")
    console.click("Find")
    console.wait_column("Value", ["other"])

    console.click("Settings")
    console.fill("Max. length", "3")
    console.fill("Expire after", "7d")
    console.confirm("Save", "Saved.")
    console.wait_text("has reached its “Max. length”")
    (queue,) = api.get_path("/queue/list", prefix="mail").data
    assert (queue["max_length"], queue["expire_after"]) == (3, 7 * 86400)


def test_the_default_dead_letter_queue_is_an_empty_field(console, api, token):
    expect(api.queue_new("mail", lease=600, max_attempts=3, dead="dead"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.click("Settings")
    console.fill("Dead-letter queue", "")
    console.confirm("Save", "Saved.")
    (queue,) = api.get_path("/queue/list", prefix="mail").data
    assert (queue.get("dead"), queue["max_attempts"]) == (None, 3)
    expect(api.push("mail", "v"), 200)
    failure = {"key": "mail", "id": api.pop("mail").json["id"], "dead": True}
    expect(api.post("/queue/nack", failure), 200)
    console.wait_text("mail~dead", ".tiles")
    console.click("Settings")
    console.fill("Max. attempts", "4")
    console.confirm("Save", "Saved.")
    queue = api.get_path("/queue/list", prefix="mail").data[0]
    assert (queue["dead_is_default"], queue["max_attempts"]) == (True, 4)


def test_chosen_dead_letters_of_a_key_are_retried_in_order(console, api, token):
    expect(api.queue_new("mail", lease=600, dead="dead"), 200)
    for priority, value in enumerate(["created", "cancelled"]):
        expect(api.push("mail", value, order_key="ada", priority=priority), 200)
        until(lambda: api.all_items("mail")[0]["age"] > 0.02, "its age differs from the next one's")
        failure = {"key": "mail", "id": api.pop("mail").json["id"], "dead": True}
        expect(api.post("/queue/nack", failure), 200)
    console.sign_in(token)
    console.visit("queues", key="mail", state="dead")
    console.wait_column("Value", ["cancelled", "created"])
    console.click("All on this page")
    console.click("Retry chosen")
    console.wait_text("Retried 2 jobs.")
    assert api.pop("mail").json["value"] == "created"


def test_a_queue_becomes_a_consumer_group(console, api, token):
    console.sign_in(token)
    console.go("Queues")
    console.click("New queue")
    console.fill("Name", "mail")
    console.fill("Topics", "orders.*\n refunds \n")
    console.confirm("Create", "Created.")
    console.wait_text("Each event of orders.*, refunds becomes a job.")
    expect(api.publish("orders.new", 9), 200)
    console.wait_column("Value", ['orders.new …"data":9}'])
    console.go("Queues")
    console.wait_row(Queue="mail group orders.*, refunds")
    console.click("mail")
    console.click("Settings")
    expect(api.queue_new("mail", topics=["meanwhile"]), 200)
    console.fill("Topics", "refunds\norders.>")
    console.click("Save")
    console.wait_text("BAD_REQUEST", "dialog")
    console.fill("Topics", "refunds\nusers")
    console.confirm("Save", "Saved.")
    (queue,) = api.get_path("/queue/list").data
    assert sorted(queue["topics"]) == ["meanwhile", "refunds", "users"]


def test_a_move_names_the_jobs_that_stay(console, api, token):
    expect(api.queue_new("old"), 200)
    expect(api.queue_new("new"), 200)
    expect(api.push("old", "now"), 200)
    expect(api.push("old", "tomorrow", delay=86400), 200)
    console.sign_in(token)
    console.visit("queues", key="old")
    console.click("Move all")
    console.fill("To the queue", "new")
    console.confirm("Move", "Moved 1 job. 1 delayed and 0 leased ones stay")


def test_a_queue_shows_its_schedules_and_the_arguments_of_tasks(console, api, token):
    values = {
        f"mail/schedule/{MARKUP}": "4102444800000",
        "mail/schedule/night": "1700000000000",
        "mail/cron/night": '{"cron":"0 3 * * *","tz":"Europe/Berlin"}',
        "mail/schedule/other": "data",
        "mail/cron/other": "null",
        "mail/cron/text": "0 3 * * *",
    }
    for key, value in values.items():
        expect(api.set(key, value), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.wait_text(f"It has the schedules {MARKUP}, night.")
    headers = {"argsrepr": "(1, 2)", "kwargsrepr": "{'to': 'ada'}"}
    for key in ("m" * 480, "mail"):
        expect(api.queue_new(key), 200)
        expect(api.push(key, json.dumps({"task": "add", "body": "[]", "headers": headers})), 200)
        console.visit("queues", key=key)
        console.wait_column("Value", ["add (1, 2) {'to': 'ada'}"])
    assert console.column("Schedule") == [MARKUP, "night"]
    night = console.wait_row(Cron="0 3 * * *", Zone="Europe/Berlin")
    assert night["Last job or start"].startswith("2023-11-14 22:13 UTC")
    assert console.wait_row(Cron="–")["Last job or start"] == "2100-01-01 00:00 UTC in the future"


def test_each_figure_of_the_cluster_has_its_place(console, root):
    cluster = expect(root.get_path("/admin/cluster"), 200).json
    cluster |= {"leader": "a", "term": 12, "level": 3}
    cluster["node"]["commit_index"] = 45678
    member = cluster["members"][0] | {"lag": 9, "history_seconds": 7500, "version": "1.2.3"}
    member |= {"reads_per_second": 1000, "writes_per_second": 20, "http_address": "db:8443"}
    member |= {"read_p99_us": 250, "write_p99_us": 1500, "data_bytes": 1536, "memory_bytes": 2**30}
    cluster["members"] = [
        member | {"id": "a", "archive_age_seconds": 180},
        member | {"id": "b", "archive_age_seconds": 60, "role": "learner", "write_p99_us": 9000},
        member | {"id": "c", "state": "unreachable"},
    ]
    console.run(f"""window.fetch = async (url, options) => url.pathname.endsWith("/admin/cluster")
        ? Response.json({json.dumps(cluster)}) : realFetch(url, options)""")
    console.sign_in(root.token)
    console.go("Cluster")
    row = console.wait_row(Node="a", State="leader", Address="db:8443", Version="1.2.3", Lag="9")
    assert row.items() >= {"Data": "1.5 KiB", "Memory": "1 GiB", "History": "2 h 5 min"}.items()
    load = [row[title] for title in ("Reads/s", "Read p99", "Writes/s", "Write p99")]
    assert load == ["1,000", "250 µs", "20", "1.5 ms"]
    assert console.column("State") == ["leader", "learner", "unreachable"]
    facts = {"Nodes up": "2 of 3", "Leader": "a", "Term": "12", "Commit index": "45,678"}
    assert console.facts().items() > (facts | {"Level": "3", "Archive": "1 min behind"}).items()
    assert console.texts(".legend .second") == ["● writes 60", "● writes 9 ms"]


def test_the_cluster_shows_how_far_back_the_history_reaches(open_console, make_cluster):
    node = make_cluster(history={"maxAge": "1h", "maxBytes": "1GiB"}).start().nodes[0]
    console = open_console(node)
    console.sign_in(node.root().token)
    until(lambda: "".join(console.column("History")).endswith(" s"), "the history is shown")


def test_the_cluster_shows_how_far_the_archive_is_behind(open_console, node):
    console, root = open_console(node), node.root()
    console.sign_in(root.token)
    console.wait_text("Archive")
    expect(root.get_path("/admin/log", archived=int(time.time()) - 5 * 3600), 200)
    root.close()
    console.wait_text("5 h behind")


def test_the_cluster_shows_how_full_the_cache_is_and_where_maps_are(open_console, make_cluster):
    node = make_cluster(cache={"maxBytes": "1MiB"}, storage={"maxMemory": 0}).start().nodes[0]
    root, console = node.root(), open_console(node)
    expect(root.post("/cache/set", {"key": "page", "value": "x" * 2**19, "evict": True}), 200)
    console.sign_in(root.token)
    assert console.wait_row(Full=" 0%")["Used"].endswith("of 1 MiB (50%)")
    assert not console.texts(".hint")
    console.wait_column("Maps on disk", ["storage"])
    expect(root.post("/cache/set", {"key": "kept", "value": "x" * 970_000}), 200)
    console.wait_row(Full=" 92%")
    console.wait_text("producers get 507")
    expect(root.queue_new("q"), 200)
    expect(root.push("q", "x" * 2**19, follow_up=True), 200)
    console.wait_row(Full=" 142%")


def test_dead_letters_are_retried_moved_and_removed(console, api, token):
    jobs = fail_jobs(api, "mail", "abcdefg")
    expect(api.queue_new("other"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail", state="dead")
    console.click(f"Retry {jobs[1]}")
    assert console.texts("dialog td") == ["b"]
    console.confirm("Retry", "Retried 1 job.")
    for job in jobs[2:5]:
        console.click(f"Choose {job}")
    expect(api.queue_remove("mail.dead", [jobs[2]]), 200)
    console.confirm("Retry chosen", "Retried 2 jobs. 1 had left the queue.")
    assert values_in(api, "mail") == ["b", "d", "e"]
    console.wait_column("Value", ["a", "f", "g"])
    console.click(f"Remove {jobs[0]}")
    console.wait_text(f"the job {jobs[0]} of mail.dead", "dialog")
    console.confirm("Remove", "Removed 1 job.")
    console.click(f"Choose {jobs[5]}")
    console.click("Move chosen")
    console.fill("To the queue", "missing")
    console.click("Move")
    console.wait_text("QUEUE_NOT_FOUND", "dialog")
    console.fill("To the queue", "other")
    console.confirm("Move", "Moved 1 job.")
    assert values_in(api, "other") == ["f"]
    console.click("Purge dead letters")
    console.wait_text("the dead letters of mail in mail.dead", "dialog")
    console.confirm("Purge", "Purged 1 job.")
    console.wait_text("No dead letters.")
    assert values_in(api, "mail") == ["b", "d", "e"]


def test_a_click_hits_the_job_under_the_pointer_although_the_queue_moves(console, api, token):
    expect(api.queue_new("mail"), 200)
    jobs = [api.push("mail", value).json["job"] for value in "abcde"]
    console.sign_in(token)
    console.visit("queues", key="mail")
    point = console.point_at(f"Remove {jobs[1]}")
    expect(api.pop("mail"), 200)
    console.wait_text("Not refreshed while you point at a row.")
    console.click_at(point)
    assert console.texts("dialog td") == ["b"]
    console.confirm("Remove", "Removed 1 job.")
    console.wait_column("Value", ["c", "d", "e"])

    console.point_at(f"Remove {jobs[3]}")
    console.move_mouse({"x": 0, "y": 0})
    expect(api.pop("mail"), 200)
    console.wait_column("Value", ["d", "e"])
    assert console.texts(".held") == []
    console.point_at(f"Remove {jobs[3]}")  # and leave it there for half a minute
    console.run("{ const later = performance.now() + 30000; performance.now = () => later }")
    expect(api.pop("mail"), 200)
    console.wait_column("Value", ["e"])


def test_a_dialog_shows_the_values_of_its_jobs(console, api, token):
    expect(api.queue_new("mail"), 200)
    long = "x" * 300 + " to ada"
    jobs = [api.push("mail", value).json["job"] for value in (MARKUP, "y" * 5000, long)]
    expect(api.push("mail", "invoice", order_key="bob"), 200)
    console.sign_in(token)
    console.visit("queues", key="mail")
    console.click("All on this page")
    expect(api.pop("mail"), 200)
    console.wait(lambda: len(console.rows()) == 3, "a chosen job has left the list")
    for label in "Move chosen", "Remove chosen":
        console.click(label)
        console.wait_text("yyy", "dialog td")
        cells = [text[:100] for text in console.texts("dialog td")]
        assert cells == [MARKUP, "–", "y" * 100, "–", "x" * 100, "–", "invoice", "bob"]
        console.click("Cancel")
    console.click(jobs[2])
    console.wait_text(long, "pre")
    for label in "Move", "Remove":
        console.click(label)
        assert console.texts("dialog td") == [long]
        console.click("Cancel")


def test_retry_all_takes_several_steps_and_waits_for_a_rate_limit(console, api, token):
    expect(api.queue_new("mail", lease=600, max_attempts=1, dead="dead"), 200)
    for _ in range(2):
        calls = [{"call": "/queue/push", "key": "mail", "value": ""}] * 600
        expect(api.post("/transaction", {"do": calls}), 200)
        ids = [item["id"] for item in api.pop("mail", count=600).json["items"]]
        expect(api.post("/queue/nack", {"key": "mail", "ids": ids}), 200)
    console.sign_in(token)
    console.visit("queues", key="dead")
    console.run("""var send = fetch; window.moves = 0;
        window.fetch = async (url, options) => url.pathname.endsWith("/move") && ++moves === 2
            ? new Response("", {status: 429}) : send(url, options)""")
    console.click("Retry all")
    console.confirm("Retry", "Retried 1,200 jobs.")
    assert console.run("moves") == 3
    assert [api.queue_length(key).json["length"] for key in ("mail", "dead")] == [1200, 0]


def test_a_move_of_large_jobs_names_none_of_them_twice(console, api, token):
    for key in ("films", "other"):
        expect(api.queue_new(key), 200)
    jobs = [expect(api.push("films", "x" * 1000000), 200).json["job"] for _ in range(6)]
    console.sign_in(token)
    console.visit("queues", key="films")
    console.click("All on this page")
    console.click("Move chosen")
    console.fill("To the queue", "other")
    console.run("""window.bodies = [], window.fetch = ((send) => (url, options) =>
        (options.body && bodies.push(JSON.parse(options.body)), send(url, options)))(fetch)""")
    console.confirm("Move", "Moved 6 jobs.")
    assert [body["jobs"] for body in console.run("bodies")] == [jobs, jobs[5:]]


def test_a_late_answer_leaves_the_user_in_the_next_view(console, api, token):
    [job] = fail_jobs(api, "mail", ["send"])
    console.sign_in(token)
    console.visit("queues", key="mail.dead", job=job)
    console.wait_text("cannot send")
    assert console.facts()["State"] == "dead letter"
    console.run("""var send = fetch, held = new Promise((resolve) => (window.release = resolve));
        window.fetch = (url, options) => options.body
            ? held.then(() => send(url, options)) : send(url, options)""")
    console.click("Retry")
    console.go("Usage")
    console.run("release()")
    console.wait_text("Retried 1 job.", "#report")
    assert console.run("location.hash") == "#usage"


def test_an_error_is_listed_without_its_stack(console, api, token):
    stack = "send:\n" + "  at some line\n" * 50 + "KeyError: 'address'\n"
    caused = "pay\n    at main.js:3\nCaused by: Error: timeout"
    cut = "parse\nmain.parse\n\t/src/main.go:3\nmain.ha"
    fail_jobs(api, "mail", [stack, "connect\n    at main.js:3\n", cut, caused])
    console.sign_in(token)
    console.visit("queues", key="mail", state="dead")
    error = console.wait_row(From="mail")["Error"]
    assert error == "cannot send: … KeyError: 'address'"
    assert console.column("Error")[1:] == ["cannot connect", "cannot parse", "cannot pay"]
    assert console.run("view.querySelector('[data-title=Error]').offsetWidth") >= 300
    assert "Purge" not in console.buttons()  # It would hit the jobs of the other tabs.
    console.click(error)
    console.wait_text(f"cannot {stack}", "dialog pre")
    console.click("Close")
    console.click(console.column("Job")[0])
    console.wait_text(f"cannot {stack}", "pre.error")
    assert console.run("((e) => e.scrollHeight <= e.clientHeight)(view.querySelector('pre'))")


def test_a_queue_from_its_creation_to_its_deletion(open_console, relay, api, token):
    console = open_console(relay)
    console.sign_in(token)
    console.go("Queues")
    console.click("New queue")
    console.fill("Name", "mail")
    console.fill("Lease", "90s")
    console.confirm("Create", "Created.")
    console.click("Settings")
    console.fill("Max. attempts", "3")
    console.fill("Dead-letter queue", "failed")
    expect(api.queue_new("mail", lease=120), 200)
    console.confirm("Save", "Saved.")
    [queue] = api.get_path("/queue/list", prefix="mail").data
    assert (queue["lease"], queue["max_attempts"], queue["dead"]) == (120, 3, "failed")
    console.wait_text("failed", ".tiles")
    console.click("Settings")
    console.fill("Dead-letter queue", "dead")
    expect(api.queue_new("mail", max_attempts=5, dead="failed"), 200)
    console.confirm("Save", "Saved.")
    [queue] = api.get_path("/queue/list", prefix="mail").data
    assert (queue["max_attempts"], queue["dead"]) == (5, "dead")
    console.click("Settings")
    console.fill("Max. attempts", "")
    console.confirm("Save", "Saved.")
    [queue] = api.get_path("/queue/list", prefix="mail").data
    assert "max_attempts" not in queue and "dead" in queue

    console.click("New job")  # Its answer is lost, and the user tries again.
    console.fill("Value", "once")
    relay.stall = "/queue/push"
    console.click("Add")
    until(lambda: relay.stalled, "the answer is held back")
    relay.stall = None
    console.expire_timeouts()
    console.wait_text("The change may have been made.", "dialog")
    console.confirm("Add", "Added.")
    assert values_in(api, "mail") == ["once"]

    console.confirm("Pause", "Paused.")
    console.click_again("Resume")
    console.wait_text("This queue is paused.")
    expect(api.pop("mail"), 404, "QUEUE_EMPTY")
    console.confirm("Resume", "Resumed.")
    expect(api.queue_peek("mail"), 200)
    console.click("Purge")
    console.click_again("Purge")
    assert console.texts("dialog [role=status]") == [""]  # It has not begun.
    console.confirm("Purge", "Purged.")
    assert values_in(api, "mail") == []
    console.click("Delete queue")
    console.confirm("Delete", "Deleted.")
    expect(api.queue_length("mail"), 404, "QUEUE_NOT_FOUND")


def test_long_markup_stays_text_and_fits_a_phone(console, api, token):
    text = MARKUP + "x" * 400
    for answer in (
        api.set(text, text),
        api.cache_set(text, text, 600),
        api.atomic_add(text, 1),
        api.acquire(text, ttl=600, owner=text[:200]),
        api.blob("PUT", text, text.encode()),
        api.publish(text, text),
    ):
        expect(answer, 200)
    [job] = fail_jobs(api, text, [text])
    batches.begin(api, text)
    console.use_screen(PHONE, "dark")
    console.sign_in(token)

    def check(selector):
        console.wait_text(text[:100], selector)
        assert console.texts(":is(#view, dialog) img") == []
        too_wide = f"""[...document.querySelectorAll('*')].filter((e) =>
            e.getBoundingClientRect().right > {PHONE[0]}).map((e) => e.cloneNode().outerHTML)"""
        assert console.run(too_wide) == []

    for view in [*DATA_VIEWS, "Events"]:
        console.go(view)
        check("td")
    for view in ("values", "cache", "blobs"):
        console.visit(view, key=text)
        check("pre")
    console.visit("queues", key=text, state="dead")
    check("td")
    console.click(job)
    check("pre")
    console.click("Remove")
    check("dialog")


# ---- events


def test_retained_events_are_shown_unless_only_new_ones_are_wanted(console, api, token):
    expect(api.publish("earlier", {"id": 2**64 + 1}), 200)
    console.sign_in(token)
    console.go("Events")
    console.click("earlier")
    console.wait_text('{\n  "id": 18446744073709551617\n}', "dialog pre")
    console.click("Close")
    console.choose("Show", "Only new")
    console.wait_text("live 0 received")
    expect(api.publish("later", 1), 200)
    console.wait_column("Topic", ["later"])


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
    console.wait_row(Topic="large", Data='"' + "x" * 199 + "…")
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
    console.wait_text("200,000 bytes")
    assert console.texts("pre") == ["la" * 32768 + "…"]
    write_and_follow(console, root)


def test_the_workers_are_shown_while_raft_is_down(open_console, make_cluster):
    node = make_cluster(limits={"requestTimeout": "300ms"}).start().nodes[0]
    console = open_console(node)
    raft = node.worker("raft")
    try:
        raft.signal(signal.SIGSTOP)
        console.sign_in(node.root().token)
        console.wait_text("Could not list the nodes")
        console.wait_row(Worker="raft")
    finally:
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

    def shows_writes():  # The rate is that of the last five seconds.
        expect(root.set("a", "b"), 200)
        return not {"● writes 0", "● writes –"} & set(console.texts(".second"))

    console.wait(shows_writes, "load")

    first, second = cluster.followers(leader)
    first.kill()
    console.wait_row(Node=first.id, State="unreachable")
    console.wait_text("2 of 3")
    console.go("Values")
    console.wait_row(Key="a")
    console.wait(lambda: not console.is_dimmed(), "two nodes have a leader")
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
