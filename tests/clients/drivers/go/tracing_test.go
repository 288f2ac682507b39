package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"insi.internal/insi"
	"insi.internal/insi/otelinsi"
)

// This test of otelinsi is here because it needs the SDK, on which that module does not depend.
func TestSpansGoToTheProviderThatIsGiven(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"index":1}`)
	}))
	defer node.Close()
	exporter := tracetest.NewInMemoryExporter()
	tracer := otelinsi.NewTracer(otelinsi.WithTracerProvider(sdk.NewTracerProvider(sdk.WithSyncer(exporter))))
	db, err := insi.Connect(insi.WithEndpoints(node.URL), insi.WithToken("unused"), insi.WithTracer(tracer))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Publish(t.Context(), "news", 1); err != nil {
		t.Fatal(err)
	}
	if spans := exporter.GetSpans(); len(spans) != 1 || spans[0].Name != "publish news" {
		t.Fatalf("got the spans %v, want one for the event", spans)
	}
}
