package site

// A request that stays open through many reloads must not keep its whole configuration in memory. So references point only from a
// Generation to its addresses, servers and locations, never back. Once it is routed, a long-lived request replaces its references
// to the first three with narrow forms, which lack what they would route to.

// Narrow returns a copy of a that has only its default server, in the narrow form. It cannot select a server by name.
func (a *Address) Narrow() *Address { return a.narrow }

// IsNarrow reports whether a is a result of Narrow.
func (a *Address) IsNarrow() bool { return a.narrow == a }

func newNarrowAddress(a *Address) *Address {
	narrow := *a
	narrow.narrow = &narrow
	narrow.DefaultServer = a.DefaultServer.Narrow()
	narrow.Hosts = nil
	narrow.headerLimits.serverLimitsDiffer = false
	return &narrow
}

// Narrow returns a copy of s without its locations and upstreams. It returns nil if s is nil.
func (s *Server) Narrow() *Server {
	if s == nil {
		return nil
	}
	if narrow := s.narrow.Load(); narrow != nil {
		return narrow
	}
	conf := *s.Conf
	conf.Locations = nil
	conf.Rewrite = nil
	narrow := &Server{
		Conf:             &conf,
		Name:             s.Name,
		HTTP1Limits:      s.HTTP1Limits,
		DefaultLocation:  s.DefaultLocation,
		TLS:              s.TLS,
		HTTP2Limits:      s.HTTP2Limits,
		HTTP2ReadBuffers: s.HTTP2ReadBuffers,
		StatusZone:       s.StatusZone,
	}
	narrow.narrow.Store(narrow)
	s.narrow.Store(narrow) // a concurrent call may replace it with an equal copy
	return narrow
}
