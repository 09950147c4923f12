package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/filter"
	lbproxy "github.com/weir-lb/weir/lb/proxy"
	lbrequest "github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Templates use these placeholders:
//
//	%T  a text of variables     %V  one variable        %O  a variable that the configuration defines
//	%R  a regular expression    %P  a path that is served
//
// No variable ever chooses a host, and file names start in the test's own directory.

// httpTemplates returns directives whose arguments contain variables or redirect to another location. They supplement
// samples.
func httpTemplates() map[string][]string {
	all := map[string][]string{
		"set":                           {`%O "%T"`, `$args "%T"`, `$limit_rate "10000000%V"`, `$arg_x "%T"`, `$http_x_a "%T"`},
		"auth_request_set":              {`%O "%T"`},
		"rewrite":                       {`"%R" "%P%T"`, `"%R" "%P?%T" last`, `"%R" "/%T" break`, `"%R" "%T" redirect`, `^ %P last`},
		"return":                        {`200 "%T"`, `302 "%T"`, `404`},
		"internal_redirect":             {`"%P?%T"`, `@named`},
		"root":                          {`"DIR/%T"`, `"DIR%V"`},
		"alias":                         {`"DIR/%T"`},
		"index":                         {`"%T" %P`, `%P`},
		"try_files":                     {`"/%T" "%P?%T"`, `$uri @named`, `%P %P`},
		"disable_symlinks":              {`on "from=%T"`},
		"random_index":                  {"on"},
		"error_page":                    {`404 500 502 "%P?%T"`, `401 403 404 500 = @named`, `404 500 = "/%T"`},
		"recursive_error_pages":         {"on"},
		"auth_request":                  {"%P"},
		"mirror":                        {"%P"},
		"post_action":                   {"%P", "@named"},
		"add_before_body":               {"%P"},
		"add_after_body":                {"%P"},
		"log_subrequest":                {"on"},
		"ssi":                           {"on"},
		"slice":                         {"1k", "4"},
		"access_log":                    {`TEMP/log all "if=%T"`, `"TEMP/log%T" all`},
		"sub_filter":                    {`"%T" "%T"`, `0 "%T"`, `piece "%T"`},
		"auth_jwt":                      {`"%T" token=%V`, `closed token=%V`, `closed`},
		"auth_jwt_key_file":             {`"DIR/%T"`, "DIR/keys.json"},
		"auth_jwt_key_request":          {`"%P?%T"`},
		"auth_jwt_require":              {"%V"},
		"auth_require":                  {"%V"},
		"auth_basic_user_file":          {`"DIR/%T"`},
		"valid_referers":                {`"~%R"`},
		"gzip_disable":                  {`"%R"`},
		"proxy_redirect":                {`"~%R" "%T"`, `"%T" "%T"`},
		"proxy_cookie_path":             {`"~%R" "%T"`},
		"proxy_cookie_domain":           {`"%T" "%T"`},
		"proxy_cookie_flags":            {`"%T" %V`},
		"proxy_cache":                   {"CACHE", "%V"},
		"proxy_cache_valid":             {"any 1m"},
		"proxy_cache_background_update": {"on"},
		"proxy_store":                   {`"TEMP/store/%T"`},
	}
	for _, name := range strings.Fields(`auth_basic secure_link secure_link_md5 server_tokens expires charset source_charset early_hints proxy_method
		proxy_set_body proxy_cache_key proxy_cache_bypass proxy_no_cache proxy_cache_purge proxy_allow_upstream proxy_ssl_name limit_rate_after`) {
		all[name] = []string{`"%T"`, `%V`}
	}
	for _, name := range strings.Fields("add_header add_trailer proxy_set_header grpc_set_header") {
		all[name] = []string{`X-A "%T"`, `Location "%T"`, `Content-Type "%T"`}
	}
	return all
}

