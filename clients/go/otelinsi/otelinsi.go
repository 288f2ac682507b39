// Package otelinsi traces the jobs and events of an INSI client with OpenTelemetry:
//
//	db, err := insi.Connect(insi.WithTracer(otelinsi.NewTracer()))
//
// It uses the global propagator. Go's default one propagates nothing, so call
// [otel.SetTextMapPropagator].
package otelinsi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"insi.internal/insi"
)

const (
	messageID = attribute.Key("messaging.message.id")
	attempt   = attribute.Key("messaging.insi.attempt")
)

// An Option configures [NewTracer].
type Option func(*config)

type config struct {
	provider trace.TracerProvider
	asChild  bool
}

// AsChild makes the span of an attempt a child of its push, so both are in one trace. It is linked
// to that span anyway.
func AsChild() Option { return func(c *config) { c.asChild = true } }

// WithTracerProvider replaces the global provider.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(c *config) { c.provider = provider }
}

// NewTracer returns a tracer that makes spans for pushes, publishes, attempts and steps.
func NewTracer(options ...Option) insi.Tracer {
	cfg := config{provider: otel.GetTracerProvider()}
	for _, option := range options {
		option(&cfg)
	}
	return tracer{cfg.provider.Tracer("insi"), cfg.asChild}
}

type tracer struct {
	otel    trace.Tracer
	asChild bool
}

func (tracer) Detach(ctx context.Context) context.Context {
	return baggage.ContextWithoutBaggage(trace.ContextWithSpanContext(ctx, trace.SpanContext{}))
}

func (t tracer) Start(ctx context.Context, operation insi.Operation) (context.Context, insi.Span) {
	var links []trace.Link
	propagator, headers := otel.GetTextMapPropagator(), anyCase{propagation.MapCarrier(operation.Headers)}
	if origin := trace.LinkFromContext(propagator.Extract(context.Background(), headers)); origin.SpanContext.IsValid() {
		links = append(links, origin)
	}
	if operation.Type == "process" { // the handler also gets the producer's baggage
		around := trace.SpanFromContext(ctx)
		if ctx = propagator.Extract(ctx, headers); !t.asChild {
			ctx = trace.ContextWithSpan(ctx, around)
		} else if len(links) > 0 && around.SpanContext().IsValid() {
			links = append(links, trace.Link{SpanContext: around.SpanContext()})
		}
	}
	kind, attributes := describe(operation)
	ctx, started := t.otel.Start(ctx, operation.Type+" "+operation.Name,
		trace.WithSpanKind(kind), trace.WithAttributes(attributes...), trace.WithLinks(links...))
	return ctx, span{ctx, started, len(links) > 0 && operation.Headers["traceparent"] != ""}
}

// anyCase finds names as HTTP does, because the propagators for X-Ray spell theirs differently.
type anyCase struct{ propagation.MapCarrier }

func (c anyCase) Get(key string) string {
	if value, ok := c.MapCarrier[key]; ok {
		return value
	}
	for name, value := range c.MapCarrier {
		if strings.EqualFold(name, key) {
			return value
		}
	}
	return ""
}

func describe(operation insi.Operation) (trace.SpanKind, []attribute.KeyValue) {
	if operation.Type == "run" {
		return trace.SpanKindInternal, nil
	}
	if operation.Type == "step" {
		return trace.SpanKindInternal, []attribute.KeyValue{messageID.String(operation.JobID), attempt.Int(operation.Attempt)}
	}
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "insi"),
		attribute.String("messaging.operation.name", operation.Type),
		attribute.String("messaging.destination.name", operation.Name),
	}
	if operation.Type != "process" {
		return trace.SpanKindProducer, append(attributes, attribute.String("messaging.operation.type", "send"))
	}
	if operation.JobID != "" {
		attributes = append(attributes, messageID.String(operation.JobID))
	}
	return trace.SpanKindConsumer, append(attributes, attribute.String("messaging.operation.type", "process"),
		attempt.Int(operation.Attempt))
}

type span struct {
	ctx           context.Context
	otel          trace.Span
	hasOwnContext bool // the caller's headers lead to another span
}

func (s span) Context(set func(name, value string)) {
	headers := propagation.MapCarrier{}
	otel.GetTextMapPropagator().Inject(s.ctx, headers)
	if s.hasOwnContext { // it belongs to the caller's traceparent
		delete(headers, "tracestate")
	}
	if value, ok := headers["traceparent"]; ok { // first, because the others may not all fit
		set("traceparent", value)
		delete(headers, "traceparent")
	}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		set(name, headers[name])
	}
}

func (s span) End(jobID string, err error) {
	if jobID != "" {
		s.otel.SetAttributes(messageID.String(jobID))
	}
	if err != nil {
		kind := fmt.Sprintf("%T", err)
		if code := insi.Code(""); errors.As(err, &code) {
			kind = string(code)
		}
		s.otel.SetAttributes(attribute.String("error.type", kind))
		s.otel.SetStatus(codes.Error, fmt.Sprint(err)) // unlike Error, it survives a nil pointer
	}
	s.otel.End()
}
