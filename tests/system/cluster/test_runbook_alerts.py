"""Each alert leads to its section of docs/operations/runbook.md, and the commands there work."""

import re
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from harness import binaries
from harness.client import expect
from harness.cluster import Cluster
from harness.leading import lead
from harness.manual import Manual, blocks, chapters

RULES = sorted(Path(binaries.SOURCE, "monitoring").glob("*.yml"))
RUNBOOK = "docs/operations/runbook.md"

# A section, its blocks of commands, and something that they print on a healthy cluster.
STEPS = [
    ("A node is down", [0, 1], "event="),
    ("No leader", [0, 1], "RESTARTS"),
    ("Prometheus sees no node", [0], "ready"),
    ("Requests fail", [0], 'route="/set",status="507"'),
    ("A process keeps restarting", [0, 1], "RESTARTS"),
    ("Frequent elections", [0], "role_changed"),
    ("A follower lags", [0, 1], "LAG"),
    ("A hanging disk", [0], "ready"),
    ("A node applies writes too slowly", [0], 'insi_map_on_disk{worker="cacheq"}'),
    ("A backlog fills the cache", [0], 'limit="queue_bytes"'),
    ("Sessions fill the cache", [0], "insi_cache_unevictable_bytes"),
    ("Too many subscribers", [0, 1], "insi_subscribers_limit"),
    ("A shared bound refuses requests", [0, 1, 2], "shop"),
    ("A node has repaired damage", [0], "no damage found"),
    ("A repair fails", [0, 1], "complete"),
    ("The data of nodes differs", [0, 1], "complete"),
    ("Snapshots fail", [0], "event=snapshot_made"),
    ("Getting access to a tenant's queues", [0, 1], "invoices"),
    ("Waiting jobs fill a quota", [0, 1], "queue_bytes"),
    ("The history is short", [0], "insi_history_seconds"),
    ("The last backup is too old", [0], "complete"),
]


def links(files: list[Path]) -> dict[str, str]:
    groups = [group for path in files for group in yaml.safe_load(path.read_text())["groups"]]
    rules = [rule for group in groups for rule in group["rules"]]
    return {rule["alert"]: rule["annotations"]["runbook_url"] for rule in rules}


def sections() -> dict[str, str]:
    """The text of each section of the chapters, by its address from the runbook's first page."""
    pattern = r'(?ms)^(?:<a id="([\w-]+)"></a>\n\n)?## ([^\n]+)(.*?)(?=^#|^<a id|\Z)'
    found = {}
    for name, text in chapters().items():
        for anchor, heading, body in re.findall(pattern, text):
            slug = heading.lower().replace(" ", "-").replace("'", "")
            found[f"runbook/{name}#{anchor or slug}"] = body
    return found


def rows() -> dict[str, tuple[str, str]]:
    """The link and the symptoms in each row of the runbook's first page, by the row's anchor."""
    pattern = r'(?m)^\| <a id="([\w-]+)"></a>\[.*?\]\((\S+#\1)\) \| (.*)'
    found = re.findall(pattern, Path(binaries.SOURCE, RUNBOOK).read_text())
    return {anchor: (link, symptoms) for anchor, link, symptoms in found}


@pytest.mark.gate
def test_the_first_page_leads_to_each_section() -> None:
    """Messages name a section only by its title."""
    assert {link for link, _ in rows().values()} >= set(sections())


@pytest.mark.gate
def test_each_alert_links_to_a_section_with_its_name_and_steps() -> None:
    index, texts = rows(), sections()
    overview = Path(binaries.SOURCE, "docs/operations/monitoring.md").read_text()
    for alert, url in links(RULES).items():
        page, anchor = url.split("#")
        assert page == f"file:///usr/share/doc/insi/{RUNBOOK}"
        link, symptoms = index[anchor]
        assert f"`{alert}`" in symptoms
        for part in (f"`{alert}`", "\n1. ", "```sh", "The problem is resolved when"):
            assert part in texts[link], alert
        assert any(f"[`{alert}`]({to})" in overview for to in (link, f"runbook.md#{anchor}"))


def test_an_operator_points_the_links_to_another_copy(tmp_path: Path) -> None:
    [lines] = blocks("Linking alerts to the runbook", "operations/monitoring.md")
    script = "\n".join(lines).replace("/usr/share/doc/insi", binaries.SOURCE)
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    for url in links([tmp_path / f"insi-{path.name}" for path in RULES]).values():
        assert re.fullmatch(r"https://docs\.example\.org/\S+/runbook\.html#[a-z-]+", url)


def test_the_commands_show_what_their_steps_look_for(
    three: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = three.nodes[0]
    with closing(node.client(three.create_key("shop"))) as shop, closing(node.root()) as root:
        scope = shop.get_path("/limits").json["scope"]
        expect(shop.queue_new("invoices"), 200)
        expect(root.post("/admin/limits", {"scope": scope, "value_bytes": 1}), 200)
        expect(shop.set("key", "value"), 507)
    monkeypatch.setenv("SCOPE", scope)
    for heading, numbers, shown in STEPS:
        manual = Manual(three, heading, paths={"/backup": str(tmp_path)})
        assert shown in manual.run(*numbers, on=node), heading

    lead(node)
    writes = "sleep() { insic --root set key value >/dev/null; }"
    printed = Manual(three, "Writes are slow", shell=writes).run(0, 1, 2, on=node)
    parts = set(re.findall(r"\d\.\d ms  (.*)", printed))
    assert parts >= {"insi_log_fsync", "insi_raft_commit", 'insi_apply{worker="storage"}'}
