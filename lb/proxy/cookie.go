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
	domains, paths []redirectRule
	flags          []flagRule
}

// flagRule is one proxy_cookie_flags.
type flagRule struct {
	name  *variable.Template
	regex *variable.Regex // if nil, name is compared
	flags []*variable.Template
}

func (c *compiler) cookieRules(ps *config.ProxySettings) (rules cookieRules) {
	rules.domains = c.cookieRewrites(ps.CookieDomains)
	rules.paths = c.cookieRewrites(ps.CookiePaths)
	for _, f := range ps.CookieFlags {
		rule := flagRule{}
		if f.Regex != nil {
			regex := *f.Regex
			regex.NoCase = true // cookie names are matched case-insensitively
			rule.regex = c.regex(&regex)
		} else {
			rule.name = c.text(f.Name)
		}
		for _, flag := range f.Flags {
			rule.flags = append(rule.flags, c.text(config.Text{Value: flag, Pos: f.Pos}))
		}
		rules.flags = append(rules.flags, rule)
	}
	return rules
}

func (c *compiler) cookieRewrites(list []config.CookieRewrite) (rules []redirectRule) {
	for _, w := range list {
		rule := redirectRule{to: c.text(w.To)}
		if w.Regex != nil {
			rule.regex = c.regex(w.Regex)
		} else {
			rule.from = c.text(w.From)
		}
		rules = append(rules, rule)
	}
	return rules
}

// rewriteCookie rewrites one Set-Cookie header.
func (d *delivery) rewriteCookie(f *request.HeaderField) {
	rules := &d.h.cookies
	if rules.domains == nil && rules.paths == nil && rules.flags == nil {
		return
	}
	parts := bytes.Split(d.r.Upstream.Value(f), []byte(";"))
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
			parts, changed = rules.flags[i].apply(d.r, parts), true
			break
		}
	}
	if changed {
		d.replaceHeader(f, bytes.Join(parts, []byte("; ")))
	}
}

// rewriteAttribute rewrites a Domain or Path attribute with the first matching rule.
func (d *delivery) rewriteAttribute(key, val []byte) ([]byte, bool) {
	switch {
	case ascii.EqualFold(key, []byte("domain")):
		for i := range d.h.cookies.domains {
			if out, ok := d.h.cookies.domains[i].applyDomain(d.r, val); ok {
				return out, true
			}
		}
	case ascii.EqualFold(key, []byte("path")):
		for i := range d.h.cookies.paths {
			if out, ok := d.h.cookies.paths[i].apply(d.r, val); ok {
				return out, true
			}
		}
	}
	return nil, false
}

// applyDomain is like apply but matches whole domains case-insensitively. A leading dot is ignored, except by regular
// expressions.
func (d *redirectRule) applyDomain(r *request.Request, val []byte) ([]byte, bool) {
	if d.regex != nil {
		if !d.regex.Match(r, val) {
			return nil, false
		}
		return d.to.Value(r), true
	}
	bare := bytes.TrimPrefix(val, []byte("."))
	if !ascii.EqualFold(bytes.TrimPrefix(d.from.Value(r), []byte(".")), bare) {
		return nil, false
	}
	dot := val[:len(val)-len(bare)] // preserved, as in nginx
	return append(bytes.Clone(dot), d.to.Value(r)...), true
}

func (f *flagRule) matches(r *request.Request, name []byte) bool {
	if f.regex != nil {
		return f.regex.Match(r, name)
	}
	return ascii.EqualFold(f.name.Value(r), name)
}

// apply sets and removes attributes. New ones are added in nginx's order, regardless of the order of the flags.
func (f *flagRule) apply(r *request.Request, parts [][]byte) [][]byte {
	for _, name := range [...]string{"secure", "httponly", "samesite"} {
		for _, t := range f.flags {
			if flag := ascii.ToLower(string(t.Value(r))); strings.HasPrefix(strings.TrimPrefix(flag, "no"), name) {
				parts = applyFlag(parts, flag)
			}
		}
	}
	return parts
}

func applyFlag(parts [][]byte, flag string) [][]byte {
	switch flag {
	case "secure":
		return setAttribute(parts, flag, "Secure")
	case "httponly":
		return setAttribute(parts, flag, "HttpOnly")
	case "samesite=strict", "samesite=lax", "samesite=none":
		value := flag[len("samesite="):]
		return setAttribute(parts, "samesite", "SameSite="+ascii.ToUpper(value[:1])+value[1:])
	case "nosecure", "nohttponly", "nosamesite":
		return append(parts[:1], slices.DeleteFunc(parts[1:], isAttribute(flag[len("no"):]))...)
	}
	return parts
}

// setAttribute replaces an attribute in place or appends it.
func setAttribute(parts [][]byte, name, text string) [][]byte {
	if i := slices.IndexFunc(parts[1:], isAttribute(name)); i >= 0 {
		if !ascii.EqualFold(string(parts[1+i]), text) {
			parts[1+i] = []byte(text)
		}
		return parts
	}
	return append(parts, []byte(text))
}

func isAttribute(name string) func(part []byte) bool {
	return func(part []byte) bool {
		key, _, _ := bytes.Cut(part, []byte("="))
		return ascii.EqualFold(string(ascii.TrimSpace(key)), name)
	}
}
