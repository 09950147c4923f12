package traffic

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
)

// stickySite is a virtual server with one sticky method, and its backends and users.
type stickySite struct {
	upstream string
	sticky   string // the directive's arguments; NAME stands for the upstream
	backends []*loginBackend
	users    *siteUsers
}

// conf returns the site's part of the http block.
func (s *stickySite) conf(listen string) string {
	upstream := `
		upstream NAME {
			zone NAME 64k;
			server NAME.test service=http resolve;
			drain_removed 10m;
			sticky ` + s.sticky + `;
			health_check uri=/health interval=1s;
		}`
	server := fmt.Sprintf("\nserver { listen %s; server_name %s; location / { proxy_pass http://%s; } }", listen, s.users.host, s.upstream)
	return strings.ReplaceAll(upstream, "NAME", s.upstream) + server
}

// loginBackend is an address at which testdata/login-chat.js runs.
type loginBackend struct {
	t       *testing.T
	addr    netip.AddrPort
	process atomic.Pointer[process.Process]
}

// startSRVTargets starts two backends, and makes them the only SRV targets of an upstream.
func startSRVTargets(t *testing.T, dns *dnstest.Server, upstream string) (backends []*loginBackend) {
	t.Helper()
	name := "_http._tcp." + upstream + ".test."
	var records []string
	for range 2 {
		b := &loginBackend{t: t, addr: loopback.FreeAddr(t)}
		if err := b.start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.stop)
		backends = append(backends, b)
		target := fmt.Sprintf("app%d.test.", b.addr.Port())
		dns.SetHost(target, 60, b.addr.Addr().String())
		records = append(records, fmt.Sprintf("%s 1 IN SRV 0 1 %d %s", name, b.addr.Port(), target))
	}
	for _, b := range backends {
		listens := func() error { return harness.ProbeTCP(b.addr.String()) }
		if err := b.process.Load().AwaitReady(t.Context(), harness.Timeout, listens); err != nil {
			t.Fatal(err)
		}
	}
	dns.On(name, "SRV", dnstest.Response{Records: records, Shuffle: true})
	return backends
}

// start returns before the process listens, as "systemctl start" does.
func (b *loginBackend) start() error {
	p, err := process.Start(process.Options{
		Name:    b.addr.String(),
		Program: "node",
		Args:    []string{filepath.Join("testdata", "login-chat.js"), b.addr.String()},
		Env:     []string{"NODE_PATH=" + filepath.Join(harness.RepoRoot, "examples", "chat", "node_modules")},
		LogFile: filepath.Join(b.t.TempDir(), "output"),
	})
	if err == nil {
		b.process.Store(p)
	}
	return err
}

// stop kills the process, so that any request that it still has fails.
func (b *loginBackend) stop() { b.process.Load().Stop(syscall.SIGKILL, harness.Timeout) }

func (b *loginBackend) pid() int { return b.process.Load().PID() }
