package ingress

import (
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
)

func tracingKeys() []setting {
	return []setting{
		{name: "otlp-collector-host", syntax: domain, summary: "The OpenTelemetry collector, for OTLP over gRPC"},
		{name: "otlp-collector-port", syntax: number(1, 65535), defaultValue: "4317", summary: "Its port"},
		{name: "otel-service-name", syntax: literal, defaultValue: "nginx", summary: "The name of the service in traces"},
		{
			name: "otel-sampler", syntax: oneOf("AlwaysOn", "AlwaysOff", "TraceIdRatioBased"), defaultValue: "AlwaysOn",
			summary: "`AlwaysOn`, `AlwaysOff` or `TraceIdRatioBased`",
		},
		{name: "otel-sampler-ratio", syntax: ratio, defaultValue: "0.01", summary: "The share of traces for the latter, in steps of 0.0001"},
		{name: "otel-sampler-parent-based", syntax: boolean, defaultValue: "true", summary: "Lets a client's trace decide instead"},
		{name: "otel-schedule-delay-millis", syntax: number(1, 3_600_000), defaultValue: "5000", summary: "Milliseconds between exports"},
		{name: "otel-max-export-batch-size", syntax: number(1, 65536), defaultValue: "512", summary: "The most spans in one export"},
		{name: "otel-max-queuesize", syntax: number(1, 1_000_000), defaultValue: "2048", summary: "The most spans that wait, for each CPU"},
	}
}

func ratio(text string) (string, error) {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n >= 0 && n <= 1 {
		return text, nil
	}
	return "", errors.New("it must be a number from 0 to 1")
}

// addExporter adds the collector of traces, and the variables of ingress-nginx's tracing module.
func (s *settings) addExporter() {
	host := s.values["otlp-collector-host"]
	if host.isSet() || s.mentions("opentelemetry_") {
		s.http.addMap(defaultsPos, "", "$opentelemetry_trace_id", "default", "$otel_trace_id")
		s.http.addMap(defaultsPos, "", "$opentelemetry_span_id", "default", "$otel_span_id")
	}
	if !host.isSet() {
		return
	}
	delay := s.values["otel-schedule-delay-millis"]
	batch := s.values["otel-max-export-batch-size"]
	queue := s.values["otel-max-queuesize"]
	content := one(host.pos, "endpoint", net.JoinHostPort(host.text, s.values["otlp-collector-port"].text))
	content.add(delay.pos, "interval", delay.text+"ms")
	content.add(batch.pos, "batch_size", batch.text)
	content.add(queue.pos, "batch_count", strconv.Itoa(max(1, queue.number()/batch.number())))
	s.http.addBlock(host.pos, content, "otel_exporter")
	s.http.add(s.values["otel-service-name"].pos, "otel_service_name", s.values["otel-service-name"].text)
	s.sampler = s.addRootSampler()
	if v := s.values["otel-sampler-parent-based"]; v.isTrue() {
		s.http.addMap(v.pos, "$otel_parent_id", "$k8s_is_sampled", "", s.sampler, "default", "$otel_parent_sampled")
		s.sampler = "$k8s_is_sampled"
	}
}

// addRootSampler returns the argument of otel_trace for a request that starts a trace.
func (s *settings) addRootSampler() string {
	v := s.values["otel-sampler-ratio"]
	share, _ := strconv.ParseFloat(v.text, 64) // ratio has checked it
	switch kind := s.values["otel-sampler"].text; {
	case kind == "AlwaysOn":
		return "on"
	case kind == "AlwaysOff" || share == 0:
		return "off"
	}
	content := one(v.pos, fmt.Sprintf("%.2f%%", math.Max(0.01, 100*share)), "on")
	s.http.addBlock(v.pos, content, "split_clients", "$otel_trace_id", "$k8s_is_in_ratio")
	return "$k8s_is_in_ratio"
}
