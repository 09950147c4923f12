// Package observability tests logs, statistics, explanations of requests and OpenTelemetry tracing (otel_*).
package observability
