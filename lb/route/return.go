package route

import (
	"net/netip"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// ReturnStep is a compiled return directive.
type ReturnStep struct {
	status int
	text   *variable.Template // nil if the directive has no text
}

// CompileReturn compiles a return directive.
func CompileReturn(t variable.Namespace, in *config.Return) (*ReturnStep, error) {
	f := &ReturnStep{status: in.Code}
	// No body: the text is absent, or it is "" with an error status, which selects the error page.
	if in.Text.Value == "" && (in.Text.Pos.IsZero() || in.Code >= 400) {
		return f, nil
	}
	var err error
	f.text, err = variable.CompileConfig(t, in.Text)
	return f, err
}

// Eval evaluates the return directive. It returns the status and either a redirect URL (location) or a body. Both are
// nil only for a status of 400 or above without text.
func (f *ReturnStep) Eval(s variable.Source) (status int, location, body []byte) {
	switch {
	case IsRedirect(f.status):
		return f.status, emptyIfNil(f.text.Value(s)), nil
	case f.text == nil && f.status >= 400:
		return f.status, nil, nil
	}
	return f.status, nil, emptyIfNil(f.text.Value(s))
}

func (f *ReturnStep) run(r *request.Request, o *ScriptResult, _ int) int {
	o.Action = Respond
	r.Response.Status = f.status // set the status first, because the return directive's text may use $status
	o.Status, o.Location, o.Body = f.Eval(r)
	return endOfScript
}

func emptyIfNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// IsRedirect reports whether status is a redirect, which takes a URL instead of a body.
func IsRedirect(status int) bool {
	switch status {
	case 301, 302, 303, 307, 308:
		return true
	}
	return false
}

// AbsoluteRedirectOptions holds what is needed to make a path in a Location header absolute.
type AbsoluteRedirectOptions struct {
	Absolute      bool // the absolute_redirect setting
	UseServerName bool // the server_name_in_redirect setting
	IncludePort   bool // the port_in_redirect setting

	TLS        bool
	LocalAddr  netip.AddrPort // the address that the client connected to
	Host       []byte         // requested host without the port; may be empty
	ServerName []byte         // the virtual server's first name
}

// appendHost appends an address as a URL host. Unlike nginx, it encloses IPv6 addresses in brackets (RFC 3986, 3.2.2).
func appendHost(dst []byte, a netip.Addr) []byte {
	if !a.Is6() {
		return a.AppendTo(dst)
	}
	return append(a.AppendTo(append(dst, '[')), ']')
}

// AppendLocation appends the value of a Location header. A path becomes an absolute URL unless `absolute_redirect` is
// off; any other value is unchanged.
func AppendLocation(dst []byte, b *AbsoluteRedirectOptions, location []byte) []byte {
	if len(location) == 0 || location[0] != '/' || !b.Absolute {
		return append(dst, location...)
	}
	port := b.LocalAddr.Port()
	defaultPort := uint16(80)
	dst = append(dst, "http"...)
	if b.TLS {
		dst = append(dst, 's')
		defaultPort = 443
	}
	dst = append(dst, "://"...)
	switch {
	case b.UseServerName:
		dst = append(dst, b.ServerName...)
	case len(b.Host) > 0:
		dst = append(dst, b.Host...)
	default:
		dst = appendHost(dst, b.LocalAddr.Addr())
	}
	if b.IncludePort && port != 0 && port != defaultPort {
		dst = append(dst, ':')
		dst = strconv.AppendUint(dst, uint64(port), 10)
	}
	return append(dst, location...)
}
