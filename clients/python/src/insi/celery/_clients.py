"""What broker and backend share: the client that their URLs name, and a chord's transaction."""

import contextvars
import re
from collections.abc import Mapping
from typing import Any

from kombu.utils.url import as_url

from .._adapters.common import Cluster, check_unused, cluster_for, hide_secrets
from .._net.url import Location, hide, parse
from .._sync import Tx

_TOKEN = re.compile(r"(?<=://)[^/?#]*@")
_HOST_WITHOUT_PORT = re.compile(r"(://|@)[\w.-]+(?=$|[/?,])")
_CONNECT_TIMEOUT = re.compile(r"(?<=[?&])connect_timeout=([^&,;]+)")  # kombu takes it in any URL

outbox = contextvars.ContextVar[tuple[Cluster, list[Tx]] | None]("outbox", default=None)
"""While a chord fires, a broker at the same place adds its pushes to the list, uncommitted."""


def cluster_of(location: Location, options: Mapping[str, Any], own: set[str]) -> Cluster:
    """`options` are transport options, of which the caller reads `own` itself."""
    known = options.keys() & {"ca", "timeout", "follow_leader"}
    unused = options.keys() - known - own - {"global_keyprefix"}
    check_unused(hide_secrets({name: options[name] for name in unused}), location)
    return cluster_for(location, {name: options[name] for name in known})


def hide_tokens(urls: str) -> str:
    return _TOKEN.sub(":**@", urls)


def take_over_urls(connection: Any) -> Location:
    """Reads the URLs of a kombu connection, and rewrites them for it and its clones.

    The token moves to `password`, the only field that Celery always hides. All nodes move to
    `hostname`: the library fails over by itself, and kombu cannot switch to a URL with a query.
    """
    urls = hide(",".join(connection.alt) or connection.hostname or "")
    if timeouts := _CONNECT_TIMEOUT.findall(urls):
        try:
            connection.connect_timeout = float(timeouts[0])
        except ValueError:
            raise ValueError("connect_timeout in the broker's URL is not a number") from None
    urls = hide(_CONNECT_TIMEOUT.sub("", urls))
    if "://" not in urls:
        urls = hide(as_url(connection.transport_cls, urls, connection.port))
    elif connection.port:
        urls = hide(_HOST_WITHOUT_PORT.sub(rf"\g<0>:{connection.port}", urls))
    location = parse([urls, as_url("insi", password=connection.password)])
    unused = {"broker_user": connection.userid, "broker_vhost": connection.virtual_host}
    check_unused({name: it for name, it in unused.items() if it and it != "/"}, location)
    if _TOKEN.search(urls):
        connection.password = location.token
    connection.hostname, connection.alt, connection.cycle = _TOKEN.sub("", urls), [], None
    return location
