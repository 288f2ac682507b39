module insi.internal/insi/otelinsi

go 1.25.0

// Earlier releases drop a traceparent that has the flag "random", which Python's SDK sets.
require (
	go.opentelemetry.io/otel v1.42.0
	go.opentelemetry.io/otel/trace v1.42.0
	insi.internal/insi v0.0.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/go-logr/logr v1.4.3 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	go.opentelemetry.io/auto/sdk v1.2.1 // indirect
	go.opentelemetry.io/otel/metric v1.42.0 // indirect
)

replace insi.internal/insi => ../
