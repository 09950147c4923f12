package observability

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/weir-lb/weir/lb/lbtest"
)

type exportResponse = collectorpb.ExportTraceServiceResponse

// startTracing starts a balancer that exports each span at once, and sends it requests.
func startTracing(t *testing.T, exporter string, requests int) *lbtest.Balancer {
	b := lbtest.Start(t, conf(exporter+"; batch_size 1; batch_count 16", "otel_trace on;", "return 204;"))
	for range requests {
		b.Get(front, "/")
	}
	return b
}

func awaitSpanCounts(t *testing.T, b *lbtest.Balancer, wantExported, wantDropped uint64) {
	t.Helper()
	var exported, dropped uint64
	lbtest.Await(t, func() bool {
		exported, dropped = b.SpanCounts()
		return exported+dropped >= wantExported+wantDropped
	}, func() string { return fmt.Sprintf("got %d exported and %d dropped spans", exported, dropped) })
	if exported != wantExported || dropped != wantDropped {
		t.Errorf("got %d exported and %d dropped spans, want %d and %d", exported, dropped, wantExported, wantDropped)
	}
}

func TestExportsOverlap(t *testing.T) {
	t.Parallel()
	const exports = 8
	var inFlight atomic.Int32
	allArrived := make(chan struct{})
	c := startCollector(t, func(ctx context.Context) (*exportResponse, error) {
		if inFlight.Add(1) == exports {
			close(allArrived)
		}
		select {
		case <-allArrived:
			return &exportResponse{}, nil
		case <-ctx.Done():
			inFlight.Add(-1)
			return nil, ctx.Err()
		}
	})
	awaitSpanCounts(t, startTracing(t, c.addr, exports), exports, 0)
}

func TestGRPCRetries(t *testing.T) {
	t.Parallel()
	const retryDelay = 1200 * time.Millisecond // longer than the first backoff
	throttled, err := status.New(codes.ResourceExhausted, "slow down").WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(retryDelay)})
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		status   *status.Status
		exported uint64
		minDelay time.Duration
	}{
		"unavailable":    {status.New(codes.Unavailable, "restarting"), 1, 0},
		"throttled":      {throttled, 1, retryDelay},
		"too large":      {status.New(codes.ResourceExhausted, "too large"), 0, 0},
		"internal error": {status.New(codes.Internal, "bug"), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var failedAt atomic.Pointer[time.Time]
			c := startCollector(t, func(context.Context) (*exportResponse, error) {
				if failedAt.CompareAndSwap(nil, new(time.Now())) {
					return nil, tc.status.Err()
				}
				if delay := time.Since(*failedAt.Load()); delay < tc.minDelay {
					t.Errorf("an export arrived after %v, want at least %v", delay, tc.minDelay)
				}
				return &exportResponse{}, nil
			})
			b := startTracing(t, c.addr, 1)
			b.Errors.Await(t, tc.status.Message())
			b.Get(front, "/") // throttling also delays new batches
			awaitSpanCounts(t, b, tc.exported+1, 1-tc.exported)
		})
	}
}

// ServeHTTP is the collector's OTLP/HTTP receiver.
func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req collectorpb.ExportTraceServiceRequest
	body, _ := io.ReadAll(r.Body)
	if r.Header.Get("Content-Type") != "application/x-protobuf" || proto.Unmarshal(body, &req) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	c.Export(r.Context(), &req)
	w.Header().Set("Content-Type", "application/x-protobuf")
}

func TestOTLPOverHTTP(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		endpoint, path string
		firstStatus    int
		exported       uint64
		message        string
	}{
		"default path":  {"; protocol http/protobuf", "/v1/traces", 0, 1, ""},
		"given path":    {"/otlp/v1/traces", "/otlp/v1/traces", 0, 1, ""},
		"throttled":     {"/v1/traces", "/v1/traces", 429, 1, `HTTP status 429: "no"`},
		"bad gateway":   {"/v1/traces", "/v1/traces", 502, 1, "HTTP status 502"},
		"server error":  {"/v1/traces", "/v1/traces", 500, 0, "HTTP status 500"},
		"bad API key":   {"/v1/traces", "/v1/traces", 401, 0, `HTTP status 401: "no"`},
		"a web page":    {"/v1/traces", "/v1/traces", 200, 0, "OTLP/HTTP receiver"},
		"a redirection": {"/v1/traces", "/v1/traces", 302, 0, "HTTP status 302"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &collector{}
			var failedAt atomic.Pointer[time.Time]
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != tc.path || r.Header.Get("X-Key") != "secret" {
					t.Errorf("got path %s and headers %v", r.URL.Path, r.Header)
				}
				if tc.firstStatus != 0 && failedAt.CompareAndSwap(nil, new(time.Now())) {
					failExport(w, tc.firstStatus)
					return
				}
				if tc.firstStatus == 429 && time.Since(*failedAt.Load()) < time.Second {
					t.Error("Retry-After was ignored")
				}
				c.ServeHTTP(w, r)
			}))
			t.Cleanup(s.Close)
			b := startTracing(t, s.URL+tc.endpoint+"; header X-Key secret", 1)
			awaitSpanCounts(t, b, tc.exported, 1-tc.exported)
			c.await(t, int(tc.exported))
			if tc.message != "" {
				b.Errors.Await(t, tc.message)
			}
		})
	}
}

func failExport(w http.ResponseWriter, code int) {
	if code == http.StatusOK {
		io.WriteString(w, "<html>")
		return
	}
	if code == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	body, _ := proto.Marshal(status.New(codes.Unknown, "no").Proto())
	w.Header().Set("Content-Type", "application/x-protobuf")
	w.WriteHeader(code)
	w.Write(body)
}

func TestGRPCTargetNames(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	serveCollector(t, ln, nil)
	addr := strings.Replace(startCollector(t, nil).addr, "127.0.0.1", "localhost", 1)
	for _, endpoint := range []string{"unix:" + path, "unix://" + path, "dns:///" + addr, "dns:" + addr} {
		awaitSpanCounts(t, startTracing(t, endpoint, 1), 1, 0)
	}
}
