package ingress

import (
	"regexp"
	"slices"
	"strings"
)

// addCORS adds the CORS headers for the allowed origins, and answers their preflight requests.
func (in *ingress) addCORS() {
	enabled := in.values["enable-cors"]
	if !enabled.isTrue() {
		return
	}
	at := enabled.pos
	in.keepValidEntries("cors-allow-origin", origin)
	origins := in.get("cors-allow-origin")
	if !origins.isSet() {
		return
	}
	allowsAll := slices.Contains(origins.words(), "*")
	var sent headers
	sent.set(origins.pos, "Access-Control-Allow-Origin", map[bool]string{false: "$http_origin", true: "*"}[allowsAll])
	if v := in.get("cors-allow-credentials"); v.isTrue() {
		sent.set(v.pos, "Access-Control-Allow-Credentials", "true")
	}
	onRedirect := slices.Clone(sent)
	for _, h := range []struct{ annotation, name, separator string }{
		{"cors-allow-methods", "Access-Control-Allow-Methods", ", "},
		{"cors-allow-headers", "Access-Control-Allow-Headers", ","},
		{"cors-expose-headers", "Access-Control-Expose-Headers", ","},
		{"cors-max-age", "Access-Control-Max-Age", ""},
	} {
		if v := in.get(h.annotation); v.isSet() {
			sent.set(v.pos, h.name, strings.Join(v.words(), h.separator))
		}
	}
	content := sent.responseDirectives()
	if allowsAll {
		in.cors = content
		in.cors.addIf(at, one(at, "return", "204"), "$request_method", "=", "OPTIONS")
		return
	}
	// Only the headers of the last if block whose condition is true apply.
	const method, allowedOrigin = "$k8s_cors_method", "$k8s_cors_origin"
	content.add(origins.pos, "more_set_headers", "-a", "Vary: Origin")
	in.definitions = append(in.definitions, declareVariable(method), declareVariable(allowedOrigin))
	allowed := slices.Concat(content, one(at, "set", method, "$request_method"), one(at, "set", allowedOrigin, "$http_origin"))
	in.cors.addIf(origins.pos, allowed, in.originCondition(origins)...)
	in.cors.addIf(at, slices.Concat(content, one(at, "return", "204")), method, "=", "OPTIONS")
	onRedirect[0].value = allowedOrigin
	onRedirect.set(origins.pos, "Vary", "Origin")
	in.corsOnRedirect = onRedirect.responseDirectives()
}

// originCondition returns the condition that the request comes from one of the origins.
func (in *ingress) originCondition(origins value) []string {
	list := origins.words()
	if len(list) <= maxInlineEntries {
		return []string{"$http_origin", "~*", originPattern(list)}
	}
	d := definition{name: "$k8s_origins_" + shortHash(origins.text)}
	d.content.addMap(origins.pos, "$http_origin", d.name, "~*"+originPattern(list), "1")
	in.definitions = append(in.definitions, d)
	return []string{d.name}
}

// originPattern returns a regular expression for a list of origins, in which a star matches one label.
func originPattern(origins []string) string {
	var alternatives []string
	for _, origin := range origins {
		quoted := regexp.QuoteMeta(strings.TrimSuffix(origin, "/"))
		alternatives = append(alternatives, strings.ReplaceAll(quoted, `\*`, `[a-z0-9-]+`))
	}
	return "^(?:" + strings.Join(alternatives, "|") + ")$"
}
