package config

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// ProviderKind is the type of a service discovery provider.
type ProviderKind string

// The providers that a discovery block can define. DNS needs no block; see Resolver.
const (
	Consul     ProviderKind = "consul"
	Kubernetes ProviderKind = "kubernetes"
)

// DiscoveryProvider is a discovery block: the address of a service registry, and the credentials for it.
type DiscoveryProvider struct {
	Pos  Pos
	Kind ProviderKind
	Name string // used in discovery=NAME on a server line; defaults to the provider's kind

	Address    string // host:port
	TLS        bool
	ServerName string // name to verify in the registry's TLS certificate; empty for the host of Address
	Timeout    time.Duration

	// Absolute paths; each may be empty.
	TokenFile, TrustedCertificate, Certificate, CertificateKey string
	NamespaceFile                                              string // file that holds the default Kubernetes namespace

	LocalityMeta string // the key of Consul's service or node metadata that holds a locality

	// KeepNotFound keeps an upstream's servers when their service is no longer registered.
	KeepNotFound bool
}

// InCluster reports whether the provider is the API server of the Kubernetes cluster in which weir runs. Address is then only
// the fallback for a pod whose environment does not name the API server.
func (p *DiscoveryProvider) InCluster() bool { return p.NamespaceFile == serviceAccountDir+"namespace" }

// Files returns the files that the provider reads.
func (p *DiscoveryProvider) Files() []string {
	files := []string{p.TokenFile, p.TrustedCertificate, p.Certificate, p.CertificateKey, p.NamespaceFile}
	return slices.DeleteFunc(files, func(name string) bool { return name == "" })
}

// FindProvider returns the discovery provider with the given name, or nil.
func (m *Main) FindProvider(name string) *DiscoveryProvider {
	if i := slices.IndexFunc(m.Providers, func(p *DiscoveryProvider) bool { return p.Name == name }); i >= 0 {
		return m.Providers[i]
	}
	return nil
}

// ServiceSelector holds the parameters with which a server line selects instances of a provider's service. It is zero for
// other lines.
type ServiceSelector struct {
	Provider   string `json:"provider"`
	Tags       string `json:"tags,omitempty"`       // Consul: required tags, sorted and separated by commas
	Datacenter string `json:"datacenter,omitempty"` // used only by Consul
	Namespace  string `json:"namespace,omitempty"`  // used only by Kubernetes
	Port       string `json:"port,omitempty"`       // Kubernetes: the name of a Service port, or a target port number
	IPFamily   string `json:"ip_family,omitempty"`  // IPv4Only, IPv6Only, BothIPFamilies or empty
}

// The values of the server parameter ip_family. Without it, only a dual-stack pod is restricted to one family, IPv4.
const (
	IPv4Only       = "ipv4"
	IPv6Only       = "ipv6"
	BothIPFamilies = "both"
)

// IsZero reports whether the server line has no discovery= parameter.
func (s ServiceSelector) IsZero() bool { return s.Provider == "" }

// String returns the selector as parameters of a server line. Its format must stay stable, because server IDs and the
// keys of stored endpoints are derived from it.
func (s ServiceSelector) String() string { return strings.Join(s.args(), " ") }

func (s ServiceSelector) args() (words []string) {
	for _, p := range [][2]string{
		{"discovery", s.Provider}, {"tag", s.Tags}, {"datacenter", s.Datacenter}, {"namespace", s.Namespace}, {"port", s.Port},
		{"ip_family", s.IPFamily},
	} {
		if p[1] != "" {
			words = append(words, p[0]+"="+p[1])
		}
	}
	return words
}

// ConfigFileOnlyArgs returns the line's service discovery, locality and priorities parameters, which cannot be changed at run time.
func (s *ServerLine) ConfigFileOnlyArgs() []string {
	args := s.Discovery.args()
	if s.Locality != "" {
		args = append(args, "locality="+s.Locality)
	}
	if s.Priorities != "" {
		args = append(args, "priorities="+s.Priorities)
	}
	return args
}

// LocalityPreference is the prefer_locality directive. A node uses only the servers of its own locality while at least
// MinServers of them, and at least MinPercent percent, are available. It is zero without the directive.
type LocalityPreference struct {
	Pos        Pos
	MinServers int
	MinPercent int
}

