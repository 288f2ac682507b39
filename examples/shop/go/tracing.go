package main

import (
	"os"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"insi.internal/insi"
	"insi.internal/insi/otelinsi"
)

// tracing makes the shop print its spans, if SHOP_TRACING is set.
func tracing() []insi.Option {
	if os.Getenv("SHOP_TRACING") == "" {
		return nil
	}
	otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithSyncer(must(stdouttrace.New()))))
	otel.SetTextMapPropagator(propagation.TraceContext{})
	return []insi.Option{insi.WithTracer(otelinsi.NewTracer(otelinsi.AsChild()))}
}
