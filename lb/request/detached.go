package request

import (
	"bytes"
	"os"
	"time"

	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// CloneDetached returns an independent copy of r with the same headers, location and variables, an empty body, and a
// response that is discarded. The copy shares no memory with r and may outlive it.
func (r *Request) CloneDetached() *Request {
	s := &Request{Metadata: r.Metadata}
	conn := *r.Conn
	s.Conn = &conn
	s.Header.shallowCopyFrom(&r.Header)
	s.Header.Buf = bytes.Clone(r.Header.Buf)
	s.Captures.Subject = bytes.Clone(r.Captures.Subject)
	s.Captures.groupOffsets = append(s.Captures.groupOffsets, r.Captures.groupOffsets...)
	s.cachedVars = make([]variable.CachedValue, len(r.varSlots()))
	for i, m := range r.cachedVars {
		s.cachedVars[i] = variable.CachedValue{Value: bytes.Clone(m.Value), Valid: m.Valid, Found: m.Found}
	}
	for _, p := range []*[]byte{
		&s.Host, &s.Path, &s.Args, &s.NamedLocation, &s.ServerName, &s.ClientAddrText, &s.ProxyHost, &s.ProxyPort, &s.CharsetOverride,
	} {
		*p = bytes.Clone(*p)
	}
	s.UpstreamURL = nil
	s.Cache = CacheInfo{}
	s.FetchOptions = FetchOptions{}
	s.FetchFailure = FailureNone
	s.Out = DiscardWriter{}
	s.SubrequestRunner = nil
	s.Parent = nil
	s.SSI = nil
	s.Response.reset()
	return s
}

// shallowCopyFrom makes h a shallow copy of o that shares o's buffer.
func (h *Header) shallowCopyFrom(o *Header) {
	fields := append(h.Fields[:0], o.Fields...)
	*h = *o
	h.Buf = o.Buf[:len(o.Buf):len(o.Buf)]
	h.Fields = fields
}

// DiscardWriter is a ResponseWriter that discards the response.
type DiscardWriter struct{}

// WriteHeader implements ResponseWriter.
func (DiscardWriter) WriteHeader() error { return nil }

// Write implements ResponseWriter.
func (DiscardWriter) Write([]byte) error { return nil }

// SendFile implements ResponseWriter.
func (DiscardWriter) SendFile(*os.File, int64, int64) error { return nil }

// TryWrite implements ResponseWriter.
func (DiscardWriter) TryWrite([]byte) (pending bool, err error) { return false, nil }

// TryFlush implements ResponseWriter.
func (DiscardWriter) TryFlush() (pending bool, err error) { return false, nil }

// Splice implements ResponseWriter.
func (DiscardWriter) Splice(*wire.Socket, int64, time.Duration) (done wire.SpliceResult) { return done }

// Pause implements ResponseWriter.
func (DiscardWriter) Pause(time.Duration) error { return nil }

// Flush implements ResponseWriter.
func (DiscardWriter) Flush() error { return nil }

// End implements ResponseWriter.
func (DiscardWriter) End(*Header) error { return nil }

// WriteInterim implements ResponseWriter.
func (DiscardWriter) WriteInterim(int, *Header) error { return nil }

// Watch implements ResponseWriter. There is no client that could disconnect.
func (DiscardWriter) Watch(func()) {}

// Unwatch implements ResponseWriter.
func (DiscardWriter) Unwatch() {}

// Tunnel implements ResponseWriter.
func (DiscardWriter) Tunnel() (Tunnel, bool) { return nil, false }
