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
	origins := in.get("cors-allow-origin")
	allowsAll := slices.Contains(origins.words(), "*")
	var sent headers
	sent.set(origins.pos, "Access-Control-Allow-Origin", map[bool]string{false: "$http_origin", true: "*"}[allowsAll])
	if v := in.get("cors-allow-credentials"); v.isTrue() {
		sent.set(v.pos, "Access-Control-Allow-Credentials", "true")
	}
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
	const method = "$k8s_cors_method"
	content.add(origins.pos, "more_set_headers", "-a", "Vary: Origin")
	in.definitions = append(in.definitions, declareVariable(method))
	in.cors.addIf(origins.pos, slices.Concat(content, one(at, "set", method, "$request_method")), "$http_origin", "~*", originPattern(origins.words()))
	in.cors.addIf(at, slices.Concat(content, one(at, "return", "204")), method, "=", "OPTIONS")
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
