package configlint

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// nameSet is an ordered set of header names.
type nameSet struct {
	names []string
	has   map[string]bool // in lower case
}

// nameSets returns a function that collects the names in a list. It skips empty names.
func nameSets[T any](nameOf func(T) string) func([]T) nameSet {
	return oncePerList(func(list []T) nameSet {
		s := nameSet{has: map[string]bool{"": true}}
		for _, item := range list {
			if name := nameOf(item); !s.has[ascii.ToLower(name)] {
				s.has[ascii.ToLower(name)] = true
				s.names = append(s.names, name)
			}
		}
		return s
	})
}

// missingFrom lists the first few names of s that inner lacks, or returns "".
func (s nameSet) missingFrom(inner nameSet) string {
	const maxNames = 8
	var missing []string
	for _, name := range s.names {
		switch {
		case inner.has[ascii.ToLower(name)]:
		case len(missing) == maxNames:
			return strings.Join(missing, ", ") + " and more"
		default:
			missing = append(missing, name)
		}
	}
	return strings.Join(missing, ", ")
}

func checkAddHeaderDropped(l *linter) {
	namesOf := nameSets(func(h config.AddHeader) string { return h.Name })
	for _, b := range l.blocks {
		if b.parent == nil || b.AddHeaderInherit != config.InheritOn || idOf(b.AddHeaders) == idOf(b.parent.AddHeaders) {
			continue
		}
		isPreflight := b.condition != nil && b.condition.Value.Value == "OPTIONS" && b.returns != nil
		if isPreflight || len(b.AddHeaders) == 0 {
			continue
		}
		if missing := namesOf(b.parent.AddHeaders).missingFrom(namesOf(b.AddHeaders)); missing != "" {
			l.report(b.scope, b.AddHeaders[0].Pos, `"add_header" replaces all those of the outer block, so responses lack `+missing,
				`repeat them in this block, or add "add_header_inherit merge;"`)
		}
	}
}

func checkProxyHeaderDropped(l *linter) {
	setters := map[string]string{
		"proxy_pass":   "proxy_set_header",
		"grpc_pass":    "grpc_set_header",
		"fastcgi_pass": "fastcgi_param",
		"uwsgi_pass":   "uwsgi_param",
		"scgi_pass":    "scgi_param",
	}
	namesOf := nameSets(func(d *config.Directive) string {
		if ascii.EqualFold(d.Args[0], "Connection") || ascii.EqualFold(d.Args[0], "Upgrade") { // only WebSockets need them
			return ""
		}
		return d.Args[0]
	})
	missingByList := map[*config.Directive]string{}
	for _, d := range l.directives {
		setter := setters[d.Name]
		if setter == "" || d.enclosingWith(setter) == nil {
			continue
		}
		inner := d.enclosingWith(setter)
		if inner.children["internal"] != nil { // typically for auth_request, whose service has its own needs
			continue
		}
		list := inner.children[setter]
		missing, isKnown := missingByList[list[0]]
		for outer := inner.enclosingWith(setter); !isKnown && missing == "" && outer != nil; outer = outer.enclosingWith(setter) {
			missing = namesOf(outer.children[setter]).missingFrom(namesOf(list))
		}
		missingByList[list[0]] = missing
		if missing != "" {
			l.report(d.scope, list[0].Pos, fmt.Sprintf("%q replaces all those of the outer blocks, which set %s", setter, missing),
				"repeat them in this block, or include one file with them in both")
		}
	}
}

func checkDuplicateContentType(l *linter) {
	indexOfType := oncePerList(func(list []config.AddHeader) int {
		return slices.IndexFunc(list, func(h config.AddHeader) bool { return ascii.EqualFold(h.Name, "Content-Type") && h.Value.Value != "" })
	})
	for _, b := range l.blocks {
		i := indexOfType(b.AddHeaders)
		hasBody := b.returns != nil && b.returns.Code == 200 && b.returns.Text.Value != ""
		if i < 0 || !hasBody || b.DefaultType == "" {
			continue
		}
		h := b.AddHeaders[i]
		if !strings.Contains(h.Value.Value, "$") { // default_type takes no variables
			l.report(b.scope, h.Pos, `"add_header" gives the response a second Content-Type`,
				writeInstead("default_type", h.Value.Value)+" in the location instead")
		}
	}
}

