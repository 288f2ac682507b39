"""The URLs that `connect` and all adapters take, and the secrecy of their token."""

import asyncio
import os
import socket
import traceback

import aiohttp
import pytest

import insi
from insi._net.url import BASE_PATH, Location, parse


def report(error):
    """What Django and Sentry show of an error, except for the frames of this file."""
    if not error:
        return ""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    variables = [frame.f_locals for frame in frames if frame.f_code.co_filename != __file__]
    return f"{error} {error!r} {variables} {report(error.__cause__)} {report(error.__context__)}"


@pytest.mark.parametrize(
    ("urls", "endpoints", "settings"),
    [
        (None, "http://env:1", {}),
        ("insi://", "http://env:1", {}),
        ("insi://:t@/?prefix=a%26b:", "http://env:1", {"token": "t", "prefix": "a&b:"}),
        ("insi://a:1/0", "http://a:1", {}),
        ("insi://a:1;insi://b:2/10/", "http://a:1 http://b:2", {"database": "db10:"}),
        ("INSI://:a,b%2F+@DB1//", "http://db1:8443", {"token": "a,b/+"}),
        ("insis://a;insis://[::1]:2?ca=/c.pem", "https://a:8443 https://[::1]:2", {"ca": "/c.pem"}),
        ("insi://:t@a:1, insi://:u@b:2;", "http://a:1 http://b:2", {"token": "t"}),
        (["insi://a:1;insi://b:2", "http://a:1"], "http://a:1 http://b:2", {}),
        (" http://a/x;y/ ,,https://b/db/api/v1,", "http://a/x;y https://b", {}),
    ],
)
def test_what_a_url_means(monkeypatch, urls, endpoints, settings):
    monkeypatch.setenv("INSI_ENDPOINT", "insi://env:1")
    monkeypatch.setenv("INSI_API_KEY", "secret")
    nodes = tuple(endpoint + BASE_PATH for endpoint in endpoints.split())
    assert parse(urls) == Location(nodes, **{"token": "secret"} | settings)
    assert "secret" not in repr(parse(urls))


@pytest.mark.parametrize(
    "url",
    [
        "secret",
        "insi://secret@host",
        "insi://:secret",
        "insi://:secret/more@host",
        "insi://:[secret]@[",
        "insi://:secret@host/0x",
        "insi://:secret@a,b",
        "insi://host?token=secret",
        "insi://host?secret==",
        "insis://:secret@",
        "redis://:secret,more@host",
        "http://:secret@host",
    ],
)
def test_a_wrong_url_is_refused_without_its_token(url):
    with pytest.raises(ValueError, match="URL|endpoint") as refusal:
        insi.connect([url])
    assert "secret" not in report(refusal.value)


@pytest.mark.parametrize("connect", [insi.connect, insi.aio.connect])
@pytest.mark.parametrize("options", [{"timeout": 0}, {"ca": "missing"}, {"token": "secret\0"}])
def test_a_wrong_option_is_refused_without_the_token(connect, options):
    with pytest.raises((ValueError, OSError)) as refusal:
        connect("insis://:secret@127.0.0.1", **options)
    assert "secret" not in report(refusal.value)


def test_a_call_that_times_out_does_not_show_the_token(monkeypatch):
    async def write(deadline):
        async with insi.aio.connect(url, timeout=0.2) as db, asyncio.timeout(deadline):
            await db.set("k", "x")

    monkeypatch.setattr("insi._net.session._SLOWEST_BYTES_PER_SECOND", 1 << 40)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"insi://:secret@127.0.0.1:{silent.getsockname()[1]}"
        for call in (
            lambda: insi.connect(url, timeout=0.2).set("k", "x"),
            lambda: insi.connect(url, timeout=0.2).set("k", "x" * (8 << 20)),  # while it sends
            lambda: asyncio.run(write(None)),
            lambda: asyncio.run(write(0.1)),
        ):
            with pytest.raises((insi.Error, TimeoutError)) as failure:
                call()
            assert report(failure.value).count("secret") == 0


def test_a_connection_that_breaks_as_aiohttp_writes_does_not_show_the_token(monkeypatch):
    async def connect_and_break(*arguments, connect=aiohttp.TCPConnector.connect, **options):
        connection = await connect(*arguments, **options)
        connection.transport.close()
        return connection

    async def read():
        async with insi.aio.connect(token="secret", timeout=1) as db:
            await db.call("/alias/set")  # it is not retried

    monkeypatch.setattr(aiohttp.TCPConnector, "connect", connect_and_break)
    with pytest.raises(insi.Error) as failure:
        asyncio.run(read())
    assert report(failure.value).count("secret") == 0


def test_connect_takes_a_url(monkeypatch, balancer):
    async def read():
        async with insi.aio.connect(url) as db:
            return (await db.get("k")).value

    balancer.go_down()
    nodes = f"{balancer.url};{os.environ['INSI_ENDPOINT']}"
    url = nodes.replace("http://", f"insi://:{os.environ['INSI_API_KEY']}@")
    monkeypatch.setenv("INSI_API_KEY", "another")
    with insi.connect(url) as db:
        db.set("k", "v")
    assert asyncio.run(read()) == "v"
    with insi.connect(url, "wrong") as db, pytest.raises(insi.AuthenticationFailed):
        db.get("k")
    with pytest.raises(FileNotFoundError):
        insi.connect("insis://127.0.0.1?ca=missing.pem")
