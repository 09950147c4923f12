package ingress

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
)

// route sends the requests for a host and a path to a backend.
type route struct {
	owner    *ingress
	host     string // empty for the default server
	path     string
	pathType string
	isExact  bool
	backend  *backend

	isRegex     bool // it puts its host into regex mode
	isRewritten bool
	isFallback  bool // it gets only what no other route claims
	isImplied   bool // a fallback to the controller's default backend
	isClosed    bool
	pattern     string // the path in regex mode
}

// subject names r in a finding.
func (r *route) subject() string { return cmp.Or(r.host, "*") + r.path }

var unusualPathCharacter = regexp.MustCompile(`[^A-Za-z0-9/._-]`)

// addRoutes reads the rules and the default backend.
func (in *ingress) addRoutes() {
	spec := &in.object.Spec
	seen := map[string]bool{}
	for _, rule := range spec.Rules {
		host, err := hostName(rule.Host)
		if err != nil && rule.Host != "" {
			in.findings.add(rule.Host, Closed, "invalid host: %v", err)
			continue
		}
		if !seen[host] {
			seen[host] = true
			in.hosts = append(in.hosts, host)
		}
		for _, p := range rule.HTTP.Paths {
			in.addPath(host, &p)
		}
	}
	if spec.DefaultBackend != nil {
		in.fallback = &route{owner: in, path: "/", isFallback: true}
		in.resolveBackend(in.fallback, spec.DefaultBackend)
		if len(spec.Rules) == 0 {
			in.hosts = []string{""}
		}
	}
}

func (in *ingress) addPath(host string, p *kube.Path) {
	r := &route{owner: in, host: host, path: cmp.Or(p.Path, "/"), pathType: p.PathType, isExact: p.PathType == "Exact"}
	if _, err := absolutePath(r.path); err != nil {
		in.findings.add(r.subject(), Closed, "invalid path: %v", err)
		return
	}
	target := in.annotationText("rewrite-target") // an invalid one closes the route, but must not change what it matches
	r.isRewritten = target != "" && target != r.path
	r.isRegex = r.isRewritten || in.values["use-regex"].isTrue()
	r.pattern = r.path
	in.routes = append(in.routes, r)
	in.resolveBackend(r, &p.Backend)
	if !unusualPathCharacter.MatchString(r.path) {
		return
	}
	if p.PathType == "Exact" || p.PathType == "Prefix" {
		in.findings.add(r.subject(), Warning, "it is served, but such characters belong in a path of the type ImplementationSpecific")
	}
	switch _, err := regex(r.path); {
	case err != nil && r.isRegex:
		in.closeRoute(r, "invalid regular expression: "+messageOf(err))
		r.shrinkToLiteral()
	case r.isRegex:
	case err != nil || strings.Contains(r.path, "(?") || isLargeRegex(r.path): // another Ingress may start regex mode
		r.pattern = regexp.QuoteMeta(r.path)
	}
}

func (in *ingress) closeRoute(r *route, reason string) {
	in.findings.add(r.subject(), Closed, "%s", reason)
	r.isClosed = true
}

// closed returns r as a route that returns 503.
func (r *route) closed() *route {
	c := *r
	c.isClosed = true
	return &c
}

// shrinkToLiteral replaces an unusable regular expression with its literal beginning, which yields to an equal route of another Ingress.
func (r *route) shrinkToLiteral() {
	if end := strings.IndexAny(r.path, `()[]{}*+?|^$\`); end >= 0 && r.isRegex {
		r.path = strings.TrimSuffix(r.path[:end], ".")
		r.isExact = false
		r.isFallback = true
	}
	r.pattern = regexp.QuoteMeta(r.path)
}
