package main

import (
	"fmt"
	"net"
	"strings"

	"github.com/miekg/dns"
)

// The names in the demo's DNS zone.
const (
	appDomain   = "app.test"
	srvName     = "_http._tcp." + appDomain + "."
	backendHost = "backend." + appDomain + "."
)

// startNameServer lists the stable backends in SRV records, on a free port, until the process exits.
func (s *demo) startNameServer() error {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("starting the name server: %w", err)
	}
	s.nameServerAddr = conn.LocalAddr().String()
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(s.answerQuery))
	return nil
}

func (s *demo) answerQuery(w dns.ResponseWriter, query *dns.Msg) {
	response := new(dns.Msg).SetReply(query)
	for _, q := range query.Question {
		header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: 10}
		switch {
		case q.Qtype == dns.TypeSRV && strings.EqualFold(q.Name, srvName):
			for _, port := range s.appPorts[:canaryBackend] {
				response.Answer = append(response.Answer, &dns.SRV{Hdr: header, Weight: 1, Port: uint16(port), Target: backendHost})
			}
		case q.Qtype == dns.TypeA && strings.EqualFold(q.Name, backendHost):
			response.Answer = append(response.Answer, &dns.A{Hdr: header, A: net.IPv4(127, 0, 0, 1)})
		}
	}
	_ = w.WriteMsg(response) // weir repeats the query
}

// discoveryDirectives returns the directives that replace the server lines of examples/nodejs-basic.conf.
func (s *demo) discoveryDirectives() string {
	return fmt.Sprintf(`    # The demo's name server has an SRV record for each backend. One that it no longer lists would keep its users for a while.
    resolver %s;
    server %s service=http resolve;
    drain_removed 10m;
`, s.nameServerAddr, appDomain)
}
