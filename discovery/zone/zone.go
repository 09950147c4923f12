// Package zone is an authoritative DNS server for one zone, whose apex resolves to all cluster nodes that accept
// clients. It also serves the TXT records of ACME challenges.
package zone

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/task"
)

// TTLSeconds is how long resolvers may keep an answer.
const TTLSeconds = recordTTLSeconds

const (
	recordTTLSeconds  = 5    // TTL of the zone's DNS records, in seconds
	soaRefreshSeconds = 3600 // seconds; base of the SOA timers for secondary servers
	// maxUDPSize is the largest UDP response to an EDNS client. Larger ones would be fragmented.
	maxUDPSize     = 1232
	tcpIdleTimeout = 10 * time.Second // idle timeout of a TCP connection
)

// Node is a cluster node and its client-facing addresses. Each node has a name in the zone and is one of its name
// servers.
type Node struct {
	Name  string
	Ready bool // the node accepts clients
	Addrs []netip.Addr
}

// TXTSource returns the TXT values of a DNS name. The name may lie outside the zone, if it is delegated to the
// cluster's nodes separately. Both arguments are in lower case with a trailing dot.
type TXTSource func(name, zone string) []string

// Server serves the zone over UDP and TCP.
type Server struct {
	tasks     *task.Supervisor
	zoneName  string
	liveNodes func() []Node
	lookupTXT TXTSource
	udp       *dns.Server
	tcp       *dns.Server
	serveErrs chan error
}

// Options configures a Server.
type Options struct {
	Zone  string           // in lower case, with a trailing dot
	Nodes func() []Node    // returns the live nodes; called for each query
	TXT   TXTSource        // may be nil
	Tasks *task.Supervisor // may be nil
}

const taskName = "DNS server"

// Serve starts serving on the two sockets and takes ownership of them.
func Serve(o Options, udp net.PacketConn, tcp net.Listener) *Server {
	s := &Server{tasks: o.Tasks, zoneName: o.Zone, liveNodes: o.Nodes, lookupTXT: o.TXT, serveErrs: make(chan error, 2)}
	s.udp = &dns.Server{PacketConn: udp, Handler: s}
	s.tcp = &dns.Server{Listener: tcp, Handler: s, IdleTimeout: func() time.Duration { return tcpIdleTimeout }}
	for _, srv := range []*dns.Server{s.udp, s.tcp} {
		started := make(chan struct{})
		srv.NotifyStartedFunc = func() { close(started) }
		go func() { s.serveErrs <- s.tasks.Run(taskName, srv.ActivateAndServe) }()
		<-started // wait, because Shutdown fails if the server has not started yet
	}
	return s
}

// Close stops the server.
func (s *Server) Close() error {
	err := errors.Join(s.udp.Shutdown(), s.tcp.Shutdown())
	return errors.Join(err, <-s.serveErrs, <-s.serveErrs)
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	defer s.tasks.Recover(taskName) // package dns does not recover
	response := s.respond(q)
	if w.LocalAddr().Network() == "udp" {
		size := dns.MinMsgSize
		if edns := q.IsEdns0(); edns != nil {
			size = min(max(size, int(edns.UDPSize())), maxUDPSize)
		}
		response.Truncate(size)
	}
	_ = w.WriteMsg(response) // the client retries if it gets no response
}

