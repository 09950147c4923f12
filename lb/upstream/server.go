package upstream

import (
	"cmp"
	"net/netip"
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

	// DNSQuery is the DNS name, or the Consul or Kubernetes service, that supplies Addrs; it is zero if Addrs is fixed.
	// Port is used for results that have no port.
	DNSQuery config.Question
	Port     uint16
	// ParentLineID is the ID of the server line that this server was expanded from (SRV record or service endpoint). If
	// it is zero, the server's own LineID is used.
	ParentLineID ServerID

	Locality    string
	Priorities  string // the parameter "priorities", which only states the default
	Terminating bool   // the discovery provider reports that the server is shutting down

	// otherAddr is config.Record.OtherAddr. The two addresses stay separate servers, because their IDs and hash rings depend on that.
	otherAddr netip.Addr

	priority      int32 // see priority.go
	idHasAddress  bool  // an SRV target's ServerID depends on its address even if it has only one
	drainDeadline int64 // when drain_removed drops the server, in Unix milliseconds; 0 while it is listed

	config.ServerParams // the server line's parameters; without route=, the sticky ID is the MD5 of the address
}

// NewServer returns the Server for a configuration line. unresolved is true for a host name without the resolve
// parameter; the caller must then fill in Addrs.
func NewServer(line *config.UpstreamServer) (s Server, unresolved bool) {
	s = Server{Name: line.Address, ServerParams: line.ServerParams, Locality: line.Locality, Priorities: line.Priorities}
	at, fixed := line.LiteralAddr()
	switch {
	case line.Unix != "":
		s.Addrs = []Addr{{Path: line.Unix}}
	case fixed:
		s.Addrs = []Addr{{AddrPort: at}}
	case line.Resolve, !line.Discovery.IsZero():
		s.DNSQuery = line.Question()
		s.Port = line.Port
	default:
		return s, true
	}
	return s, false
}

// ConfigLine returns the server as a configuration file line.
func (s *Server) ConfigLine() config.ServerLine {
	q := &s.DNSQuery
	return config.ServerLine{
		Address:      s.Name,
		Service:      q.Service,
		Resolve:      s.needsDNS() && q.Discovery.IsZero(),
		ServerParams: s.ServerParams,
		Discovery:    q.Discovery,
		Locality:     s.Locality,
		Priorities:   s.Priorities,
	}
}

// ConfigLineID returns the LineID of a server line.
func ConfigLineID(upstream config.UpstreamKey, line *config.ServerLine) ServerID {
	s := Server{Name: line.Address, ServerParams: line.ServerParams, DNSQuery: config.Question{Service: line.Service, Discovery: line.Discovery}}
	return s.LineID(upstream)
}

// needsDNS reports whether the server's addresses are resolved at run time.
func (s *Server) needsDNS() bool { return s.DNSQuery != config.Question{} }

// identity returns the string that identifies the line across reloads.
func (s *Server) identity() string {
	return cmp.Or(s.ID, s.Name)
}

// LineID returns the ID of the whole server line. A line with one fixed address has one peer with the same ID.
func (s *Server) LineID(upstream config.UpstreamKey) ServerID {
	switch {
	case s.Route != "":
		return NewServerID(upstream, s.Route)
	case s.DNSQuery.Service != "":
		return NewServerID(upstream, s.Name+" "+s.DNSQuery.Service)
	case !s.DNSQuery.Discovery.IsZero():
		return NewServerID(upstream, s.Name+" "+s.DNSQuery.Discovery.String())
	}
	return NewServerID(upstream, s.Name)
}

// equal reports whether two servers are the same in every field.
func (s *Server) equal(o *Server) bool {
	return s.ID == o.ID && s.Name == o.Name && slices.Equal(s.Addrs, o.Addrs) && s.DNSQuery == o.DNSQuery &&
		s.Port == o.Port && s.ParentLineID == o.ParentLineID && s.ServerParams == o.ServerParams && s.Priorities == o.Priorities && s.priority == o.priority &&
		s.Locality == o.Locality && s.Terminating == o.Terminating && s.otherAddr == o.otherAddr &&
		s.idHasAddress == o.idHasAddress && s.drainDeadline == o.drainDeadline
}

func (s *Server) isValidFor(m *config.BalancingMethod) bool {
	return s.Check() == nil && !s.isUnsupportedBackup(m)
}

// isUnsupportedBackup reports whether s is a backup server that m does not allow. Every method allows later SRV priorities.
func (s *Server) isUnsupportedBackup(m *config.BalancingMethod) bool {
	return s.Backup && !m.AllowsBackup() && s.ParentLineID == 0
}