// serviceAccountDir is where Kubernetes mounts a pod's credentials.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"

func discoveryDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "discovery", allowedContexts: InMain, allowedArgs: args1 | args2 | argsBlock, repeatable: true, apply: setDiscoveryProvider,
			secretsInBlock: secretFinders{"token_file": keyFileFrom(0), "certificate_key": keyFileFrom(0)}},
		{name: "locality", allowedContexts: InMain | InCluster, allowedArgs: args1, apply: setNodeLocality},
		{name: "prefer_locality", allowedContexts: InUpstream | InStreamUpstream, allowedArgs: args0 | args1 | args2, apply: setLocalityPreference},
	}
}

// setDiscoveryProvider parses a discovery block.
func setDiscoveryProvider(s *blockScope, d *Directive) error {
	p := &DiscoveryProvider{Pos: d.Pos, Kind: ProviderKind(d.Args[0]), Name: d.Args[len(d.Args)-1], Timeout: defaultDiscoveryTimeout}
	switch {
	case p.Kind != Consul && p.Kind != Kubernetes:
		return d.Pos.Errorf(`unknown discovery provider "%s", it must be "consul" or "kubernetes"`, p.Kind)
	case !isNodeName(p.Name):
		return d.Pos.Errorf(`invalid discovery provider name "%s"`, p.Name)
	case s.mainConfig.FindProvider(p.Name) != nil:
		return d.Pos.Errorf(`duplicate discovery provider "%s"`, p.Name)
	}
	s.mainConfig.Providers = append(s.mainConfig.Providers, p)
	file := func(at *string) directiveSetter {
		return func(s *blockScope, d *Directive) error {
			*at = s.fileFromConfDir(d.Pos, d.Args[0], FileInput)
			return nil
		}
	}
	setters := map[string]directiveSetter{
		"address": p.setAddress, "token_file": file(&p.TokenFile), "trusted_certificate": file(&p.TrustedCertificate),
		"certificate": file(&p.Certificate), "certificate_key": file(&p.CertificateKey),
		"server_name": stringSetter(func(*blockScope) *string { return &p.ServerName }),
		"timeout":     msecSetter(func(*blockScope) *time.Duration { return &p.Timeout }),
		"not_found":   p.setNotFound,
	}
	if p.Kind == Consul {
		setters["locality_meta"] = stringSetter(func(*blockScope) *string { return &p.LocalityMeta })
		p.LocalityMeta = "zone"
	}
	for _, line := range d.Block {
		set := setters[line.Name]
		switch {
		case set == nil:
			return unknownDirective(line, slices.Sorted(maps.Keys(setters))...)
		case line.Open:
			return line.Pos.Errorf(`unexpected "{"`)
		case len(line.Args) != 1:
			return argCountError(line)
		case !s.markDirectiveSeen("discovery " + p.Name + " " + line.Name):
			return directiveError(line, "is duplicate")
		case line.Args[0] == "" || hasVars(line.Args[0]):
			return directiveError(line, "must not be empty or contain variables")
		}
		if err := set(s, line); err != nil {
			return err
		}
	}
	if p.Kind == Kubernetes && p.Address == "" {
		p.useServiceAccount(func(path string) string { return s.recordFile(d.Pos, path, FileInput) })
	}
	return p.check(s)
}

const defaultDiscoveryTimeout = 10 * time.Second

// InClusterProvider returns the provider of an empty "discovery kubernetes" block.
func InClusterProvider() *DiscoveryProvider {
	p := &DiscoveryProvider{Kind: Kubernetes, Name: string(Kubernetes), Timeout: defaultDiscoveryTimeout}
	p.useServiceAccount(func(path string) string { return path })
	return p
}

// useServiceAccount fills in the in-cluster defaults from the pod's Kubernetes service account. They never apply to an
// explicitly configured address, which would otherwise receive the pod's token.
func (p *DiscoveryProvider) useServiceAccount(recordFile func(path string) string) {
	p.Address = "kubernetes.default.svc:443"
	p.TLS = true
	p.NamespaceFile = recordFile(serviceAccountDir + "namespace")
	if p.TokenFile == "" {
		p.TokenFile = recordFile(serviceAccountDir + "token")
	}
	if p.TrustedCertificate == "" {
		p.TrustedCertificate = recordFile(serviceAccountDir + "ca.crt")
	}
}

