package request

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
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
		IsLimited: r.Response.Status >= 500 && r.isLimited(),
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
