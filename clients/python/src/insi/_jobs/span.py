"""The tracing span of an attempt."""

from collections.abc import Mapping
from contextlib import AbstractContextManager

from .._net.tracer import UNTRACED, Span, Tracer


class AttemptSpan:
    """Keeps the error that the span will show. Without a tracer, there is no span."""

    _span: Span | None = None
    _error: str | BaseException | None = None
    _caught_error: BaseException | None = None

    def start(
        self, tracer: Tracer, queue: str, headers: Mapping[str, str], job: str | None, number: int
    ) -> None:
        self._span = tracer.start("process", queue, headers, job, number)

    def current(self) -> AbstractContextManager[object]:
        return self._span.current() if self._span else UNTRACED

    def set_error(self, error: str | BaseException | None) -> None:
        self._error = error

    def set_error_if_first(self, error: BaseException) -> None:
        self._error = self._error or error

    def set_caught_error(self, error: BaseException) -> None:
        """An adapter has caught the error of its task. The span shows it even after an ack."""
        self._caught_error = error

    def end(self) -> None:
        span, self._span = self._span, None
        if span:
            span.end(self._caught_error or self._error)