// requestURLVariable matches the variables of a cache key that are equal for all users.
var requestURLVariable = regexp.MustCompile(`\$\{?(scheme|(proxy_|http_)?host|server_name|request_method|(request_)?uri|(is_)?args)\b`)

func checkCachedSetCookie(l *linter) {
	hasSetCookie := oncePerList(func(names []string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return ascii.EqualFold(name, "Set-Cookie") })
	})
	for _, b := range l.blocks {
		if b.ownProxy() == nil || b.Proxy.Kind == config.KindTunnel || b.Internal {
			continue
		}
		s := b.UpstreamSettings()
		if s.Cache.Zone.Value == "" || !hasSetCookie(s.IgnoreHeaders) || hasSetCookie(s.HideHeaders) {
			continue
		}
		keyMayNameUser := strings.Contains(requestURLVariable.ReplaceAllString(s.Cache.Key.Value, ""), "$")
		if !keyMayNameUser && len(s.Cache.NoStore) == 0 {
			name := b.Proxy.Kind.DirectiveName
			l.report(b.scope, b.Proxy.Pos, `with "`+name("ignore_headers")+` Set-Cookie", the cache gives one client's cookies to the others`,
				`add "`+name("hide_header")+` Set-Cookie;"`)
		}
	}
}

func checkUnanchoredOrigin(l *linter) {
	check := func(in *scope, at config.Pos, source config.Text, re config.Regex) {
		if variableName(source.Value) != "$http_origin" {
			return
		}
		if origin := foreignOrigin(re); origin != "" {
			l.report(in, at, "the regular expression also accepts the origin "+origin, `match the whole origin, as in "^https://(www\.)?example\.com$"`)
		}
	}
	for _, b := range l.blocks {
		if b.condition == nil || b.condition.Test != config.ConditionRegex {
			continue
		}
		if isBlocklist := !b.condition.Negate && b.returns != nil && b.returns.Code >= 400; !isBlocklist {
			check(b.scope, b.Pos, b.condition.Variable, b.condition.Regex)
		}
	}
	for _, m := range l.http.Maps {
		for _, e := range m.Entries {
			if e.Regex != nil && e.Value.Value != "" {
				check(&scope{pos: m.Pos, outer: &scope{pos: l.http.Pos}}, e.Pos, m.Source, *e.Regex)
			}
		}
	}
}

// foreignOrigin returns an origin in another domain that an expression for certain domains matches, or "".
func foreignOrigin(re config.Regex) string {
	p := compilePattern(re)
	if p == nil {
		return ""
	}
	for _, scheme := range []string{"https://", "http://"} {
		origin, _ := p.example(scheme)
		host := strings.TrimPrefix(origin, scheme)
		switch {
		case host == "" || strings.ContainsAny(host, "/:") || p.matches(scheme+"other.test"):
		case p.matches(origin + ".other.test"):
			return origin + ".other.test"
		case strings.Count(host, ".") == 1 && p.matches(scheme+"other"+host) && !p.matches(scheme+"other"+host[strings.Index(host, "."):]):
			return scheme + "other" + host
		}
	}
	return ""
}

// redirect is a directive that redirects.
type redirect struct {
	pos    config.Pos
	target string
	fix    func(target string) string
}

