package request

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// RecordStats counts a finished request or stream session in the statistics series s and in those of the upstreams that
// it tried. elapsed is its total duration since r.Start. A negative latency is left out of the histogram.
func (r *Request) RecordStats(s *stats.Series, elapsed, latency time.Duration) {
	upstreams := make([]*stats.Series, 0, 4)
	for i := range r.Attempts {
		if u := r.Attempts[i].UpstreamStats; u != nil && !slices.Contains(upstreams, u) {
			upstreams = append(upstreams, u)
		}
	}
	s.Record(&stats.RequestResult{
		Status: r.Response.Status, BytesReceived: r.BytesReceived(), BytesSent: r.Response.BytesSent, Latency: latency,
		EndUnixSec: r.Start.Unix() + int64(elapsed/time.Second), ClientAddr: r.ClientAddrText, RequestTarget: r.URI(), UpstreamsTried: upstreams,
	})
}

// IsServerError reports whether status, as the response to this request, is the server's fault. Any client can provoke a
// 501 with an unusual method, so that counts only for the methods that every server must implement (RFC 9110, 9.1).
func (r *Request) IsServerError(status int) bool {
	if status == 501 {
		return r.MethodID == MethodGet || r.MethodID == MethodHead
	}
	return status >= 500
}

// BytesReceived returns the number of bytes read from the client ($request_length).
func (r *Request) BytesReceived() int64 {
	return r.HeaderLength + r.Body.BytesReceived + r.Body.ChunkFramingBytes
}
