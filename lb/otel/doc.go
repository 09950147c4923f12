// Package otel implements OpenTelemetry tracing with the otel_* directives of nginx.
//
//	context.go   W3C Trace Context: IDs, the traceparent header and the $otel_… variables
//	tracer.go    the request.Observer, which samples requests and describes their spans
//	encode.go    the OTLP protobuf encoding
//	exporter.go  batches and their queue
//	retry.go     backoff and throttling
//	client.go    one export
//	protocol.go  OTLP/gRPC and OTLP/HTTP, and which of their errors can be retried
//
// A sampled request has a server span, and a client span for each upstream attempt. A span is encoded when it ends and
// appended to a batch; a limited number of batches are exported at once. Requests never wait for that: when the queue is
// full, spans are dropped and counted.
//
// The OpenTelemetry SDK is not used, because it takes 6 MB of memory even when idle and allocates for every span. The
// tests in lb/tests/observability decode the output with the official protocol definitions.
package otel
