// Package zone is a name server for one zone, whose name stands for all nodes of a cluster that take clients.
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

	"github.com/weir-lb/weir/config/ascii"
)

const (
	lifetime = 5    // seconds for which a resolver may go by an answer
	stable   = 3600 // the SOA timers for secondary servers
	// largest is the longest answer by UDP to who can take it: longer ones get cut into pieces on their way.
	largest = 1232
	idle    = 10 * time.Second // of a connection
)

// Node is a node with the addresses at which clients reach it. Its name is one of the zone, too, and it serves the zone.
type Node struct {
	Name  string
	Ready bool // it takes clients
	Addrs []netip.Addr
}

// Server answers by UDP and TCP.
type Server struct {
	zone  string
	nodes func() []Node
	udp   *dns.Server
	tcp   *dns.Server
	ended chan error
}

// Serve begins to answer at two sockets, which it takes over. The zone has a dot at its end and is in lower case. nodes
// gives those that are alive; it is asked for each answer.
func Serve(zone string, nodes func() []Node, udp net.PacketConn, tcp net.Listener) *Server {
	s := &Server{zone: zone, nodes: nodes, ended: make(chan error, 2)}
	s.udp = &dns.Server{PacketConn: udp, Handler: s}
	s.tcp = &dns.Server{Listener: tcp, Handler: s, IdleTimeout: func() time.Duration { return idle }}
	for _, one := range []*dns.Server{s.udp, s.tcp} {
		started := make(chan struct{})
		one.NotifyStartedFunc = func() { close(started) }
		go func() { s.ended <- one.ActivateAndServe() }()
		<-started // before that it cannot be ended
	}
	return s
}

// Close ends it.
func (s *Server) Close() error {
	err := errors.Join(s.udp.Shutdown(), s.tcp.Shutdown())
	return errors.Join(err, <-s.ended, <-s.ended)
}

// ServeDNS implements dns.Handler.
func (s *Server) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	reply := s.answer(q)
	if w.LocalAddr().Network() == "udp" {
		size := dns.MinMsgSize
		if edns := q.IsEdns0(); edns != nil {
			size = min(max(size, int(edns.UDPSize())), largest)
		}
		reply.Truncate(size)
	}
	_ = w.WriteMsg(reply) // who does not get it asks again
}

// answer makes the reply to a question.
func (s *Server) answer(q *dns.Msg) *dns.Msg {
	reply := new(dns.Msg)
	reply.SetReply(q)
	if edns := q.IsEdns0(); edns != nil {
		reply.SetEdns0(largest, false)
		if edns.Version() != 0 {
			reply.Rcode = dns.RcodeBadVers
			return reply
		}
	}
	switch {
	case q.Opcode != dns.OpcodeQuery:
		reply.Rcode = dns.RcodeNotImplemented
		return reply
	case len(q.Question) != 1:
		reply.Rcode = dns.RcodeFormatError
		return reply
	}
	asked := q.Question[0]
	name := ascii.ToLower(asked.Name)
	if asked.Qclass != dns.ClassINET || !dns.IsSubDomain(s.zone, name) {
		reply.Rcode = dns.RcodeRefused
		return reply
	}
	reply.Authoritative = true
	nodes := s.nodes()
	known := name == s.zone
	var addrs []netip.Addr
	for _, n := range nodes {
		if name == s.zone && n.Ready || name == s.server(n.Name) {
			addrs, known = append(addrs, n.Addrs...), true
		}
		// NXDOMAIN would deny all names below this one, and a node's name may have dots (RFC 8020).
		known = known || dns.IsSubDomain(name, s.server(n.Name))
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	if !known {
		reply.Rcode = dns.RcodeNameError
	}
	reply.Answer = addresses(asked.Name, asked.Qtype, addrs)
	switch {
	case name != s.zone:
	case asked.Qtype == dns.TypeSOA:
		reply.Answer = []dns.RR{s.soa()}
	case asked.Qtype == dns.TypeNS:
		for _, n := range nodes {
			reply.Answer = append(reply.Answer, &dns.NS{Hdr: head(s.zone, dns.TypeNS, lifetime), Ns: s.server(n.Name)})
			reply.Extra = append(addresses(s.server(n.Name), dns.TypeANY, n.Addrs), reply.Extra...)
		}
	}
	if len(reply.Answer) == 0 {
		reply.Ns = []dns.RR{s.soa()}
	}
	return reply
}

// server is the name of a node in the zone.
func (s *Server) server(node string) string { return ascii.ToLower(node) + "." + s.zone }

func head(name string, kind uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET, Ttl: ttl}
}

// addresses makes the records of a type of some addresses.
func addresses(name string, kind uint16, list []netip.Addr) (records []dns.RR) {
	for _, a := range list {
		switch {
		case a.Is4() && (kind == dns.TypeA || kind == dns.TypeANY):
			records = append(records, &dns.A{Hdr: head(name, dns.TypeA, lifetime), A: a.AsSlice()})
		case a.Is6() && (kind == dns.TypeAAAA || kind == dns.TypeANY):
			records = append(records, &dns.AAAA{Hdr: head(name, dns.TypeAAAA, lifetime), AAAA: a.AsSlice()})
		}
	}
	return records
}

// soa is the head of the zone. Nobody copies the zone, so its number says nothing. The name of its first server is that of
// the node which comes first, the same on all.
func (s *Server) soa() dns.RR {
	first := "ns." + s.zone
	if nodes := s.nodes(); len(nodes) > 0 {
		first = s.server(slices.MinFunc(nodes, func(a, b Node) int { return strings.Compare(s.server(a.Name), s.server(b.Name)) }).Name)
	}
	return &dns.SOA{
		Hdr: head(s.zone, dns.TypeSOA, lifetime), Ns: first, Mbox: "hostmaster." + s.zone,
		Serial: 1, Refresh: stable, Retry: 600, Expire: 24 * stable, Minttl: lifetime,
	}
}
