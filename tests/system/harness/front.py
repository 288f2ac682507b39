"""nginx and HAProxy in front of three nodes, with the configurations of the manual. Each yields a
proxy with the attributes of a node that clients use. In a network, it runs at the hub."""

import copy
import os
import pathlib
import re
import shutil
import socket
import subprocess
from contextlib import contextmanager

from harness import binaries
from harness.certificates import Authority
from harness.wait import until

NGINX = shutil.which("nginx", path=f"{binaries.BUILD}/nginx/usr/sbin:/usr/sbin")
HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
ALL_LINES = {'# "~^': '"~^'}  # of nginx's calls for pages


def _blocks(page, language):
    text = pathlib.Path(binaries.SOURCE, "docs/operations", page).read_text()
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def _fill_in(text, cluster, places):
    nodes = {
        f"db{number}.internal:8443": f"{node.http_host}:{node.http_port}"
        for number, node in enumerate(cluster.nodes)
    }
    for shown, real in (nodes | places).items():
        assert shown in text
        text = text.replace(shown, real)
    return text


def _new_proxy(cluster):
    proxy = copy.copy(cluster.nodes[0])
    proxy.http_host, proxy.http_port = "127.0.0.1", cluster.ports.take()
    proxy.prefix = cluster.network.hub.enter if cluster.network else []
    return proxy


def _listens(proxy):
    try:
        (proxy.connect or socket.create_connection)((proxy.http_host, proxy.http_port)).close()
    except ConnectionRefusedError:
        return False
    return True


@contextmanager
def _running(proxy, *command, **options):
    with subprocess.Popen([*proxy.prefix, *command], **options) as process:
        try:
            until(lambda: _listens(proxy), "the proxy listens", 30)
            yield
        finally:
            process.kill()


def nginx_command(folder, text):
    """Writes what Debian's nginx.conf has around a site's file, and returns the command for it."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {folder}/{kind};\n" for kind in kinds)
    user = "user root;" if os.geteuid() == 0 else ""
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; {user} pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off;\n{paths}{text}}}\n"
    )
    return [NGINX, "-e", "stderr", "-c", f"{folder}/nginx.conf"]


@contextmanager
def nginx(cluster, folder, edits=None):
    proxy, tls = _new_proxy(cluster), Authority(folder / "ca").sign()
    proxy.settings = copy.copy(proxy.settings)
    proxy.settings.values = proxy.settings.values | {"tls": tls}
    [text] = _blocks("browsers.md", "nginx")
    places = {"listen 443": f"listen 127.0.0.1:{proxy.http_port}", "/var/log/nginx": str(folder)}
    places |= {"/etc/nginx/app.crt": tls["cert"], "/etc/nginx/app.key": tls["key"]}
    text = _fill_in(text, cluster, places | (edits or {}))
    with _running(proxy, *nginx_command(folder, text)):
        yield proxy


@contextmanager
def haproxy(cluster, folder, blocks=1):
    """The page's second block prefers the leader. `requests` of the proxy is its log."""
    proxy, config = _new_proxy(cluster), folder / "haproxy.cfg"
    proxy.requests = folder / "log"
    text = "".join(_blocks("load-balancer.md", "haproxy")[:blocks])
    places = {"bind :8443": f"bind 127.0.0.1:{proxy.http_port}", "/dev/log": "stdout"}
    config.write_text(_fill_in(text, cluster, places))
    with proxy.requests.open("w") as log, _running(proxy, HAPROXY, "-db", "-f", config, stdout=log):
        yield proxy


@contextmanager
def hiding(cluster, folder, path, status):
    """Yields the URL of a HAProxy for the first node, which responds to one path itself."""
    proxy, node, config = _new_proxy(cluster), cluster.nodes[0], folder / "haproxy.cfg"
    config.write_text(
        f"listen insi\n mode http\n bind 127.0.0.1:{proxy.http_port}\n"
        f" http-request return status {status} content-type text/html string hidden"
        f" if {{ path_end {path} }}\n"
        f" server node {node.http_host}:{node.http_port}\n"
    )
    with _running(proxy, HAPROXY, "-q", "-db", "-f", config):
        yield f"http://127.0.0.1:{proxy.http_port}"
