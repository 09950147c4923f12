package ingress

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// Each location repeats the annotations of its Ingress, and each server its server-snippet. Lists of networks, origins, passwords and
// CAs are shared. This file limits all other products before they are built. Sizes are counted in directives.

// An Ingress may have the size baseSizeLimit, and sizePerRule more for each path and host, up to maxSize.
const (
	baseSizeLimit = 50_000
	sizePerRule   = 200
	maxSize       = 500_000
)

// What costs as much memory as a directive.
const (
	directivesPerBlock       = 10
	bytesPerDirective        = 128
	inheritedPerDirective    = 4
	instructionsPerDirective = 8 // of a regular expression
)

// locationsPerPath counts both /a and /a/.
const locationsPerPath = 2

// sizeOf returns the size of a list in a block that inherits settings of the given size, and the size of the settings that its own
// blocks inherit. What comes from the controller's ConfigMap is free.
func (in *ingress) sizeOf(list directives, inherited int) (size, settings int) {
	settings = inherited
	for _, d := range list {
		if !strings.HasPrefix(d.Pos.File, in.pos.File) {
			continue
		}
		n := 1 + max(len(d.Args)-3, 0)/2
		for _, arg := range d.Args {
			n += textSize(arg)
		}
		size += n
		if !d.Open && !slices.Contains([]string{"set", "rewrite", "return", "allow", "deny"}, d.Name) {
			settings += n
		}
	}
	for _, d := range list {
		if d.Open && strings.HasPrefix(d.Pos.File, in.pos.File) {
			content, _ := in.sizeOf(d.Block, settings)
			size += directivesPerBlock + settings/inheritedPerDirective + content
		}
	}
	return size, settings
}

func textSize(text string) int { return len(text)/bytesPerDirective + strings.Count(text, "$")/4 }

// regexGrowth returns the size that counted repetitions add to a regular expression. Equal ones are compiled once.
func regexGrowth(pattern string) int {
	return max(variable.RegexSize(pattern)-len(pattern), 0) / instructionsPerDirective
}

// isLargeRegex reports whether a pattern is too large for the uses that checkSize does not count.
func isLargeRegex(pattern string) bool { return regexGrowth(pattern) > 2*directivesPerBlock }

func regexGrowthIn(snippet directives) (size int) {
	snippet.walk(func(d *config.Directive) {
		for _, arg := range d.Args {
			size += regexGrowth(arg)
		}
	})
	return size
}

// checkSize closes an Ingress that is too large, and also drops what would be too large even then.
func (in *ingress) checkSize() {
	hosts := len(in.hosts)
	limit := min(baseSizeLimit+sizePerRule*(len(in.routes)+hosts), maxSize)
	tooLarge := func(size int) string {
		return fmt.Sprintf("with %d paths on %d hosts, it expands to %d directives, and the limit is %d; split the Ingress, or shorten its annotations",
			len(in.routes), hosts, size, limit)
	}
	scope, _ := in.sizeOf(in.snippetScope.locations, 0)
	if scope*hosts+regexGrowthIn(in.snippetScope.locations) > limit {
		in.snippetScope = snippetScope{coversHost: true}
	}
	snippet, inherited := in.sizeOf(in.serverSnippet, 0)
	size := snippet*hosts + regexGrowthIn(in.serverSnippet)
	if size > limit {
		in.reject(in.values["server-snippet"], tooLarge(size))
		in.serverSnippet = nil
	}
	patterns := in.patternSize()
	if patterns > limit {
		for _, r := range in.routes {
			if regexGrowth(r.pattern) > 0 {
				r.shrinkToLiteral()
			}
		}
	}
	perLocation, perHost := in.repeatedSizes(inherited)
	size += patterns + regexGrowthIn(in.snippet) + perLocation*in.countLocations() + perHost*hosts
	if in.authRequest != nil {
		size += regexGrowthIn(in.authRequest.content)
	}
	if size > limit && (!in.isClosed || patterns > limit) {
		in.findings.add("spec", Closed, "%s", tooLarge(size))
		in.isClosed = true
	}
}

func (in *ingress) patternSize() (size int) {
	seen := map[string]bool{}
	for _, r := range in.routes {
		if r.isRegex && !seen[r.pattern] {
			seen[r.pattern] = true
			size += 2 * regexGrowth(r.pattern) // for the location and the rewrite
		}
	}
	return size
}

// countLocations returns the number of locations for the paths, and for "/" on each host.
func (in *ingress) countLocations() int {
	n := len(in.hosts)
	for _, r := range in.routes {
		switch {
		case r.isExact:
			n++
		case r.path == "/":
		case r.isRegex:
			n++
		default:
			n += locationsPerPath
		}
	}
	return n
}

// repeatedSizes returns what the annotations, except server-snippet, add to each location and to each server.
func (in *ingress) repeatedSizes(inherited int) (perLocation, perHost int) {
	content := slices.Concat(in.common, in.errorPages, in.auth, in.cors, in.snippet, in.clientCert.check, in.headerDirectives(in.headers))
	perLocation, _ = in.sizeOf(content, inherited)
	perLocation += directivesPerBlock + inherited/inheritedPerDirective
	for _, name := range []string{
		"rewrite-target", "x-forwarded-prefix", "permanent-redirect", "temporal-redirect", "app-root", "upstream-hash-by", "auth-cache-key",
		"session-cookie-path", "canary-by-header-value", "canary-by-header-pattern",
	} {
		perLocation += textSize(in.values[name].text)
	}
	perHost, _ = in.sizeOf(slices.Concat(in.helpers, in.clientCert.server), inherited)
	q := in.authRequest
	if q == nil {
		return perLocation, perHost
	}
	auth, _ := in.sizeOf(slices.Concat(q.content, q.customHeaders.directives("proxy_set_header")), inherited)
	if q.cacheKey.isSet() {
		return perLocation + auth, perHost
	}
	return perLocation, perHost + auth
}

// limitInheritance closes the newest routes of a host if too many of them inherit a large server-snippet of another Ingress.
func (m *merger) limitInheritance(h *host) {
	source, _ := h.first("server-snippet")
	if source == nil {
		return
	}
	_, inherited := source.sizeOf(source.serverSnippet, 0)
	excess := 0
	for i, r := range h.routes {
		if r.owner == source || r.isClosed {
			continue
		}
		blocks := 1
		r.owner.snippet.walk(func(d *config.Directive) {
			if d.Open {
				blocks++
			}
		})
		more := max(locationsPerPath*blocks*inherited/inheritedPerDirective-sizePerRule, 0)
		if excess+more <= baseSizeLimit {
			excess += more
			continue
		}
		m.report(r.owner, r.subject(), Closed, "too many paths of this host inherit the large server-snippet of %s", source.pos)
		h.routes[i] = r.closed()
	}
}
