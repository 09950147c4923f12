package request

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"path/filepath"
	"strconv"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// addRequestLineVars registers the variables for the request line, host, size and timing.
func addRequestLineVars(t *variable.Table) {
	addVar(t, "request", func(r *Request) ([]byte, bool) { return nonEmpty(r.Header.Bytes(r.RequestLine)) })
	addVar(t, "request_method", func(r *Request) ([]byte, bool) { return nonEmpty(r.Main().MethodName()) })
	addVar(t, "request_uri", func(r *Request) ([]byte, bool) { return nonEmpty(r.URI()) })
	addVar(t, "server_protocol", serverProtocol)
	addVar(t, "request_time", func(r *Request) ([]byte, bool) { return r.formatElapsed(r.Start), true })
	addVar(t, "request_length", func(r *Request) ([]byte, bool) { return r.formatInt(r.BytesReceived()) })
	addCachedVar(t, "request_id", requestID)
	addVar(t, "pipe", func(r *Request) ([]byte, bool) {
		if r.Pipelined {
			return textPipelined, true
		}
		return textNotPipelined, true
	})
	addCachedVar(t, "remote_user", remoteUser)
	addVar(t, "server_name", func(r *Request) ([]byte, bool) { return r.ServerName, true })
	addVar(t, "host", hostVar)
	addVar(t, "request_port", func(r *Request) ([]byte, bool) { return requestPort(r), true })
	addVar(t, "is_request_port", func(r *Request) ([]byte, bool) {
		if len(requestPort(r)) == 0 {
			return nil, true
		}
		return textColon, true
	})
}

var (
	textNotPipelined, textPipelined, textColon, textQuestionMark = []byte("."), []byte("p"), []byte(":"), []byte("?")

	textHTTP10, textHTTP11, textHTTP20, textHTTP30 = []byte("HTTP/1.0"), []byte("HTTP/1.1"), []byte("HTTP/2.0"), []byte("HTTP/3.0")
)

// nonEmpty returns b as a variable value that is unset if b is empty, as after an invalid request line.
func nonEmpty(b []byte) ([]byte, bool) { return b, len(b) > 0 }

// serverProtocol returns $server_protocol, which is unset for a request without an HTTP version.
func serverProtocol(r *Request) ([]byte, bool) {
	switch r.Version {
	case HTTP10:
		return textHTTP10, true
	case HTTP11:
		return textHTTP11, true
	case HTTP20:
		return textHTTP20, true
	case HTTP30:
		return textHTTP30, true
	}
	return nil, false
}

// requestID returns 16 random bytes in hexadecimal.
func requestID(r *Request) ([]byte, bool) {
	var id [16]byte
	_, _ = rand.Read(id[:]) // rand.Read never returns an error.
	out := r.arena.Alloc(2 * len(id))
	hex.Encode(out, id[:])
	return out, true
}

// BasicAuth returns the Basic authentication credentials (RFC 7617), verified or not. ok is false if the client sent
// none.
func (r *Request) BasicAuth() (user, password []byte, ok bool) {
	id := HeaderAuthorization
	if r.Main().MethodID == MethodConnect {
		id = HeaderProxyAuthorization
	}
	v, ok := r.Header.Get(id)
	if !ok || len(v) < 6 || !EqualFold(v[:6], "Basic ") {
		return nil, nil, false
	}
	v = bytes.TrimLeft(v[6:], " ")
	if end := bytes.IndexByte(v, '='); end >= 0 { // strip the optional base64 padding
		v = v[:end]
	}
	out := r.arena.Alloc(base64.RawStdEncoding.DecodedLen(len(v)))
	n, err := base64.RawStdEncoding.Decode(out, v)
	if err != nil {
		return nil, nil, false
	}
	user, password, ok = bytes.Cut(out[:n], textColon)
	return user, password, ok && len(user) > 0
}

// remoteUser returns the user name that the client sent, verified or not.
func remoteUser(r *Request) ([]byte, bool) {
	user, _, ok := r.BasicAuth()
	return user, ok
}

// hostVar returns the requested host, or else the virtual server's first name.
func hostVar(r *Request) ([]byte, bool) {
	if len(r.Host) > 0 {
		return r.Host, true
	}
	return r.ServerName, true
}

func requestPort(r *Request) []byte {
	raw := r.Header.Bytes(r.HostRaw)
	i := bytes.LastIndexByte(raw, ':')
	if i < 0 || bytes.IndexByte(raw[i:], ']') >= 0 {
		return nil
	}
	return raw[i+1:]
}

