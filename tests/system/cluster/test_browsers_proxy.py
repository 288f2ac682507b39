"""docs/operations/browsers.md: nginx runs its configuration in front of three nodes."""

import copy
import os
import pathlib
import re
import shutil
import subprocess
from contextlib import ExitStack, closing

import pytest

from harness import binaries, routes
from harness.certificates import Authority
from harness.client import expect
from harness.subscriber import Stream, Subscriber
from harness.tenants import Tenant
from harness.wait import until

PAGE = pathlib.Path(binaries.SOURCE, "docs/operations/browsers.md")
NGINX = shutil.which("nginx", path=f"{binaries.BUILD}/nginx/usr/sbin:/usr/sbin")
FOR_PAGES = {"/events/stream", "/events/subscribe", "/watch", "/limits", "/ping"}

pytestmark = pytest.mark.skipif(not NGINX, reason="needs the nginx that `make system` fetches")


def write_config(folder, text):
    """Adds what Debian's nginx.conf has around the page's file."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {folder}/{kind};\n" for kind in kinds)
    user = "user root;" if os.geteuid() == 0 else ""
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; {user} pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off;\n{paths}{text}}}\n"
    )
    return folder / "nginx.conf"


@pytest.fixture
def front(three, tmp_path, request):
    """The proxy, with the attributes of a node that clients use."""
    proxy, tls = copy.copy(three.nodes[0]), Authority(tmp_path / "ca").sign()
    proxy.http_port, proxy.settings = three.ports.take(), copy.copy(proxy.settings)
    proxy.settings.values = proxy.settings.values | {"tls": tls}
    [text] = re.findall(r"^```nginx\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    places = {f"db{n}.internal:8443": f"127.0.0.1:{three.nodes[n].http_port}" for n in range(3)}
    places |= {"listen 443": f"listen 127.0.0.1:{proxy.http_port}", "/var/log/nginx": str(tmp_path)}
    places |= {"/etc/nginx/app.crt": tls["cert"], "/etc/nginx/app.key": tls["key"]}
    for shown, real in (places | getattr(request, "param", {})).items():
        assert shown in text
        text = text.replace(shown, real)
    process = subprocess.Popen([NGINX, "-e", "stderr", "-c", write_config(tmp_path, text)])
    try:
        until((tmp_path / "pid").exists, "nginx listens", 30)
        yield proxy
    finally:
        process.kill()
        process.wait()


def is_hidden(answer):
    return answer.status == 404 and b"nginx" in answer.body


def test_only_streams_pass_and_only_with_a_short_lived_token(three, front, tmp_path):
    with Tenant(three.nodes[0]) as tenant, ExitStack() as stack:
        visitor = tenant.token(node=front)
        for row in routes.rows():
            answer = visitor.call(row.method, row.path, b"{}" if row.method == "POST" else None)
            assert row.method == "HEAD" or is_hidden(answer) != (row.path in FOR_PAGES), row.path
        for path in ("/console", "/metrics", "/healthz", "/db/api/v1/ping/../admin/cluster"):
            assert is_hidden(visitor.call("GET", path, base=""))
        for secret in (tenant.owner.token, tenant.root.token, "Bad Gateway"):
            client = stack.enter_context(closing(front.client(secret)))
            expect(client.get_path("/ping"), 401, "AUTHENTICATION_FAILED")
            expect(client.get_path("/watch", key="k", token=visitor.token), 401)
        anonymous = stack.enter_context(closing(front.client(None)))
        expect(
            anonymous.call("GET", f"/watch?key=k&token=insi_t1.&token={tenant.owner.token}"), 400
        )
        # nginx ignores the case of a parameter's name, and a node does not.
        expect(anonymous.get_path("/watch", TOKEN="insi_t1.", token=tenant.owner.token), 401)

        token = tenant.token(topics=["t"], subject="ada", limits={"subscribers": 5}).token
        origin = ["--header", f"Origin: https://localhost:{front.http_port}"]
        subscribers = [
            stack.enter_context(Stream(front, token, "t", more=["--http2", *origin])),
            stack.enter_context(Stream(front, token, "t", in_query=True)),
            stack.enter_context(Subscriber(front, token, "t", in_query=True, origin=origin[1][8:])),
        ]
        expect(tenant.owner.publish("t", "now"), 200)
        for subscriber in subscribers:
            assert subscriber.wait(1)[0]["data"] == "now"
    log = tmp_path / "insi.log"
    until(lambda: log.read_text().count("/events/stream 200") == 2, "the streams are logged")
    assert "insi_" not in log.read_text() + (tmp_path / "error.log").read_text()


@pytest.mark.parametrize("front", [{'# "~^': '"~^'}], indirect=True, ids=["all lines"])
def test_the_further_lines_pass_reads_and_blobs_also_without_a_node(three, front):
    with Tenant(three.nodes[0]) as tenant:
        visitor = tenant.token(node=front, prefix="a/")
        expect(tenant.owner.set("a/1", "x"), 200)
        assert visitor.get("a/1").data == "x"
        assert visitor.pipeline({"call": "/get?key=a/1"})[0].data == "x"
        expect(visitor.blob("PUT", "a/blob", bytes(2 << 20)), 200)
        assert len(visitor.blob("GET", "a/blob").body) == 2 << 20
        expect(visitor.get_path("/blobs", prefix="a/"), 200)  # as the library's stat does
        assert is_hidden(visitor.set("a/1", "y"))
        three.nodes[2].stop()
        for _ in range(6):
            assert visitor.get("a/1").data == "x"
