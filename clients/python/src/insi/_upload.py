"""The source of an upload. It is sent whole, or the upload fails."""

import inspect
import io
import threading
import weakref
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Any, Self

from ._net.runtime import CHUNK_BYTES, Runtime
from ._values import to_bytes

_AT_ITS_END = "the source of the blob is at its end; seek to its start, or open it again"


class _SpentStreams:
    """The streams that uploads have read."""

    def __init__(self) -> None:
        self._by_id: weakref.WeakValueDictionary[int, object] = weakref.WeakValueDictionary()
        # Built-in iterators have no weak references. Successes must not push the failures out.
        self._failed: deque[object] = deque(maxlen=64)
        self._stored: deque[object] = deque(maxlen=64)

    def add(self, stream: object, has_failed: bool) -> None:
        try:
            self._by_id[id(stream)] = stream
        except TypeError:
            (self._failed if has_failed else self._stored).append(stream)

    def __contains__(self, stream: object) -> bool:
        recent = [*self._failed, *self._stored]
        return id(stream) in self._by_id or any(one is stream for one in recent)


_spent = _SpentStreams()
_running: dict[int, "Upload"] = {}  # by the id of the source


def _has_ended(stream: object) -> bool:
    if inspect.isasyncgen(stream):
        return inspect.getasyncgenstate(stream) == inspect.AGEN_CLOSED
    return inspect.isgenerator(stream) and inspect.getgeneratorstate(stream) == inspect.GEN_CLOSED


async def _position(stream: Any) -> int | None:
    with suppress(
        AttributeError, NotImplementedError, OSError, TypeError
    ):  # most streams have none
        position = stream.tell()
        return int(await position if inspect.isawaitable(position) else position)
    return None


class Upload:
    """Holds a source during `async with`. A file that can seek has a size, and can be sent again.

    After a failure, such a file is back where it began. Any other source is a *stream*.
    """

    def __init__(self, runtime: Runtime, content: Any) -> None:
        self.size: int | None = None
        if isinstance(content, str | bytes | bytearray | memoryview):
            content = to_bytes(content)  # type: ignore[arg-type]
            self.size = len(content)
        self._runtime = runtime
        self._content = content
        self._start = 0
        self._is_read_once = any(hasattr(content, n) for n in ("read", "__next__", "__anext__"))
        self._is_begun = self._is_empty = self._is_over = False
        self._error: Exception | None = None
        self._file_lock = threading.Lock()  # the read of a failed attempt may still be running

    async def __aenter__(self) -> Self:
        content = self._content
        if self._is_read_once and _running.setdefault(id(content), self) is not self:
            raise ValueError("another upload is reading this source; open it once for each")
        try:
            await self._examine()
        except BaseException:
            _running.pop(id(content), None)
            raise
        return self

    async def _examine(self) -> None:
        content = self._content
        position = await _position(content)
        self._start = position or 0
        has_seek = hasattr(content, "seekable") and not isinstance(content, AsyncIterable)
        if has_seek and content.seekable():
            content.seek(0, io.SEEK_END)
            end = content.tell()
            if end or not content.read(1):  # files of /proc have content, but claim to be empty
                self.size = max(end - self._start, 0)
            content.seek(self._start)
            if 0 < end <= self._start:
                raise ValueError(_AT_ITS_END)
        elif position != 0 and content in _spent:
            raise ValueError("an earlier upload has read this stream; open it again")
        elif _has_ended(content):
            raise ValueError(_AT_ITS_END)

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        try:
            if self.size is not None and self._is_read_once:
                with self._file_lock, suppress(OSError, ValueError):  # the file may be closed
                    self._is_over = True
                    self._content.seek(self._start + (0 if failure else self.size))
            elif self._is_read_once and self._is_begun and not self._is_empty:
                _spent.add(self._content, has_failed=failure is not None)
        finally:
            _running.pop(id(self._content), None)

    def _read_at(self, offset: int, size: int) -> Any:
        with self._file_lock:
            if self._is_over:
                return b""
            self._content.seek(self._start + offset)
            return self._content.read(min(size, CHUNK_BYTES))

    async def _read(self) -> AsyncIterator[bytes]:
        content, offload = self._content, self._runtime.offload
        if isinstance(content, bytes):
            for start in range(0, len(content), CHUNK_BYTES):
                yield content[start : start + CHUNK_BYTES]
        elif self.size is not None:
            sent = 0
            while sent < self.size:
                if not (chunk := await offload(partial(self._read_at, sent, self.size - sent))):
                    raise OSError("the file has become shorter during the upload")
                sent += len(chunk)
                yield chunk
        elif isinstance(content, AsyncIterable):
            async for chunk in content:
                yield chunk
        elif hasattr(content, "read"):
            # A stream that does not block returns None while it has no data. That is not its end.
            while (chunk := await offload(partial(content.read, CHUNK_BYTES))) != b"":
                yield chunk
        else:
            for chunk in content:
                yield chunk

    async def chunks(self) -> AsyncIterator[bytes]:
        self._is_begun, is_empty = True, True
        try:
            async for chunk in self._read():
                if not isinstance(chunk, bytes | bytearray | memoryview):
                    raise TypeError(f"a blob consists of bytes, not {type(chunk).__name__}")
                is_empty = is_empty and not chunk
                yield bytes(chunk)  # the source may fill its buffer again
            if is_empty and self._start:
                raise ValueError(_AT_ITS_END)
            self._is_empty = is_empty
        except Exception as error:  # the HTTP library would report it as a broken connection
            self._error, self._traceback = error, error.__traceback__  # the runtime may drop it
            raise

    def can_repeat(self) -> bool:
        if self._error:
            raise self._error.with_traceback(self._traceback)
        return self.size is not None or not self._is_begun
