package config

import (
	"net/netip"
	"strings"
)

// DebugConnection is one debug_connection directive. One of Prefix, Host and Unix is set.
type DebugConnection struct {
	Pos    Pos
	Prefix netip.Prefix
	Host   string // a name to resolve
	Unix   bool   // all clients of unix sockets
}

func addDebugConnection(s *blockScope, d *Directive) error {
	c := DebugConnection{Pos: d.Pos}
	text := d.Args[0]
	prefix, isNetwork := s.parseNetwork(d, text)
	switch {
	case isNetwork:
		c.Prefix = prefix
	case text == "unix:":
		c.Unix = true
	case text == "", strings.ContainsAny(text, "/:"): // not an error, because nginx without --with-debug accepts any value
		s.warn(d.Pos, `"debug_connection" is ignored: "`+text+`" is not an address, a CIDR range, a host name or "unix:"`, "")
		return nil
	default:
		c.Host = text
	}
	s.mainConfig.DebugConnections = append(s.mainConfig.DebugConnections, c)
	return nil
}
