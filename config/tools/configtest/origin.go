package configtest

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
)

// origin is the part of a URL that a log may lack.
type origin struct {
	scheme, host string
	port         string // with its colon; empty for the scheme's default
}

func (o origin) String() string { return o.scheme + "://" + o.host + o.port }

func parseOrigin(text string) (origin, error) {
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || strings.TrimSuffix(text, "/") != u.Scheme+"://"+u.Host {
		return origin{}, fmt.Errorf("invalid URL %q for --url; use a value such as https://example.com", text)
	}
	o := origin{scheme: u.Scheme}
	if u.Port() != "" {
		o.port = ":" + u.Port()
	}
	o.host = strings.ToLower(strings.TrimSuffix(u.Host, o.port))
	return o, nil
}

// originTable finds the origins at which a logged request may have arrived.
type originTable struct {
	servers []*config.Server
	given   []origin            // from the user
	guesses map[listener]*guess // for entries without a host
	ports   map[origin][]string // by scheme and exact name, and by scheme alone
	listens map[string]bool     // by port number
}

// listener is what a log entry tells about its listen address. Either part may be empty.
type listener struct{ scheme, port string }

func (l listener) accepts(o origin) bool {
	return cmp.Or(l.scheme, o.scheme) == o.scheme && (l.port == "" || l.port == o.portNumber())
}

func (o origin) portNumber() string {
	switch {
	case o.port != "":
		return o.port[1:]
	case o.scheme == "https":
		return "443"
	}
	return "80"
}

// guess holds the origins of the one site that a listener has.
type guess struct {
	all       []origin
	sites     []origin // those of all whose servers do more than return
	ambiguity error    // why they cannot be used
}

// maxGuessedOrigins bounds how often one request is replayed.
const maxGuessedOrigins = 8

func newOriginTable(servers []*config.Server) *originTable {
	t := &originTable{servers: servers, guesses: map[listener]*guess{}, ports: map[origin][]string{}, listens: map[string]bool{}}
	for _, s := range servers {
		for _, o := range originsOf(s) {
			t.listens[o.portNumber()] = true
			t.addPort(o, "")
			for _, n := range s.Names {
				t.addPort(o, n.Name)
			}
		}
	}
	return t
}

func newGuess(servers []*config.Server, at listener) *guess {
	servers = slices.DeleteFunc(slices.Clone(servers), func(s *config.Server) bool { return !slices.ContainsFunc(originsOf(s), at.accepts) })
	hasNamedSite := slices.ContainsFunc(servers, func(s *config.Server) bool { return hostOf(s) != "" && !onlyReturns(s) })
	siteByScheme := map[string]*config.Server{}
	hasSeveralSites := false
	var sites, others []origin
	for _, s := range servers {
		for _, o := range originsOf(s) {
			switch {
			case !at.accepts(o):
			case onlyReturns(s):
				others = append(others, o)
			case hostOf(s) != "" || !hasNamedSite:
				hasSeveralSites = hasSeveralSites || cmp.Or(siteByScheme[o.scheme], s) != s
				siteByScheme[o.scheme] = s
				sites = append(sites, o)
			}
		}
	}
	slices.SortStableFunc(sites, func(a, b origin) int { return strings.Compare(b.scheme, a.scheme) }) // https first
	g := &guess{all: append(sites, others...), sites: sites}
	switch {
	case len(g.all) == 0 && at.scheme != "":
		g.ambiguity = noListenerError(at.scheme)
	case len(g.all) == 0:
		g.ambiguity = errors.New("no HTTP server listens on a TCP port")
	case hasSeveralSites || len(g.all) > maxGuessedOrigins:
		g.ambiguity = fmt.Errorf("the log has no host names, and the configuration has several sites; "+
			"add $host to the log_format, or name the sites of this log, as in: --url %s",
			strings.Join(originNames(g.all[:min(len(g.all), maxGuessedOrigins)]), " --url "))
	}
	return g
}

func noListenerError(scheme string) error {
	return fmt.Errorf("the log has a request with the scheme %.20q, for which no server listens; --url selects a part of the log", scheme)
}

func originNames(list []origin) (names []string) {
	for _, o := range list {
		names = append(names, o.String())
	}
	return names
}

func (t *originTable) addPort(o origin, host string) {
	key := origin{scheme: o.scheme, host: host}
	if ports := t.ports[key]; !slices.Contains(ports, o.port) {
		t.ports[key] = append(ports, o.port)
		slices.Sort(t.ports[key])
	}
}

// onlyReturns reports whether a server answers all requests alike, as one that redirects to HTTPS does.
func onlyReturns(s *config.Server) bool {
	return slices.ContainsFunc(s.Rewrite, func(step config.RewriteInstruction) bool {
		_, isReturn := step.(*config.Return)
		return isReturn
	})
}

// hostOf returns a host name that selects s, or "".
func hostOf(s *config.Server) string {
	for _, n := range s.Names {
		if n.Kind != config.NameRegex && n.Name != "" && n.Name != "_" {
			return strings.TrimPrefix(strings.ReplaceAll(n.Name, "*", "www"), ".")
		}
	}
	return ""
}

func originsOf(s *config.Server) (list []origin) {
	for _, l := range s.Listens {
		o := origin{scheme: "http", host: cmp.Or(hostOf(s), "localhost"), port: ":" + strconv.Itoa(int(l.Port))}
		defaultPort := ":80"
		if l.SSL || l.Port == 443 { // another server on the port may have the parameter
			o.scheme = "https"
			defaultPort = ":443"
		}
		if o.port == defaultPort {
			o.port = ""
		}
		if l.Unix == "" && !l.UDP && !slices.Contains(list, o) {
			list = append(list, o)
		}
	}
	return list
}

// find returns the candidates for an entry, the likeliest first. There are none if the user has asked for other hosts.
func (t *originTable) find(e *logEntry) ([]origin, error) {
	at := listener{scheme: e.Scheme}
	if t.listens[e.Port] { // otherwise the ports have changed, as in a trial beside nginx
		at.port = e.Port
	}
	switch {
	case t.given != nil:
		return slices.DeleteFunc(slices.Clone(t.given), func(o origin) bool { return cmp.Or(e.Host, o.host) != o.host || !at.accepts(o) }), nil
	case e.Host != "":
		return t.findHost(e.Host, at)
	}
	g := t.guesses[at]
	if g == nil {
		g = newGuess(t.servers, at)
		t.guesses[at] = g
	}
	if g.ambiguity != nil && e.fields.hasHost() { // this request had none
		return nil, nil
	}
	mayBeFromOtherServer := e.Status/100 == 3 || e.Status == statusNoResponse || g.sites == nil
	if mayBeFromOtherServer {
		return g.all, g.ambiguity
	}
	return g.sites, g.ambiguity // a server with "return 200" would hide every broken location
}

func (t *originTable) findHost(host string, at listener) (list []origin, err error) {
	for _, name := range []string{host, ""} {
		for _, scheme := range []string{"https", "http"} {
			for _, port := range t.ports[origin{scheme: scheme, host: name}] {
				if o := (origin{scheme: scheme, host: host, port: port}); at.accepts(o) && len(list) < maxGuessedOrigins {
					list = append(list, o)
				}
			}
		}
		if list != nil {
			return list, nil
		}
	}
	if at.port != "" { // plain HTTP on a TLS port
		return nil, nil
	}
	return nil, noListenerError(at.scheme)
}
