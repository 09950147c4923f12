package upstream

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

// parseServerLine parses "NAME[:PORT] [resolve] [service=S] [weight=N] [backup] [route=R]".
func parseServerLine(text string) Server {
	words := strings.Fields(text)
	s := Server{Name: words[0], ServerParams: config.DefaultServerParams(), Port: 80}
	host, port, _ := strings.Cut(s.Name, ":")
	if n, err := strconv.ParseUint(port, 10, 16); err == nil {
		s.Port = uint16(n)
	}
	for _, w := range words[1:] {
		key, value, _ := strings.Cut(w, "=")
		switch key {
		case "resolve":
			s.DNSQuery.Host = host
		case "service":
			s.DNSQuery.Service = value
		case "weight":
			s.Weight, _ = strconv.Atoi(value)
		case "backup":
			s.Backup = true
		case "route":
			s.Route = value
		default:
			panic(w)
		}
	}
	if s.DNSQuery.Host == "" {
		s.Addrs = addrsWithPort([]netip.Addr{netip.MustParseAddr(host)}, s.Port)
	}
	return s
}

// parseRecords parses a DNS answer: "10.0.0.1 10.0.0.2", or SRV records as "PRIORITY WEIGHT PORT TARGET ADDR ADDR; …".
func parseRecords(text string) (list []config.Record) {
	for part := range strings.SplitSeq(text, ";") {
		var r config.Record
		words := strings.Fields(part)
		if len(words) > 3 && !strings.Contains(words[0], ".") {
			for i, at := range []*uint16{&r.Priority, &r.Weight, &r.Port} {
				n, err := strconv.ParseUint(words[i], 10, 16)
				if err != nil {
					panic(err)
				}
				*at = uint16(n)
			}
			r.Target = words[3]
			words = words[4:]
		}
		for _, w := range words {
			r.Addrs = append(r.Addrs, netip.MustParseAddr(w))
		}
		list = append(list, r)
	}
	return list
}

// formatPeers lists a pool's peers: "b:" for a backup, the address, the server name if it differs, and the weight
// unless it is 1.
func formatPeers(p *Pool) string {
	var out []string
	for _, peer := range p.Peers() {
		text := peer.AddrText
		if peer.ServerName != text {
			text = peer.ServerName + "=" + text
		}
		if w := peer.pickState.weight; w != 1 {
			text += "*" + strconv.Itoa(int(w))
		}
		if peer.Backup {
			text = "b:" + text
		}
		out = append(out, text)
	}
	return strings.Join(out, " ")
}

func TestServersFromDNSAnswers(t *testing.T) {
	t.Parallel()
	const srv = "1 0 81 b. 10.0.0.2; 1 3 80 a. 10.0.0.1 10.0.0.9; 2 1 80 c. 10.0.0.3; 5 1 80 d. 10.0.0.4"
	for _, c := range []struct {
		lines, answer string
		method        string
		want          string
	}{
		{"app:8080 resolve", "10.0.0.1 10.0.0.2", "round_robin", "app:8080=10.0.0.1:8080 app:8080=10.0.0.2:8080"},
		{"app resolve", "10.0.0.1 ::1", "round_robin", "app=10.0.0.1:80 app=[::1]:80"},
		{"app resolve weight=3 backup, 10.9.9.9:80", "10.0.0.1", "round_robin", "10.9.9.9:80 b:app=10.0.0.1:80*3"},
		{"10.9.9.8:80, app resolve, 10.9.9.9:80", "10.0.0.1", "hash", "10.9.9.8:80 app=10.0.0.1:80 10.9.9.9:80"},
		{"app resolve", "", "round_robin", ""},
		{"other resolve", "10.0.0.1", "round_robin", ""},
		{"app resolve service=http", srv, "round_robin",
			"b.:81=10.0.0.2:81 a.:80=10.0.0.1:80*3 a.:80=10.0.0.9:80*3 b:c.:80=10.0.0.3:80 b:d.:80=10.0.0.4:80"},
		{"app resolve service=http weight=2", srv, "least_conn",
			"b.:81=10.0.0.2:81*2 a.:80=10.0.0.1:80*2 a.:80=10.0.0.9:80*2 b:c.:80=10.0.0.3:80*2 b:d.:80=10.0.0.4:80*2"},
		{"app resolve service=http backup", srv, "round_robin",
			"b:b.:81=10.0.0.2:81 b:a.:80=10.0.0.1:80*3 b:a.:80=10.0.0.9:80*3 b:c.:80=10.0.0.3:80 b:d.:80=10.0.0.4:80"},
		{"app resolve service=http", srv, "consistent",
			"b.:81=10.0.0.2:81 a.:80=10.0.0.1:80*3 a.:80=10.0.0.9:80*3 b:c.:80=10.0.0.3:80 b:d.:80=10.0.0.4:80"},
		{"app resolve service=http", "1 10 80 a. 10.0.0.1; 1 30 80 b. 10.0.0.2", "round_robin", "a.:80=10.0.0.1:80 b.:80=10.0.0.2:80*3"},
		{"app resolve service=http", "1 1 80 a.; 2 7 80 b. 10.0.0.2; 2 7 80 c. 10.0.0.3", "round_robin", "b:b.:80=10.0.0.2:80 b:c.:80=10.0.0.3:80"},
		{"app resolve service=http", "1 65535 80 a. 10.0.0.1; 1 1 80 b. 10.0.0.2", "round_robin", "a.:80=10.0.0.1:80*10000 b.:80=10.0.0.2:80"},
	} {
		cfg := Config{Key: "u", Method: everyMethod[c.method], AllowNoServers: true}
		for text := range strings.SplitSeq(c.lines, ", ") {
			cfg.Servers = append(cfg.Servers, parseServerLine(text))
		}
		service := ""
		for _, s := range cfg.Servers {
			service += s.DNSQuery.Service
		}
		from := poolInputs{cfg: cfg, dnsAnswers: map[config.Question][]config.Record{{Host: "app", Service: service}: parseRecords(c.answer)}}
		p, err := from.buildPool(nil)
		if err != nil {
			t.Errorf("%s: %v", c.lines, err)
		} else if got := formatPeers(p); got != c.want {
			t.Errorf("%s answered %q\ngot  %s\nwant %s", c.lines, c.answer, got, c.want)
		}
	}
}

