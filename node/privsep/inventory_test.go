package privsep

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func emptyProtocols() config.ProtocolSettings {
	return config.ProtocolSettings{ProxySettings: new(config.ProxySettings), GRPCSettings: new(config.ProxySettings)}
}

func newLocation(nested ...*config.Location) *config.Location {
	return &config.Location{Settings: new(config.Settings), ProtocolSettings: emptyProtocols(), Locations: nested}
}

func newServer(locations ...*config.Location) *config.Server {
	return &config.Server{Settings: new(config.Settings), ProtocolSettings: emptyProtocols(), ServerSettings: new(config.ServerSettings), Locations: locations}
}

func TestFileUses(t *testing.T) {
	t.Parallel()
	log := config.ErrorLog{Path: "/l/error.log"}
	inner := newLocation()
	inner.AccessLogs = []config.AccessLog{{Path: config.Text{Value: "/l/inner.log"}}}
	inner.ProxySettings.TLS.TrustedCertificate = "/c/ca.pem"
	inner.GRPCSettings.TLS.TrustedCertificate = "/c/grpc.pem"
	server := newServer(newLocation(inner))
	server.TLS = config.TLS{
		Certificates:    []config.Text{{Value: "/c/a.pem"}, {Value: "/c/$ssl_server_name.pem"}, {Value: "data:x"}},
		CertificateKeys: []config.Text{{Value: "/c/a.key"}, {Value: "engine:pkcs11:id"}, {Value: "/c/a.key"}},
		PasswordFile:    "/c/pass", CRL: "/c/crl.pem", SessionTicketKeys: []string{"/c/ticket"},
	}
	server.TLS.OCSP.StapleFile = "/c/staple.der"
	check := newServer(newLocation())
	check.Locations[0].ProxySettings.TLS.Certificate.Value = "/c/check.pem"
	server.ErrorLogs = []config.ErrorLog{log, {Stderr: true}}
	named := func(name string) *config.Location {
		l := newLocation()
		l.AccessLogs = []config.AccessLog{{Path: config.Text{Value: name}}}
		return l
	}
	server.Rewrite = []config.RewriteInstruction{&config.Break{}, &config.If{Body: named("/l/if.log")}}
	inner.LimitExcept = &config.LimitExcept{Body: named("/l/except.log")}
	cfg := &config.Config{
		HTTP: &config.HTTP{ProtocolSettings: emptyProtocols(), Servers: []*config.Server{server}, StickyKeys: []config.StickyKey{{File: "/c/sticky"}}},
	}
	cfg.HTTP.Upstreams = []*config.Upstream{{CheckServers: []*config.Server{check}}}
	cfg.ErrorLogs = []config.ErrorLog{log}
	var got []string
	for _, u := range configuredFiles(cfg) {
		word := "r:"
		if u.forWriting {
			word = "w:"
		}
		got = append(got, word+u.path)
	}
	want := "w:/l/error.log w:/l/inner.log w:/l/except.log w:/l/if.log r:/c/ca.pem r:/c/grpc.pem r:/c/check.pem " +
		"r:/c/a.pem r:/c/a.key r:/c/ticket r:/c/pass r:/c/crl.pem r:/c/staple.der r:/c/sticky"
	if strings.Join(got, " ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, " "), want)
	}
}
