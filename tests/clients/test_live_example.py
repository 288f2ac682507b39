"""examples/live in Chromium, on three nodes: through expiring tokens and a killed leader. And on one
node: in ten tabs, through a deploy."""

import contextlib
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from contextlib import closing
from pathlib import Path

from harness import binaries
from harness.client import expect
from harness.wait import until

SOURCE = Path(binaries.SOURCE)
MESSAGES = "[...document.querySelectorAll('li')].map((item) => item.textContent)"
STATUS = "document.querySelector('#status').textContent"
TOKENS = (
    "performance.getEntriesByType('resource').filter((it) => it.name.includes('/token')).length"
)


@contextlib.contextmanager
def backend(folder, **variables):
    """Yields its origin."""
    if not folder.exists():
        ignored = shutil.ignore_patterns("node_modules")
        shutil.copytree(SOURCE / "examples/live", folder, ignore=ignored)
        (folder / "node_modules").mkdir()
        (folder / "node_modules/insi").symlink_to(SOURCE / "clients/js")
    environment = os.environ | variables
    with subprocess.Popen(
        ["node", "server.js"], cwd=folder, env=environment, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process.stdout.readline().split()[1].split("/?")[0]
        finally:
            process.kill()


def test_the_backend_keeps_organizations_and_rooms_apart(shared, api, token, tmp_path):
    def post(path: str) -> int:
        try:
            with urllib.request.urlopen(origin + path, b"hello") as response:
                return response.status
        except urllib.error.HTTPError as refusal:
            return refusal.code

    expect(api.queue_new("rooms", topics=["room/*", "user/*", "organization/*"]), 200)
    variables = {"INSI_ENDPOINT": f"http://127.0.0.1:{shared.http_port}", "INSI_API_KEY": token}
    statuses = {
        "/message?user=mallory": 401,
        "/message?user=ada&to=eve": 403,
        "/message?user=ada&to=%23*": 403,
        "/join?user=ada&room=*": 400,
        "/missing?user=ada": 404,
        "/message?user=eve&to=%23chess": 200,
    }
    with backend(tmp_path / "live", **variables, PORT="0") as origin:
        assert {path: post(path) for path in statuses} == statuses
    (job,) = api.all_items("rooms")
    assert json.loads(job["value"])["topic"] == "room/globex/chess"
    expect(api.get("room-of/ada"), 404)


def test_each_page_gets_exactly_its_own_events(make_cluster, chromium, tmp_path):
    cluster = make_cluster(3, cors={"allowedOrigins": ["*"]}).start()
    cluster.wait_voters()
    leader = cluster.wait_leader()
    nodes = sorted(cluster.nodes, key=lambda node: node is not leader)  # streams use the first
    variables = {
        "INSI_ENDPOINT": ",".join(f"http://127.0.0.1:{node.http_port}" for node in nodes),
        "INSI_API_KEY": cluster.create_key("shop"),
        "TOKEN_SECONDS": "2",
        "PORT": "0",
    }
    with backend(tmp_path / "live", **variables) as origin:
        pages = {user: chromium.open(f"{origin}/?user={user}") for user in ("ada", "bob", "eve")}
        for page in pages.values():
            page.wait(f"{STATUS} === 'Connected'", "connected")
        expected = {user: [] for user in pages}

        def send_round():
            for sender, to, readers in (
                ("ada", "bob", ["bob"]),
                ("bob", "", ["ada", "bob"]),
                ("eve", "", ["eve"]),
            ):
                text = str(sum(map(len, expected.values())))
                urllib.request.urlopen(f"{origin}/message?user={sender}&to={to}", text.encode())
                for reader in readers:
                    expected[reader].append(f"{sender}: {text}")

        def send_until_renewed(times):
            goal = {user: page.run(TOKENS) + times for user, page in pages.items()}

            def is_renewed():
                send_round()
                return all(page.run(TOKENS) >= goal[user] for user, page in pages.items())

            until(is_renewed, "each page has renewed its token", 60)

        for page in pages.values():
            page.run("performance.setResourceTimingBufferSize(10000)")
        send_until_renewed(2)
        leader.kill()
        send_until_renewed(2)
        for user, page in pages.items():
            page.wait(f"{MESSAGES}.length >= {len(expected[user])}", f"{user} has all messages")
            assert page.run(MESSAGES) == expected[user]

        def online():
            with urllib.request.urlopen(f"{origin}/online?user=ada") as response:
                return response.read().decode()

        until(lambda: online() == "ada, bob", "both are online")
        chromium.close_tabs()
        until(lambda: online() == "", "nobody is online")


def test_ten_tabs_survive_a_deploy_a_closed_tab_and_a_join(make_cluster, chromium, tmp_path):
    cluster = make_cluster(1, cors={"allowedOrigins": ["*"]}).start()
    [node], key, port = cluster.nodes, cluster.create_key("shop"), cluster.ports.take()
    endpoint = f"http://127.0.0.1:{node.http_port}"
    variables = {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": key, "PORT": str(port)}
    sent = []

    def send(text):
        sent.append(f"ada: {text}")
        with closing(node.client(key)) as client:
            expect(client.publish("user/bob", {"from": "ada", "text": text}), 200)

    def wait_for_all(status):
        for tab in tabs:
            tab.wait(f"{STATUS} === '{status}'", status)
            tab.wait(f"{MESSAGES}.length >= {len(sent)}", "all messages")
            assert tab.run(MESSAGES) == sent

    with backend(tmp_path / "live", **variables, TOKEN_SECONDS="3") as origin:
        tabs = [chromium.open(f"{origin}/?user=bob") for _ in range(10)]
        wait_for_all("Connected")
        send("before")
        wait_for_all("Connected")
        stranger = chromium.open(f"{origin}/?user=mallory")
        stranger.wait(f"{STATUS} === 'Signed out'", "signed out")
    wait_for_all("Connecting…")  # the token has expired
    send("during the deploy")

    with backend(tmp_path / "live", **variables, TOKEN_SECONDS="600"):
        wait_for_all("Connected")
        chromium.call("Target.closeTarget", {"targetId": chromium.tabs.pop(0)})
        del tabs[0]
        send("during the handover")
        wait_for_all("Connected")

        tabs[-1].run("join.room.value = 'chess', join.requestSubmit()")

        def has_joined():
            with closing(node.client(key)) as client:
                expect(client.publish("room/acme/chess", {"from": "ada", "text": "e4"}), 200)
            return "ada: e4" in tabs[-1].run(MESSAGES)

        until(has_joined, "the token has the room, long before it expires")