// definitions returns the directives that define the variable %N.
func definitions() []string {
	return []string{
		`map "%T" %N { default "%T"; }`, `map %V %N { "~%R" "%T"; "" "%T"; default "%T"; }`, `map "%T" %N { volatile; default "%T"; }`,
		`map %V %N { hostnames; *.example "%T"; default %V; }`, `geo %V %N { default 1; }`, `geo %V %N { volatile; 127.0.0.0/8 1; }`,
		`split_clients "%T" %N { 50% "%T"; * "%T"; }`, `keyval "%T" %N zone=ZONE;`, `num_map %V %N { 1 "%T"; default "%T"; }`,
	}
}

// builtinVariables returns every variable that a module adds, with one member of each family.
func builtinVariables(stream bool) []string {
	t := variable.NewTable()
	if stream {
		lbrequest.AddSessionVariables(t, lbrequest.ProcessInfo{})
	} else {
		lbrequest.AddVariables(t, lbrequest.ProcessInfo{})
		filter.AddUserIDVariables(t)
		lbproxy.AddVariables(t)
		access.NewSecureLinks(t)
		access.NewRefererRules(t)
		access.NewJWTVariables(t)
	}
	names, prefixes := t.Names()
	for _, p := range prefixes {
		names = append(names, p+"x")
	}
	return names
}

// crashGenerator generates configurations with a few variables that refer to each other.
type crashGenerator struct {
	*generator
	pool      []string // the variables of this configuration
	templates *generator
}

func newCrashGenerator(r *rand.Rand) *crashGenerator {
	m := &crashGenerator{generator: newGenerator(r), templates: &generator{Rand: r, samples: httpTemplates(), byContext: map[string][]string{}}}
	for _, d := range config.Directives() {
		for _, in := range d.In {
			if m.templates.samples[d.Name] != nil {
				m.templates.byContext[in] = append(m.templates.byContext[in], d.Name)
			}
		}
	}
	for in := range maps.Keys(m.templates.byContext) {
		slices.Sort(m.templates.byContext[in])
	}
	return m
}

// expand replaces the placeholders in a template.
func (m *crashGenerator) expand(template string) string {
	return regexp.MustCompile(`%[TVORP]`).ReplaceAllStringFunc(template, func(code string) string {
		switch code {
		case "%V":
			return "$" + pick(m.Rand, m.pool)
		case "%O":
			return "$" + pick(m.Rand, m.pool[:3])
		case "%R":
			return pick(m.Rand, []string{"^", "(.*)", "(?<v0>.*)", "^(.)(?<v1>.+)$", `(?=.)(\\w+)`, "^", "(.*)", `(*UTF8)(?=.)(.)`, `(?!x)(a+-?)*!$`})
		case "%P":
			return pick(m.Rand, []string{"/", "/a/", "/a/x.txt", "/b/", "/loop.html", "/missing"})
		}
		var text strings.Builder
		for range pick(m.Rand, []int{1, 1, 2, 3, 8}) {
			text.WriteString(pick(m.Rand, []string{"", "", "x", "Ä%25"}) + "${" + pick(m.Rand, m.pool) + "}")
		}
		return text.String()
	})
}

// lines returns one directive for each template.
func (m *crashGenerator) lines(templates ...string) (list []*block) {
	for _, t := range templates {
		list = append(list, &block{text: m.expand(t)})
	}
	return list
}

