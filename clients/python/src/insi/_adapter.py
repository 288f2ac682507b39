"""How the adapters for Django and Flask get a client from their settings."""

import functools
import inspect
import warnings
from collections.abc import Mapping
from typing import Any

from ._sync import Client, connect
from ._url import Endpoints, parse

_CONNECT_OPTIONS = inspect.signature(connect).parameters.keys() - {"endpoints"}
_connect = functools.cache(connect)  # Django makes a backend for each thread


def shared_client(urls: Endpoints, options: Mapping[str, Any]) -> tuple[Client, str]:
    """The client for these settings, which nobody closes, and the prefix in the URLs.

    An option that `connect` lacks causes only a warning: applications pass those of Redis.
    """
    location = parse(urls or None)
    arguments: dict[str, Any] = {"token": location.token, "ca": location.ca}
    for name, value in options.items():
        if name not in _CONNECT_OPTIONS:
            warnings.warn(f"the option {name} has no effect on INSI", stacklevel=1)
        elif value is not None:
            arguments[name] = value
    return _connect(location.endpoints, **arguments), location.prefix
