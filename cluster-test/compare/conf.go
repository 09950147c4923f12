package main

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// block is a block of a configuration, or one directive when it has no head.
type block struct {
	text  string // the directive with its semicolon, or what stands before the brace
	inner []*block
	is    bool // a block, even if it is empty
	fixed bool // part of the frame: never taken out
}

// write appends the lines of b but for what is gone; each gives its block, so that a line number leads back to it.
func (b *block) write(p *page, indent string) {
	if p.gone[b] {
		return
	}
	line := func(text string) {
		p.lines, p.owners = append(p.lines, indent+text), append(p.owners, b)
	}
	if !b.is {
		line(b.text)
		return
	}
	line(b.text + " {")
	for _, i := range b.inner {
		i.write(p, indent+"    ")
	}
	line("}")
}

// removable walks what may be taken out, outer blocks first.
func (b *block) removable() []*block {
	var all []*block
	for _, i := range b.inner {
		if !i.fixed {
			all = append(all, i)
		}
	}
	for _, i := range b.inner {
		all = append(all, i.removable()...)
	}
	return all
}

// page is the text of a configuration while it is written.
type page struct {
	gone   map[*block]bool
	lines  []string
	owners []*block // of each line
}

// render gives the text of a configuration whose main context is b, without what is gone.
func render(b *block, gone map[*block]bool) (text string, owners []*block) {
	p := page{gone: gone}
	for _, i := range b.inner {
		i.write(&p, "")
	}
	return strings.Join(p.lines, "\n") + "\n", p.owners
}

// fixed gives directives of the frame.
func fixed(texts ...string) []*block {
	var list []*block
	for _, t := range texts {
		list = append(list, &block{text: t, fixed: true})
	}
	return list
}

// maker makes configurations.
type maker struct {
	*rand.Rand
	samples map[string][]string
	in      map[string][]string // what may stand in a kind of block, sorted
}

func newMaker(r *rand.Rand) *maker {
	m := &maker{Rand: r, samples: samples(), in: map[string][]string{}}
	for _, d := range config.Directives() {
		if len(m.samples[d.Name]) == 0 {
			continue
		}
		for _, in := range d.In {
			if !slices.Contains(m.in[in], d.Name) {
				m.in[in] = append(m.in[in], d.Name)
			}
		}
	}
	for _, names := range m.in {
		slices.Sort(names)
	}
	return m
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// settings gives up to most directives of a kind of block, each name once.
func (m *maker) settings(in string, most int) []*block {
	var list []*block
	var names []string
	for range m.IntN(most + 1) {
		name := pick(m.Rand, m.in[in])
		if slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
		list = append(list, m.directive(name))
		if repeats := []string{"add_header", "proxy_set_header", "rewrite", "error_page", "allow", "proxy_cache_valid"}; slices.Contains(repeats, name) && m.IntN(2) == 0 {
			list = append(list, m.directive(name))
		}
	}
	return list
}

func (m *maker) directive(name string) *block {
	text := strings.TrimSpace(name + " " + pick(m.Rand, m.samples[name]))
	if !strings.HasSuffix(text, "}") {
		text += ";"
	}
	return &block{text: text}
}

// httpFrame returns the directives that every http block has.
func httpFrame() []*block {
	return fixed("access_log off;", "server_tokens off;", "proxy_http_version 1.1;", "client_body_temp_path TEMP;", "proxy_temp_path TEMP;",
		"proxy_cache_path TEMP/cache keys_zone=CACHE:1m;", "upstream app { server ORIGIN; keepalive 4; }", "upstream two { server REFUSING; server ORIGIN; }",
		"map $arg_x $mapped { default none; ~^a yes; }", "root DIR;", "charset_map koi8-r utf-8 { C1 D0B0; C2 D0B1; }",
		"limit_req_zone $arg_x zone=RATE:1m rate=1r/m;", "limit_conn_zone $binary_remote_addr zone=CONNS:1m;",
		"types { text/html html; text/plain txt; application/json json; }")
}

// whole makes a configuration.
func (m *maker) whole() *block {
	http := &block{text: "http", is: true, fixed: true}
	http.inner = httpFrame()
	http.inner = append(http.inner, m.settings("http", 4)...)
	for _, names := range []string{"a", "b *.b.example"} {
		s := &block{text: "server", is: true, fixed: names == "a"}
		s.inner = fixed("listen PLAIN;", "listen SECURE ssl http2;", "server_name "+names+";", "ssl_certificate CERT;", "ssl_certificate_key KEY;", "set $own own;",
			"location = /may { return 204; }", "location = /not { return 401; }")
		s.inner = append(s.inner, m.settings("server", 4)...)
		if m.IntN(4) == 0 {
			s.inner = append(s.inner, m.condition("if in server"))
		}
		s.inner = append(s.inner, m.locations()...)
		http.inner = append(http.inner, s)
	}
	return &block{is: true, inner: append(fixed("events { }"), http)}
}

// locations makes the locations of a server.
func (m *maker) locations() []*block {
	places := []string{"/", "/a/", "/a", "= /b", "^~ /a/deep/", "~ \\.txt$", "~* ^/(e|OLD)/(.*)$", "/b/", "= /a/x.txt", "/files/", "~ ^/([^/]+)/([^/]+)$"}
	var list []*block
	for _, i := range m.Perm(len(places))[:3+m.IntN(4)] {
		list = append(list, m.location(places[i], 5))
	}
	named := m.location("@named", 3)
	return append(list, named)
}

func (m *maker) location(place string, most int) *block {
	l := &block{text: "location " + place, is: true}
	l.inner = m.settings("location", most)
	contents := []string{
		"proxy_pass http://app;", "proxy_pass http://app;", "proxy_pass http://app;", "proxy_pass http://app/;", "proxy_pass http://app/up/;", "proxy_pass http://two;",
		"proxy_pass http://ORIGIN$request_uri;", "proxy_pass http://ORIGIN/v/$own?$args;", "proxy_pass http://app/$1;",
		"", "", "alias DIR/a/;", "limit_except GET { deny all; }", "empty_gif;", "flv;",
	}
	if text := pick(m.Rand, contents); text != "" {
		l.inner = append([]*block{{text: text}}, l.inner...) // proxy_redirect default wants it first
	}
	if m.IntN(5) == 0 {
		l.inner = append(l.inner, m.condition("if in location"))
	}
	return l
}

// condition makes an if block.
func (m *maker) condition(in string) *block {
	when := pick(m.Rand, []string{"$arg_x", "$request_method = POST", "$http_x_a ~ ^(.)", "-f $request_filename", "!-e $request_filename", "$uri ~* /(b|e)", "$mapped != yes"})
	return &block{text: "if (" + when + ")", is: true, inner: append(m.settings(in, 2), m.directive("set"))}
}