func (p *DiscoveryProvider) setAddress(_ *blockScope, d *Directive) error {
	addr, isHTTP := cutPrefixFold(d.Args[0], "http://")
	port := uint16(80)
	if !isHTTP {
		addr, p.TLS = cutPrefixFold(addr, "https://")
		port = 443
	}
	addr = strings.TrimSuffix(addr, "/")
	hp, errMsg := parseHostPort(addr, port, false)
	if errMsg != "" || (!isHTTP && !p.TLS) || hp.unixPath != "" || strings.ContainsAny(addr, "/@?# ") {
		return d.Pos.Errorf(`invalid address "%s": expected http://HOST[:PORT] or https://HOST[:PORT]`, d.Args[0])
	}
	p.Address = hp.String()
	return nil
}

func (p *DiscoveryProvider) setNotFound(_ *blockScope, d *Directive) error {
	if d.Args[0] != "keep" && d.Args[0] != "remove" {
		return d.Pos.Errorf(`invalid value "%s" in "not_found" directive, it must be "keep" or "remove"`, d.Args[0])
	}
	p.KeepNotFound = d.Args[0] == "keep"
	return nil
}

func (p *DiscoveryProvider) check(s *blockScope) error {
	switch {
	case p.Address == "":
		return p.Pos.Errorf(`no "address" is defined in the "discovery" block`)
	case p.Timeout <= 0:
		return p.Pos.Errorf(`"timeout" in the "discovery" block must be greater than 0`)
	case (p.Certificate == "") != (p.CertificateKey == ""):
		return p.Pos.Errorf(`"certificate" and "certificate_key" in the "discovery" block must be used together`)
	case !p.TLS && p.TrustedCertificate+p.Certificate+p.ServerName != "":
		return p.Pos.Errorf(`the "discovery" block has TLS settings, but its address does not begin with "https://"`)
	}
	if at, _ := netip.ParseAddrPort(p.Address); !p.TLS && p.TokenFile != "" && !at.Addr().IsLoopback() && !strings.HasPrefix(p.Address, "localhost:") {
		s.warn(p.Pos, `the token of discovery provider "`+p.Name+`" is sent unencrypted`, `begin the address with "https://"`)
	}
	return nil
}

// IsLocalityName reports whether name is a valid locality, such as "eu-west-1a".
func IsLocalityName(name string) bool { return isNodeName(name) }

func setNodeLocality(s *blockScope, d *Directive) error {
	switch {
	case !IsLocalityName(d.Args[0]):
		return directiveError(d, "invalid value")
	case s.mainConfig.Locality != "":
		return directiveError(d, "is duplicate")
	}
	s.mainConfig.Locality = d.Args[0]
	return nil
}

func setLocalityPreference(s *blockScope, d *Directive) error {
	p := LocalityPreference{Pos: d.Pos, MinServers: 1, MinPercent: 70}
	for _, a := range d.Args {
		ok := false
		switch name, v, _ := strings.Cut(a, "="); name {
		case "min_servers":
			p.MinServers, ok = parseNumber(v)
			ok = ok && p.MinServers > 0
		case "min_available":
			p.MinPercent, ok = parseNumber(strings.TrimSuffix(v, "%"))
			ok = ok && p.MinPercent <= 100 && strings.HasSuffix(v, "%")
		}
		if !ok {
			return invalidParam(d, a)
		}
	}
	s.upstream.PreferLocality = p
	return nil
}

// configFileOnlyField returns the field of a server parameter that only the configuration file may set, or nil for other names.
func (u *UpstreamServer) configFileOnlyField(name string) *string {
	switch name {
	case "discovery":
		return &u.Discovery.Provider
	case "tag":
		return &u.Discovery.Tags
	case "datacenter":
		return &u.Discovery.Datacenter
	case "namespace":
		return &u.Discovery.Namespace
	case "port":
		return &u.Discovery.Port
	case "ip_family":
		return &u.Discovery.IPFamily
	case "locality":
		return &u.Locality
	case "priorities":
		return &u.Priorities
	}
	return nil
}

