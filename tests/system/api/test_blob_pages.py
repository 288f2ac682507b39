"""Blobs that a real browser opens with a token in their address."""

import http.server
import threading

import pytest

from harness.client import BASE, expect
from harness.wait import until

SCRIPT = "<script>document.documentElement.setAttribute('class', 'ran')</script>"
PAGES = {
    "text/html": SCRIPT + '<meta name="referrer" content="unsafe-url"><img src="{}">',
    "image/svg+xml": f'<svg xmlns="http://www.w3.org/2000/svg">{SCRIPT}<image href="{{}}"/></svg>',
}


@pytest.fixture
def other_site():
    """A server whose `referers` has the Referer of each request."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            server.referers.append(self.headers["Referer"])
            self.send_error(404)

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.referers = []
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("kind", PAGES)
def test_a_stored_page_runs_no_script_and_keeps_its_address_secret(
    api, shared, token, chromium, other_site, kind
):
    content = PAGES[kind].format(f"http://127.0.0.1:{other_site.server_port}/image")
    expect(api.blob("PUT", "k", content.encode(), content_type=kind), 200)
    page = chromium.open(f"http://127.0.0.1:{shared.http_port}{BASE}/blobs/k?token={token}")
    until(lambda: other_site.referers, "the page asks for its image")
    assert set(other_site.referers) == {None}
    assert page.run("[origin, document.documentElement.getAttribute('class')]") == ["null", None]
