package config

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// OTel holds the OpenTelemetry settings of the http block.
type OTel struct {
	Exporter      *OTelExporter // nil without otel_exporter
	ServiceName   string
	ResourceAttrs []NamedText // OpenTelemetry resource attributes; the values contain no variables
}

// OTelExporter is the otel_exporter block.
type OTelExporter struct {
	Pos                Pos
	Endpoint           string // host:port, or unix:PATH
	TLS                bool
	TrustedCertificate string      // absolute path of a CA file; empty for the system's root CAs
	Headers            []NamedText // headers sent to the collector; the values contain no variables
	Interval           time.Duration
	BatchSize          int // maximum number of spans per batch
	BatchCount         int
	HTTPPath           string // URL path for OTLP/HTTP; empty for OTLP/gRPC
	MaxConcurrency     int    // exports in flight; 0 selects the default
}

// OTelTracing holds the OpenTelemetry settings of a location.
type OTelTracing struct {
	Trace    Text // condition of otel_trace; unset if tracing is off
	Context  TraceContextMode
	SpanName Text
	Attrs    []NamedText
}

// TraceContextMode is the value of otel_trace_context, a bit set.
type TraceContextMode uint8

// Bits of a TraceContextMode.
const (
	TraceExtract TraceContextMode = 1 << iota
	TraceInject
)

func otelDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "otel_exporter", allowedContexts: InHTTP, allowedArgs: args0 | argsBlock, apply: setOTelExporter,
			secretsInBlock: secretFinders{"header": secretFrom(1)}},
		{
			name:            "otel_service_name",
			allowedContexts: InHTTP,
			allowedArgs:     args1,
			apply:           stringSetter(func(s *blockScope) *string { return &s.httpBlock.OTel.ServiceName }),
		},
		{name: "otel_resource_attr", allowedContexts: InHTTP, allowedArgs: args2, repeatable: true, apply: setOTelResourceAttr},
		httpDirectiveSpec("otel_trace", args1, setOTelTrace),
		httpDirectiveSpec("otel_trace_context", args1, enumSetter(func(s *blockScope) *TraceContextMode { return &s.settings.Tracing.Context },
			keywordValue[TraceContextMode]{"ignore", 0}, keywordValue[TraceContextMode]{"extract", TraceExtract},
			keywordValue[TraceContextMode]{"inject", TraceInject}, keywordValue[TraceContextMode]{"propagate", TraceExtract | TraceInject})),
		httpDirectiveSpec("otel_span_name", args1, textSetter(func(s *blockScope) *Text { return &s.settings.Tracing.SpanName })),
		repeatableHTTPSpec("otel_span_attr", args2, func(s *blockScope, d *Directive) error { return appendNamedText(s, d, &s.settings.Tracing.Attrs) }),
	}
}

func setOTelResourceAttr(s *blockScope, d *Directive) error {
	if hasVars(d.Args[1]) {
		return directiveError(d, `cannot contain variables; use "otel_span_attr"`)
	}
	return appendNamedText(s, d, &s.httpBlock.OTel.ResourceAttrs)
}

func setOTelTrace(s *blockScope, d *Directive) error {
	switch v := ascii.ToLower(d.Args[0]); {
	case hasVars(v):
		s.settings.Tracing.Trace = d.argText(0)
	case v == "on" || v == "1":
		s.settings.Tracing.Trace = Text{Value: "on", Pos: d.Pos}
	case v == "off" || v == "0":
		s.settings.Tracing.Trace = Text{}
	default:
		return d.Pos.Errorf(`invalid value "%s" in "otel_trace" directive, it must be "on", "off" or a variable`, d.Args[0])
	}
	return nil
}

// setOTelExporter parses the otel_exporter block.
func setOTelExporter(s *blockScope, d *Directive) error {
	e := &OTelExporter{Pos: d.Pos, Interval: 5 * time.Second, BatchSize: 512, BatchCount: 4}
	s.httpBlock.OTel.Exporter = e
	var endpoint *Directive
	protocol := otlpProtocolUnset
	setters := map[string]directiveSetter{
		"endpoint": func(_ *blockScope, d *Directive) error {
			endpoint = d
			return nil
		},
		"protocol": enumSetter(func(*blockScope) *otlpProtocol { return &protocol },
			keywordValue[otlpProtocol]{"grpc", otlpGRPC}, keywordValue[otlpProtocol]{"http/protobuf", otlpHTTP}),
		"max_concurrency":     boundedNumberSetter(1, 256, func(*blockScope) *int { return &e.MaxConcurrency }),
		"header":              e.addHeader,
		"trusted_certificate": confFileSetter(func(*blockScope) (*string, *Pos) { return &e.TrustedCertificate, new(Pos) }),
		"interval":            msecSetter(func(*blockScope) *time.Duration { return &e.Interval }),
		"batch_size":          boundedNumberSetter(1, 1<<20, func(*blockScope) *int { return &e.BatchSize }),
		"batch_count":         boundedNumberSetter(1, 1<<10, func(*blockScope) *int { return &e.BatchCount }),
	}
	for _, line := range d.Block {
		set := setters[line.Name]
		isHeader := line.Name == "header"
		switch {
		case set == nil:
			return unknownDirective(line, slices.Sorted(maps.Keys(setters))...)
		case line.Open:
			return line.Pos.Errorf(`unexpected "{"`)
		case isHeader && len(line.Args) != 2, !isHeader && len(line.Args) != 1:
			return argCountError(line)
		case !isHeader && !s.markDirectiveSeen("otel_exporter "+line.Name):
			return directiveError(line, "is duplicate")
		}
		if err := set(s, line); err != nil {
			return err
		}
	}
	if endpoint == nil {
		return d.Pos.Errorf(`no "endpoint" is defined in the "otel_exporter" block`)
	}
	if err := e.setEndpoint(s, endpoint, protocol); err != nil {
		return err
	}
	switch {
	case e.Interval <= 0:
		return d.Pos.Errorf(`"interval" in the "otel_exporter" block must be greater than 0`)
	case e.TrustedCertificate != "" && !e.TLS:
		s.warn(d.Pos, `"trusted_certificate" has no effect, and spans are sent unencrypted`, `begin the endpoint with "https://"`)
	}
	return nil
}

func (e *OTelExporter) addHeader(s *blockScope, d *Directive) error {
	if !isWordWithDotsOrHyphens(d.Args[0]) {
		return d.Pos.Errorf(`invalid header name "%s"`, d.Args[0])
	}
	value, err := s.expandStoredSecrets(d, d.Args[1])
	if err != nil {
		return err
	}
	if strings.ContainsFunc(value, func(c rune) bool { return c < ' ' || c > '~' }) {
		return d.Pos.Errorf(`the value of header "%s" must be printable ASCII`, d.Args[0])
	}
	e.Headers = append(e.Headers, NamedText{d.Args[0], Text{Value: value, Pos: d.Pos}})
	return nil
}
