package ingress

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/suggest"
)

// protectingDirectives lists what can keep a request or its headers from a backend, or a response from a client.
const protectingDirectives = `allow|deny|satisfy|internal|limit_except|return|rewrite|include|valid_referers|auth_\w+|secure_link\w*|` +
	`modsecurity\w*|(?:access|rewrite|server_rewrite|preread|content|ssl_\w+)_by_lua\w*|js_access|js_preread|` +
	`\w*ssl_(?:verify\w*|client_certificate|trusted_certificate|crl|ocsp|reject_handshake)|set_real_ip_from|real_ip_\w+|` +
	`more_\w+_input_headers|\w+_cache_key|\w+_no_cache|\w+_cache_bypass|\w+_allow_upstream`

var (
	protectingName = regexp.MustCompile(`^(?:` + protectingDirectives + `)$`)
	protectingText = regexp.MustCompile(`(?m)(?:^|[;{}])\s*["']?(?:` + protectingDirectives + `)\b`)
)

// snippetReader reads a snippet of the ConfigMap, whose author is trusted with all directives.
type snippetReader struct {
	*settings
	key     string
	perLine map[int]int // the number of directives so far
}

// readSnippet returns the directives of a key, without those that have failed.
func (s *settings) readSnippet(key string) directives {
	v := s.values[key]
	if !v.isSet() {
		return nil
	}
	r := &snippetReader{settings: s, key: key, perLine: map[int]int{}}
	list, err := config.ParseSnippet(v.pos.File, withoutLuaCode(v.text))
	if err != nil {
		r.reject(protectingText.MatchString(v.text), messageOf(err))
		return nil
	}
	return r.usable(list, "")
}

var (
	luaBlockStart = regexp.MustCompile(`(?m)^([^#\n]*?_by_lua)_block((?:\s+\$\w+)?\s*)\{`)
	luaToken      = regexp.MustCompile(`(?s)(?:--)?\[=*\[.*?\]=*\]|--[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|[{}]`)
)

// withoutLuaCode turns each block of Lua into a simple directive on the same line, which fails without the rest of the snippet.
func withoutLuaCode(text string) string {
	var b strings.Builder
	for {
		match := luaBlockStart.FindStringSubmatchIndex(text)
		if match == nil {
			return b.String() + text
		}
		code := text[match[1]:]
		length := luaBlockLength(code)
		if length == 0 {
			return b.String() + text
		}
		b.WriteString(text[:match[3]] + text[match[4]:match[5]] + " code;" + strings.Repeat("\n", strings.Count(code[:length], "\n")))
		text = code[length:]
	}
}

// luaBlockLength returns the length of code up to and including the brace that closes its block, or 0.
func luaBlockLength(code string) int {
	depth := 1
	for _, token := range luaToken.FindAllStringIndex(code, -1) {
		switch code[token[0]] {
		case '{':
			depth++
		case '}':
			depth--
		}
		if depth == 0 {
			return token[1]
		}
	}
	return 0
}

func (r *snippetReader) reject(isAccessRule bool, reason string) {
	if isAccessRule || r.key == "global-auth-snippet" {
		r.findings.add(r.key, Closed, "%s", reason)
		return
	}
	r.findings.add(r.key, Ignored, "%s", reason)
}

// usable returns the directives that have not failed. parent is the name of their block.
func (r *snippetReader) usable(list directives, parent string) (kept directives) {
	for _, d := range list {
		r.perLine[d.Pos.Line]++
		if n := r.perLine[d.Pos.Line]; n > 1 {
			d.Pos = partOf(d.Pos, "directive "+strconv.Itoa(n))
		}
		if d.Open {
			d.End = d.Pos
		}
		fault := r.addPart(d.Pos)
		if fault != "" {
			r.reject(r.isAccessRule(d, parent), "line "+strconv.Itoa(d.Pos.Line)+", "+d.Name+": "+fault)
		}
		r.moveFile(d)
		if slices.Contains([]string{"location", "if", "limit_except"}, d.Name) {
			d.Block = r.usable(d.Block, d.Name) // also after a fault, so that later directives keep their positions
		} else { // half of a map or a server would mean something else
			directives(d.Block).walk(func(inner *config.Directive) {
				inner.Pos = d.Pos
				r.moveFile(inner)
			})
		}
		switch {
		case fault == "":
			kept.append(d)
		case strings.HasSuffix(d.Name, "_set_header") && len(d.Args) == 2: // or the backend would get the client's value
			if at := partOf(d.Pos, "removal"); r.addPart(at) == "" {
				kept.add(at, d.Name, d.Args[0], "")
			}
		}
	}
	return kept
}

// isAccessRule reports whether leaving a directive out could expose something. A definition is none, because its users fail in turn.
func (r *snippetReader) isAccessRule(d *config.Directive, parent string) bool {
	isServerName := func(inner *config.Directive) bool { return inner.Name == "server_name" }
	switch {
	case d.Name == "server" && !slices.ContainsFunc(d.Block, isServerName): // its port stays closed
		return false
	case d.Name == "server" || d.Name == "location" || d.Name == "if":
		return slices.ContainsFunc(d.Block, func(inner *config.Directive) bool { return r.isAccessRule(inner, d.Name) })
	case parent == "location" && strings.HasPrefix(d.Name, "content_by_lua"): // the location still keeps its requests from the backends
		return false
	case slices.Equal(d.Args, []string{"off"}):
		return false
	case strings.HasPrefix(d.Name, "set") && len(d.Args) > 0 && strings.HasPrefix(d.Args[0], "$"):
		return r.countDefinitions(d.Args[0]) > 1 // a rule would test another value
	}
	isMisspelled := suggest.Closest(d.Name, []string{"allow", "deny", "return", "internal", "auth_basic", "auth_request"}) != ""
	return protectingName.MatchString(d.Name) || isMisspelled
}

// countDefinitions returns how many directives of the snippets give a value to a variable.
func (r *snippetReader) countDefinitions(variable string) (n int) {
	name := regexp.QuoteMeta(strings.ToValidUTF8(variable, ""))
	definition := regexp.MustCompile(`(?i)\bset\w*\s+["']?` + name + `\b|` + name + `["']?\s*\{`)
	for _, key := range []string{"http-snippet", "server-snippet", "location-snippet"} {
		n += len(definition.FindAllStringIndex(r.values[key].text, -1))
	}
	return n
}

// moveFile replaces a path that is writable only in the image of ingress-nginx.
func (r *snippetReader) moveFile(d *config.Directive) {
	switch {
	case len(d.Args) == 0:
	case d.Name == "access_log" || d.Name == "error_log":
		d.Args[0] = standardLogPath(d.Args[0])
	case !filepath.IsAbs(d.Args[0]) || config.IsBelow(r.RunDir, d.Args[0]):
	case strings.HasSuffix(d.Name, "_cache_path") || strings.HasSuffix(d.Name, "_temp_path"):
		d.Args[0] = filepath.Join(r.RunDir, "snippet-"+shortHash(d.Args[0]))
		r.findings.add(r.key, Different, "its caches and temporary files are below %s", r.RunDir)
	}
}

// withoutOverridden returns list without the defaults that a snippet sets too, which would be duplicates.
func withoutOverridden(list, snippet directives) directives {
	return slices.DeleteFunc(list, func(d *config.Directive) bool {
		return d.Pos == defaultsPos && slices.ContainsFunc(snippet, func(other *config.Directive) bool { return other.Name == d.Name })
	})
}
