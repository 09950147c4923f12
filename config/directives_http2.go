package config

// HTTP2 holds the client-side HTTP/2 settings that are needed before the location is known.
type HTTP2 struct {
	On                bool  // http2
	MaxStreams        int   // http2_max_concurrent_streams
	RecvBufferSize    int64 // http2_recv_buffer_size
	BodyPrereadWindow int64 // http2_body_preread_size
}

const (
	maxHTTP2Chunk   = 1<<24 - 1 // maximum frame size
	maxHTTP2Preread = 1<<31 - 1 // maximum flow-control window
	minHTTP2Recv    = 32        // as in nginx
)

// http2Directives returns the client-side HTTP/2 directives.
func http2Directives() []directiveSpec {
	return []directiveSpec{
		{name: "http2", contexts: inHTTPServer, args: argsFlag, set: flag(func(s *scope) *bool { return &s.serverSettings.HTTP2.On })},
		{name: "http2_max_concurrent_streams", contexts: inHTTPServer, args: args1, set: number(func(s *scope) *int { return &s.serverSettings.HTTP2.MaxStreams })},
		{name: "http2_recv_buffer_size", contexts: InHTTP, args: args1, set: setHTTP2Recv},
		{name: "http2_body_preread_size", contexts: inHTTPServer, args: args1, set: setHTTP2Preread},
		{name: "http2_chunk_size", contexts: inHTTPAll, args: args1, set: setHTTP2Chunk},
	}
}

func setHTTP2Recv(s *scope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n < minHTTP2Recv {
		return directiveError(d, "value is too small")
	}
	s.serverSettings.HTTP2.RecvBufferSize = n
	return nil
}

func setHTTP2Preread(s *scope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n > maxHTTP2Preread {
		return directiveError(d, "value is too large")
	}
	s.serverSettings.HTTP2.BodyPrereadWindow = n
	return nil
}

func setHTTP2Chunk(s *scope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n == 0 {
		return d.Pos.Errorf("the http2 chunk size cannot be zero")
	}
	s.settings.HTTP2ChunkSize = min(n, maxHTTP2Chunk)
	return nil
}