// The total SRV weight is bounded regardless of the number of records.
func TestSRVWeightsAreBounded(t *testing.T) {
	t.Parallel()
	records := make([]config.Record, 1000)
	for i := range records {
		records[i].Weight = uint16(65535 - i)
	}
	sum := 0
	for _, w := range config.NormalizedRecordWeights(records) {
		sum += w
	}
	if sum > config.MaxRecordWeightSum+len(records) {
		t.Errorf("sum %d", sum)
	}
}

// Server IDs survive changes of order, addresses and membership.
func TestServerIDsAreStable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ lines, answer, want string }{
		{"10.0.0.1:80", "", "10.0.0.1:80"},
		{"10.0.0.1", "", "10.0.0.1"},
		{"10.0.0.1 route=r", "", "r"},
		{"app resolve", "10.0.0.1 10.0.0.2", "10.0.0.1:80 10.0.0.2:80"},
		{"app resolve", "10.0.0.2", "10.0.0.2:80"},
		{"app resolve route=r", "10.0.0.2", "r/10.0.0.2:80"},
		{"app resolve service=http", "1 1 81 a. 10.0.0.1", "a.:81"},
		{"app resolve service=http route=r", "1 1 81 a. 10.0.0.1; 1 1 81 b. 10.0.0.2", "r/a.:81 r/b.:81"},
		{"app resolve service=http", "1 1 81 a. 10.0.0.7", "a.:81"},
		{"app resolve service=http", "1 1 81 a. 10.0.0.7 10.0.0.8", "a.:81/10.0.0.7:81 a.:81/10.0.0.8:81"},
	} {
		l := parseServerLine(c.lines)
		from := poolInputs{
			cfg:        Config{Key: "u", Servers: []Server{l}, AllowNoServers: true},
			dnsAnswers: map[config.Question][]config.Record{l.DNSQuery: parseRecords(c.answer)},
		}
		p, err := from.buildPool(nil)
		if err != nil {
			t.Fatal(err)
		}
		var want []ServerID
		for name := range strings.FieldsSeq(c.want) {
			want = append(want, NewServerID("u", name))
		}
		var got []ServerID
		for _, peer := range p.Peers() {
			got = append(got, peer.ID)
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: not the ids of %s", c.lines, c.want)
		}
	}
	if NewServerID("u", "10.0.0.1:80") != 0xab40cb33fbbde1cf {
		t.Errorf("the id of a server has changed: %#x", uint64(NewServerID("u", "10.0.0.1:80")))
	}
}

func TestDualStackEndpointsAreOneBackend(t *testing.T) {
	t.Parallel()
	line := Server{Name: "web", ServerParams: config.DefaultServerParams()}
	line.DNSQuery = config.Question{Host: "web", Discovery: config.ServiceSelector{Provider: "kubernetes"}}
	v4 := netip.MustParseAddr("10.0.0.1")
	v6 := netip.MustParseAddr("fd00::1")
	records := []config.Record{{Addrs: []netip.Addr{v4}, Port: 80, OtherAddr: v6}, {Addrs: []netip.Addr{v6}, Port: 80, OtherAddr: v4}}
	peers := mustPool(t, Config{Key: "u", Servers: line.expandDNSRecords("u", records)}, nil).Peers()
	if peers[0].OtherAddrText != peers[1].AddrText || peers[1].OtherAddrText != peers[0].AddrText || peers[0].ID != NewServerID("u", "10.0.0.1:80") {
		t.Errorf("got %+v and %+v", peers[0], peers[1])
	}
}
