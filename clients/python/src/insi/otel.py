"""Traces with OpenTelemetry: `insi.connect(tracing=insi.otel.Tracing())`."""

import contextlib
import functools
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass

from opentelemetry import context, propagate, trace
from opentelemetry.context import _SUPPRESS_INSTRUMENTATION_KEY, Context
from opentelemetry.propagators.textmap import Getter

from ._describe import describe_error
from ._net.runtime import log
from ._net.tracer import UNTRACED, Operation, Span

__all__ = ["Tracing"]

_KINDS = {
    "push": trace.SpanKind.PRODUCER,
    "publish": trace.SpanKind.PRODUCER,
    "process": trace.SpanKind.CONSUMER,
    "run": trace.SpanKind.INTERNAL,
    "step": trace.SpanKind.INTERNAL,
}


@contextlib.contextmanager
def _within(values: Context) -> Iterator[None]:
    token = context.attach(values)
    try:
        yield
    finally:
        context.detach(token)


@contextlib.contextmanager
def _despite_propagator() -> Iterator[None]:
    """Headers and baggage may have any text, and some make a propagator raise."""
    try:
        yield
    except Exception as error:  # noqa: BLE001 (it must fail no push, and end no worker)
        log.warning("cannot pass on the context of a trace: %r", error)


class _AnyCase(Getter[Mapping[str, str]]):
    """Propagators expect HTTP's rules: those for X-Ray spell their header differently."""

    def get(self, carrier: Mapping[str, str], key: str) -> list[str] | None:
        if key in carrier:
            return [carrier[key]]
        return [value for name, value in carrier.items() if name.lower() == key.lower()] or None

    def keys(self, carrier: Mapping[str, str]) -> list[str]:
        return list(carrier)


def _extract(headers: Mapping[str, str], values: Context) -> Context:
    with _despite_propagator():
        values = propagate.extract(headers, values, _AnyCase())
    return values


class _Span:
    def __init__(self, span: trace.Span, parent: Context, has_own_context: bool) -> None:
        self._span, self._values = span, trace.set_span_in_context(span, parent)
        self._has_own_context = has_own_context

    def context(self) -> Mapping[str, str]:
        headers: dict[str, str] = {}
        with _despite_propagator():
            propagate.inject(headers, self._values)
        if self._has_own_context:  # it belongs to the caller's traceparent
            headers.pop("tracestate", None)
        return headers

    def current(self) -> AbstractContextManager[object]:
        return _within(self._values)

    def end(self, error: str | BaseException | None = None, job: str | None = None) -> None:
        if job:
            self._span.set_attribute("messaging.message.id", job)
        if error is not None:
            kind = "_OTHER" if isinstance(error, str) else type(error).__qualname__
            self._span.set_attribute("error.type", kind)
            text = describe_error(error).partition("\n")[0]
            self._span.set_status(trace.Status(trace.StatusCode.ERROR, text))
        if isinstance(error, BaseException):
            with contextlib.suppress(Exception):  # from its own __str__
                self._span.record_exception(error)
        self._span.end()


@dataclass(frozen=True)
class Tracing:
    """Makes spans for pushes, publishes, attempts and steps, with the program's global propagator.

    The span of an attempt is linked to that of its push. With `as_child` it is also its child, so
    both are in one trace. `tracer_provider` replaces the global provider.
    """

    as_child: bool = False
    tracer_provider: trace.TracerProvider | None = None

    @functools.cached_property
    def _tracer(self) -> trace.Tracer:
        return trace.get_tracer("insi", tracer_provider=self.tracer_provider)

    def start(
        self,
        operation: Operation,
        name: str,
        headers: Mapping[str, str],
        job: str | None = None,
        attempt: int | None = None,
    ) -> Span:
        """The library calls this, and the methods below."""
        attributes: dict[str, str | int] = {}
        if _KINDS[operation] is not trace.SpanKind.INTERNAL:
            attributes = {
                "messaging.system": "insi",
                "messaging.operation.name": operation,
                "messaging.operation.type": "process" if operation == "process" else "send",
                "messaging.destination.name": name,
            }
        if job:
            attributes["messaging.message.id"] = job
        if attempt:
            attributes["messaging.insi.attempt"] = attempt
        parent, links = context.get_current(), []
        if headers:
            origin = trace.get_current_span(_extract(headers, Context()))
            if origin.get_span_context().is_valid:
                links.append(trace.Link(origin.get_span_context()))
        if headers and operation == "process":  # the handler also gets the producer's baggage
            around = trace.get_current_span(parent)
            parent = _extract(headers, parent)
            if not self.as_child:
                parent = trace.set_span_in_context(around, parent)
            elif links and around.get_span_context().is_valid:
                links.append(trace.Link(around.get_span_context()))
        kind = _KINDS[operation]
        span = self._tracer.start_span(f"{operation} {name}", parent, kind, attributes, links)
        return _Span(span, parent, has_own_context=bool(links) and "traceparent" in headers)

    def background(self) -> AbstractContextManager[object]:
        return _within(Context())

    def request(self, is_routine: bool) -> AbstractContextManager[object]:
        if not is_routine and trace.get_current_span().get_span_context().is_valid:
            return UNTRACED
        return _within(context.set_value(_SUPPRESS_INSTRUMENTATION_KEY, True))
