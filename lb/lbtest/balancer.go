package lbtest

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb"
)

// Timeout is how long the package waits for an expected event.
const Timeout = 30 * time.Second

// Balancer is a running balancer. Only Addr and Dial are safe for concurrent use.
type Balancer struct {
	*lb.Balancer
	Dir    string // prefix for relative paths in the configuration
	Errors *Log   // the error log, at level info
	Access *Log   // the default access log

	tb    testing.TB
	logs  *errorlog.OutputSet
	ports map[netip.AddrPort]netip.AddrPort // configured → bound
}

// Start serves a configuration until the test ends. conf is the text of a whole file; relative paths in it refer to
// Dir.
func Start(tb testing.TB, conf string) *Balancer {
	tb.Helper()
	b := New(tb)
	if _, err := b.Reload(conf); err != nil {
		tb.Fatal(err)
	}
	return b
}

// New returns a balancer that serves nothing until Reload, for tests that first write files to Dir or need other
// options.
func New(tb testing.TB, options ...func(*lb.Options)) *Balancer {
	tb.Helper()
	b := &Balancer{tb: tb, Dir: tb.TempDir(), Errors: &Log{}, ports: map[netip.AddrPort]netip.AddrPort{}}
	b.Access = &Log{path: filepath.Join(b.Dir, "access.log")}
	b.logs = errorlog.NewOutputSet(errorlog.Options{Stderr: b.Errors, PID: 1})
	log, err := b.logs.Open([]errorlog.Target{{Level: errorlog.Info, Stderr: true}})
	if err != nil {
		tb.Fatal(err)
	}
	o := lb.Options{Logs: b.logs, Log: log, Version: "1", Hostname: "host"}
	for _, set := range options {
		set(&o)
	}
	b.Balancer, err = lb.New(o)
	if err != nil {
		tb.Fatal(err)
	}
	if _, ok := tb.(*testing.T); ok { // it would distort a benchmark
		b.EnableArenaPoisoning()
	}
	tb.Cleanup(func() {
		if err := b.Close(); err != nil {
			tb.Error("close:", err)
		}
		if tb.Failed() {
			tb.Logf("error log:\n%s", b.Errors)
		}
	})
	return b
}

// Write creates a file in Dir and returns its path.
func (b *Balancer) Write(name, text string) string {
	b.tb.Helper()
	path := filepath.Join(b.Dir, name)
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	if err != nil {
		b.tb.Fatal(err)
	}
	return path
}

// Load parses a configuration and replaces its listen ports with free ones.
func (b *Balancer) Load(conf string) (*config.Config, error) {
	b.tb.Helper()
	cfg, err := config.Load(config.Options{
		File: b.Write("weir.conf", conf), Globals: "error_log stderr info;", AccessLog: b.Access.path,
		StateDir: b.Dir, Hostname: "host",
	})
	if err != nil {
		return nil, err
	}
	b.replacePorts(cfg)
	return cfg, nil
}

// replacePorts replaces the listen ports of cfg with free ones.
func (b *Balancer) replacePorts(cfg *config.Config) {
	var servers []*config.Server
	for _, h := range []*config.HTTP{cfg.HTTP, cfg.Stream} {
		if h != nil {
			servers = append(servers, h.Servers...)
		}
	}
	for _, s := range servers {
		for i := range s.Listens {
			l := &s.Listens[i]
			if !l.Addr.IsValid() {
				continue
			}
			l.Addr = b.mapAddr(l.Addr)
			l.Port = l.Addr.Port()
		}
	}
}

// Reload activates a configuration. The returned channel is closed when the last request of the previous one has
// finished.
func (b *Balancer) Reload(conf string) (retired <-chan struct{}, err error) {
	b.tb.Helper()
	cfg, err := b.Load(conf)
	if err != nil {
		return nil, err
	}
	p, err := b.Prepare(cfg)
	if err != nil {
		return nil, err
	}
	return p.Start(), nil
}

// mapAddr returns the real address for a configured one.
func (b *Balancer) mapAddr(configured netip.AddrPort) netip.AddrPort {
	b.tb.Helper()
	if real, ok := b.ports[configured]; ok {
		return real
	}
	port := uint16(0)
	for other, real := range b.ports { // a port maps to the same port on every IP address
		if other.Port() == configured.Port() {
			port = real.Port()
		}
	}
	if port == 0 {
		port = loopback.FreeAddr(b.tb).Port()
	}
	real := netip.AddrPortFrom(configured.Addr(), port)
	b.ports[configured] = real
	return real
}

// Addr returns the real address for one in the configuration.
func (b *Balancer) Addr(configured string) string {
	b.tb.Helper()
	real, ok := b.ports[netip.MustParseAddrPort(configured)]
	if !ok {
		b.tb.Fatalf("nothing listens on %s", configured)
	}
	return real.String()
}

// Dial connects to a configured address, "127.0.0.1:8080" or "unix:PATH".
func (b *Balancer) Dial(configured string) *Client {
	b.tb.Helper()
	network := "unix"
	addr := configured
	if len(configured) < 5 || configured[:5] != "unix:" {
		network = "tcp"
		addr = b.Addr(configured)
	} else {
		addr = configured[5:]
	}
	conn, err := net.DialTimeout(network, addr, Timeout)
	if err != nil {
		b.tb.Fatal(err)
	}
	return NewClient(b.tb, conn)
}

// Get requests a path on a new connection and returns the response.
func (b *Balancer) Get(configured, path string) *Response {
	b.tb.Helper()
	c := b.Dial(configured)
	c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
	return c.ReadResponse()
}

// MustDrain drains the balancer and fails the test on timeout.
func (b *Balancer) MustDrain() {
	b.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	if err := b.Drain(ctx); err != nil {
		b.tb.Fatal("drain:", err)
	}
}

// AddrPort parses an address returned by Backend.Addr.
func (b *Balancer) AddrPort(addr string) netip.AddrPort {
	b.tb.Helper()
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		b.tb.Fatal(err)
	}
	return ap
}
