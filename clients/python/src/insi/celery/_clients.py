"""What broker and backend share: the client that their URLs name, and a chord's transaction."""

import contextvars
import functools
import re
import warnings
from collections.abc import Mapping
from typing import Any

from kombu.utils.url import as_url

from .._sync import Client, Tx, connect
from .._url import Location, parse

_TOKEN = re.compile(r"(?<=://)[^/?#]*@")
_HOST_WITHOUT_PORT = re.compile(r"(://|@)[\w.-]+(?=$|[/?,])")
# kombu takes these in any broker's URL.
_KOMBU_OPTION = re.compile(
    r"(?<=[?&])(connect_timeout|credential_provider|heartbeat|insist|login_method)=([^&,;]*)"
)

outbox = contextvars.ContextVar[tuple[Client, list[Tx]] | None]("outbox", default=None)
"""While a chord fires, a broker at this client's place adds its pushes to the list, uncommitted."""

places: dict[Client, tuple[frozenset[str], str | None]] = {}
"""The nodes and the token of each client."""

_connect = functools.cache(connect)  # kombu opens and closes its connections all the time


def client_for(location: Location, options: Mapping[str, Any], known: set[str]) -> Client:
    """The client for a cluster. An option overrides the URL."""
    for name in options.keys() - known - {"ca", "timeout", "follow_leader", "global_keyprefix"}:
        warnings.warn(f"the transport option {name} has no effect on INSI", stacklevel=1)
    client = _connect(
        location.endpoints,
        location.token,
        ca=options.get("ca") or location.ca,
        timeout=options.get("timeout", 30),
        follow_leader=options.get("follow_leader", True),
    )
    places[client] = frozenset(location.endpoints), location.token
    return client


def hide_tokens(urls: str) -> str:
    return _TOKEN.sub(":**@", urls)


def take_over_urls(connection: Any) -> Location:
    """Reads the URLs of a kombu connection, and rewrites them for it and its clones.

    The token moves to `password`, the only field that Celery always hides. All nodes move to
    `hostname`: the library fails over by itself, and kombu cannot switch to a URL with a query.
    """
    urls = ",".join(connection.alt) or connection.hostname or ""
    for name, value in reversed(_KOMBU_OPTION.findall(urls)):
        if name != "connect_timeout":
            warnings.warn(f"the URL option {name} has no effect on INSI", stacklevel=1)
        elif value:
            try:
                connection.connect_timeout = float(value)
            except ValueError:
                raise ValueError("connect_timeout in the broker's URL is not a number") from None
    urls = _KOMBU_OPTION.sub("", urls)
    if "://" not in urls:
        urls = as_url(connection.transport_cls, urls, connection.port)
    elif connection.port:
        urls = _HOST_WITHOUT_PORT.sub(rf"\g<0>:{connection.port}", urls)
    location = parse([urls, as_url("insi", password=connection.password)])
    if _TOKEN.search(urls):
        connection.password = location.token
    connection.hostname, connection.alt, connection.cycle = _TOKEN.sub("", urls), [], None
    return location
