package proxy

import (
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/listen"
)

// sharedSettings holds the compiled settings that the locations of one configuration have in common, which saves 1 KB for
// each location, and more with proxy_set_header. It never holds the result of a failed compilation, so that each error has its
// own position. The zero value is ready to use.
type sharedSettings struct {
	fetch     map[fetchSettingsKey]*fetchSettings
	headers   map[string]requestHeaderSettings // by the text of the directives, which generated sites repeat
	plainDial map[plainDialKey]*connpool.DialSettings
	keyBuf    []byte
}

type fetchSettingsKey struct {
	kind config.UpstreamKind
	conf *config.ProxySettings
}

// plainDialKey holds the connpool.DialOptions that differ between locations without TLS.
type plainDialKey struct {
	bind         config.ProxyBind
	tcpKeepalive bool
	batchClose   *listen.SocketSet
}

func (s *sharedSettings) compileFetchSettings(c *compiler, kind config.UpstreamKind, ps *config.ProxySettings) *fetchSettings {
	key := fetchSettingsKey{kind, ps}
	if compiled := s.fetch[key]; compiled != nil {
		return compiled
	}
	compiled := c.newFetchSettings(kind, ps)
	compiled.requestHeaderSettings = s.compileRequestHeaders(c, kind, ps)
	if c.err == nil {
		store(&s.fetch, key, compiled)
	}
	return compiled
}

func (s *sharedSettings) compileRequestHeaders(c *compiler, kind config.UpstreamKind, ps *config.ProxySettings) requestHeaderSettings {
	key := append(s.keyBuf[:0], byte(kind), byte(ps.HTTPVersion))
	for _, h := range ps.SetHeaders {
		key = strconv.AppendBool(appendWithLength(appendWithLength(key, h.Name), h.Value.Value), h.IfNotEmpty)
	}
	s.keyBuf = key
	compiled, ok := s.headers[string(key)]
	if ok {
		return compiled
	}
	if kind.IsCGI() {
		compiled.cgiParamSettings, compiled.strippedHeaders = c.compileParams(ps)
	} else {
		compiled.setHeaders, compiled.strippedHeaders = c.compileSetHeaders(ps)
	}
	if c.err == nil {
		store(&s.headers, string(key), compiled)
	}
	return compiled
}

func appendWithLength(dst []byte, text string) []byte {
	return append(append(strconv.AppendInt(dst, int64(len(text)), 10), ':'), text...)
}

func (s *sharedSettings) compilePlainDialSettings(o *connpool.DialOptions) (*connpool.DialSettings, error) {
	key := plainDialKey{bind: o.Bind, tcpKeepalive: o.TCPKeepalive, batchClose: o.BatchCloseSocketSet}
	if compiled := s.plainDial[key]; compiled != nil {
		return compiled, nil
	}
	compiled, err := connpool.NewSettings(o)
	if err == nil {
		store(&s.plainDial, key, compiled)
	}
	return compiled, err
}

// store adds an entry to *m, which may be nil.
func store[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}
