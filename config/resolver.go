package config

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Resolver is a resolver directive.
type Resolver struct {
	Pos     Pos
	Servers []string      // "address:port" or "name:port"; default port 53
	Valid   time.Duration // 0 uses the records' TTL
	NoIPv4  bool
	NoIPv6  bool

	// StatusZone names the zone that counts DNS queries, or is empty.
	StatusZone string
	// KeepNotFound keeps an upstream's servers when their name resolves to NXDOMAIN.
	KeepNotFound bool

	// Search lists the domains to append to a name without a trailing dot, separated by commas.
	Search string
	// NDots is the number of dots from which a name is tried as it is before those domains, instead of after them.
	NDots int
}

const defaultResolverTimeout = 30 * time.Second

// resolverDirectives returns the directives for DNS resolution and service discovery.
func resolverDirectives() []directiveSpec {
	return append(discoveryDirectives(),
		httpDirectiveSpec("resolver", args1OrMore, resolverSetter(func(s *blockScope) **Resolver { return &s.settings.Resolver })),
		httpDirectiveSpec("resolver_timeout", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.settings.ResolverTimeout })),
	)
}

// resolverSetter returns a setter that parses a resolver directive into the field selected by at.
func resolverSetter(at func(*blockScope) **Resolver) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		r := &Resolver{Pos: d.Pos}
		for _, a := range d.Args {
			if err := r.parseArg(d, a); err != nil {
				return err
			}
		}
		if len(r.Servers) == 0 {
			return d.Pos.Errorf("no name servers defined")
		}
		if r.NoIPv4 && r.NoIPv6 {
			return d.Pos.Errorf(`"ipv4" and "ipv6" cannot both be "off"`)
		}
		if r.Search != "" && !slices.ContainsFunc(d.Args, func(a string) bool { return strings.HasPrefix(a, "ndots=") }) {
			r.NDots = 1
		}
		*at(s) = r
		return nil
	}
}

func (r *Resolver) parseArg(d *Directive, a string) error {
	name, v, isParam := strings.Cut(a, "=")
	if !isParam {
		hp, errMsg := parseHostPort(a, 53, false)
		if errMsg != "" {
			return d.Pos.Errorf(`%s in resolver "%s"`, errMsg, a)
		}
		r.Servers = append(r.Servers, hp.String())
		return nil
	}
	ok := true
	switch name {
	case "valid":
		r.Valid, ok = parseTime(v, true)
	case "ipv4":
		r.NoIPv4 = v == "off"
		ok = v == "on" || v == "off"
	case "ipv6":
		r.NoIPv6 = v == "off"
		ok = v == "on" || v == "off"
	case "status_zone":
		r.StatusZone = v
		ok = v != ""
	case "search":
		r.Search = v
		ok = !slices.Contains(strings.Split(v, ","), "")
	case "ndots":
		r.NDots, ok = parseNumber(v)
	case "nxdomain": // the nxdomain parameter is a weir extension
		r.KeepNotFound = v == "keep"
		ok = v == "keep" || v == "remove"
	default:
		ok = false
	}
	if !ok {
		return d.Pos.Errorf(`invalid parameter: %s`, a)
	}
	return nil
}

// checkResolveParam checks the requirements of the "resolve" parameter, after filling in the resolver settings that the
// upstream inherits. Every upstream inherits them, because servers added at run time may need a resolver.
func (h *HTTP) checkResolveParam(u *Upstream) error {
	if u.Resolver == nil {
		u.Resolver = h.Resolver
	}
	if u.ResolverTimeout == 0 && u.Resolver != nil {
		u.ResolverTimeout = h.ResolverTimeout
	}
	for _, s := range u.Servers {
		switch {
		case !s.Resolve:
		case u.Zone == "":
			return s.Pos.Errorf(`resolving names at run time requires upstream "%s" to be in shared memory`, u.Name)
		case u.Resolver == nil:
			return s.Pos.Errorf(`no resolver defined to resolve names at run time in upstream "%s"`, u.Name)
		}
	}
	return nil
}

// Question is what a server line looks up at run time: a DNS name, or a service of a discovery provider.
type Question struct {
	Host      string          `json:"host"`              // host name to resolve, or service name to look up in the discovery provider
	Service   string          `json:"service,omitempty"` // SRV service; empty for an address lookup
	Discovery ServiceSelector `json:"-"`                 // zero for DNS; omitted from JSON because older nodes reject unknown fields in Raft commands
}

// Question returns the DNS name or service to look up for a server that has the resolve or discovery parameter.
func (u *UpstreamServer) Question() Question { return Question{u.Host, u.Service, u.Discovery} }

// String returns the name for messages, such as "app.example.com" or "web (discovery=consul)".
func (q Question) String() string {
	if q.Discovery.IsZero() {
		return q.Host
	}
	return q.Host + " (" + q.Discovery.String() + ")"
}

// Query is a service discovery lookup (Question), with the DNS resolver or discovery provider to send it to.
type Query struct {
	Question
	Resolver *Resolver     // DNS resolver to query; its name servers must be IP addresses, not host names
	Timeout  time.Duration // time limit for one DNS query, across all name servers

	// Provider is the discovery provider to query instead of DNS; it is set if Discovery is set. Resolver is then optional, and
	// resolves the host names that the provider returns.
	Provider *DiscoveryProvider
	// Stored holds the servers from an earlier process or another node. They are kept while a discovery provider may be hiding them, and
	// a shorter DNS answer is checked over TCP.
	Stored []Record
}

// Record is an SRV record with the addresses of its target. A lookup without a service yields a single Record with only
// Addrs set. An endpoint from Consul or Kubernetes is a Record with one address and no Target.
type Record struct {
	Target   string       `json:"target,omitempty"`
	Port     uint16       `json:"port,omitempty"`
	Priority uint16       `json:"priority,omitempty"`
	Weight   uint16       `json:"weight,omitempty"`
	Addrs    []netip.Addr `json:"addrs,omitempty"`

	// Locality, Terminating and OtherAddr come only from discovery providers, never from DNS. Raft commands must not carry them.
	Locality    string `json:"-"`
	Terminating bool   `json:"-"` // the endpoint is shutting down and accepts only existing sticky sessions
	// OtherAddr is the address in the other IP family of a dual-stack pod or instance, which has a Record of its own.
	OtherAddr netip.Addr `json:"-"`
}

// Equal reports whether r and o are equal.
func (r Record) Equal(o Record) bool {
	return r.Target == o.Target && r.Port == o.Port && r.Priority == o.Priority && r.Weight == o.Weight && slices.Equal(r.Addrs, o.Addrs) &&
		r.Locality == o.Locality && r.Terminating == o.Terminating && r.OtherAddr == o.OtherAddr
}
