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

from harness.browser import START_SECONDS, Browser, Page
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


def search(page: Page, words: str) -> list[str]:
    """Types into the search box. Returns the pages that it lists, the best first."""
    results = "[...document.querySelectorAll('.md-search-result__item > a:first-child')]"
    page.run("var input = document.querySelector('[name=query]'); input.focus(); input.select()")
    for text, expected in [("", "=== 0"), (words, "> 0")]:
        page.call("Input.insertText", {"text": text})
        page.call("Input.dispatchKeyEvent", {"type": "keyUp"})
        page.wait(f"{results}.length {expected}", f"the results for {text!r}", START_SECONDS)
    return [path[1:].removesuffix(".html") for path in page.run(f"{results}.map(a => a.pathname)")]


def test_most_queries_find_their_page_among_three_results(browser: Browser, url: str) -> None:
    page = browser.open(url)
    queries = re.findall(
        r"^([^#\n]+): (.+)", (ROOT / "tests/docs/queries.txt").read_text(), re.MULTILINE
    )
    misses = {}
    for words, answers in queries:
        found = search(page, words)[:3]
        assert not found[0].startswith(("api/", "internals/", "repository/")), (words, found)
        if not set(found) & set(answers.split()):
            misses[words] = found
    print("misses:", misses)
    assert len(queries) == 25 and len(misses) <= 3


def test_the_chosen_language_holds_for_other_pages(browser: Browser, url: str) -> None:
    shown = """[...new Set([...document.querySelectorAll('.tabbed-set > :checked')]
        .map(tab => tab.labels[0].textContent))].join()"""
    page = browser.open(f"{url}guide/jobs.html")
    assert page.run(shown) == "Python"
    page.run("document.querySelector('.tabbed-labels > :nth-child(3)').click()")
    page.wait(f"{shown} === 'Go'", "all examples are in Go")
    browser.open(f"{url}guide/retries.html").wait(f"{shown} === 'Go'", "the next page shows Go")


def test_the_search_finds_the_manual_and_each_reference(browser, url):
    page = browser.open(url)
    for words, found in [
        ("fencing tokens", "guide/locks"),
        ("PopRequest", "api/http/schemas"),
        ("delete_prefix", "api/python"),
        ("deletePrefix", "api/typescript/index/interfaces/Client"),
    ]:
        assert found in search(page, words)
    loaded = page.run("performance.getEntriesByType('resource').map(entry => entry.name)")
    assert loaded and all(name.startswith(url) for name in loaded)
    assert browser.faults == []


def test_the_link_of_an_alert_opens_its_section(browser: Browser, url: str) -> None:
    page = browser.open(f"{url}operations/runbook.html#no-leader")
    page.wait("location.pathname === '/operations/runbook/outages.html'", "the chapter opens")
    page.wait("document.querySelector(':target')?.id === 'no-leader'", "it shows the section")


def test_the_link_of_a_moved_section_opens_its_new_place(browser: Browser, url: str) -> None:
    page = browser.open(f"{url}guide/clients.html#connection-urls")
    page.wait("location.pathname === '/reference/clients.html'", "the reference opens")
    page.wait("document.querySelector(':target')?.id === 'connection-urls'", "it shows the section")


def test_each_example_of_the_guide_shows_whole_in_each_language(browser: Browser, url: str) -> None:
    # A hidden tab has no width, so each tab is chosen in turn.
    widths = """[...document.querySelectorAll('.md-content pre > code')].map(code => {
        const tab = code.closest('.tabbed-block');
        if (tab) {
            const number = [...tab.parentNode.children].indexOf(tab);
            tab.closest('.tabbed-set').querySelectorAll(':scope > input')[number].checked = true;
        }
        return [code.textContent.split('\\n')[0], code.scrollWidth, code.clientWidth];
    })"""
    screen = {"width": 1400, "height": 900, "deviceScaleFactor": 1, "mobile": False}
    examples = []
    for path in sorted(SITE.glob("guide/*.html")):
        page = browser.open(f"{url}guide/{path.name}")
        page.call("Emulation.setDeviceMetricsOverride", screen)
        page.wait("innerWidth === 1400", "the window has its size")
        examples += [(path.stem, *example) for example in page.run(widths)]
        browser.close_tabs()
    clipped = [(name, line) for name, line, needs, has in examples if not 0 < needs <= has]
    assert examples and clipped == []


@pytest.mark.parametrize(
    "name", ["guide/jobs", "operations/runbook", "operations/runbook/outages", "api/http/queues"]
)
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
