package config

import (
	"maps"
	"regexp"
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
)

var (
	variableReference = regexp.MustCompile(`\$\{?(\w+)`)
	// builtinPersonalVariable matches the name of a variable whose value may differ for each logged-in user.
	builtinPersonalVariable = regexp.MustCompile(`^(oidc_|jwt_|cookie_|http_cookie$)`)
)

// personalVariables holds the lowercase names of the variables that a configuration derives from who is logged in.
type personalVariables map[string]bool

func findPersonalVariables(h *HTTP) personalVariables {
	vars := personalVariables{}
	for _, v := range h.JWTVariables {
		vars[ascii.ToLower(v.Name)] = true
	}
	for _, m := range h.Maps {
		if vars.occurIn(m.Source) || vars.occurIn(m.Default) {
			vars[ascii.ToLower(m.Name)] = true
		}
	}
	return vars
}

// after returns vars with those that a script sets.
func (vars personalVariables) after(script []RewriteInstruction) personalVariables {
	for _, step := range script {
		if set, ok := step.(*Set); ok && vars.occurIn(set.Value) {
			vars = maps.Clone(vars)
			vars[ascii.ToLower(set.Name)] = true
		}
	}
	return vars
}

func (vars personalVariables) occurIn(t Text) bool {
	return slices.ContainsFunc(variableReference.FindAllStringSubmatch(ascii.ToLower(t.Value), -1), func(match []string) bool {
		return vars[match[1]] || builtinPersonalVariable.MatchString(match[1])
	})
}

// warnIfUsersShareCache warns of each location that tells its backend who is logged in, and caches the response for everyone.
func (b *builder) warnIfUsersShareCache(srv *Server, vars personalVariables) {
	locations := appendWithDescendants(nil, srv.Locations...)
	hasLogin := func(l *Location) bool { return !l.OIDC.Provider.IsZero() }
	if !slices.ContainsFunc(locations, hasLogin) {
		return
	}
	vars = vars.after(srv.Rewrite)
	for _, l := range locations {
		mayKnowUser := hasLogin(l) || l.Kind == MatchNamed
		if !mayKnowUser || l.Proxy == nil {
			continue
		}
		if part := vars.after(l.Rewrite).findUnkeyedPart(l); part != "" {
			b.warn(l.Pos, `the location sends `+part+` for each user of "auth_oidc", but all users share its cache`,
				`add $oidc_claim_sub to the cache key, unless the backend marks personal responses as private`)
		}
	}
}

// findUnkeyedPart names a part of l's upstream request that depends on the user, if l has a cache whose key does not.
func (vars personalVariables) findUnkeyedPart(l *Location) string {
	settings := l.UpstreamSettings()
	cache := &settings.Cache
	if cache.Zone.IsZero() || vars.occurIn(cache.Key) || slices.ContainsFunc(cache.NoStore, vars.occurIn) {
		return ""
	}
	for _, h := range settings.SetHeaders {
		if vars.occurIn(h.Value) {
			return `"` + h.Name + `"`
		}
	}
	switch {
	case vars.occurIn(settings.SetBody):
		return "another body"
	case vars.occurIn(l.Proxy.URL) && !cache.Key.Pos.IsZero(): // the default key has the upstream's URL
		return "another URL"
	}
	return ""
}
