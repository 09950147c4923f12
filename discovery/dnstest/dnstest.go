// Package dnstest provides scripted, in-process DNS servers on loopback for tests.
package dnstest

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// Response codes for Response.Rcode.
const (
	ServerFailure = dns.RcodeServerFailure
	NameError     = dns.RcodeNameError
	Refused       = dns.RcodeRefused
)

// Response describes how a server responds to one query. The zero Response is NODATA: the name exists but has no
// records of that type.
type Response struct {
	Records   []string // answer section, in zone file format
	Extra     []string // additional section
	Authority []string
	Rcode     int // such as ServerFailure

	Shuffle          bool            // randomize the record order each time
	Truncated        bool            // over UDP, send no records and set the TC bit
	TruncatedOverTCP bool            // set the TC bit although the records are sent
	WrongID          bool            // respond with a different ID
	WrongQuestion    bool            // respond with a different question
	Silent           bool            // do not respond
	NoEDNS           bool            // respond to EDNS queries with FORMERR and no question
	Raw              []byte          // send the query's ID followed by these bytes
	Before           *Response       // sent first, to simulate a spoofed packet
	Hold             <-chan struct{} // delay the response until this is closed
}

// Server is one name server. Its methods are safe for concurrent use.
type Server struct {
	// Addr is the UDP and TCP listen address, such as "127.0.0.1:40053".
	Addr string

	mu      sync.Mutex
	script  map[string][]Response
	queries []string
	faults  int           // the calls of FailAll that are in effect
	changed chan struct{} // closed and replaced on each query
	closed  chan struct{}
}

// Start runs a server until the test ends. It responds with NXDOMAIN to unscripted queries.
func Start(t testing.TB) *Server {
	t.Helper()
	udp, tcp := listen(t)
	return Serve(t, udp, tcp)
}

// Serve is like Start, on the given sockets.
func Serve(t testing.TB, udp net.PacketConn, tcp net.Listener) *Server {
	t.Helper()
	s := &Server{
		Addr: udp.LocalAddr().String(), script: map[string][]Response{},
		changed: make(chan struct{}), closed: make(chan struct{}),
	}
	for _, d := range []*dns.Server{{PacketConn: udp, Handler: s}, {Listener: tcp, Handler: s}} {
		started := make(chan struct{})
		d.NotifyStartedFunc = func() { close(started) }
		ended := make(chan error, 1)
		go func() { ended <- d.ActivateAndServe() }()
		select {
		case <-started:
		case err := <-ended:
			t.Fatalf("name server: %v", err)
		}
		t.Cleanup(func() {
			if err := d.Shutdown(); err != nil {
				t.Errorf("name server: %v", err)
			}
			<-ended
		})
	}
	t.Cleanup(func() { close(s.closed) }) // runs first, so that held responses do not block shutdown
	return s
}

// listen finds a port that is free for both protocols.
func listen(t testing.TB) (net.PacketConn, net.Listener) {
	t.Helper()
	for range 20 {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err == nil {
			return udp, tcp
		}
		_ = tcp.Close() // try another port
	}
	t.Fatal("dnstest: no port is free for both UDP and TCP")
	return nil, nil
}

// On sets the responses for a name and type ("A", "AAAA"), replacing earlier ones. They are used in order, and the last
// one repeats.
func (s *Server) On(name, qtype string, responses ...Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.script[strings.ToLower(dns.Fqdn(name))+" "+qtype] = responses
}

// FailAll responds to all queries with SERVFAIL, until repair is called.
func (s *Server) FailAll() (repair func()) {
	s.addFaults(1)
	return func() { s.addFaults(-1) }
}

func (s *Server) addFaults(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults += n
}

// SetHost sets the A and AAAA records of a name, with a TTL in seconds.
func (s *Server) SetHost(name string, ttl int, addrs ...string) {
	var v4, v6 Response
	for _, a := range addrs {
		if strings.Contains(a, ":") {
			v6.Records = append(v6.Records, fmt.Sprintf("%s %d IN AAAA %s", dns.Fqdn(name), ttl, a))
		} else {
			v4.Records = append(v4.Records, fmt.Sprintf("%s %d IN A %s", dns.Fqdn(name), ttl, a))
		}
	}
	s.On(name, "A", v4)
	s.On(name, "AAAA", v6)
}

// Queries returns the queries received so far, such as "udp a.example. A".
func (s *Server) Queries() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.queries...)
}

// Wait blocks until at least n queries have been received.
func (s *Server) Wait(t testing.TB, n int) {
	t.Helper()
	deadline := time.After(time.Minute)
	for {
		s.mu.Lock()
		have := len(s.queries)
		changed := s.changed
		s.mu.Unlock()
		if have >= n {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("got %d DNS queries, want %d: %q", have, n, s.Queries())
		}
	}
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	network := w.LocalAddr().Network()
	question := q.Question[0]
	name := strings.ToLower(question.Name) + " " + dns.TypeToString[question.Qtype]
	s.mu.Lock()
	s.queries = append(s.queries, network+" "+name)
	close(s.changed)
	s.changed = make(chan struct{})
	response := Response{Rcode: dns.RcodeNameError}
	if s.faults > 0 {
		response.Rcode = ServerFailure
	} else if list := s.script[name]; len(list) > 0 {
		response = list[0]
		if len(list) > 1 {
			s.script[name] = list[1:]
		}
	}
	s.mu.Unlock()
	if response.Hold != nil {
		select {
		case <-response.Hold:
		case <-s.closed:
			return
		}
	}
	if response.Before != nil {
		s.write(w, q, response.Before, network)
	}
	s.write(w, q, &response, network)
}

// write sends one response. Write errors are ignored, since the client may have gone.
func (s *Server) write(w dns.ResponseWriter, q *dns.Msg, r *Response, network string) {
	if r.Silent {
		return
	}
	if r.Raw != nil {
		_, _ = w.Write(append(binary.BigEndian.AppendUint16(nil, q.Id), r.Raw...))
		return
	}
	m := (&dns.Msg{}).SetRcode(q, r.Rcode)
	m.Compress = true
	switch {
	case r.NoEDNS && q.IsEdns0() != nil:
		m.Rcode = dns.RcodeFormatError
		m.Question = nil
	case r.Truncated && network == "udp":
		m.Truncated = true
	default:
		m.Truncated = r.TruncatedOverTCP
		m.Answer = parseRecords(r.Records)
		m.Ns = parseRecords(r.Authority)
		m.Extra = append(m.Extra, parseRecords(r.Extra)...)
	}
	if r.Shuffle {
		rand.Shuffle(len(m.Answer), func(i, j int) { m.Answer[i], m.Answer[j] = m.Answer[j], m.Answer[i] })
	}
	if r.WrongID {
		m.Id++
	}
	if r.WrongQuestion {
		m.Question[0].Name = "other.example."
	}
	if network == "udp" && m.Len() > max(dns.MinMsgSize, udpSize(q.IsEdns0())) {
		m.Answer = nil
		m.Extra = nil
		m.Truncated = true
	}
	_ = w.WriteMsg(m)
}

// parseRecords parses records in zone file format.
func parseRecords(lines []string) (list []dns.RR) {
	for _, line := range lines {
		rr, err := dns.NewRR(line)
		if err != nil {
			panic(fmt.Sprintf("dnstest: record %q: %v", line, err))
		}
		list = append(list, rr)
	}
	return list
}

// udpSize returns the client's advertised UDP payload size, or 0 without EDNS.
func udpSize(opt *dns.OPT) int {
	if opt == nil {
		return 0
	}
	return int(opt.UDPSize())
}
