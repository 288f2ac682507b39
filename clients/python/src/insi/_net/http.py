"""Blocking HTTP/1.1. httptools parses, and Python's own sockets let gevent and `ssl` work."""

import collections
import contextlib
import functools
import ipaddress
import itertools
import os
import re
import select
import socket
import ssl
import sys
import threading
import weakref
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import quote, urlsplit

import httptools

from .fork import park_inherited_task, private_sockets
from .runtime import CHUNK_BYTES, CONNECT_TIMEOUT, Exchange, Headers, NetworkError, now
from .url import Secret

_IDLE_CONNECTIONS = 100
_MAX_HEAD_BYTES = 64 * 1024
_SEND_BUFFER_BYTES = 8 * 1024  # any socket takes this much without a wait
_HEAD = re.compile(rb"(.*?)\r?\n\r?\n(.*)", re.DOTALL)
_FIELD_NAME = re.compile(rb"[\w-]+:")
type _Body = bytes | Iterator[bytes] | None


class _SecretBytes(bytes):
    """A buffer with the token."""

    def __repr__(self) -> str:
        return repr(Secret())


class _Headers(Mapping[str, str]):
    """Ignores the case of names, and decodes only the values that are read."""

    def __init__(self, fields: dict[bytes, bytes]) -> None:
        self._fields = fields

    def get(self, name: str, default: Any = None, /) -> Any:
        value = self._fields.get(name.lower().encode())
        return default if value is None else value.rstrip().decode("latin-1")

    def __getitem__(self, name: str) -> str:
        if (value := self.get(name)) is None:
            raise KeyError(name)
        return str(value)

    def __iter__(self) -> Iterator[str]:
        return map(bytes.decode, self._fields)

    def __len__(self) -> int:
        return len(self._fields)


class _Parser:
    """What has arrived of the current response of a connection. httptools calls each `on_…`."""

    def __init__(self) -> None:
        self.body: list[bytes] = []  # the pieces that were not read yet
        self.on_body = self.body.append
        self._restart()

    def _restart(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        # Proxies send such responses, and other clients accept them. The danger is for servers.
        self._parser.set_dangerous_leniencies(
            lenient_headers=True,
            lenient_chunked_length=True,
            lenient_optional_cr_before_lf=True,
            lenient_spaces_after_chunk_size=True,
        )
        self.expect_response()

    def expect_response(self) -> None:
        self.status = 0  # until the final head is complete
        self._head = b""  # what has arrived until then
        self.fields: dict[bytes, bytes] = {}
        self.is_complete = self.keeps_alive = False

    def feed(self, data: bytes) -> None:
        """Empty data is the end of the connection, which ends only a body without framing."""
        if not data:
            if not self.status or self.fields.keys() & {b"content-length", b"transfer-encoding"}:
                raise ConnectionError("the connection was closed before the end of the response")
            self.is_complete = True
            return
        if not self.status:
            self._head += data
        handled = sys.exception()
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self.keeps_alive = False
            if error.__context__ and error.__context__ is not handled and not self.is_complete:
                raise error.__context__ from None  # a signal's handler has raised it in a callback
            if not (self.is_complete or self._repair_head()):
                raise ConnectionError(f"the response is not valid HTTP: {error}") from error

    def _repair_head(self) -> bool:
        """Parses again without malformed and repeated headers. False if that cannot help."""
        if self.status or not self._head.startswith(b"HTTP/"):
            return False
        if parts := _HEAD.match(self._head):  # otherwise the next data raises the error again
            first, *lines = parts[1].splitlines()
            if (valid := list(dict.fromkeys(filter(_FIELD_NAME.match, lines)))) == lines:
                return False
            self._restart()
            self.feed(b"\r\n".join([first, *valid, b"", parts[2]]))
        return True

    def on_message_begin(self) -> None:
        if self.is_complete:
            raise ConnectionError("a response without a request")
        self.fields.clear()  # those of a 1xx

    def on_header(self, name: bytes, value: bytes) -> None:
        self.fields[name.lower()] = value

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) >= 200:
            self.status = status

    def on_message_complete(self) -> None:
        if self.status:
            self.is_complete, self.keeps_alive = True, self._parser.should_keep_alive()