func (b *block) redirects() (list []redirect) {
	for _, step := range b.Rewrite {
		switch r := step.(type) {
		case *config.Return:
			if slices.Contains([]int{301, 302, 303, 307, 308}, r.Code) {
				fix := func(target string) string { return writeInstead("return", strconv.Itoa(r.Code), target) }
				list = append(list, redirect{pos: r.Pos, target: r.Text.Value, fix: fix})
			}
		case *config.Rewrite:
			flag := map[config.RewriteFlag]string{config.RewriteRedirect: "redirect", config.RewritePermanent: "permanent"}[r.Flag]
			fix := func(target string) string {
				if r.DropArgs || strings.HasSuffix(target, "$request_uri") {
					target += "?"
				}
				return writeInstead("rewrite", r.Regex.Pattern, target, flag)
			}
			if flag != "" {
				list = append(list, redirect{pos: r.Pos, target: r.Replacement.Value, fix: fix})
			}
		}
	}
	return append(list, b.otherRedirects()...)
}

// otherRedirects returns the block's own redirects by error_page and add_header.
func (b *block) otherRedirects() (list []redirect) {
	fix := func(target string) string { return "change the URL to " + word(target) }
	if b.parent == nil || idOf(b.ErrorPages) != idOf(b.parent.ErrorPages) {
		for _, p := range b.ErrorPages {
			if strings.Contains(p.Page.Value, "://") && p.Page.Value[0] != '/' {
				list = append(list, redirect{pos: p.Pos, target: p.Page.Value, fix: fix})
			}
		}
	}
	if b.parent == nil || idOf(b.AddHeaders) != idOf(b.parent.AddHeaders) {
		for _, h := range b.AddHeaders {
			if ascii.EqualFold(h.Name, "Location") {
				list = append(list, redirect{pos: h.Pos, target: h.Value.Value, fix: fix})
			}
		}
	}
	return list
}

const decodedURIPattern = `(?i)\$((document_)?uri\b|\{(document_)?uri\})`

var (
	decodedURI      = regexp.MustCompile(decodedURIPattern)
	finalDecodedURI = regexp.MustCompile(decodedURIPattern + `((\?|\$is_args)\$(args|query_string))?$`)
)

func checkDecodedURI(l *linter) {
	for _, b := range l.blocks {
		if b.Kind == config.MatchExact || (b.condition != nil && b.parent.Kind == config.MatchExact) { // the path is known
			continue
		}
		check := func(at config.Pos, url, what string, write func(string) string) {
			name := decodedURI.FindString(b.expand(url))
			if name == "" {
				return
			}
			fix := `use $request_uri, or its path from "map $request_uri $request_path { ~^([^?]*) $1; }"`
			if fixed := finalDecodedURI.ReplaceAllLiteralString(url, "$request_uri"); !decodedURI.MatchString(b.expand(fixed)) {
				fix = write(fixed)
			}
			l.report(b.scope, at, fmt.Sprintf("%s is decoded, so %s turns /a%%3Fb into /a?b; nginx even lets %%0D%%0A add headers", name, what), fix)
		}
		for _, r := range b.redirects() {
			check(r.pos, r.target, "the redirect", r.fix)
		}
		if p := b.ownProxy(); p != nil {
			check(p.Pos, p.URL.Value, `"proxy_pass"`, func(url string) string {
				if b.rewrites { // $request_uri would undo that
					address, _ := splitURL(url)
					return `build the whole path with "rewrite", and end the URL after ` + address
				}
				return writeInstead("proxy_pass", url)
			})
		}
	}
}

// startsWithHost matches a URL that starts with a host name, as opposed to a relative one such as "index.html".
var startsWithHost = regexp.MustCompile(
	`(?i)^(\$(host|http_host|server_name)\b|www\.[\w-]+\.\w|[\w.-]+\.(com|net|org)($|[/:$?])|[\w.-]+\.\w+\$request_uri)`)

func checkRedirectWithoutScheme(l *linter) {
	for _, b := range l.blocks {
		for _, r := range b.redirects() {
			if startsWithHost.MatchString(r.target) {
				l.report(b.scope, r.pos, "the redirect has no scheme, so clients take its host name for a relative path", r.fix("https://"+r.target))
			}
		}
	}
}
