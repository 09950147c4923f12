package static

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// Types maps file extensions to MIME types (`types`, `default_type`). It is immutable.
type Types struct {
	byExtension map[string]string
	defaultType string
}

// NewTypes returns the types of a location.
func NewTypes(s *config.Settings) Types { return Types{s.Types, s.DefaultType} }

// SetContentType sets the response's Content-Type from the request path, or clears it if the path has no type.
func (t Types) SetContentType(r *request.Request) {
	p := &r.Response
	if p.Header != nil && p.Header.HasUnskipped(request.HeaderContentType) { // keep the type of the X-Accel-Redirect response
		p.ContentType, _ = p.Header.Get(request.HeaderContentType)
		p.Header.SkipID(request.HeaderContentType)
		return
	}
	r.Response.ContentType = nil
	if found := t.Lookup(r.Path); found != "" {
		r.Response.ContentType = r.Arena().Commit(append(r.Arena().Scratch(), found...))
	}
}

// Lookup returns the MIME type for path, which may be empty. A dotfile such as "/.html" has no extension.
func (t Types) Lookup(path []byte) string {
	for i := len(path) - 1; i >= 0 && path[i] != '/'; i-- {
		if path[i] != '.' {
			continue
		}
		if i > 0 && path[i-1] == '/' {
			break
		}
		if found, ok := t.byExtension[string(path[i+1:])]; ok {
			return found
		}
		if found := t.lookupLower(path[i+1:]); found != "" {
			return found
		}
		break
	}
	return t.defaultType
}

// lookupLower looks up an extension after converting it to lower case.
func (t Types) lookupLower(extension []byte) string {
	var buf [32]byte
	if len(extension) > len(buf) {
		return "" // no known extension is this long
	}
	for i, c := range extension {
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		buf[i] = c
	}
	return t.byExtension[string(buf[:len(extension)])]
}
