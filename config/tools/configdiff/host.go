package configdiff

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

// address is a listen address with its servers.
type address struct {
	listen  config.Listen // with the parameters of all servers
	servers []*config.Server
	hosts   *route.HostTable[*config.Server]
}

func addressesOf(h *config.HTTP) (map[string]*address, error) {
	addresses := map[string]*address{}
	defaults := map[*address]*config.Server{}
	for _, s := range h.Servers {
		for _, l := range s.Listens {
			a := addresses[l.Key()]
			if a == nil {
				a = &address{listen: l}
				addresses[l.Key()] = a
			}
			a.merge(l)
			a.servers = append(a.servers, s)
			if l.DefaultServer || defaults[a] == nil {
				defaults[a] = s
			}
		}
	}
	for _, a := range addresses {
		a.hosts = route.NewHostTable(defaults[a])
		for _, s := range a.servers {
			for _, n := range s.Names {
				if _, err := a.hosts.Add(nil, n, s); err != nil {
					return nil, err
				}
			}
		}
	}
	return addresses, nil
}

func (a *address) merge(l config.Listen) {
	a.listen.SSL = a.listen.SSL || l.SSL
	a.listen.HTTP2 = a.listen.HTTP2 || l.HTTP2
	a.listen.ProxyProtocol = a.listen.ProxyProtocol || l.ProxyProtocol
	if l.OptionsSet {
		a.listen.Options = l.Options
	}
}

// parameters returns the listen directive without the address, and without what hosts shows.
func (a *address) parameters() *config.Listen {
	l := a.listen
	l.Text = ""
	l.Addr = netip.AddrPort{}
	l.DefaultServer = false
	l.OptionsSet = false
	return &l
}

// lookupAddress returns the address that accepts the connections to l, or nil.
func lookupAddress(addresses map[string]*address, l config.Listen) *address {
	if a := addresses[l.Key()]; a != nil || !l.Addr.IsValid() {
		return a
	}
	wildcard := netip.IPv6Unspecified()
	if l.Addr.Addr().Is4() {
		wildcard = netip.IPv4Unspecified()
	}
	l.Addr = netip.AddrPortFrom(wildcard, l.Addr.Port())
	return addresses[l.Key()]
}

// serverPair is two servers that get the same requests.
type serverPair struct {
	before, after *config.Server
	origin        string // of an example URL; empty if the address has none
	usesTLS       bool
	isDefault     bool // they are different servers, and get the hosts that no server_name matches
}

// unknownHost stands for the names that no server has.
const unknownHost = "unknown.invalid"

// pairServers reports the changes of listen addresses, and returns the servers to compare.
func (c *comparison) pairServers() (pairs []*serverPair, err error) {
	before, err := addressesOf(c.before.block)
	if err != nil {
		return nil, err
	}
	after, err := addressesOf(c.after.block)
	if err != nil {
		return nil, err
	}
	known := map[serverPair]*serverPair{}
	for _, key := range sortedKeys(before, after) {
		l := cmp.Or(after[key], before[key]).listen
		a := lookupAddress(before, l)
		b := lookupAddress(after, l)
		c.compareAddresses(l, a, b)
		if a == nil || b == nil {
			continue
		}
		for _, host := range c.sampleHosts(a, b) {
			servers := serverPair{before: a.serverFor(host), after: b.serverFor(host)}
			servers.isDefault = (host == unknownHost || host == "") && serverTitle(servers.before) != serverTitle(servers.after)
			usesTLS := b.listen.SSL || b.listen.QUIC
			p := known[servers]
			if p == nil {
				p = new(servers)
				known[servers] = p
				pairs = append(pairs, p)
			}
			if p.origin == "" || (usesTLS && !p.usesTLS) {
				p.origin = c.originOf(l, usesTLS, host)
			}
			p.usesTLS = p.usesTLS || usesTLS
		}
	}
	return append(pairs, c.pairUnreached(pairs)...), nil
}

// pairUnreached pairs the servers that no host name has reached, by their titles. An include that only the nodes have may hold their
// addresses or names.
func (c *comparison) pairUnreached(reached []*serverPair) (pairs []*serverPair) {
	isReached := map[*config.Server]bool{}
	for _, p := range reached {
		isReached[p.before] = true
		isReached[p.after] = true
	}
	unpaired := map[string][]*config.Server{}
	for _, s := range c.before.block.Servers {
		if !isReached[s] {
			unpaired[serverTitle(s)] = append(unpaired[serverTitle(s)], s)
		}
	}
	for _, s := range c.after.block.Servers {
		if list := unpaired[serverTitle(s)]; !isReached[s] && len(list) > 0 {
			pairs = append(pairs, &serverPair{before: list[0], after: s, usesTLS: s.TLS.HasCertificates()})
			unpaired[serverTitle(s)] = list[1:]
		}
	}
	return pairs
}

func (a *address) serverFor(host string) *config.Server {
	s, _, _ := a.hosts.Match([]byte(host)) // after a timeout, it is the default server
	return s
}

