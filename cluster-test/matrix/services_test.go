package matrix

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// services are the backends, the name server and the CA of a cluster.
type services struct {
	t         *testing.T
	host      computer
	otherHost computer // has the backends "moved"

	pages   sync.Map // the body of /cached/… paths
	failing sync.Map // the paths for which the backend "b" responds with 500

	moved       atomic.Bool                     // the names in discovered.test resolve to the backends "moved", not "first"
	validatedAt atomic.Pointer[netip.Addr]      // the address of the names in shop.test, where the CA validates them
	hook        atomic.Pointer[harness.DNSHook] // has the TXT records of hosted.test
	caStarted   bool
}

func startServices(t *testing.T, host, otherHost computer) *services {
	s := &services{t: t, host: host, otherHost: otherHost}
	for i, name := range []string{"site", "a", "b", "c"} {
		s.startBackend(s.host, 9000+i, name)
	}
	for i := range discoveredNames {
		s.startBackend(s.host, 9100+i, "first")
		s.startBackend(s.otherHost, 9100+i, "moved")
	}
	s.startNameServer()
	return s
}

func (s *services) listen(host computer, port int) net.Listener {
	l, err := host.listen("tcp4", fmt.Sprint(":", port))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { l.Close() })
	return l
}

// startBackend starts a backend that responds with its name, and with the address of the node in the header X-Node.
func (s *services) startBackend(host computer, port int, name string) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _, _ := strings.Cut(r.RemoteAddr, ":")
		w.Header().Set("X-Node", from)
		if _, fails := s.failing.Load(r.URL.Path); fails && name == "b" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		if page, ok := s.pages.Load(r.URL.Path); ok {
			fmt.Fprint(w, page)
		} else {
			_, _ = io.WriteString(w, name) // the client reports a lost response
		}
	})}
	go server.Serve(s.listen(host, port)) //nolint:errcheck // it ends with the test
	s.t.Cleanup(func() { server.Close() })
}

func (s *services) startNameServer() {
	udp, err := s.host.listenPacket("udp", netip.AddrPortFrom(s.host.ip, 53).String())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { udp.Close() })
	for _, server := range []*dns.Server{{PacketConn: udp, Handler: s}, {Listener: s.listen(s.host, 53), Handler: s}} {
		go server.ActivateAndServe() //nolint:errcheck // it ends with the test
	}
}

// ServeDNS implements dns.Handler.
func (s *services) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	name := q.Question[0].Name
	addr := s.host.ip
	switch {
	case strings.HasSuffix(name, ".discovered.test.") && s.moved.Load():
		addr = s.otherHost.ip
	case strings.HasSuffix(name, ".shop.test."):
		addr = *s.validatedAt.Load()
	}
	response := new(dns.Msg).SetReply(q)
	response.RecursionAvailable = true
	response.Authoritative = true
	header := dns.RR_Header{Name: name, Rrtype: q.Question[0].Qtype, Class: dns.ClassINET, Ttl: 1}
	switch hook := s.hook.Load(); {
	case header.Rrtype == dns.TypeA:
		response.Answer = []dns.RR{&dns.A{Hdr: header, A: addr.AsSlice()}}
	case header.Rrtype == dns.TypeNS && name == "hosted.test.":
		response.Answer = []dns.RR{&dns.NS{Hdr: header, Ns: "ns." + name}}
	case header.Rrtype == dns.TypeTXT && hook != nil:
		for _, value := range hook.Values(name, 0) {
			response.Answer = append(response.Answer, &dns.TXT{Hdr: header, Txt: []string{value}})
		}
	}
	_ = w.WriteMsg(response) // the client asks again
}

// startCA starts Pebble, Let's Encrypt's test CA, unless it is running.
func (c *cluster) startCA() {
	s := c.services
	if s.caStarted {
		return
	}
	s.caStarted = true
	dir := c.t.TempDir()
	c.must(harness.NewKeyPair(c.t).Write(dir, "pebble"))
	conf, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": ":14000",
		"keyAlgorithm":  "ecdsa",
		"certificate":   filepath.Join(dir, "pebble.crt"),
		"privateKey":    filepath.Join(dir, "pebble.key"),
		"httpPort":      httpPort,
		"tlsPort":       443,
	}})
	c.must(err)
	harness.WriteTree(c.t, dir, map[string]string{"pebble.json": string(conf)})
	p, err := process.Start(process.Options{
		Name:    "pebble",
		Program: testbuild.Tool(c.t, "pebble"),
		Args:    []string{"-config", filepath.Join(dir, "pebble.json"), "-dnsserver", netip.AddrPortFrom(s.host.ip, 53).String()},
		Env:     []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"},
		LogFile: filepath.Join(dir, "output"),
		Command: c.processes().Hosts["services"].Command,
	})
	c.must(err)
	c.t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	c.must(p.AwaitReady(c.t.Context(), awaitTimeout, func() error {
		conn, err := s.host.dial(c.t.Context(), "tcp", "127.0.0.1:14000")
		if err == nil {
			conn.Close()
		}
		return err
	}))
}
