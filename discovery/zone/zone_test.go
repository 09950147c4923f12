package zone_test

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/discovery/zone"
)

func nodes(names ...string) []zone.Node {
	var list []zone.Node
	for i, name := range names {
		n := zone.Node{Name: strings.TrimSuffix(name, "-"), Ready: !strings.HasSuffix(name, "-")}
		n.Addrs = []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), netip.MustParseAddr(fmt.Sprint("fd00::", i+1))}
		list = append(list, n)
	}
	return list
}

// start serves a zone until the test ends, and returns its address.
func start(t *testing.T, list []zone.Node) string {
	t.Helper()
	udp, tcp := listen(t)
	txt := func(name, _ string) []string {
		return map[string][]string{"_acme-challenge.other.org.": {"one", "two"}}[name]
	}
	s := zone.Serve(zone.Options{Zone: "lb.example.com.", Nodes: func() []zone.Node { return list }, TXT: txt}, udp, tcp)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return udp.LocalAddr().String()
}

// listen finds a port that is free for both UDP and TCP.
func listen(t *testing.T) (net.PacketConn, net.Listener) {
	t.Helper()
	for try := 1; ; try++ {
		udp, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		tcp, err := net.Listen("tcp", udp.LocalAddr().String())
		if err == nil {
			return udp, tcp
		}
		_ = udp.Close()
		if try == 10 {
			t.Fatal(err)
		}
	}
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	addr := start(t, nodes("lb1", "LB2", "lb3-"))
	for _, c := range []struct{ name, kind, want string }{
		{"lb.example.com.", "A", "NOERROR 10.0.0.1 10.0.0.2"},
		{"LB.example.com.", "AAAA", "NOERROR fd00::1 fd00::2"},
		{"lb.example.com.", "NS", "NOERROR lb1.lb.example.com. lb2.lb.example.com. lb3.lb.example.com."},
		{"lb.example.com.", "MX", "NOERROR, SOA"},
		{"lb.example.com.", "SOA", "NOERROR lb1.lb.example.com."},
		{"lb3.lb.example.com.", "A", "NOERROR 10.0.0.3"}, // it is still a name server of the zone
		{"lb4.lb.example.com.", "A", "NXDOMAIN, SOA"},
		{"example.com.", "A", "REFUSED"},
		{"other.org.", "A", "REFUSED"},
		{"_ACME-challenge.other.org.", "TXT", "NOERROR one two"},
		{"_acme-challenge.other.org.", "A", "NOERROR"},
		{"_acme-challenge.example.com.", "TXT", "REFUSED"},
	} {
		for _, network := range []string{"udp", "tcp"} {
			q := new(dns.Msg)
			q.SetQuestion(c.name, dns.StringToType[c.kind])
			response, _, err := (&dns.Client{Net: network}).Exchange(q, addr)
			if err != nil {
				t.Fatal(err)
			}
			if got := summarize(response); got != c.want {
				t.Errorf("%s %s by %s: %q, want %q", c.name, c.kind, network, got, c.want)
			}
		}
	}
}

// TestDottedNodeName checks that the names between a node and the zone exist, and that NS records expire as the nodes do.
func TestDottedNodeName(t *testing.T) {
	t.Parallel()
	addr := start(t, nodes("lb1.rack2.fra"))
	for _, c := range []struct{ name, kind, want string }{
		{"lb1.rack2.fra.", "A", "NOERROR 10.0.0.1"},
		{"rack2.fra.", "A", "NOERROR, SOA"},
		{"FRA.", "NS", "NOERROR, SOA"},
		{"ra.", "A", "NXDOMAIN, SOA"},
		{"rack3.fra.", "A", "NXDOMAIN, SOA"},
		{"", "NS", "NOERROR lb1.rack2.fra.lb.example.com."},
	} {
		response, _, err := new(dns.Client).Exchange(new(dns.Msg).SetQuestion(c.name+"lb.example.com.", dns.StringToType[c.kind]), addr)
		if err != nil {
			t.Fatal(err)
		}
		if got := summarize(response); got != c.want {
			t.Errorf("%s %s: %q, want %q", c.name, c.kind, got, c.want)
		}
		for _, r := range response.Answer {
			if r.Header().Ttl != 5 {
				t.Errorf("%v: want a TTL of 5 s", r)
			}
		}
	}
}

// summarize formats a response for comparison.
func summarize(response *dns.Msg) string {
	var words []string
	for _, r := range response.Answer {
		switch r := r.(type) {
		case *dns.A:
			words = append(words, r.A.String())
		case *dns.AAAA:
			words = append(words, r.AAAA.String())
		case *dns.TXT:
			words = append(words, r.Txt...)
		case *dns.NS:
			words = append(words, r.Ns)
		case *dns.SOA:
			words = append(words, r.Ns)
		}
	}
	slices.Sort(words)
	text := strings.Join(append([]string{dns.RcodeToString[response.Rcode]}, words...), " ")
	for range response.Ns {
		text += ", SOA"
	}
	return text
}

// A response that does not fit in a UDP packet is retried over TCP.
func TestLargeResponseNeedsTCP(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 50 {
		names = append(names, fmt.Sprint("node", i))
	}
	addr := start(t, nodes(names...))
	q := new(dns.Msg)
	q.SetQuestion("lb.example.com.", dns.TypeA)
	short, _, err := new(dns.Client).Exchange(q, addr)
	if err != nil || !short.Truncated {
		t.Fatalf("by UDP: %v %v", short, err)
	}
	whole, _, err := (&dns.Client{Net: "tcp"}).Exchange(q, addr)
	if err != nil || len(whole.Answer) != len(names) {
		t.Fatalf("by TCP: %v %v", whole, err)
	}
}

// A query with a later EDNS version gets the supported version, in the single OPT record that a message may have (RFC
// 6891, 6.1.1).
func TestUnsupportedEDNSVersion(t *testing.T) {
	t.Parallel()
	q := new(dns.Msg)
	q.SetQuestion("lb.example.com.", dns.TypeA)
	q.SetEdns0(1232, false)
	q.IsEdns0().SetVersion(1)
	response, _, err := new(dns.Client).Exchange(q, start(t, nodes("lb1")))
	if err != nil {
		t.Fatal(err)
	}
	if response.Rcode != dns.RcodeBadVers || len(response.Extra) != 1 || response.IsEdns0() == nil {
		t.Errorf("%v", response)
	}
}