func (c *comparison) compareAddresses(l config.Listen, a, b *address) {
	var changes []Change
	switch {
	case a == nil:
		changes = []Change{{Category: Access, Effect: Opens, Setting: "listen", After: l.Key()}}
	case b == nil:
		changes = []Change{{Category: Access, Effect: Restricts, Setting: "listen", Before: l.Key()}}
	default:
		for _, change := range c.compareStructs(a.parameters(), b.parameters(), "", nil) {
			change.Category = Routing
			change.Setting = "listen " + l.Key() + " " + strings.TrimPrefix(change.Setting, "options_")
			changes = append(changes, change)
		}
	}
	if len(changes) == 0 {
		return
	}
	affected := cmp.Or(b, a)
	for _, s := range affected.servers {
		at := Location{Server: serverTitle(s), File: s.Pos.File, Line: s.Pos.Line}
		hosts := append(c.hostsOf(s.Names), unknownHost)
		if i := slices.IndexFunc(hosts, func(host string) bool { return affected.serverFor(host) == s }); i >= 0 {
			at.Example = c.exampleURL(c.originOf(l, affected.listen.SSL || l.QUIC, hosts[i]), "/")
		}
		c.add(at, changes)
	}
}

// sampleHosts returns host names for the pairs of servers at an address.
func (c *comparison) sampleHosts(a, b *address) (hosts []string) {
	var regexes [2][]config.Regex
	for i, side := range []*address{b, a} {
		for _, s := range side.servers {
			hosts = append(hosts, c.hostsOf(s.Names)...)
			for _, n := range s.Names {
				if n.Kind == config.NameRegex {
					regexes[i] = append(regexes[i], hostRegex(n))
				}
			}
		}
	}
	const maxOverlaps = 20_000
	overlaps := 0
	all := slices.Concat(regexes[0], regexes[1])
	for _, changed := range changedRegexes(regexes[0], regexes[1]) {
		for _, other := range all[:min(len(all), maxOverlaps-overlaps)] {
			hosts = append(hosts, c.searcher.Find([]config.Regex{changed, hostName}, []config.Regex{other}).Samples...)
			overlaps++
		}
	}
	return append(hosts, unknownHost, "") // a request of HTTP/1.0 may have no host
}

// changedRegexes returns what is left of two lists without their common start and end.
func changedRegexes(a, b []config.Regex) []config.Regex {
	a, b = trimCommon(a, b, func(a, b config.Regex) bool { return a == b })
	return slices.Concat(a, b)
}

var hostName = config.Regex{Pattern: `^[a-z0-9_-]+(?:\.[a-z0-9_-]+)*$`}

func hostRegex(n config.ServerName) config.Regex { return config.Regex{Pattern: n.Name, NoCase: true} }

func (c *comparison) hostsOf(names []config.ServerName) (hosts []string) {
	for _, n := range names {
		switch n.Kind {
		case config.NameRegex:
			hosts = append(hosts, c.searcher.Find([]config.Regex{hostRegex(n), hostName}, nil).Samples...)
		case config.NameDotWildcard:
			hosts = append(hosts, n.Name[1:], "any-name"+n.Name)
		case config.NameLeadingWildcard, config.NameTrailingWildcard:
			hosts = append(hosts, strings.Replace(n.Name, "*", "any-name", 1))
		case config.NameExact:
			if n.Name != "" && n.Name != "_" { // by convention, no client sends "_"
				hosts = append(hosts, n.Name)
			}
		}
	}
	return hosts
}

// originOf returns the start of a URL for a host at an address.
func (c *comparison) originOf(l config.Listen, usesTLS bool, host string) string {
	port := l.Port
	if l.Addr.IsValid() {
		port = l.Addr.Port()
	}
	if host == unknownHost && l.Addr.IsValid() && !l.Addr.Addr().IsUnspecified() {
		host = l.Addr.Addr().String()
	} else if host == unknownHost && c.isStream {
		host = "localhost"
	}
	authority := net.JoinHostPort(host, strconv.Itoa(int(port)))
	switch {
	case l.Unix != "" || host == "":
		return ""
	case c.isStream && l.UDP:
		return "udp://" + authority
	case c.isStream:
		return "tcp://" + authority
	case usesTLS:
		return "https://" + strings.TrimSuffix(authority, ":443")
	}
	return "http://" + strings.TrimSuffix(authority, ":80")
}

func (c *comparison) exampleURL(origin, path string) string {
	switch {
	case c.isStream:
		return origin
	case origin == "" || path == "":
		return ""
	}
	return origin + string(route.AppendEscapedPath(nil, []byte(path)))
}

// serverTitle returns the first name of a server, or else its address.
func serverTitle(s *config.Server) string {
	if len(s.Names) == 0 || s.Names[0].Name == "" || s.Names[0].Name == "_" {
		return s.Listens[0].Key()
	}
	return fmt.Sprint(flag("~", s.Names[0].Kind == config.NameRegex).text, s.Names[0].Name)
}

// matcherOf returns a function that reports whether any of the expressions matches.
func matcherOf(list []config.Regex) (func(text string) bool, error) {
	var compiled []*variable.Regex
	for _, conf := range list {
		re, err := variable.CompileRegex(nil, conf)
		if err != nil {
			return nil, err
		}
		compiled = append(compiled, re)
	}
	return func(text string) bool {
		return slices.ContainsFunc(compiled, func(re *variable.Regex) bool { return re.MatchWithoutCaptures(nil, []byte(text)) })
	}, nil
}
