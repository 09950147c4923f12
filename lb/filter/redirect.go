package filter

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

// newRedirectFilter returns the filter for absolute_redirect, server_name_in_redirect and port_in_redirect. It turns a
// path in Location into an absolute URL.
func newRedirectFilter(conf *config.Settings, _ *variable.Table) (Filter, error) {
	return Filter{FilterHeader: func(r *request.Request) {
		p := &r.Response
		if len(p.Location) == 0 || p.Location[0] != '/' {
			return
		}
		host := r.Host
		if r.HostRaw.Len() == 0 { // without a Host header, r.Host holds the server name, which a redirect may use only if server_name_in_redirect is on
			host = nil
		}
		base := route.AbsoluteRedirectOptions{
			Absolute: conf.AbsoluteRedirect, UseServerName: conf.ServerNameInRedirect, IncludePort: conf.PortInRedirect,
			TLS: r.Conn.TLS != nil, LocalAddr: r.Conn.Local, Host: host, ServerName: r.ServerName,
		}
		p.Location = r.Arena().CommitScratch(route.AppendLocation(r.Arena().Scratch(), &base, p.Location))
	}}, nil
}
