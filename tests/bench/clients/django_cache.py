"""`insi|redis get|set|page COUNT 1` for Django's cache, at INSI_ENDPOINT or REDIS_PORT."""

import json
import os
import sys
import time

from django.conf import settings
from django.core.cache import cache

VALUE = "x" * 64
PAGE = b"x" * 50_000


def main(system: str, mode: str, count: int) -> None:
    if system == "redis":
        port = os.environ["REDIS_PORT"]
        backend, url = "django.core.cache.backends.redis.RedisCache", f"redis://127.0.0.1:{port}"
    else:
        backend, url = "insi.django.Cache", os.environ["INSI_ENDPOINT"]
    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": url}})
    value = PAGE if mode == "page" else VALUE
    get, store = lambda: cache.get("bench"), lambda: cache.set("bench", value)
    call = {"get": get, "page": get, "set": store}[mode]
    store()
    for calls in count // 10, count:
        began = time.perf_counter()
        for _ in range(calls):
            call()
    print(json.dumps({"seconds": time.perf_counter() - began}))
    assert get() == value


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
