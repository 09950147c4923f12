package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func emptySettings() *config.Settings {
	return &config.Settings{ProxySettings: new(config.ProxySettings), GRPCSettings: new(config.ProxySettings)}
}

func TestFileUses(t *testing.T) {
	t.Parallel()
	log := config.ErrorLog{Path: "/l/error.log"}
	inner := &config.Location{Settings: emptySettings()}
	inner.AccessLogs = []config.AccessLog{{Path: config.Text{Value: "/l/inner.log"}}}
	inner.ProxySettings.TLS.TrustedCertificate = "/c/ca.pem"
	inner.GRPCSettings.TLS.TrustedCertificate = "/c/grpc.pem"
	server := &config.Server{Settings: emptySettings(), Locations: []*config.Location{{Settings: emptySettings(), Locations: []*config.Location{inner}}}}
	server.TLS = config.TLS{
		Certificates:    []config.Text{{Value: "/c/a.pem"}, {Value: "/c/$ssl_server_name.pem"}, {Value: "data:x"}},
		CertificateKeys: []config.Text{{Value: "/c/a.key"}, {Value: "engine:pkcs11:id"}, {Value: "/c/a.key"}},
		PasswordFile:    "/c/pass", CRL: "/c/crl.pem", SessionTicketKeys: []string{"/c/ticket"},
	}
	server.ErrorLogs = []config.ErrorLog{log, {Stderr: true}}
	named := func(name string) *config.Location {
		l := &config.Location{Settings: emptySettings()}
		l.AccessLogs = []config.AccessLog{{Path: config.Text{Value: name}}}
		return l
	}
	server.Rewrite = []config.Instruction{&config.Break{}, &config.If{Body: named("/l/if.log")}}
	inner.LimitExcept = &config.LimitExcept{Body: named("/l/except.log")}
	cfg := &config.Config{HTTP: &config.HTTP{Settings: *emptySettings(), Servers: []*config.Server{server}, StickyKeys: []config.StickyKey{{File: "/c/sticky"}}}}
	cfg.ErrorLogs = []config.ErrorLog{log}
	var got []string
	for _, u := range fileUses(cfg) {
		word := "r:"
		if u.write {
			word = "w:"
		}
		got = append(got, word+u.path)
	}
	want := "w:/l/error.log w:/l/inner.log r:/c/ca.pem r:/c/grpc.pem w:/l/except.log w:/l/if.log r:/c/a.pem r:/c/a.key r:/c/ticket r:/c/pass r:/c/crl.pem r:/c/sticky"
	if strings.Join(got, " ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, " "), want)
	}
}

func TestCheckUserAsNonRoot(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	n, err := New(h.options())
	if err != nil {
		t.Fatal(err)
	}
	h.cfg.User, h.cfg.UserPos = "nobody", config.Pos{File: "f", Line: 2}
	a, err := checkUser(&h.cfg, 1000, n.logger)
	if a != nil || err != nil {
		t.Errorf("%v, %v", a, err)
	}
	h.stderr.wait(t, `the "user" directive makes sense only if the master process runs with super-user privileges, ignored in f:2`)
}

// checkUser warns only about state files and writable configuration files. The privileged process opens everything
// else.
func TestCheckUserWarns(t *testing.T) {
	t.Parallel()
	h := newHarness(t)
	n, err := New(h.options())
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(h.dir, "key.pem")
	if err := os.WriteFile(key, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.cfg.User, h.cfg.Group = "nobody", "nobody"
	server := &config.Server{Settings: emptySettings()}
	server.TLS.CertificateKeys = []config.Text{{Value: key, Pos: config.Pos{File: "f", Line: 7}}}
	state := &config.Upstream{State: "/state", StatePos: config.Pos{File: "f", Line: 9}}
	h.cfg.HTTP = &config.HTTP{Settings: *emptySettings(), Servers: []*config.Server{server}, Upstreams: []*config.Upstream{state}}
	open := filepath.Join(h.dir, "open.conf")
	if err := errors.Join(os.WriteFile(open, nil, 0o600), os.Chmod(open, 0o666)); err != nil {
		t.Fatal(err)
	}
	h.cfg.Files = []config.File{{Name: "/etc/passwd"}, {Name: open}, {Name: "/state"}}
	if a, err := checkUser(&h.cfg, 0, n.logger); err != nil || a == nil || a.name != "nobody" {
		t.Errorf("%v, %v", a, err)
	}
	h.stderr.wait(t, `user "nobody" may write "`+open+`", and with it decide what weir opens with the rights of root`)
	h.stderr.wait(t, `user "nobody" may not write "/", so servers that are changed while weir runs will not get into the state file in f:9`)
	if got := h.stderr.String(); strings.Contains(got, key) || strings.Contains(got, "/etc/passwd") {
		t.Errorf("a warning too many: %s", got)
	}
}
