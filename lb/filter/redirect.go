package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

// newRedirectFilter returns the filter for absolute_redirect, server_name_in_redirect and port_in_redirect. It turns a
// path in Location into an absolute URL.
func newRedirectFilter(conf *config.Location, _ *variable.Table) (Filter, error) {
	return Filter{Header: func(r *request.Request) {
		p := &r.Response
		if len(p.Location) == 0 || p.Location[0] != '/' {
			return
		}
		host := r.Host
		if r.HostRaw.Len() == 0 { // r.Host is the server name here, which needs server_name_in_redirect
			host = nil
		}
		base := route.RedirectBase{
			Absolute: conf.AbsoluteRedirect, UseServerName: conf.ServerNameInRedirect, IncludePort: conf.PortInRedirect,
			TLS: r.Conn.TLS != nil, Local: r.Conn.Local, Host: host, Name: r.ServerName,
		}
		p.Location = r.Arena().Commit(route.AppendLocation(r.Arena().Scratch(), &base, p.Location))
	}}, nil
}
