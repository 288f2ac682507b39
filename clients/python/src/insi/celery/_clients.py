"""What broker and backend share: the client that their URLs name, and a chord's transaction."""

import contextvars
import functools
import os
import warnings
from collections.abc import Iterable, Mapping
from typing import Any

from kombu.utils.url import url_to_parts

from .._sync import Client, Tx, connect

SCHEMES = {"insi": "http", "insis": "https"}
_DEFAULT_PORT = 8443

outbox = contextvars.ContextVar[tuple[Client, list[Tx]] | None]("outbox", default=None)
"""While a chord fires, a broker at this client's place adds its pushes to the list, uncommitted."""

places: dict[Client, tuple[frozenset[str], str | None]] = {}
"""The nodes and the token of each client."""

_connect = functools.cache(connect)  # kombu opens and closes its connections all the time


def client_for(urls: Iterable[str], options: Mapping[str, Any], known: set[str]) -> Client:
    """The client for all these nodes. No error shows a URL, because that may have the token."""
    for name in options.keys() - known - {"ca", "timeout", "global_keyprefix"}:
        warnings.warn(f"the transport option {name} has no effect on INSI", stacklevel=1)
    endpoints, token = [], None
    for url in urls:
        try:
            scheme, host, port, user, password, path, query = url_to_parts(url)
        except ValueError:
            raise ValueError("malformed URL for INSI; a token in it needs URL quoting") from None
        if scheme not in SCHEMES or user or (path or "").strip("/") or query or (port and not host):
            raise ValueError("a URL for INSI has the form insi[s]://[:token@][host[:port]]")
        if host:
            host = f"[{host}]" if ":" in host else host
            endpoints.append(f"{SCHEMES[scheme]}://{host}:{port or _DEFAULT_PORT}")
        elif scheme == "insis":
            raise ValueError("insis:// needs a host; for INSI_ENDPOINT, use insi://")
        token = token or password
    nodes = ",".join(endpoints) or os.environ.get("INSI_ENDPOINT")
    token = token or os.environ.get("INSI_API_KEY")
    client = _connect(nodes, token, ca=options.get("ca"), timeout=options.get("timeout", 30))
    places[client] = frozenset((nodes or "").split(",")), token
    return client
