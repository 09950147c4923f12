package preflight

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/variable"
)

// DroppedTraffic describes each port and host name of current that has recent traffic and that candidate lacks. Requests are
// counted by virtual server, so those of a server count for all its ports and names.
func (m *TrafficMeter) DroppedTraffic(current, candidate *config.Config) []string {
	return m.recent().droppedBy(current, candidate)
}

func (t traffic) droppedBy(current, candidate *config.Config) (problems []string) {
	before := indexAddresses(current)
	after := indexAddresses(candidate)
	reported := map[string]bool{}
	report := func(what, traffic string) {
		if traffic != "" && !reported[what] {
			reported[what] = true
			problems = append(problems, fmt.Sprintf("the version %s, which is in use: %s", what, traffic))
		}
	}
	for _, old := range before.list {
		next := after.find(old.listen)
		for _, s := range old.servers {
			server := lb.ServerStatsKey(old.protocol, s)
			requests := t.describeRequests(server)
			switch {
			case next == nil && old.listen.QUIC && s.ListensOnTCP(): // clients fall back to TCP
			case next == nil && isIPv6Twin(old.listen, s) && !t.mayHaveIPv6Clients(): // default configurations have such a line
			case next == nil:
				report("closes "+old.listen.Key(), requests)
			case requests != "" && next.protocol == old.protocol && !isSameCatchAll(old, next):
				for _, name := range s.Names {
					if !next.serves(name) {
						report(fmt.Sprintf("drops the host name %q on %s", displayName(name), old.listen.Key()), requests)
					}
				}
			}
		}
		if next == nil && !old.listen.QUIC {
			report("closes "+old.listen.Key(), t.describeOpenSessions(old, before))
		}
	}
	return problems
}

// isIPv6Twin reports whether l is the IPv6 wildcard of a server that also listens on the IPv4 wildcard at that port.
func isIPv6Twin(l *config.Listen, s *config.Server) bool {
	ipv4 := netip.AddrPortFrom(netip.IPv4Unspecified(), l.Addr.Port())
	isTwin := func(other config.Listen) bool { return other.Addr == ipv4 && other.UDP == l.UDP }
	return l.Addr.Addr() == netip.IPv6Unspecified() && slices.ContainsFunc(s.Listens, isTwin)
}

// describeRequests describes the finished requests of a server, or returns "" if there are none.
func (t traffic) describeRequests(server stats.Key) string {
	if t.requests[server] == 0 {
		return ""
	}
	unit := "request"
	if server.Protocol == "stream" {
		unit = "session"
	}
	return fmt.Sprintf("server %s had %s %s", server.Name, count(int(t.requests[server]), unit), t.period)
}

// describeOpenSessions describes the open connections or UDP sessions of an address, or returns "" if there are none.
func (t traffic) describeOpenSessions(a *address, all *addressIndex) string {
	n := 0
	if a.listen.UDP {
		for _, s := range a.servers {
			n = max(n, t.udpSessions(lb.ServerStatsKey(a.protocol, s)))
		}
		if n > 0 {
			return "its upstream has " + count(n, "open session")
		}
		return ""
	}
	for local, conns := range t.tcpConns() {
		if local.Port() == a.listen.Addr.Port() && all.find(&config.Listen{Addr: local}) == a {
			n += conns
		}
	}
	if n > 0 {
		return "it has " + count(n, "open connection")
	}
	return ""
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// address is a listen address with its virtual servers.
type address struct {
	listen    *config.Listen
	protocol  string
	dualStack bool
	usesTLS   bool
	servers   []*config.Server

	// Both are built on first use.
	names map[string]bool // by displayName
	hosts *route.HostTable[bool]
}

// addressIndex holds the listen addresses of a configuration.
type addressIndex struct {
	list  []*address
	byKey map[string]*address
}

func indexAddresses(cfg *config.Config) *addressIndex {
	index := &addressIndex{byKey: map[string]*address{}}
	for _, block := range cfg.HTTPAndStreamBlocks() {
		protocol := "http"
		if block == cfg.Stream {
			protocol = "stream"
		}
		for _, s := range block.Servers {
			for i := range s.Listens {
				l := &s.Listens[i]
				a := index.byKey[l.Key()]
				if a == nil {
					a = &address{listen: l, protocol: protocol}
					index.byKey[l.Key()] = a
					index.list = append(index.list, a)
				}
				a.dualStack = a.dualStack || !l.Options.IPv6Only
				a.usesTLS = a.usesTLS || l.SSL || l.QUIC
				a.servers = append(a.servers, s)
			}
		}
	}
	return index
}

// find returns the address that receives all clients of l: the same one, or a wildcard. It returns nil if there is none.
func (x *addressIndex) find(l *config.Listen) *address {
	if a := x.byKey[l.Key()]; a != nil || l.Unix != "" {
		return a
	}
	wildcard := func(ip netip.Addr) *address {
		other := config.Listen{Addr: netip.AddrPortFrom(ip, max(l.Port, l.Addr.Port())), UDP: l.UDP}
		return x.byKey[other.Key()]
	}
	ipv6 := wildcard(netip.IPv6Unspecified())
	if l.Addr.Addr().Is6() {
		return ipv6
	}
	if ipv4 := wildcard(netip.IPv4Unspecified()); ipv4 != nil {
		return ipv4
	}
	if ipv6 != nil && ipv6.dualStack {
		return ipv6
	}
	return nil
}

// isSameCatchAll reports whether an address had one server, and still has one that is meant for every host name.
func isSameCatchAll(old, next *address) bool {
	return len(old.servers) == 1 && len(next.servers) == 1 && !slices.ContainsFunc(next.servers[0].Names, isHostName)
}

// isHostName reports whether name can match a host, unlike the placeholders of a default server.
func isHostName(name config.ServerName) bool { return name.Name != "" && name.Name != "_" }

func displayName(name config.ServerName) string {
	if name.Kind == config.NameRegex {
		return "~" + name.Name
	}
	return name.Name
}

// serves reports whether the server names of a cover the hosts that name matches.
func (a *address) serves(name config.ServerName) bool {
	if a.hosts == nil {
		a.indexNames()
	}
	if !isHostName(name) || a.names[displayName(name)] {
		return true
	}
	if name.Kind == config.NameRegex {
		return false
	}
	// A label that no exact name has stands for all that a wildcard matches.
	const anyLabel = "any-host-0"
	hosts := []string{strings.Replace(name.Name, "*", anyLabel, 1)}
	if domain, ok := strings.CutPrefix(name.Name, "."); ok {
		hosts = []string{domain, anyLabel + name.Name}
	}
	return !slices.ContainsFunc(hosts, func(host string) bool {
		_, matched, _ := a.hosts.Match([]byte(host)) // a regular expression that times out does not match
		return !matched
	})
}

func (a *address) indexNames() {
	a.names = map[string]bool{}
	a.hosts = route.NewHostTable(false)
	variables := variable.NewTable()
	for _, s := range a.servers {
		for _, name := range s.Names {
			a.names[displayName(name)] = true
			_, _ = a.hosts.Add(variables, name, true) // the configuration has been compiled, so its names are valid
		}
	}
}
