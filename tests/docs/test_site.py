"""The site that `make site` has built, in Chromium. `make test-site` runs this file."""

import functools
import http.server
import os
import re
import shutil
import subprocess
import threading
from pathlib import Path

import pytest

from harness.browser import START_SECONDS, Browser
from harness.console import PHONE

ROOT = Path(__file__).parents[2]
SITE = Path(os.environ["INSI_TEST_SITE"])


@pytest.fixture(scope="module")
def url():
    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=SITE)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), files) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    browser = Browser(tmp_path_factory.mktemp("browser") / "log")
    yield browser
    browser.close()


def test_the_search_finds_the_manual_and_each_reference(browser, url):
    page = browser.open(url)
    for words, found in [
        ("fencing tokens", "guide/locks.html"),
        ("PopRequest", "api/http/schemas.html"),
        ("delete_prefix", "api/python.html"),
        ("deletePrefix", "api/typescript/index/interfaces/Client.html"),
    ]:
        page.run(
            "var input = document.querySelector('[name=query]'); input.focus(); input.select()"
        )
        page.call("Input.insertText", {"text": words})
        page.call("Input.dispatchKeyEvent", {"type": "keyUp"})
        result = f"!!document.querySelector('.md-search-result a[href*=\"{found}\"]')"
        page.wait(result, f"{words} leads to {found}", START_SECONDS)
    loaded = page.run("performance.getEntriesByType('resource').map(entry => entry.name)")
    assert loaded and all(name.startswith(url) for name in loaded)
    assert browser.faults == []


@pytest.mark.parametrize("name", ["guide/jobs", "operations/runbook", "api/http/queues"])
def test_a_page_fits_a_phone(browser, url, name):
    page = browser.open(f"{url}{name}.html")
    width, height = PHONE
    screen = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": True}
    page.call("Emulation.setDeviceMetricsOverride", screen)
    page.wait(f"document.documentElement.scrollWidth === {width}", "the page fits")


def test_no_page_loads_from_another_host():
    foreign = re.compile(r'<(?:script|link|img|iframe)\b[^>]*(?:src|href)="(?:https?:)?//')
    pages = list(SITE.rglob("*.html"))
    assert pages and [page for page in pages if foreign.search(page.read_text())] == []


@pytest.mark.timeout(600)
def test_a_broken_link_fails_the_build(tmp_path):
    skipped = shutil.ignore_patterns(".*", "build", "build-*", "insi-data", "node_modules")
    shutil.copytree(ROOT, tmp_path, symlinks=True, ignore=skipped, dirs_exist_ok=True)
    broken = ["guide/none.md", "guide/jobs.md#none", "../NONE"]
    with open(tmp_path / "docs/README.md", "a") as page:
        page.writelines(f"\n[link]({link})\n" for link in broken)
    built = subprocess.run(
        [os.environ["SITE_MKDOCS"], "build", "-f", tmp_path / "packaging/site/mkdocs.yml"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert built.returncode == 1
    assert sorted(re.findall(r"WARNING.* link '(.*?)'", built.stderr)) == sorted(broken)