class _Connection:
    """Closes its socket when it is dropped, as with a stream that nobody has closed."""

    def __init__(self, sock: socket.socket) -> None:
        self.socket = sock
        self.parser = _Parser()
        self.pid = os.getpid()
        self.is_broken = False
        # Polling saves `is_usable` two system calls, which green sockets do not make.
        self._poll = None
        if hasattr(select, "poll") and type(sock).__module__ in ("socket", "ssl"):
            self._poll = select.poll()
            self._poll.register(sock, select.POLLIN)
        private_sockets.add(sock)
        weakref.finalize(self, sock.close).atexit = False  # exit handlers may still make calls

    def is_usable(self) -> bool:
        """A write to a connection that the peer has closed would have an unknown outcome."""
        if self._poll and not self._poll.poll(0):
            return True
        try:
            self.socket.settimeout(0)
            self.socket.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError, TimeoutError))
        return False

    def _set_timeout(self, timeout: float) -> None:
        if self.socket.gettimeout() != timeout:  # setting it is a system call
            self.socket.settimeout(timeout)

    def wait[T](self, timeout: float, exchange: Exchange, call: Callable[..., T], *args: Any) -> T:
        """Makes a blocking call of the socket, which must be safe to repeat after a timeout."""
        try:
            if exchange.patience < timeout:
                self._set_timeout(exchange.patience)
                began = now()
                try:
                    return call(*args)
                except TimeoutError as error:
                    # The system has given the connection up, or a signal's handler has raised it.
                    # Then the call may have moved bytes, and must not be repeated.
                    if error.errno or now() < began + exchange.patience / 2:
                        raise
                park_inherited_task()
                exchange.on_silence()
                timeout -= exchange.patience
            self._set_timeout(timeout)
            return call(*args)
        finally:
            exchange.check()  # an interruption looks like the end of the response

    def send(self, pieces: Iterable[bytes], timeout: float, exchange: Exchange) -> None:
        for number, piece in enumerate(pieces):
            try:
                if number == 0 and len(piece) <= _SEND_BUFFER_BYTES:
                    self._set_timeout(min(timeout, exchange.patience))
                    self.socket.sendall(piece)
                    continue
                rest = memoryview(piece).cast("B")
                while rest:
                    rest = rest[self.wait(timeout, exchange, self.socket.send, rest) :]
            except (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
                self.is_broken = True  # the peer may have sent a refusal before it closed
                return

    def receive(self, size: int, timeout: float, exchange: Exchange) -> None:
        """Waits for the head of the response, or after that for more of its body, or its end."""
        parser, received = self.parser, 0
        status = parser.status
        while parser.status == status and not (parser.body or parser.is_complete):
            if received >= _MAX_HEAD_BYTES:
                raise ConnectionError(f"the response's headers exceed {_MAX_HEAD_BYTES} bytes")
            parser.feed(data := self.wait(timeout, exchange, self.socket.recv, size))
            received += len(data)

    def interrupt(self) -> None:
        if self.pid == os.getpid():
            _interrupt(self.socket)


def _interrupt(sock: socket.socket) -> None:
    """Wakes the thread that uses a socket. SSLSocket.shutdown is not safe for that."""
    plain: Any = super(ssl.SSLSocket, sock) if isinstance(sock, ssl.SSLSocket) else sock
    with contextlib.suppress(OSError):
        plain.shutdown(socket.SHUT_RDWR)


class Response:
    """Owns its connection until the body is read, and then adds it to `idle`."""

    def __init__(
        self, connection: _Connection, idle: collections.deque[_Connection], exchange: Exchange
    ) -> None:
        self.status = connection.parser.status
        self.headers: Headers = _Headers(connection.parser.fields)
        self._encoding = connection.parser.fields.get(b"content-encoding")
        self._connection: _Connection | None = connection
        self._idle, self._exchange = idle, exchange
        self._reading = threading.Lock()
        self._is_closed = False

    async def read(self, timeout: float) -> bytes:
        if (connection := self._connection) and connection.pid != os.getpid():
            park_inherited_task()
            raise NetworkError(ConnectionError("the connection belongs to the parent process"))
        with self._reading:
            return self._read(timeout, Exchange())

    async def read_all(self, timeout: float) -> bytes:
        pieces = []
        while self._connection:
            pieces.append(self._read(timeout, self._exchange))
        if self._encoding in (b"gzip", b"deflate"):  # a proxy may insist on it
            with contextlib.suppress(zlib.error):  # the caller reports a body that is not JSON
                return zlib.decompress(b"".join(pieces), wbits=32 + zlib.MAX_WBITS)
        return b"".join(pieces)

    def _read(self, timeout: float, exchange: Exchange) -> bytes:
        if not (connection := self._connection):
            return b""
        parser = connection.parser
        try:
            if not parser.is_complete:
                exchange.on_data()
                connection.receive(CHUNK_BYTES, timeout, exchange)
        except BaseException as error:  # received bytes may be lost
            self._connection = None
            _abandon(connection, error)
            raise
        data = b"".join(parser.body)
        parser.body.clear()
        if parser.is_complete:
            # First, so that nobody can interrupt the connection's next user.
            self._connection = self._exchange.interrupt = None
            is_interrupted = self._is_closed or self._exchange.is_broken_off
            if parser.keeps_alive and not (connection.is_broken or is_interrupted):
                parser.expect_response()
                self._idle.append(connection)
        return data

    def close(self) -> None:
        self._is_closed = True
        connection, self._connection = self._connection, None
        if connection:
            connection.interrupt()  # a reader finds the end, and drops the last reference


class Pool:
    """The connections to one endpoint. Any thread may use it."""

    def __init__(self, endpoint: str, tls: ssl.SSLContext | None, headers: Headers) -> None:
        url = urlsplit(endpoint)
        self._tls, default_port = (tls, 443) if url.scheme == "https" else (None, 80)
        self._hostname, self._port = url.hostname or "", url.port or default_port
        host = (
            self._hostname if self._hostname.isascii() else self._hostname.encode("idna").decode()
        )
        host = f"[{host}]" if ":" in host else host.rstrip(".")
        host = host if self._port == default_port else f"{host}:{self._port}"
        own = {"Host": host, "User-Agent": "insi-python"}  # some firewalls insist on a User-Agent
        self._fields = _SecretBytes(_format({**own, **headers}), "latin-1")
        self._base = quote(url.path, safe="/%!$&'()*+,;=:@")
        self._idle = collections.deque[_Connection](maxlen=_IDLE_CONNECTIONS)
        self._all = weakref.WeakSet[_Connection]()
        self._lock = threading.RLock()  # for `_all` and `_is_closed`
        self._is_closed = False

    def request(
        self,
        method: str,
        path: str,
        headers: Headers,
        body: _Body,
        timeout: float,
        exchange: Exchange,
    ) -> Response:
        """Sends a request once, and waits for the head of its response. `path` must be quoted."""
        pieces = self._frame(f"{method} {self._base}{path} HTTP/1.1\r\n", headers, body)
        connection = self._take_idle() or self._connect(min(timeout, CONNECT_TIMEOUT), exchange)
        try:
            exchange.interrupt = connection.interrupt
            exchange.check()
            connection.send(pieces, timeout, exchange)
            connection.receive(_MAX_HEAD_BYTES, timeout, exchange)
        except BaseException as error:
            _abandon(connection, error)
            raise
        return Response(connection, self._idle, exchange)

    def _frame(self, line: str, headers: Headers, body: _Body) -> Iterable[bytes]:
        """The buffers of a request. A small body joins the head, which saves a packet."""
        fields = _format(headers) if headers else ""
        if not (text := line + fields).count("\r") == text.count("\n") == 1 + len(headers):
            raise ValueError("a path or header must not contain a line break")
        if isinstance(body, bytes):
            fields += f"Content-Length: {len(body)}\r\n"
        elif body and "Content-Length" not in headers:
            fields, body = fields + "Transfer-Encoding: chunked\r\n", _chunked(body)
        start, end = line.encode("latin-1"), f"{fields}\r\n".encode("latin-1")
        if body is None or (isinstance(body, bytes) and len(body) <= CHUNK_BYTES):
            return [_SecretBytes(start + self._fields + end + (body or b""))]
        pieces = [body] if isinstance(body, bytes) else body
        return itertools.chain([_SecretBytes(start + self._fields + end)], pieces)

    def _take_idle(self) -> _Connection | None:
        try:
            while not (connection := self._idle.pop()).is_usable():
                connection.socket.close()
        except IndexError:
            return None
        return connection

    def _dial(self, timeout: float, exchange: Exchange) -> socket.socket:
        """Nothing can interrupt `create_connection`, so a slow connect begins again without it."""
        address = self._hostname, self._port
        try:
            return socket.create_connection(address, min(timeout, exchange.patience))
        except TimeoutError as error:
            if timeout <= exchange.patience:
                raise
            failure: OSError = error
        park_inherited_task()
        exchange.on_silence()
        for family, kind, _, _, target in socket.getaddrinfo(*address, type=socket.SOCK_STREAM):
            try:
                with contextlib.ExitStack() as on_failure:
                    sock = on_failure.enter_context(socket.socket(family, kind))
                    exchange.interrupt = functools.partial(_interrupt, sock)
                    exchange.check()
                    sock.settimeout(timeout - exchange.patience)
                    sock.connect(target)
                    on_failure.pop_all()
                    return sock
            except OSError as error:
                failure = error
        raise failure

    def _connect(self, timeout: float, exchange: Exchange) -> _Connection:
        sock = None
        try:
            sock = self._dial(timeout, exchange)
            park_inherited_task()
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls:
                _follow_monkey_patch(self._tls)
                self._tls.set_alpn_protocols(["http/1.1"])
                sock = secure = self._tls.wrap_socket(
                    sock,
                    server_hostname=self._hostname.rstrip("."),
                    do_handshake_on_connect=False,  # `close` and a fork must find the socket
                )
            connection = _Connection(sock)
            with self._lock:
                if self._is_closed:
                    raise ConnectionAbortedError("the client is closed")
                self._all.add(connection)
            if self._tls:
                exchange.interrupt = connection.interrupt
                connection.wait(timeout, exchange, secure.do_handshake)
                if self._tls.verify_mode != ssl.CERT_NONE and not self._tls.check_hostname:
                    _check_hostname(secure)
        except (OSError, UnicodeError) as error:  # the second stands for an invalid host name
            park_inherited_task()
            if sock:
                sock.close()
            untrusted = isinstance(error, ssl.SSLCertVerificationError)
            raise NetworkError(error, sent=False, untrusted=untrusted) from error
        return connection

    def drop_idle(self) -> None:
        self._idle.clear()

    def close(self) -> None:
        """Breaks all connections, also those in use."""
        with self._lock:
            self._is_closed = True
            connections = list(self._all)
        for connection in connections:
            connection.interrupt()
        self.drop_idle()


def _follow_monkey_patch(tls: ssl.SSLContext) -> None:
    """A context from before the patch, as under `gunicorn --preload`, cannot wrap any socket.

    It cannot be copied either. But the patched class only overrides methods of the original one.
    """
    patched = ssl.SSLContext
    if patched.__base__ is type(tls) and patched.__module__.startswith(("gevent.", "eventlet.")):
        tls.__class__ = patched


def _check_hostname(sock: ssl.SSLSocket) -> None:
    """Setting `check_hostname` instead would affect the other users of the program's context."""
    certificate: Any = sock.getpeercert() or {}
    host, names = str(sock.server_hostname).lower(), certificate.get("subjectAltName", ())
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
        matches = address in (ipaddress.ip_address(ip) for of, ip in names if of == "IP Address")
    except ValueError:
        if not names and sock.context.hostname_checks_common_name:
            names = [pair for part in certificate.get("subject", ()) for pair in part]
        valid = (host, "*." + host.partition(".")[2])
        matches = any(name.lower() in valid for of, name in names if of in ("DNS", "commonName"))
    if not matches:
        message = f"the certificate is not valid for {host!r}"
        raise ssl.SSLCertVerificationError(ssl.SSL_ERROR_SSL, message)


def _format(headers: Headers) -> str:
    return "\r\n".join([*map(": ".join, headers.items()), ""])


def _chunked(body: Iterator[bytes]) -> Iterator[bytes]:
    for chunk in body:
        if size := memoryview(chunk).nbytes:  # an empty one would end the body
            yield b"%x\r\n%b\r\n" % (size, chunk)
    yield b"0\r\n\r\n"


def _abandon(connection: _Connection, error: BaseException) -> None:
    """Closes a connection in the middle of a call. Raises an OSError as a NetworkError."""
    park_inherited_task()
    connection.socket.close()
    if isinstance(error, OSError):
        raise NetworkError(error) from error
