package site

import (
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
)

// headerLimits holds the request header limits of a listen address. Each server may have its own, but the server is
// known only after the host has been parsed.
type headerLimits struct {
	widest    http1.Limits // the maximum over all servers
	perServer bool         // the servers' limits differ
}

// AddServerLimits merges the request header limits of s into the address's.
func (a *Address) AddServerLimits(s *Server) {
	h, l := &a.headerLimits, &s.Limits
	if h.widest == (http1.Limits{}) {
		h.widest = *l
	}
	if h.widest == *l {
		return
	}
	h.perServer = true
	h.widest.LineSize, h.widest.FieldSize = max(h.widest.LineSize, l.LineSize), max(h.widest.FieldSize, l.FieldSize)
	h.widest.TotalSize, h.widest.MaxFields = max(h.widest.TotalSize, l.TotalSize), max(h.widest.MaxFields, l.MaxFields)
	h.widest.AllowConnect = h.widest.AllowConnect || l.AllowConnect
}

// ParseRequest calls http1.ParseRequest with the limits of the server that the request selects.
func (a *Address) ParseRequest(r *request.Request, buf []byte) (n int, err *request.Error) {
	if !a.headerLimits.perServer {
		return http1.ParseRequest(r, buf, &a.Default.Limits)
	}
	if n, err = http1.ParseRequest(r, buf, &a.headerLimits.widest); n == 0 || err != nil {
		return n, err
	}
	host := r.Header.Bytes(r.HostName)
	if r.HostHasUpper {
		host = http1.AppendLower(nil, host)
	}
	return http1.ParseRequest(r, buf, &a.Hosts.Find(host, nil).Limits)
}

// HTTP2Limits returns the limits for an HTTP/2 connection whose initial server is s.
func (a *Address) HTTP2Limits(s *Server) http2.Limits {
	l, widest := s.HTTP2, &a.headerLimits.widest
	l.HeaderSize, l.FieldSize, l.MaxFields = widest.TotalSize, widest.FieldSize, widest.MaxFields
	return l
}

// MaxHeaderSize returns the largest request header size that any server allows.
func (a *Address) MaxHeaderSize() int { return a.headerLimits.widest.TotalSize }

// HTTP2LimitsForHost returns the limits for a request with the given authority, or nil if the connection's limits
// apply.
func (a *Address) HTTP2LimitsForHost(authority string) *http2.Limits {
	if !a.headerLimits.perServer {
		return nil
	}
	host, _, _ := http1.NormalizeHost(nil, []byte(authority)) // an invalid host selects the default server and is rejected later
	return &a.Hosts.Find(host, nil).HTTP2
}
