package ingress

import (
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// Closing an Ingress must not admit a request that was refused before. So a closed Ingress keeps its locations, which return 503, and
// what it adds to its host. If a rule for the whole host is itself the fault, the routes that it protected are closed too.

// closedFor returns a closed copy of the Ingress. If that is closed already, the copy is stripped.
func (in *ingress) closedFor(reason string) *ingress {
	c := *in
	c.isStripped = in.isClosed
	c.isClosed = true
	c.findings = slices.Clone(in.findings)
	c.findings.add("spec", Closed, "%s", reason)
	c.routes = nil
	for _, r := range in.routes {
		copied := *r
		copied.owner = &c
		if c.isStripped {
			copied.shrinkToLiteral()
		}
		c.routes = append(c.routes, &copied)
	}
	return &c
}

// annotationText returns an annotation as it was written, even if it is invalid.
func (in *ingress) annotationText(name string) string {
	return strings.TrimSpace(in.object.Metadata.Annotations[in.settings.AnnotationPrefix+"/"+name])
}

// hasLost reports whether the Ingress has an annotation for the whole host that cannot be applied.
func (in *ingress) hasLost(name string) bool {
	switch {
	case !in.isClosed:
		return false
	case name == "server-alias" || name == "from-to-www-redirect":
		return false // if they are set, they are valid
	case in.annotationText(name) == "" && !in.values[name].isSet():
		return false
	}
	isFaulty := func(f Finding) bool {
		isPart := name == "auth-tls-secret" && strings.HasPrefix(f.Subject, "auth-tls-")
		return f.Outcome == Closed && (f.Subject == name || isPart)
	}
	return in.isStripped || slices.ContainsFunc(in.findings, isFaulty)
}

// loserOf returns the Ingress whose annotation would apply to the host, if that annotation is lost. Otherwise it returns nil.
func (h *host) loserOf(name string) *ingress {
	for _, in := range h.ingresses {
		switch {
		case in.hasLost(name):
			return in
		case in.values[name].isSet():
			return nil
		}
	}
	return nil
}

// lostHostRule returns the Ingress whose lost annotation should protect the routes of in, and the name of that annotation. A lost rule
// binds its own namespace, and others only if it is in the host's first Ingress, so that a newcomer's mistake does not close theirs.
func (h *host) lostHostRule(in *ingress) (loser *ingress, name string) {
	binds := func(other *ingress) bool {
		return other != nil && (other == h.ingresses[0] || other.ref.Namespace == in.ref.Namespace)
	}
	if other := h.loserOf("auth-tls-secret"); binds(other) {
		return other, "auth-tls-secret"
	}
	if other := h.loserOf("server-snippet"); binds(other) && other.snippetScope.coversHost {
		return other, "server-snippet"
	}
	return nil, ""
}

// closeUnprotectedRoutes closes the routes that a lost rule for the whole host should protect.
func (m *merger) closeUnprotectedRoutes(h *host) {
	if !slices.ContainsFunc(h.ingresses, func(in *ingress) bool { return in.isClosed }) {
		return
	}
	for i, r := range h.routes {
		if other, name := h.lostHostRule(r.owner); other != nil && !r.isClosed {
			m.report(r.owner, r.subject(), Closed, "the %s of %s protects this host, and cannot be applied", name, other.pos)
			h.routes[i] = r.closed()
		}
	}
}

// snippetScope is what a server-snippet protects. It is needed when the snippet cannot be applied.
type snippetScope struct {
	coversHost bool       // the snippet refuses requests outside the locations
	locations  directives // replace those of the snippet, and return 503
}

// accessDirective matches the beginning of a directive that can refuse or redirect a request.
var accessDirective = regexp.MustCompile(`(?:^|[\s;{}])(?:deny|auth_\w+|internal|rewrite|return\s+["']?[^2\s"'])`)

// scopeOfSnippet returns the scope of a server-snippet, which may be invalid.
func scopeOfSnippet(text string, at config.Pos) (scope snippetScope) {
	if len(text) > maxSnippetLength {
		return snippetScope{coversHost: accessDirective.MatchString(text)}
	}
	list, err := config.ParseSnippet(at.File, text)
	if err != nil {
		return snippetScope{coversHost: accessDirective.MatchString(text)}
	}
	seen := map[locationKey]bool{}
	for _, d := range list {
		key, isPlain := plainLocation(d)
		switch {
		case !isPlain:
			scope.coversHost = scope.coversHost || accessDirective.Match(config.AppendDirectives(nil, directives{d}, false))
		case !seen[key]:
			seen[key] = true
			scope.locations.addBlock(at, one(at, "return", "503"), "location", d.Args...)
		}
	}
	return scope
}

// plainLocation reports whether d is a location that compiles in any server, if its content is replaced.
func plainLocation(d *config.Directive) (key locationKey, ok bool) {
	if d.Name != "location" || len(d.Args) == 0 || len(d.Args) > 2 {
		return key, false
	}
	key.pattern = d.Args[len(d.Args)-1]
	if len(d.Args) == 2 {
		key.modifier = d.Args[0]
	}
	switch key.modifier {
	case "~", "~*":
		_, err := regex(key.pattern)
		return key, err == nil && !namedGroup.MatchString(key.pattern)
	case "", "=", "^~":
		key.modifier = strings.TrimPrefix(key.modifier, "^~")
		return key, strings.HasPrefix(key.pattern, "/") && !isHelperLocation(key.pattern)
	}
	return key, false
}

// namedGroup matches a group of a regular expression that defines a variable, which may conflict with another.
var namedGroup = regexp.MustCompile(`\(\?P?[<'][^=!]`)