// addURIVars registers the variables for the path and query after rewriting.
func addURIVars(t *variable.Table) {
	path := func(r *Request) ([]byte, bool) { return nonEmpty(r.Path) }
	args := func(r *Request) ([]byte, bool) { return nonEmpty(r.Args) }
	addVar(t, "uri", path)
	addVar(t, "document_uri", path)
	addVar(t, "query_string", args)
	t.Add(variable.Variable{
		Name: "args",
		Get:  func(s variable.Source) ([]byte, bool) { return args(s.(*Request)) },
		Set:  func(s variable.Source, value []byte) { s.(*Request).setArgs(value) },
	})
	addVar(t, "is_args", func(r *Request) ([]byte, bool) {
		if len(r.Args) == 0 {
			return nil, true
		}
		return textQuestionMark, true
	})
	addPrefixVars(t, "arg_", func(name string) varGetter {
		return func(r *Request) ([]byte, bool) { return r.QueryArg(name) }
	})
	t.Add(variable.Variable{
		Name: "limit_rate",
		Get: func(s variable.Source) ([]byte, bool) {
			return s.(*Request).formatInt(s.(*Request).LimitRateBytesPerSec)
		},
		Set: func(s variable.Source, value []byte) { s.(*Request).setLimitRate(value) },
	})
}

// setArgs replaces the query string, after which the URI differs from the one that the client sent.
func (r *Request) setArgs(value []byte) {
	r.Args = value
	r.URIChanged = true
}

// QueryArg returns the query argument with the given case-insensitive name. One without an equals sign has no value.
func (r *Request) QueryArg(name string) ([]byte, bool) {
	for args := r.Args; len(args) > 0; {
		var one []byte
		one, args, _ = bytes.Cut(args, textAmpersand)
		if n := len(name); len(one) > n && one[n] == '=' && EqualFold(one[:n], name) {
			return one[n+1:], true
		}
	}
	return nil, false
}

var textAmpersand = []byte("&")

// setLimitRate assigns $limit_rate from a size such as 100k (bytes per second). An invalid value is logged and ignored.
func (r *Request) setLimitRate(value []byte) {
	number := value
	unit := int64(1)
	if n := len(value); n > 0 {
		switch value[n-1] {
		case 'k', 'K':
			number = value[:n-1]
			unit = 1 << 10
		case 'm', 'M':
			number = value[:n-1]
			unit = 1 << 20
		}
	}
	n, err := strconv.ParseInt(string(number), 10, 64)
	if err != nil || n < 0 || n > (1<<63-1)/unit {
		r.Logf(errorlog.Error, "invalid $limit_rate %q", value)
		return
	}
	r.LimitRateBytesPerSec = n * unit
	r.LimitRateOverridden = true
}

// RootDir returns the document root as a path that can be opened. For "root /" it returns "/", whereas $document_root
// is empty.
func (r *Request) RootDir() string { return cmp.Or(string(r.Root.Value(r)), "/") }

// addFileVars registers the variables that map the request to the file system.
func addFileVars(t *variable.Table) {
	addCycleGuardedVar(t, "document_root", func(r *Request) ([]byte, bool) { return r.Root.Value(r), true })
	addCycleGuardedVar(t, "request_filename", func(r *Request) ([]byte, bool) {
		path := r.Path
		if r.RootIsAlias {
			if r.AliasPrefixLen < 0 || r.AliasPrefixLen > len(path) {
				path = nil
			} else {
				path = path[r.AliasPrefixLen:]
			}
		}
		root := r.Root.Value(r)
		if !variable.ReserveBytes(r, len(root)+len(path)) {
			return nil, false
		}
		return r.arena.CommitScratch(append(append(r.arena.Scratch(), root...), path...)), true
	})
	t.AddCachedWithCycleGuard("realpath_root", func(s variable.Source) ([]byte, bool) {
		r := s.(*Request)
		path, err := filepath.EvalSymlinks(r.RootDir())
		if err != nil {
			r.Logf(errorlog.Crit, "cannot resolve the document root for $realpath_root (%v)", err)
			return nil, false
		}
		return []byte(path), true
	})
}

// addBodyVars registers the request body variables.
func addBodyVars(t *variable.Table) {
	addVar(t, "request_body", requestBody)
	addVar(t, "request_body_file", func(r *Request) ([]byte, bool) {
		name, err := r.Body.fileName()
		if err != nil {
			r.Logf(errorlog.Crit, "cannot create the file for $request_body_file: %v", err)
		}
		return nonEmpty(r.arena.CommitScratch(append(r.arena.Scratch(), name...)))
	})
	addVar(t, "content_type", func(r *Request) ([]byte, bool) { return r.Header.Get(HeaderContentType) })
	addVar(t, "content_length", func(r *Request) ([]byte, bool) {
		if v, ok := r.Header.Get(HeaderContentLength); ok {
			return v, true
		}
		if r.Body.Buffered && r.Body.Framing == FramingChunked {
			return r.formatInt(r.Body.BufferedSize)
		}
		return nil, false
	})
}

// requestBody returns $request_body. As in nginx, it has a value once the body has been read for an upstream, unless it
// exceeds client_body_buffer_size or was written to a file.
func requestBody(r *Request) ([]byte, bool) {
	if r.Body.Buffered && len(r.Body.InMemory) > 0 && !r.Body.exceedsMaxMemory {
		return r.Body.InMemory, true
	}
	return nonEmpty(r.Body.UnbufferedBodyCopy)
}
