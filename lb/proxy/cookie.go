package proxy

import (
	"bytes"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// cookieRules are proxy_cookie_domain, _path and _flags.
type cookieRules struct {
	domains, paths []redirectRule
	flags          []flagRule
}

// flagRule is one proxy_cookie_flags.
type flagRule struct {
	name  *variable.Text
	regex *variable.Regex // nil: name is compared
	flags []*variable.Text
}

func (c *compiler) cookieRules(ps *config.ProxySettings) (rules cookieRules) {
	rules.domains = c.cookieRewrites(ps.CookieDomains)
	rules.paths = c.cookieRewrites(ps.CookiePaths)
	for _, f := range ps.CookieFlags {
		rule := flagRule{}
		if f.Regex != nil {
			regex := *f.Regex
			regex.NoCase = true // names of cookies are compared without case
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

// cookie rewrites one Set-Cookie field.
func (d *delivery) cookie(f *request.Field) {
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
		} else if rewritten, ok := d.attribute(key, ascii.TrimSpace(val)); ok {
			parts[i] = append(append(bytes.Clone(key), '='), rewritten...)
			changed = true
		}
	}
	for i := range rules.flags {
		if rules.flags[i].fits(d.r, name) {
			parts, changed = rules.flags[i].apply(d.r, parts), true
			break
		}
	}
	if changed {
		d.replace(f, bytes.Join(parts, []byte("; ")))
	}
}

// attribute rewrites Domain or Path by the first rule that fits.
func (d *delivery) attribute(key, val []byte) ([]byte, bool) {
	switch {
	case ascii.EqualFold(key, []byte("domain")):
		for i := range d.h.cookies.domains {
			if out, ok := d.h.cookies.domains[i].domain(d.r, val); ok {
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

// domain compares whole domains without regard to case; a leading dot does
// not count, but regular expressions see it.
func (d *redirectRule) domain(r *request.Request, val []byte) ([]byte, bool) {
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
	dot := val[:len(val)-len(bare)] // it stays, as in nginx
	return append(bytes.Clone(dot), d.to.Value(r)...), true
}

func (f *flagRule) fits(r *request.Request, name []byte) bool {
	if f.regex != nil {
		return f.regex.Match(r, name)
	}
	return ascii.EqualFold(f.name.Value(r), name)
}

// apply sets and removes attributes. New ones come in nginx's order, whatever
// that of the flags.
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

// setAttribute writes an attribute where it stands, or at the end.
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
