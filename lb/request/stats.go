package request

import (
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
)

// RecordStats counts a finished request or stream session in the statistics series s and in those of the upstreams that
// it tried. elapsed is its total duration since r.Start. A negative latency is left out of the histogram.
func (r *Request) RecordStats(s *stats.Series, kind outcome.Kind, elapsed, latency time.Duration) {
	upstreams := make([]*stats.Series, 0, 4)
	for i := range r.Attempts {
		if u := r.Attempts[i].UpstreamStats; u != nil && !slices.Contains(upstreams, u) {
			upstreams = append(upstreams, u)
		}
	}
	s.Record(&stats.RequestResult{
		Status: r.Response.Status, BytesReceived: r.BytesReceived(), BytesSent: r.Response.BytesSent, Latency: latency,
		EndUnixSec: r.Start.Unix() + int64(elapsed/time.Second), ClientAddr: r.ClientAddrText, RequestTarget: r.URI(), UpstreamsTried: upstreams,
		IsLimited: r.Response.Status >= 500 && r.isLimited(), Outcome: kind,
	})
}

// isLimited reports whether the response is a 5xx status with which limit_req or limit_conn has rejected the request. If error_page
// has passed the request to a backend, any status but 503 is that backend's failure.
func (r *Request) isLimited() bool {
	if r.LimitReqStatus != zone.Rejected && r.LimitConnStatus != zone.Rejected {
		return false
	}
	if len(r.Attempts) > 0 {
		return r.Response.Status == 503
	}
	return stats.IsError(r.Response.Status)
}

// Outcome returns how an HTTP request has ended for its client, after all retries. Its users compare with an earlier time, so it is never
// outcome.Interrupted.
func (r *Request) Outcome() outcome.Kind {
	kind := outcome.Classify(outcome.Attempt{Status: r.Response.Status, IsGetOrHead: r.MethodID.IsGetOrHead()})
	if kind != outcome.Served {
		return kind
	}
	if n := len(r.Attempts); n > 0 && r.Attempts[n-1].Outcome != outcome.Served {
		// The HTTP status of a gRPC call tells nothing. Otherwise, error_page or a cache may have replaced the failed response.
		last := &r.Attempts[n-1]
		isCutOff := last.Outcome == outcome.Truncated && r.Response.Aborted && !r.IsTunnel()
		if (last.IsGRPC && last.Outcome != outcome.Interrupted) || isCutOff {
			return last.Outcome
		}
	}
	if r.Response.Aborted {
		return outcome.Abandoned
	}
	return outcome.Served
}

// UpstreamGRPCStatus returns the gRPC status code of the upstream's response, once that has ended.
func (r *Request) UpstreamGRPCStatus() (code int, found bool) {
	value, found := r.UpstreamTrailers.Find([]byte("grpc-status"))
	if !found { // a call that fails immediately has a trailers-only response
		value, found = r.UpstreamHeader.Find([]byte("grpc-status"))
	}
	if !found {
		return 0, false
	}
	code, err := strconv.Atoi(string(value))
	return code, err == nil
}

// BytesReceived returns the number of bytes read from the client ($request_length).
func (r *Request) BytesReceived() int64 {
	return r.HeaderLength + r.Body.BytesReceived + r.Body.ChunkFramingBytes
}