// respond returns the response to q.
func (s *Server) respond(q *dns.Msg) *dns.Msg {
	response := new(dns.Msg)
	response.SetReply(q)
	if edns := q.IsEdns0(); edns != nil {
		response.SetEdns0(maxUDPSize, false)
		if edns.Version() != 0 {
			response.Rcode = dns.RcodeBadVers
			return response
		}
	}
	switch {
	case q.Opcode != dns.OpcodeQuery:
		response.Rcode = dns.RcodeNotImplemented
		return response
	case len(q.Question) != 1:
		response.Rcode = dns.RcodeFormatError
		return response
	}
	question := q.Question[0]
	name := ascii.ToLower(question.Name)
	if question.Qclass == dns.ClassINET && s.answerTXT(response, question) {
		return response
	}
	if question.Qclass != dns.ClassINET || !dns.IsSubDomain(s.zoneName, name) {
		response.Rcode = dns.RcodeRefused
		return response
	}
	response.Authoritative = true
	nodes := s.liveNodes()
	exists := name == s.zoneName
	var addrs []netip.Addr
	for _, n := range nodes {
		if (name == s.zoneName && n.Ready) || name == s.nodeDomainName(n.Name) {
			addrs = append(addrs, n.Addrs...)
			exists = true
		}
		// A node name may contain dots, so name may be a parent domain of a node's name. NXDOMAIN would deny every name
		// below it (RFC 8020).
		exists = exists || dns.IsSubDomain(name, s.nodeDomainName(n.Name))
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	if !exists {
		response.Rcode = dns.RcodeNameError
	}
	response.Answer = addressRecords(question.Name, question.Qtype, addrs)
	switch {
	case name != s.zoneName:
	case question.Qtype == dns.TypeSOA:
		response.Answer = []dns.RR{s.soa()}
	case question.Qtype == dns.TypeNS:
		for _, n := range nodes {
			response.Answer = append(response.Answer, &dns.NS{Hdr: rrHeader(s.zoneName, dns.TypeNS, recordTTLSeconds), Ns: s.nodeDomainName(n.Name)})
			response.Extra = append(addressRecords(s.nodeDomainName(n.Name), dns.TypeANY, n.Addrs), response.Extra...)
		}
	}
	if len(response.Answer) == 0 {
		response.Ns = []dns.RR{s.soa()}
	}
	return response
}

// answerTXT fills in the response and returns true if the name has TXT values for ACME challenges. Their TTL is 0,
// because the next ACME order adds other values.
func (s *Server) answerTXT(response *dns.Msg, question dns.Question) bool {
	if s.lookupTXT == nil {
		return false
	}
	for _, value := range s.lookupTXT(ascii.ToLower(question.Name), s.zoneName) {
		response.Authoritative = true
		if question.Qtype == dns.TypeTXT {
			response.Answer = append(response.Answer, &dns.TXT{Hdr: rrHeader(question.Name, dns.TypeTXT, 0), Txt: []string{value}})
		}
	}
	return response.Authoritative
}

// nodeDomainName returns a node's domain name in the zone.
func (s *Server) nodeDomainName(node string) string { return ascii.ToLower(node) + "." + s.zoneName }

func rrHeader(name string, rrtype uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: ttl}
}

// addressRecords returns the A or AAAA records of the addresses that match rrtype.
func addressRecords(name string, rrtype uint16, list []netip.Addr) (records []dns.RR) {
	for _, a := range list {
		switch {
		case a.Is4() && (rrtype == dns.TypeA || rrtype == dns.TypeANY):
			records = append(records, &dns.A{Hdr: rrHeader(name, dns.TypeA, recordTTLSeconds), A: a.AsSlice()})
		case a.Is6() && (rrtype == dns.TypeAAAA || rrtype == dns.TypeANY):
			records = append(records, &dns.AAAA{Hdr: rrHeader(name, dns.TypeAAAA, recordTTLSeconds), AAAA: a.AsSlice()})
		}
	}
	return records
}

// soa returns the zone's SOA record. The serial is constant because there are no zone transfers. The primary name
// server is the node whose name sorts first, so that all nodes report the same one.
func (s *Server) soa() dns.RR {
	first := "ns." + s.zoneName
	if nodes := s.liveNodes(); len(nodes) > 0 {
		first = s.nodeDomainName(slices.MinFunc(nodes, func(a, b Node) int { return strings.Compare(s.nodeDomainName(a.Name), s.nodeDomainName(b.Name)) }).Name)
	}
	return &dns.SOA{
		Hdr: rrHeader(s.zoneName, dns.TypeSOA, recordTTLSeconds), Ns: first, Mbox: "hostmaster." + s.zoneName,
		Serial: 1, Refresh: soaRefreshSeconds, Retry: 600, Expire: 24 * soaRefreshSeconds, Minttl: recordTTLSeconds,
	}
}