// define chooses the variables, and returns the directives that define those which are not built in.
func (m *crashGenerator) define(stream bool, zone string) []*block {
	likely := []string{"document_root", "request_filename", "realpath_root", "secure_link", "jwt_claim_x", "invalid_referer", "uid_set", "args", "uri", "1"}
	if stream {
		likely = []string{"ssl_preread_server_name", "upstream_addr", "1"}
	}
	m.pool = []string{"v0", "v1", "v2", pick(m.Rand, likely), pick(m.Rand, builtinVariables(stream))}
	list := fixed("keyval_zone zone="+zone+":64k;", `map "" $unused { "~(?<v0>)(?<v1>)(?<v2>)" ""; }`, m.expand(`log_format all "%T";`))
	for _, name := range m.pool[:3] {
		list = append(list, m.lines(strings.NewReplacer("%N", "$"+name, "ZONE", zone).Replace(pick(m.Rand, definitions())))...)
	}
	if m.IntN(4) == 0 { // a chain of maps, each twice as long or as slow as the one before
		chain := `map "" $c0 { default "` + pick(m.Rand, []string{"", "x"}) + `"; }`
		volatile := pick(m.Rand, []string{"", "volatile;"})
		for i := range 40 {
			chain += fmt.Sprintf(` map "" $c%d { %s default $c%d$c%[3]d; }`, i+1, volatile, i)
		}
		list = append(list, fixed(chain)...)
		m.pool = append(m.pool, pick(m.Rand, []string{"c18", "c40"}))
	}
	return list
}

// growth sometimes returns one statement, repeated often enough to exhaust memory if it doubles a value.
func (m *crashGenerator) growth(statements ...string) []*block {
	if m.IntN(6) != 0 {
		return nil
	}
	return []*block{{text: `set $v0 "x%25"; ` + strings.Repeat(m.expand(pick(m.Rand, statements))+" ", pick(m.Rand, []int{16, 40}))}}
}

// mixedDirectives returns directives for a context, from both the samples and the templates.
func (m *crashGenerator) mixedDirectives(in string) []*block {
	list := append(m.directives(in, 2), m.templates.directives(in, 5)...)
	for _, b := range list {
		b.text = m.expand(b.text)
	}
	if in == "server" || in == "location" {
		list = append(list, m.growth(`set $v0 $v0$v0;`, `set %O "%T";`, `rewrite ^ $uri$uri;`, `rewrite ^ $uri?$args;`, `if ($v0 ~ (.*)) { set $v0 $1$1; }`)...)
		if m.IntN(3) == 0 {
			test := m.expand(pick(m.Rand, []string{`%V`, `%V ~ "%R"`, `%V != "%T"`, `!-f "DIR/%T"`}))
			list = append(list, &block{text: "if (" + test + ")", isBlock: true, children: m.mixedDirectives("if in " + in)})
		}
	}
	return list
}

func (m *crashGenerator) httpBlock() *block {
	http := &block{text: "http", isBlock: true, fixed: true}
	http.children = append(m.define(false, "HTTPZONE"), fixed("access_log off;", "client_body_temp_path TEMP;", "proxy_temp_path TEMP;", "root DIR;",
		"proxy_cache_path TEMP/cache keys_zone=CACHE:1m;", "map $arg_x $mapped { default $v0; }", "map $uri $own { default $v1; }",
		"charset_map koi8-r utf-8 { C1 D0B0; }", m.expand(`limit_req_zone "%T" zone=RATE:1m rate=1000r/s;`),
		m.expand(`limit_conn_zone "%T" zone=CONNS:1m;`))...)
	balance := []string{
		`hash "%T";`,
		`hash "%T" consistent;`,
		`sticky route %V;`,
		`sticky cookie a domain=%V samesite=%V;`,
		`sticky learn create=%V lookup=%V zone=LEARN:1m;`,
	}
	http.children = append(http.children, &block{
		text:     "upstream app",
		isBlock:  true,
		fixed:    true,
		children: append(m.lines(pick(m.Rand, balance)), fixed("server ORIGIN;")...),
	})
	http.children = append(http.children, m.lines(`trace_requests 10 if=%V;`, `ssi_types *;`, pick(m.Rand, []string{"ssi on;", "ssi off;"}))...)
	server := &block{text: "server", isBlock: true, fixed: true}
	server.children = fixed("listen PLAIN;", "listen SECURE ssl http2;", "ssl_certificate CERT;", "ssl_certificate_key KEY;", "location = /may { return 204; }")
	server.children = append(server.children, m.lines(`server_name "~%R";`)...)
	if m.IntN(2) == 0 {
		server.children = append(server.children, m.mixedDirectives("server")...)
	}
	for _, place := range []string{"/", "/a/", m.expand(`~ "^/b%R"`), "@named"} {
		content := []string{"", "", "proxy_pass http://app;", "proxy_pass http://app;", `proxy_pass "http://app/%T";`, "grpc_pass REFUSING;"}
		l := &block{text: "location " + place, isBlock: true, children: append(m.lines(pick(m.Rand, content)), m.mixedDirectives("location")...)}
		server.children = append(server.children, l)
	}
	http.children = append(http.children, server)
	return http
}

