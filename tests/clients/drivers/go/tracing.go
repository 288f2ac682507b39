package main

import (
	"context"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"insi.internal/insi"
	"insi.internal/insi/otelinsi"
)

// exporter sets up OpenTelemetry's SDK at its first call.
var exporter = sync.OnceValue(func() *tracetest.InMemoryExporter {
	exporter := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithSyncer(exporter)))
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}))
	return exporter
})

func tracingOption(mode string) insi.Option {
	if exporter(); mode == "child" {
		return insi.WithTracer(otelinsi.NewTracer(otelinsi.AsChild()))
	}
	return insi.WithTracer(otelinsi.NewTracer())
}

type within struct{ Name, Tenant string }

func (w within) start(ctx context.Context) (context.Context, trace.Span) {
	member, _ := baggage.NewMemberRaw("tenant", w.Tenant)
	all, _ := baggage.New(member)
	return otel.Tracer("driver").Start(baggage.ContextWithBaggage(ctx, all), w.Name)
}

func withCurrent(ctx context.Context, with object) object {
	with["span"] = trace.SpanContextFromContext(ctx).SpanID().String()
	with["tenant"] = known(baggage.FromContext(ctx).Member("tenant").Value())
	return with
}

func spans() []object {
	all := []object{}
	for _, span := range exporter().GetSpans() {
		links, attributes := []string{}, object{}
		for _, link := range span.Links {
			links = append(links, link.SpanContext.SpanID().String())
		}
		for _, one := range span.Attributes {
			attributes[string(one.Key)] = one.Value.AsInterface()
		}
		shown := object{"name": span.Name, "kind": span.SpanKind.String(), "trace": span.SpanContext.TraceID().String(),
			"id": span.SpanContext.SpanID().String(), "parent": nil, "links": links, "attributes": attributes, "error": nil,
			"start": float64(span.StartTime.UnixMicro()) / 1e6, "end": float64(span.EndTime.UnixMicro()) / 1e6}
		if span.Parent.IsValid() {
			shown["parent"] = span.Parent.SpanID().String()
		}
		if span.Status.Code == codes.Error {
			shown["error"] = span.Status.Description
		}
		all = append(all, shown)
	}
	return all
}
