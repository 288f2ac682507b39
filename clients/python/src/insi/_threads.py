"""The runtime for threads, on urllib3. Its coroutines block, and never suspend."""

import contextlib
import contextvars
import os
import queue
import socket
import ssl
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any, Generic, cast
from urllib.parse import urlsplit

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection

from ._fork import Owner, park_inherited_task, private_sockets, task_owner
from ._runtime import CHUNK_BYTES, CONNECT_TIMEOUT, Coro, NetworkError, T

NEEDS_ASYNCIO = "asynchronous code needs a client of insi.aio.connect()"

_IDLE_CONNECTIONS = 100
_NO_RETRIES = urllib3.Retry(total=False)
_FAILURES = (urllib3.exceptions.HTTPError, OSError)


def run(coroutine: Coro[T]) -> T:
    """Runs a coroutine that awaits only this runtime."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    coroutine.close()
    raise RuntimeError(NEEDS_ASYNCIO)


def iterate(items: AsyncIterator[T]) -> Iterator[T]:
    while True:
        try:
            yield run(cast(Coro[T], anext(items)))
        except StopAsyncIteration:
            return


def _interrupt(sock: socket.socket) -> None:
    """Wakes the thread that reads from a socket. SSLSocket.shutdown is not safe for that."""
    plain = super(ssl.SSLSocket, sock) if isinstance(sock, ssl.SSLSocket) else sock
    with contextlib.suppress(OSError):
        plain.shutdown(socket.SHUT_RDWR)


def _failure(error: BaseException) -> NetworkError:
    park_inherited_task()
    timed_out = isinstance(error, urllib3.exceptions.ReadTimeoutError)
    return NetworkError(TimeoutError() if timed_out else error)


class _Sockets:
    """All sockets of a runtime. If connections referred to that, it would never be collected."""

    def __init__(self) -> None:
        self._sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._lock = threading.Lock()

    def add(self, sock: socket.socket) -> None:
        private_sockets.add(sock)
        with self._lock:
            self._sockets.add(sock)

    def interrupt(self) -> None:
        with self._lock:
            sockets = list(self._sockets)
        for sock in sockets:
            _interrupt(sock)


class _Connection(HTTPConnection):
    """Keeps hold of its socket, and reports failures to connect as such."""

    socket: socket.socket  # `sock` is cleared by a response with "Connection: close"

    def __init__(self, *args: Any, sockets: _Sockets, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._sockets = sockets

    def connect(self) -> None:
        timeout = cast(float, self.timeout)
        self.timeout = min(timeout, CONNECT_TIMEOUT)
        try:
            super().connect()
        except _FAILURES as error:
            untrusted = isinstance(error, ssl.SSLCertVerificationError)
            raise NetworkError(error.__cause__ or error, sent=False, untrusted=untrusted) from error
        park_inherited_task()
        self.timeout, self.socket = timeout, self.sock
        self.socket.settimeout(timeout)
        self._sockets.add(self.socket)


class _TlsConnection(_Connection, HTTPSConnection):
    pass


class _Response:
    def __init__(self, response: urllib3.BaseHTTPResponse) -> None:
        self.status = response.status
        self.headers: Mapping[str, str] = response.headers
        self._response = response
        self._socket = cast(_Connection, response.connection).socket
        self._reading = threading.Lock()
        self._pid = os.getpid()

    async def read(self, timeout: float) -> bytes:
        if self._pid != os.getpid():
            raise NetworkError(ConnectionError("the connection belongs to the parent process"))
        with self._reading:
            if self._response.closed:
                return b""
            try:
                self._socket.settimeout(timeout)
                return self._response.read1(CHUNK_BYTES)
            except _FAILURES as error:
                raise _failure(error) from error

    async def read_all(self, timeout: float) -> bytes:
        try:
            return self._response.read()  # the socket still has the timeout of the request
        except _FAILURES as error:
            raise _failure(error) from error

    def close(self) -> None:
        if self._reading.acquire(blocking=False):
            self._response.close()
            self._reading.release()
        elif self._response.connection and self._pid == os.getpid():
            _interrupt(self._socket)  # the reader finds the end, and closes


class _Flag:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    def is_set(self) -> bool:
        return self._event.is_set()

    async def wait(self, timeout: float | None = None) -> bool:
        is_set = self._event.wait(timeout)
        park_inherited_task()
        return is_set


class _Semaphore:
    """Every call passes one. threading.Semaphore is written in Python, and much slower."""

    def __init__(self, count: int) -> None:
        self._places: queue.SimpleQueue[None] = queue.SimpleQueue()
        for _ in range(count):
            self._places.put(None)

    async def __aenter__(self) -> None:
        park_inherited_task()
        self._places.get()

    async def __aexit__(self, *exception: object) -> None:
        self._places.put(None)


class _Mailbox(Generic[T]):
    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[T] = queue.SimpleQueue()

    def put(self, item: T) -> None:
        self._queue.put(item)

    def empty(self) -> bool:
        return self._queue.empty()

    async def get(self, timeout: float | None = None) -> T | None:
        try:
            return self._queue.get(timeout=timeout)
        except queue.Empty:
            return None
        finally:
            park_inherited_task()


class _Task:
    def __init__(self, coroutine: Coro[None]) -> None:
        park_inherited_task()
        self._error: BaseException | None = None
        # Not Thread.join: before Python 3.13, a KeyboardInterrupt there marks the thread as ended.
        self._ended = threading.Event()
        arguments = (self._run, coroutine)
        context = contextvars.copy_context()
        context.run(task_owner.set, Owner())
        threading.Thread(target=context.run, args=arguments, name="insi", daemon=True).start()

    def _run(self, coroutine: Coro[None]) -> None:
        park_inherited_task()
        try:
            run(coroutine)
        except BaseException as error:  # noqa: BLE001 (join raises it)
            self._error = error
        self._ended.set()

    def has_ended(self) -> bool:
        return self._ended.is_set()

    async def join(self) -> None:
        self._ended.wait()
        if self._error:
            raise self._error


class ThreadRuntime:
    can_cancel = False

    def __init__(self, endpoints: list[str], tls: ssl.SSLContext | None) -> None:
        self._sockets, self._tls = _Sockets(), tls
        self._pools = {endpoint: self._pool(endpoint, tls) for endpoint in endpoints}

    def _pool(self, endpoint: str, tls: ssl.SSLContext | None) -> tuple[Any, str]:
        url = urlsplit(endpoint)
        options: dict[str, Any] = {"ssl_context": tls} if url.scheme == "https" else {}
        pool: Any = urllib3.connection_from_url(
            endpoint, maxsize=_IDLE_CONNECTIONS, sockets=self._sockets, **options
        )
        pool.ConnectionCls = _TlsConnection if options else _Connection
        return pool, url.path

    async def request(
        self,
        endpoint: str,
        method: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes | AsyncIterator[bytes] | None,
        timeout: float,
    ) -> _Response:
        park_inherited_task()
        pool, base = self._pools[endpoint]
        try:
            response = pool.urlopen(
                method,
                base + path,
                body if body is None or isinstance(body, bytes) else iterate(body),
                headers,
                retries=_NO_RETRIES,
                redirect=False,
                assert_same_host=False,
                timeout=timeout,
                preload_content=False,
            )
        except _FAILURES as error:
            raise _failure(error) from error
        return _Response(response)

    def drop_connections(self, endpoint: str) -> None:
        self._pools[endpoint] = self._pool(endpoint, self._tls)  # the old one closes when unused

    def flag(self) -> _Flag:
        return _Flag()

    def semaphore(self, count: int) -> _Semaphore:
        return _Semaphore(count)

    def mailbox(self) -> _Mailbox[Any]:
        return _Mailbox()

    def spawn(self, coroutine: Coro[None]) -> _Task:
        return _Task(coroutine)

    async def isolate(self, coroutine: Coro[None]) -> None:
        contextvars.copy_context().run(run, coroutine)

    async def resolve(self, awaitable: Awaitable[T]) -> T:
        if isinstance(awaitable, Coroutine):
            awaitable.close()
        raise TypeError(NEEDS_ASYNCIO)

    def is_cancellation(self, error: BaseException) -> bool:
        return False

    async def offload(self, function: Callable[[], T]) -> T:
        return function()

    def call_from_signal(self, function: Callable[[], None]) -> None:
        function()

    async def close(self) -> None:
        self._sockets.interrupt()
        for pool, _ in self._pools.values():
            pool.close()
