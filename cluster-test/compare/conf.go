package main

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// block is a configuration block or a simple directive.
type block struct {
	text     string // the directive with its semicolon, or the text before the brace
	children []*block
	isBlock  bool // true even for an empty block
	fixed    bool // part of the skeleton; never removed
}

// write appends the lines of b, except removed blocks. It records each line's block so that a line number can be mapped
// back to it.
func (b *block) write(p *confWriter, indent string) {
	if p.removed[b] {
		return
	}
	line := func(text string) {
		p.lines = append(p.lines, indent+text)
		p.owners = append(p.owners, b)
	}
	if !b.isBlock {
		line(b.text)
		return
	}
	line(b.text + " {")
	for _, i := range b.children {
		i.write(p, indent+"    ")
	}
	line("}")
}

// removable returns the blocks that may be removed, outermost first.
func (b *block) removable() []*block {
	var all []*block
	for _, i := range b.children {
		if !i.fixed {
			all = append(all, i)
		}
	}
	for _, i := range b.children {
		all = append(all, i.removable()...)
	}
	return all
}

// confWriter accumulates the text of a configuration.
type confWriter struct {
	removed map[*block]bool
	lines   []string
	owners  []*block // the block of each line
}

// render returns the text of the configuration whose main context is b, without the removed blocks.
func render(b *block, removed map[*block]bool) (text string, owners []*block) {
	p := confWriter{removed: removed}
	for _, i := range b.children {
		i.write(&p, "")
	}
	return strings.Join(p.lines, "\n") + "\n", p.owners
}

// fixed returns directives that minimization never removes.
func fixed(texts ...string) []*block {
	var list []*block
	for _, t := range texts {
		list = append(list, &block{text: t, fixed: true})
	}
	return list
}

// generator generates random configurations.
type generator struct {
	*rand.Rand
	samples   map[string][]string
	byContext map[string][]string // sorted directive names allowed in each context
	http      []*block            // the first directives of the http block
	contents  []string            // each location starts with one of these
}

func newGenerator(r *rand.Rand) *generator { return newGeneratorFor(r, samples()) }

// newGeneratorFor returns a generator that uses only the directives in samples.
func newGeneratorFor(r *rand.Rand, samples map[string][]string) *generator {
	m := &generator{Rand: r, samples: samples, byContext: map[string][]string{}, http: httpSkeleton(), contents: []string{
		"proxy_pass http://app;",
		"proxy_pass http://app;",
		"proxy_pass http://app;",
		"proxy_pass http://app/;",
		"proxy_pass http://app/up/;",
		"proxy_pass http://two;",
		"proxy_pass http://ORIGIN$request_uri;",
		"proxy_pass http://ORIGIN/v/$own?$args;",
		"proxy_pass http://app/$1;",
		"",
		"",
		"alias DIR/a/;",
		"limit_except GET { deny all; }",
		"empty_gif;",
		"flv;",
	}}
	for _, d := range config.Directives() {
		if len(m.samples[d.Name]) == 0 {
			continue
		}
		for _, in := range d.In {
			if !slices.Contains(m.byContext[in], d.Name) {
				m.byContext[in] = append(m.byContext[in], d.Name)
			}
		}
	}
	for _, names := range m.byContext {
		slices.Sort(names)
	}
	return m
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// directives picks up to limit distinct directives for a context. Repeatable ones may appear twice.
func (m *generator) directives(in string, limit int) []*block {
	var list []*block
	var names []string
	for range m.IntN(limit + 1) {
		name := pick(m.Rand, m.byContext[in])
		if slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
		list = append(list, m.directive(name))
		repeats := []string{"add_header", "proxy_set_header", "rewrite", "error_page", "allow", "proxy_cache_valid"}
		if slices.Contains(repeats, name) && m.IntN(2) == 0 {
			// With two Host headers nginx sends an invalid request (RFC 9112, 3.2), whereas weir sends one.
			const host = "proxy_set_header Host "
			if second := m.directive(name); !strings.HasPrefix(second.text, host) || !strings.HasPrefix(list[len(list)-1].text, host) {
				list = append(list, second)
			}
		}
	}
	return list
}

func (m *generator) directive(name string) *block {
	text := strings.TrimSpace(name + " " + pick(m.Rand, m.samples[name]))
	if !strings.HasSuffix(text, "}") {
		text += ";"
	}
	return &block{text: text}
}

// httpSkeleton returns the directives that every http block has.
func httpSkeleton() []*block {
	return fixed("access_log off;", "server_tokens off;", "proxy_http_version 1.1;", "client_body_temp_path TEMP;", "proxy_temp_path TEMP;",
		"proxy_cache_path TEMP/cache keys_zone=CACHE:1m;", "upstream app { server ORIGIN; keepalive 4; }", "upstream two { server REFUSING; server ORIGIN; }",
		"map $arg_x $mapped { default none; ~^a yes; }", "root DIR;", "charset_map koi8-r utf-8 { C1 D0B0; C2 D0B1; }",
		"limit_req_zone $arg_x zone=RATE:1m rate=1r/m;", "limit_conn_zone $binary_remote_addr zone=CONNS:1m;",
		"types { text/html html; text/plain txt; application/json json; }")
}

// config generates a complete configuration.
func (m *generator) config() *block {
	http := &block{text: "http", isBlock: true, fixed: true}
	http.children = slices.Concat(m.http, m.directives("http", 4))
	for _, names := range []string{"a", "b *.b.example"} {
		s := &block{text: "server", isBlock: true, fixed: names == "a"}
		s.children = fixed("listen PLAIN;", "listen SECURE ssl http2;", "server_name "+names+";",
			"ssl_certificate CERT;", "ssl_certificate_key KEY;", "set $own own;",
			"location = /may { return 204; }", "location = /not { return 401; }")
		s.children = append(s.children, m.directives("server", 4)...)
		if m.IntN(4) == 0 {
			s.children = append(s.children, m.ifBlock("if in server"))
		}
		s.children = append(s.children, m.locations()...)
		http.children = append(http.children, s)
	}
	return &block{isBlock: true, children: append(fixed("events { }"), http)}
}

// locations generates the locations of a server.
func (m *generator) locations() []*block {
	patterns := []string{"/", "/a/", "/a", "= /b", "^~ /a/deep/", "~ \\.txt$", "~* ^/(e|OLD)/(.*)$", "/b/", "= /a/x.txt", "/files/", "~ ^/([^/]+)/([^/]+)$"}
	var list []*block
	for _, i := range m.Perm(len(patterns))[:3+m.IntN(4)] {
		list = append(list, m.location(patterns[i], 5))
	}
	named := m.location("@named", 3)
	return append(list, named)
}

func (m *generator) location(pattern string, limit int) *block {
	l := &block{text: "location " + pattern, isBlock: true}
	l.children = m.directives("location", limit)
	if text := pick(m.Rand, m.contents); text != "" {
		l.children = append([]*block{{text: text}}, l.children...) // must precede proxy_redirect default
	}
	if m.IntN(5) == 0 {
		l.children = append(l.children, m.ifBlock("if in location"))
	}
	return l
}

func (m *generator) ifBlock(in string) *block {
	when := pick(m.Rand, []string{
		"$arg_x", "$request_method = POST", "$http_x_a ~ ^(.)", "-f $request_filename",
		"!-e $request_filename", "$uri ~* /(b|e)", "$mapped != yes",
	})
	return &block{text: "if (" + when + ")", isBlock: true, children: append(m.directives(in, 2), m.directive("set"))}
}
