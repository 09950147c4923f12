package route

import (
	"net/netip"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// Return is a compiled return directive.
type Return struct {
	status int
	text   *variable.Template // nil if the directive has no text
}

// CompileReturn compiles a return directive.
func CompileReturn(t variable.Namespace, in *config.Return) (*Return, error) {
	f := &Return{status: in.Code}
	if in.Text.Value == "" && (in.Text.Pos.IsZero() || in.Code >= 400) { // for errors, "" selects the status's error page
		return f, nil
	}
	var err error
	f.text, err = variable.CompileConfig(t, in.Text)
	return f, err
}

// Eval returns the status with a Location, a body, or neither. Below status 400, exactly one of the two is non-nil.
func (f *Return) Eval(s variable.Source) (status int, location, body []byte) {
	switch {
	case IsRedirect(f.status):
		return f.status, nonNil(f.text.Value(s)), nil
	case f.text == nil && f.status >= 400:
		return f.status, nil, nil
	}
	return f.status, nil, nonNil(f.text.Value(s))
}

func nonNil(b []byte) []byte {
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

// RedirectBase holds what is needed to make a path in a Location header absolute.
type RedirectBase struct {
	Absolute      bool // absolute_redirect
	UseServerName bool // server_name_in_redirect
	IncludePort   bool // port_in_redirect

	TLS   bool
	Local netip.AddrPort // the address that the client connected to
	Host  []byte         // requested host without the port; may be empty
	Name  []byte         // the virtual server's first name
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
func AppendLocation(dst []byte, b *RedirectBase, location []byte) []byte {
	if len(location) == 0 || location[0] != '/' || !b.Absolute {
		return append(dst, location...)
	}
	port, defaultPort := b.Local.Port(), uint16(80)
	dst = append(dst, "http"...)
	if b.TLS {
		dst = append(dst, 's')
		defaultPort = 443
	}
	dst = append(dst, "://"...)
	switch {
	case b.UseServerName:
		dst = append(dst, b.Name...)
	case len(b.Host) > 0:
		dst = append(dst, b.Host...)
	default:
		dst = appendHost(dst, b.Local.Addr())
	}
	if b.IncludePort && port != 0 && port != defaultPort {
		dst = append(dst, ':')
		dst = strconv.AppendUint(dst, uint64(port), 10)
	}
	return append(dst, location...)
}
