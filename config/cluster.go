package config

import (
	"net/netip"
	"slices"
	"strings"
)

// setData parses the data directory, which holds a node's persistent state. The directive means the same in the main
// context and in the cluster block.
func setData(s *scope, d *Directive) error {
	switch {
	case d.Args[0] == "":
		return directiveError(d, "invalid value")
	case s.main.Data != "":
		return directiveError(d, "is duplicate")
	}
	s.main.Data = s.prefixPath(d.Args[0])
	return nil
}

// setCluster walks the cluster block.
func setCluster(s *scope, d *Directive) error {
	c := s.child(d, InCluster)
	c.cluster = &Cluster{Pos: d.Pos, Node: s.opts.Hostname}
	s.cfg.Cluster = c.cluster
	if c.walk(d.Block) {
		s.deferred = append(s.deferred, c.checkCluster)
	}
	return nil
}

// checkCluster checks that the cluster block has all required directives.
func (s *scope) checkCluster() error {
	c := s.cluster
	for _, needed := range []struct {
		name  string
		given bool
	}{{"name", c.Name != ""}, {"listen", c.Listen.IsValid()}, {"secret", c.Secret != ""}, {"data", s.main.Data != ""}} {
		if !needed.given {
			return c.Pos.Errorf(`no "%s" is defined in the "cluster" block`, needed.name)
		}
	}
	if !isNodeName(c.Node) {
		return c.Pos.Errorf(`the host name "%s" cannot be the name of a node, define "node" in the "cluster" block`, c.Node)
	}
	if err := c.checkAddresses(); err != nil {
		return err
	}
	s.checkAllow()
	if !s.seen["expect"] && len(c.Join) == 0 {
		c.Expect = 1
	}
	return nil
}

// checkAllow warns if the allow list omits this node, because other nodes with the same list would reject it. That is a
// typo, unless each node lists only the others.
func (s *scope) checkAllow() {
	own := s.cluster.Listen.Addr()
	if len(s.cluster.Allow) > 0 && !slices.ContainsFunc(s.cluster.Allow, func(p netip.Prefix) bool { return p.Contains(own) }) {
		s.warn(s.cluster.Pos, `"allow" in the "cluster" block does not name `+own.String()+`, the address of this node`,
			"another node with the same list would refuse this one")
	}
}

// setNodeName returns a setter for a node or cluster name.
func setNodeName(at func(*Cluster) *string) setter {
	return func(s *scope, d *Directive) error {
		if !isNodeName(d.Args[0]) {
			return directiveError(d, "invalid value")
		}
		*at(s.cluster) = d.Args[0]
		return nil
	}
}

// maxNodeName is the maximum length in bytes of a node or cluster name.
const maxNodeName = 63

// isNodeName reports whether s is a valid node or cluster name. Host names are valid; anything that would need quoting
// is not.
func isNodeName(s string) bool {
	return len(s) <= maxNodeName && !strings.Contains("."+s+".", "..") && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("._-", c)
	})
}

func setClusterListen(s *scope, d *Directive) error {
	hp, errMsg := parseHostPort(d.Args[0], DefaultClusterPort, false)
	if errMsg != "" {
		return d.Pos.Errorf(`%s in "%s" of the "listen" directive`, errMsg, d.Args[0])
	}
	addr, err := netip.ParseAddr(strings.Trim(hp.host, "[]"))
	switch {
	case err != nil || addr.IsUnspecified() || hp.unix != "":
		return d.Pos.Errorf(`"listen" in the "cluster" block needs the IP address at which the other nodes reach this one, not "%s"`, d.Args[0])
	case hp.port == 65535:
		return d.Pos.Errorf(`invalid port in "%s" of the "listen" directive: the next one is needed, too`, d.Args[0])
	}
	s.cluster.Listen = netip.AddrPortFrom(addr, hp.port)
	return nil
}

func setJoin(s *scope, d *Directive) error {
	for _, a := range d.Args {
		j, errMsg := parseJoin(a)
		if errMsg != "" {
			return d.Pos.Errorf(`%s in "%s" of the "join" directive`, errMsg, a)
		}
		s.cluster.Join = append(s.cluster.Join, j)
	}
	s.deferred = append(s.deferred, func() error { return s.checkJoin(d) })
	return nil
}

// checkJoin rejects a join address outside the allow list, because that node's responses would be dropped.
func (s *scope) checkJoin(d *Directive) error {
	for _, a := range d.Args {
		j, _ := parseJoin(a)
		if addr, err := netip.ParseAddr(j.Host); err == nil && !s.cluster.Allows(addr) {
			return d.Pos.Errorf(`"%s" of the "join" directive is not among the addresses of the "allow" directive`, a)
		}
	}
	return nil
}

// setClusterAllow parses addresses and networks with the syntax of a server's allow directive. Unix sockets are
// rejected, because nodes never connect through one.
func setClusterAllow(s *scope, d *Directive) error {
	for _, a := range d.Args {
		if a == "all" {
			s.cluster.Allow = append(s.cluster.Allow, netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0))
			continue
		}
		p, ok := s.parseNetwork(d, a)
		if !ok {
			return d.Pos.Errorf(`invalid parameter "%s"`, a)
		}
		s.cluster.Allow = append(s.cluster.Allow, p)
	}
	return nil
}

// parseJoin parses "address", "address:port", "name", "name:port", or an SRV name, which begins with an underscore.
func parseJoin(a string) (JoinAddress, string) {
	hp, errMsg := parseHostPort(a, DefaultClusterPort, false)
	service := strings.HasPrefix(hp.host, "_")
	switch {
	case errMsg != "":
		return JoinAddress{}, errMsg
	case hp.unix != "":
		return JoinAddress{}, "invalid host"
	case service && hp.portSet:
		return JoinAddress{}, "unexpected port"
	case service:
		return JoinAddress{Host: hp.host, Service: true}, ""
	}
	host := strings.Trim(hp.host, "[]")
	if _, err := netip.ParseAddr(host); err != nil && (hp.host != host || strings.ContainsAny(host, " :@")) {
		return JoinAddress{}, "invalid host"
	}
	return JoinAddress{Host: host, Port: hp.port}, ""
}

func setExpect(s *scope, d *Directive) error {
	n, ok := parseNumber(d.Args[0])
	if !ok || n == 0 {
		return directiveError(d, "invalid value")
	}
	s.cluster.Expect = n
	return nil
}

func setSecret(s *scope, d *Directive) error {
	if d.Args[0] == "" {
		return directiveError(d, "invalid value")
	}
	s.cluster.Secret = s.confPath(d.Args[0])
	return nil
}
