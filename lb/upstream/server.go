package upstream

import (
	"slices"

	"github.com/weir-lb/weir/config"
)

// Server is one server line of an upstream with its resolved addresses. Each address becomes one peer. Fields have no
// implicit defaults: the caller fills in nginx's.
type Server struct {
	// ID identifies the line across reloads. If it is empty, Name is used.
	ID string
	// Name is the address as configured, with a port only if one was given.
	Name  string
	Addrs []Addr

	// Query is the DNS query whose answers supply Addrs, or zero if Addrs is fixed. Port applies to answers without a
	// port.
	Query config.Question
	Port  uint16
	// Line is the ID of the parent line if this server is one of its SRV records. If it is zero, LineID is used.
	Line ServerID

	config.ServerParams // without a Route, the sticky ID is the MD5 of the address
}

// NewServer returns the Server for a configuration line. unresolved is true for a host name without the resolve
// parameter; the caller must then fill in Addrs.
func NewServer(line *config.UpstreamServer) (s Server, unresolved bool) {
	s = Server{Name: line.Address, ServerParams: line.ServerParams}
	at, fixed := line.LiteralAddr()
	switch {
	case line.Unix != "":
		s.Addrs = []Addr{{Path: line.Unix}}
	case fixed:
		s.Addrs = []Addr{{AddrPort: at}}
	case line.Resolve:
		s.Query, s.Port = config.Question{Host: line.Host, Service: line.Service}, line.Port
	default:
		return s, true
	}
	return s, false
}

// ConfigLine returns the server as a configuration file line.
func (s *Server) ConfigLine() config.ServerLine {
	return config.ServerLine{Address: s.Name, Service: s.Query.Service, Resolve: s.needsDNS(), ServerParams: s.ServerParams}
}

// needsDNS reports whether the server's addresses are resolved at run time.
func (s *Server) needsDNS() bool { return s.Query != config.Question{} }

// identity returns the string that identifies the line across reloads.
func (s *Server) identity() string {
	if s.ID != "" {
		return s.ID
	}
	return s.Name
}

// LineID returns the ID of the whole server line. A line with one fixed address has one peer with the same ID.
func (s *Server) LineID(upstream config.UpstreamKey) ServerID {
	switch {
	case s.Route != "":
		return NewServerID(upstream, s.Route)
	case s.Query.Service != "":
		return NewServerID(upstream, s.Name+" "+s.Query.Service)
	}
	return NewServerID(upstream, s.Name)
}

// equal reports whether two servers are the same in every field.
func (s *Server) equal(o *Server) bool {
	return s.ID == o.ID && s.Name == o.Name && slices.Equal(s.Addrs, o.Addrs) && s.Query == o.Query && s.Port == o.Port && s.Line == o.Line && s.ServerParams == o.ServerParams
}

// isValidFor reports whether the server's parameters are valid with method m.
func (s *Server) isValidFor(m *config.Method) bool {
	return s.Check() == nil && (!s.Backup || m.AllowsBackup())
}