func (m *crashGenerator) streamBlock() *block {
	stream := &block{text: "stream", isBlock: true, fixed: true}
	stream.children = append(m.define(true, "STREAMZONE"), fixed(m.expand(`limit_conn_zone "%T" zone=SESSIONS:1m;`), m.expand(`map "%T" $to { default tcp; }`),
		m.expand(`upstream tcp { hash "%T"; server ORIGIN; }`), "proxy_timeout 100ms;",
		"preread_timeout 100ms;", m.expand(`access_log TEMP/sessions all "if=%T";`))...)
	for _, listen := range []string{"listen SESSION;", `listen SESSION; server_name "~%R";`, "listen SESSION udp;"} {
		server := &block{text: "server", isBlock: true, fixed: true, children: fixed(m.expand(listen),
			m.expand(pick(m.Rand, []string{`return "%T";`, "proxy_pass tcp;", "proxy_pass $to;", "pass PLAIN;", "pass SESSION;"})))}
		server.children = append(server.children, m.lines(pickHeaders(m.Rand, []string{
			`set %O "%T";`, `ssl_preread on;`, `mqtt_preread on;`, `limit_conn SESSIONS 10;`, `proxy_upload_rate "10000000%V";`, `proxy_protocol on;`,
			`proxy_ssl on; proxy_ssl_name "%T";`, `mqtt on; mqtt_set_connect clientid "%T";`, `access_log "TEMP/log%T" all;`,
		}, 3)...)...)
		server.children = append(server.children, m.growth(`set $v0 $v0$v0;`, `set %O "%T";`)...)
		stream.children = append(stream.children, server)
	}
	return stream
}

// crashPages returns the SSI pages, which include themselves and grow their variables.
func crashPages() map[string]string {
	double := `<!--# set var="a" value="x$v0" -->` + strings.Repeat(`<!--# set var="a" value="$a$a" -->`, 40)
	return map[string]string{
		"loop.html":   `<!--# echo var="v0" --><!--# include virtual="/loop.html?$args$args" -->`,
		"grow.html":   double + `<!--# if expr="$a = /$a/" --><!--# endif --><!--# include virtual="/missing?$v1" -->`,
		"a/stub.html": `<!--# block name="b" --><!--# include virtual="/missing" stub="b" --><!--# endblock --><!--# include virtual="/missing" stub="b" -->`,
		"a/many.html": strings.Repeat(`<!--# include virtual="/x.txt" set="v2" --><!--# echo var="v2" -->`, 20),
		"keys.json":   `{"keys":[{"kty":"oct","k":"c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"}]}`,
	}
}

// newCrashRequest returns an ordinary request, in most cases with something that is long or slow to match.
func newCrashRequest(r *rand.Rand) *request {
	q := newRequest(r)
	q.abort = false
	q.response.chunks = q.response.chunks[:min(1, len(q.response.chunks))]
	q.response.headers = slices.DeleteFunc(q.response.headers, func(f string) bool { return strings.HasPrefix(f, "X-Accel-Limit-Rate") })
	long := pick(r, []string{"", "1", strings.Repeat("a", 40), strings.Repeat("%25+", 1500), "%ff%00"})
	if r.IntN(3) != 0 {
		q.target = pick(r, []string{"/", "/a/", "/b" + long, "/big.txt", "/loop.html", "/grow.html", "/a/stub.html", "/a/many.html"}) + "?x=" + long
		q.headers = append(q.headers, "X: "+long, "Referer: http://"+long)
	}
	return q
}
