"""examples/live in Chromium, on three nodes: through expiring tokens and a killed leader."""

import contextlib
import os
import shutil
import subprocess
import urllib.request
from pathlib import Path

from harness import binaries
from harness.wait import until

SOURCE = Path(binaries.SOURCE)
MESSAGES = "[...document.querySelectorAll('li')].map((item) => item.textContent)"
TOKENS = (
    "performance.getEntriesByType('resource').filter((it) => it.name.includes('/token')).length"
)


@contextlib.contextmanager
def backend(folder, **variables):
    """Yields its origin."""
    shutil.copytree(SOURCE / "examples/live", folder, ignore=shutil.ignore_patterns("node_modules"))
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
            page.wait("document.querySelector('#status').textContent === 'Connected'", "connected")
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

        assert online() == "ada, bob"
        chromium.close_tabs()
        until(lambda: online() == "", "nobody is online")
