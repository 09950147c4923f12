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
	given     []origin            // from the user
	guessed   []origin            // for entries without a host
	sites     []origin            // those of guessed whose servers do more than return
	ambiguity error               // why guessed cannot be used
	ports     map[origin][]string // by scheme and exact name, and by scheme alone
}

// maxGuessedOrigins bounds how often one request is replayed.
const maxGuessedOrigins = 8

func newOriginTable(servers []*config.Server) *originTable {
	t := &originTable{ports: map[origin][]string{}}
	hasNamedSite := slices.ContainsFunc(servers, func(s *config.Server) bool { return hostOf(s) != "" && !onlyReturns(s) })
	siteByScheme := map[string]*config.Server{}
	hasSeveralSites := false
	var sites, others []origin
	for _, s := range servers {
		for _, o := range originsOf(s) {
			t.addPort(o, "")
			for _, n := range s.Names {
				t.addPort(o, n.Name)
			}
			switch {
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
	t.sites = sites
	t.guessed = append(sites, others...)
	switch {
	case len(t.guessed) == 0:
		t.ambiguity = errors.New("no HTTP server listens on a TCP port")
	case hasSeveralSites || len(t.guessed) > maxGuessedOrigins:
		t.ambiguity = fmt.Errorf("the log has no host names, and the configuration has several sites; name those of this log, as in: --url %s",
			strings.Join(originNames(t.guessed[:min(len(t.guessed), maxGuessedOrigins)]), " --url "))
	}
	return t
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
func (t *originTable) find(e *logEntry, logged int) (list []origin, err error) {
	mayBeFromOtherServer := logged/100 == 3 || logged == statusNoResponse || t.sites == nil
	switch {
	case t.given != nil:
		for _, o := range t.given {
			if cmp.Or(e.Host, o.host) == o.host && cmp.Or(e.Scheme, o.scheme) == o.scheme {
				list = append(list, o)
			}
		}
		return list, nil
	case e.Host == "" && mayBeFromOtherServer:
		return t.guessed, t.ambiguity
	case e.Host == "": // a server with "return 200" would hide every broken location
		return t.sites, t.ambiguity
	}
	for _, name := range []string{e.Host, ""} {
		for _, scheme := range []string{"https", "http"} {
			for _, port := range t.ports[origin{scheme: scheme, host: name}] {
				if cmp.Or(e.Scheme, scheme) == scheme && len(list) < maxGuessedOrigins {
					list = append(list, origin{scheme: scheme, host: e.Host, port: port})
				}
			}
		}
		if list != nil {
			return list, nil
		}
	}
	return nil, fmt.Errorf("the log has a request with the scheme %.20q, for which no server listens; --url selects a part of the log", e.Scheme)
}
