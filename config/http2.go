package config

// HTTP2 holds the client-side HTTP/2 settings that are needed before the location is known.
type HTTP2 struct {
	On                bool  // set by "http2 on"
	MaxStreams        int   // http2_max_concurrent_streams
	RecvBufferSize    int64 // http2_recv_buffer_size
	BodyPrereadWindow int64 // http2_body_preread_size
}

func defaultHTTP2() HTTP2 {
	return HTTP2{MaxStreams: 128, RecvBufferSize: 256 << 10, BodyPrereadWindow: 64 << 10}
}

const (
	defaultHTTP2ChunkSize  = 8 << 10
	maxHTTP2ChunkSize      = 1<<24 - 1 // HTTP/2's maximum frame size, in bytes
	maxHTTP2PrereadSize    = 1<<31 - 1 // HTTP/2's maximum flow-control window, in bytes
	minHTTP2RecvBufferSize = 32        // nginx's minimum for http2_recv_buffer_size, in bytes
)

// http2Directives returns the client-side HTTP/2 directives.
func http2Directives() []directiveSpec {
	return []directiveSpec{
		{
			name:            "http2",
			allowedContexts: inHTTPServer,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.serverSettings.HTTP2.On }),
		},
		{
			name:            "http2_max_concurrent_streams",
			allowedContexts: inHTTPServer,
			allowedArgs:     args1,
			apply:           numberSetter(func(s *blockScope) *int { return &s.serverSettings.HTTP2.MaxStreams }),
		},
		{name: "http2_recv_buffer_size", allowedContexts: InHTTP, allowedArgs: args1, apply: setHTTP2RecvBufferSize},
		{name: "http2_body_preread_size", allowedContexts: inHTTPServer, allowedArgs: args1, apply: setHTTP2PrereadSize},
		httpDirectiveSpec("http2_chunk_size", args1, setHTTP2ChunkSize),
	}
}

func setHTTP2RecvBufferSize(s *blockScope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n < minHTTP2RecvBufferSize {
		return directiveError(d, "value is too small")
	}
	s.serverSettings.HTTP2.RecvBufferSize = n
	return nil
}

func setHTTP2PrereadSize(s *blockScope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n > maxHTTP2PrereadSize {
		return directiveError(d, "value is too large")
	}
	s.serverSettings.HTTP2.BodyPrereadWindow = n
	return nil
}

func setHTTP2ChunkSize(s *blockScope, d *Directive) error {
	n, ok := parseSize(d.Args[0])
	if !ok {
		return directiveError(d, "invalid value")
	}
	if n == 0 {
		return d.Pos.Errorf("the http2 chunk size cannot be zero")
	}
	s.settings.HTTP2ChunkSize = min(n, maxHTTP2ChunkSize)
	return nil
}
