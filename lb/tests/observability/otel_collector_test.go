package observability

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/weir-lb/weir/lb/lbtest"
)

// collector is an OTLP receiver made of the official protocol definitions and gRPC server.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer
	addr    string
	respond responder // nil accepts everything

	mu       sync.Mutex
	spans    []*tracepb.Span
	resource map[string]any
	header   metadata.MD
}

type responder func(context.Context) (*collectorpb.ExportTraceServiceResponse, error)

func startCollector(t *testing.T, respond responder, options ...grpc.ServerOption) *collector {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveCollector(t, ln, respond, options...)
}

func serveCollector(t *testing.T, ln net.Listener, respond responder, options ...grpc.ServerOption) *collector {
	c := &collector{addr: ln.Addr().String(), respond: respond}
	s := grpc.NewServer(options...)
	collectorpb.RegisterTraceServiceServer(s, c)
	go s.Serve(ln)
	t.Cleanup(s.Stop)
	return c
}

func (c *collector) Export(ctx context.Context, req *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	if c.respond != nil {
		return c.respond(ctx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.header, _ = metadata.FromIncomingContext(ctx)
	for _, r := range req.ResourceSpans {
		c.resource = attributes(r.Resource.Attributes)
		for _, s := range r.ScopeSpans {
			c.spans = append(c.spans, s.Spans...)
		}
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

// await returns exactly n spans, in the order of their start.
func (c *collector) await(t *testing.T, n int) (spans []*tracepb.Span) {
	t.Helper()
	lbtest.Await(t, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		spans = slices.Clone(c.spans)
		return len(spans) >= n
	}, func() string { return fmt.Sprintf("got %d spans, want %d", len(spans), n) })
	if len(spans) != n {
		t.Fatalf("got %d spans, want %d: %v", len(spans), n, spans)
	}
	slices.SortStableFunc(spans, func(a, b *tracepb.Span) int { return int(a.StartTimeUnixNano - b.StartTimeUnixNano) })
	return spans
}

// attributes converts a list to a map of strings and ints. An array becomes "[first]", and a repeated key "duplicate".
func attributes(list []*commonpb.KeyValue) map[string]any {
	m := map[string]any{}
	for _, a := range list {
		var value any = a.Value.GetStringValue()
		switch v := a.Value.Value.(type) {
		case *commonpb.AnyValue_IntValue:
			value = int(v.IntValue)
		case *commonpb.AnyValue_ArrayValue:
			value = "[" + v.ArrayValue.Values[0].GetStringValue() + "]"
		}
		if m[a.Key] != nil {
			value = "duplicate"
		}
		m[a.Key] = value
	}
	return m
}

// checkAttrs compares some attributes of a span. A nil value must be absent.
func checkAttrs(t *testing.T, s *tracepb.Span, want map[string]any) {
	t.Helper()
	got := attributes(s.Attributes)
	for key, value := range want {
		if got[key] != value {
			t.Errorf("span %q, attribute %s: got %#v, want %#v", s.Name, key, got[key], value)
		}
	}
}
