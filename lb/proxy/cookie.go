package proxy

import (
	"bytes"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// cookieRules holds proxy_cookie_domain, proxy_cookie_path and proxy_cookie_flags.
type cookieRules struct {
	domainRewrites, pathRewrites []redirectRule
	flags                        []cookieFlagRule
}

// cookieFlagRule is one proxy_cookie_flags.
type cookieFlagRule struct {
	name  *variable.Template
	regex *variable.Regex // matches the cookie's name; nil if the rule gives a plain name
	flags []*variable.Template
}

func (c *compiler) compileCookieRules(ps *config.ProxySettings) (rules cookieRules) {
	rules.domainRewrites = c.compileCookieRewrites(ps.CookieDomains)
	rules.pathRewrites = c.compileCookieRewrites(ps.CookiePaths)
	for _, f := range ps.CookieFlags {
		rule := cookieFlagRule{}
		if f.Regex != nil {
			regex := *f.Regex
			regex.NoCase = true // cookie names are matched case-insensitively
			rule.regex = c.compileRegex(&regex)
		} else {
			rule.name = c.compileTemplate(f.Name)
		}
		for _, flag := range f.Flags {
			rule.flags = append(rule.flags, c.compileTemplate(config.Text{Value: flag, Pos: f.Pos}))
		}
		rules.flags = append(rules.flags, rule)
	}
	return rules
}

func (c *compiler) compileCookieRewrites(list []config.CookieRewrite) (rules []redirectRule) {
	for _, w := range list {
		rules = append(rules, c.compileRedirectRule(w.From, w.Regex, w.To))
	}
	return rules
}

func (d *responseDelivery) rewriteCookie(f *request.HeaderField) {
	rules := &d.h.cookieRules
	if rules.domainRewrites == nil && rules.pathRewrites == nil && rules.flags == nil {
		return
	}
	parts := bytes.Split(d.r.UpstreamHeader.Value(f), []byte(";"))
	var name []byte
	changed := false
	for i, part := range parts {
		key, val, _ := bytes.Cut(part, []byte("="))
		key = ascii.TrimSpace(key)
		parts[i] = ascii.TrimSpace(part)
		if i == 0 {
			name = key
		} else if rewritten, ok := d.rewriteAttribute(key, ascii.TrimSpace(val)); ok {
			parts[i] = append(append(bytes.Clone(key), '='), rewritten...)
			changed = true
		}
	}
	for i := range rules.flags {
		if rules.flags[i].matches(d.r, name) {
			parts = rules.flags[i].apply(d.r, parts)
			changed = true
			break
		}
	}
	if changed {
		d.replaceHeader(f, bytes.Join(parts, []byte("; ")))
	}
}

// rewriteAttribute rewrites a cookie's Domain or Path attribute with the first matching proxy_cookie_domain or
// proxy_cookie_path rule.
func (d *responseDelivery) rewriteAttribute(key, val []byte) ([]byte, bool) {
	switch {
	case ascii.EqualFold(key, []byte("domain")):
		for i := range d.h.cookieRules.domainRewrites {
			if out, ok := d.h.cookieRules.domainRewrites[i].applyDomain(d.r, val); ok {
				return out, true
			}
		}
	case ascii.EqualFold(key, []byte("path")):
		for i := range d.h.cookieRules.pathRewrites {
			if out, ok := d.h.cookieRules.pathRewrites[i].apply(d.r, val); ok {
				return out, true
			}
		}
	}
	return nil, false
}

// applyDomain rewrites a cookie's domain if this proxy_cookie_domain rule matches all of it, ignoring case. A leading
// dot is ignored, except by regular expressions.
func (d *redirectRule) applyDomain(r *request.Request, val []byte) ([]byte, bool) {
	if d.regex != nil {
		if !d.regex.Match(r, val) {
			return nil, false
		}
		return d.replacement.Value(r), true
	}
	bare := bytes.TrimPrefix(val, []byte("."))
	if !ascii.EqualFold(bytes.TrimPrefix(d.matchText.Value(r), []byte(".")), bare) {
		return nil, false
	}
	dot := val[:len(val)-len(bare)] // a leading dot is preserved, as in nginx
	return append(bytes.Clone(dot), d.replacement.Value(r)...), true
}

func (f *cookieFlagRule) matches(r *request.Request, name []byte) bool {
	if f.regex != nil {
		return f.regex.Match(r, name)
	}
	return ascii.EqualFold(f.name.Value(r), name)
}

// apply sets and removes a cookie's attributes as this proxy_cookie_flags rule specifies. New ones are added in nginx's
// order, regardless of the order of the flags.
func (f *cookieFlagRule) apply(r *request.Request, parts [][]byte) [][]byte {
	for _, name := range [...]string{"secure", "httponly", "samesite"} {
		for _, t := range f.flags {
			if flag := ascii.ToLower(string(t.Value(r))); strings.HasPrefix(strings.TrimPrefix(flag, "no"), name) {
				parts = applyCookieFlag(parts, flag)
			}
		}
	}
	return parts
}

func applyCookieFlag(parts [][]byte, flag string) [][]byte {
	switch flag {
	case "secure":
		return setCookieAttribute(parts, flag, "Secure")
	case "httponly":
		return setCookieAttribute(parts, flag, "HttpOnly")
	case "samesite=strict", "samesite=lax", "samesite=none":
		value := flag[len("samesite="):]
		return setCookieAttribute(parts, "samesite", "SameSite="+ascii.ToUpper(value[:1])+value[1:])
	case "nosecure", "nohttponly", "nosamesite":
		return append(parts[:1], slices.DeleteFunc(parts[1:], cookieAttributeMatcher(flag[len("no"):]))...)
	}
	return parts
}

// setCookieAttribute replaces an attribute in place or appends it.
func setCookieAttribute(parts [][]byte, name, text string) [][]byte {
	if i := slices.IndexFunc(parts[1:], cookieAttributeMatcher(name)); i >= 0 {
		if !ascii.EqualFold(string(parts[1+i]), text) {
			parts[1+i] = []byte(text)
		}
		return parts
	}
	return append(parts, []byte(text))
}

func cookieAttributeMatcher(name string) func(part []byte) bool {
	return func(part []byte) bool {
		key, _, _ := bytes.Cut(part, []byte("="))
		return ascii.EqualFold(string(ascii.TrimSpace(key)), name)
	}
}
