package site

import (
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
)

// headerLimits holds the request header limits of a listen address. Each server may have its own, but the server is
// known only after the host has been parsed.
type headerLimits struct {
	maxOverServers     http1.Limits // the largest of each header limit among the address's virtual servers
	serverLimitsDiffer bool         // the address's virtual servers do not all have the same header limits
}

// AddServerLimits merges the request header limits of s into the address's.
func (a *Address) AddServerLimits(s *Server) {
	h := &a.headerLimits
	l := &s.HTTP1Limits
	if h.maxOverServers == (http1.Limits{}) {
		h.maxOverServers = *l
	}
	if h.maxOverServers == *l {
		return
	}
	h.serverLimitsDiffer = true
	h.maxOverServers.MaxStartLineSize = max(h.maxOverServers.MaxStartLineSize, l.MaxStartLineSize)
	h.maxOverServers.MaxFieldSize = max(h.maxOverServers.MaxFieldSize, l.MaxFieldSize)
	h.maxOverServers.MaxHeaderSize = max(h.maxOverServers.MaxHeaderSize, l.MaxHeaderSize)
	h.maxOverServers.MaxFields = max(h.maxOverServers.MaxFields, l.MaxFields)
	h.maxOverServers.AllowConnect = h.maxOverServers.AllowConnect || l.AllowConnect
}

// ParseRequest calls http1.ParseRequest with the limits of the server that the request selects.
func (a *Address) ParseRequest(r *request.Request, buf []byte) (n int, err *request.Error) {
	if !a.headerLimits.serverLimitsDiffer {
		return http1.ParseRequest(r, buf, &a.DefaultServer.HTTP1Limits)
	}
	n, err = http1.ParseRequest(r, buf, &a.headerLimits.maxOverServers)
	if n == 0 || err != nil {
		return n, err
	}
	host := r.Header.Bytes(r.HostName)
	if r.HostHasUpper {
		host = http1.AppendLower(nil, host)
	}
	return http1.ParseRequest(r, buf, &a.Hosts.Find(host, nil).HTTP1Limits)
}

// HTTP2Limits returns the limits for an HTTP/2 connection whose initial server is s.
func (a *Address) HTTP2Limits(s *Server) http2.Limits {
	l := s.HTTP2Limits
	l.HeaderLimits = a.StreamHeaderLimits(s)
	return l
}

// StreamHeaderLimits returns the header limits for an HTTP/2 or HTTP/3 connection whose initial server is s.
func (a *Address) StreamHeaderLimits(s *Server) multiplex.HeaderLimits {
	l := s.HTTP2Limits.HeaderLimits
	widest := &a.headerLimits.maxOverServers
	l.MaxHeaderSize = widest.MaxHeaderSize
	l.MaxHeaderFieldSize = widest.MaxFieldSize
	l.MaxHeaderFields = widest.MaxFields
	return l
}

// MaxHeaderSize returns the largest request header size that any server allows.
func (a *Address) MaxHeaderSize() int { return a.headerLimits.maxOverServers.MaxHeaderSize }

// LimitsFor returns the header limits of the virtual server that an HTTP/2 or HTTP/3 :authority selects. It returns nil
// if all servers of the address have the same limits, so that the connection's apply.
func (a *Address) LimitsFor(authority string) *multiplex.HeaderLimits {
	if !a.headerLimits.serverLimitsDiffer {
		return nil
	}
	host, _, _ := http1.NormalizeHost(nil, []byte(authority)) // an invalid host selects the default server and is rejected later
	return &a.Hosts.Find(host, nil).HTTP2Limits.HeaderLimits
}