// rejectConfigFileOnlyParams returns an error if the arguments of a server line from the API or a state file have a parameter that
// only the configuration file may set.
func rejectConfigFileOnlyParams(at Pos, params []string) error {
	for _, p := range params {
		if name, _, _ := strings.Cut(p, "="); new(UpstreamServer).configFileOnlyField(name) != nil {
			return at.Errorf(`parameter "%s" can only be set in the configuration file`, name)
		}
	}
	return nil
}

// parseConfigFileOnlyParam stores the value of the server parameter name in *at, the field that configFileOnlyField returned.
// Repeated tag= parameters accumulate.
func parseConfigFileOnlyParam(at *string, name, value string) (ok bool) {
	if name != "tag" {
		ok = *at == "" && isNodeName(value)
		*at = value
		return ok
	}
	if *at != "" {
		value += "," + *at
	}
	tags := slices.Compact(slices.Sorted(strings.SplitSeq(value, ",")))
	*at = strings.Join(tags, ",")
	return tags[0] != ""
}

// checkDiscoveryParams returns an error if the server's address or other parameters conflict with its discovery= parameter.
func (u *UpstreamServer) checkDiscoveryParams() error {
	switch {
	case u.Discovery == ServiceSelector{}:
		return nil
	case u.Discovery.IsZero():
		return u.Pos.Errorf(`"%s" requires the "discovery" parameter`, u.Discovery)
	case u.Resolve || u.Service != "":
		return u.Pos.Errorf(`"discovery" cannot be combined with "resolve" or "service"`)
	case !slices.Contains([]string{"", IPv4Only, IPv6Only, BothIPFamilies}, u.Discovery.IPFamily):
		return u.Pos.Errorf(`invalid parameter "ip_family=%s", it must be "ipv4", "ipv6" or "both"`, u.Discovery.IPFamily)
	case u.PortSet:
		return u.Pos.Errorf(`service "%s" may not have a port: the discovery provider supplies it`, u.Address)
	case !u.HasHostname() || !isWordWithDotsOrHyphens(u.Host) || u.Host[0] == '.':
		return u.Pos.Errorf(`invalid service name "%s"`, u.Address)
	}
	return nil
}

// checkDiscovery checks the discovery providers and localities that an upstream uses against those declared in the main
// context.
func (b *builder) checkDiscovery(u *Upstream) error {
	for i := range u.Servers {
		s := &u.Servers[i]
		if s.Discovery.IsZero() {
			continue
		}
		switch p := b.cfg.FindProvider(s.Discovery.Provider); {
		case p == nil && b.opts.sharedConfigLoader != nil:
			return s.Pos.Errorf(`unknown discovery provider "%s": define it with a "discovery" block in each node's own file, `+
				`not in the shared configuration, and reload`, s.Discovery.Provider)
		case p == nil:
			return s.Pos.Errorf(`unknown discovery provider "%s": define it with a "discovery" block in the main context`, s.Discovery.Provider)
		case u.Zone == "":
			return s.Pos.Errorf(`service discovery requires a "zone" directive in upstream "%s"`, u.Name)
		case p.Kind != Consul && s.Discovery.Tags+s.Discovery.Datacenter != "":
			return s.Pos.Errorf(`"tag" and "datacenter" apply only to Consul`)
		case p.Kind != Kubernetes && s.Discovery.Namespace+s.Discovery.Port != "":
			return s.Pos.Errorf(`"namespace" and "port" apply only to Kubernetes`)
		case p.Kind == Kubernetes && strings.Contains(s.Host, "."):
			return s.Pos.Errorf(`invalid Service name "%s": write the name alone, and the namespace as "namespace="`, s.Host)
		}
	}
	switch p := u.PreferLocality; {
	case p.MinServers == 0:
	case u.Method.Kind == Hash || u.Method.Kind == IPHash:
		return p.Pos.Errorf(`"prefer_locality" cannot be combined with "hash" or "ip_hash", which must pick the same server on all nodes`)
	case b.cfg.Locality == "":
		b.warn(p.Pos, `"prefer_locality" has no effect because this node has no locality`, `set "locality" in the main context`)
	}
	return nil
}
