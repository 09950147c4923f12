package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/reference"
)

// Templates use these placeholders for extreme values:
//
//	%N  a number    %S  a size    %D  a time    %L  a number that is never small, for rates
//
// No marker ever chooses an address or a port.

// extremeSamples returns templates for the directives that take numbers. Those with a simple syntax come from the
// reference, so that new directives are covered.
func extremeSamples() map[string][]string {
	all := map[string][]string{
		"worker_processes": {"%N"}, "keepalive_timeout": {"%D %D"}, "open_file_cache": {"max=%N inactive=%D"}, "expires": {"%D", "modified -%D"},
		"userid_expires": {"%D"}, "proxy_cache_valid": {"any %D"}, "trace_requests": {"%N slow=%D"}, "ssl_ocsp_cache": {"shared:ocsp:%S"},
		"ssl_session_cache": {"builtin:%N shared:tls:%S"}, "limit_conn": {"CONNS %N"}, "limit_req": {"zone=RATE burst=%N delay=%N"},
		"access_log": {"TEMP/log combined buffer=%S", "TEMP/log.gz combined gzip buffer=%S flush=%D"},
		"resolver":   {"REFUSING valid=%D"}, "otel_exporter": {"{ endpoint REFUSING; interval %D; batch_size %N; batch_count %N; }"},
		// These must agree with each other, so they come together.
		"proxy_buffers": {}, "proxy_max_temp_file_size": {}, "proxy_buffer_size": {
			"100000m; proxy_buffers %L 100000m; proxy_max_temp_file_size 0",
			"4k; proxy_buffers %L 4k; proxy_max_temp_file_size %L",
		},
		"keepalive": {"%N"}, "queue": {"%N timeout=%D"}, "retry_budget": {"20% min=%N"}, "prefer_locality": {"min_servers=%N"},
		"outlier_detection": {"min_requests=%N", "time=%D max_time=%D", "slow_start=%D"},
		"sticky":            {"cookie a expires=%D", "learn create=$upstream_cookie_a lookup=$cookie_a zone=learned:%S timeout=%D"},
	}
	placeholders := strings.NewReplacer("NUMBER", "%N", "LEVEL", "%N", "SIZE", "%S", "TIME", "%D", "RATE", "%L")
	simpleSyntax := regexp.MustCompile(`(?m)^\w+ ((?:(?:NUMBER|LEVEL|SIZE|TIME|RATE) ?)+);$`)
	for _, d := range config.Directives() {
		protocol, _, _ := strings.Cut(d.Name, "_")
		if all[d.Name] != nil || d.State != config.Supported || slices.Contains(cgiProtocols(), protocol) { // those share the code of proxy_*
			continue
		}
		if m := simpleSyntax.FindStringSubmatch(reference.Help(d.Name)); m != nil {
			all[d.Name] = []string{placeholders.Replace(m[1])}
		}
	}
	return all
}

// extremeCommands returns templates for the arguments of weir.
func extremeCommands() []string {
	return []string{
		"upstream set ring ORIGIN weight=%N", "upstream add ring REFUSING weight=%N", "upstream set ring REFUSING weight=%N",
		"upstream set app ORIGIN weight=%N max_conns=%N max_fails=%N", "upstream set app ORIGIN fail_timeout=%D --wait %D",
		"upstream add rolling REFUSING slow_start=%D weight=%N",
		"upstream undo %N", "keyval set pairs key%N value --ttl %D", "requests --since %D --slow %D", "requests --limit %N",
		"release start app --to ring --steps %N --interval %D", "release abort app",
		"release start rolling --to ring --min-requests %N --latency-ratio %N", "release abort rolling",
	}
}

// extremeAPICalls returns templates for a method, a path below the API, and a body.
func extremeAPICalls() []string {
	return []string{
		`POST 9/http/upstreams/ring/servers {"server": "ORIGIN", "route": "api%N", "weight": %N}`,
		`POST 9/http/upstreams/rolling/servers {"server": "ORIGIN", "route": "api%N", "max_conns": %N, "fail_timeout": "%D", "slow_start": "%D"}`,
		`PATCH 9/http/upstreams/rolling/servers/0 {"weight": %N, "max_fails": %N}`,
		`POST 9/http/keyvals/pairs {"api%N": {"value": "a", "expire": %N}}`,
		`POST weir/2/releases {"upstream": "app", "to": "ring", "steps": [%N], "interval_ms": %N000, "min_requests": %N, "latency_ratio": %N}`,
		"POST weir/2/releases/app/abort",
		"GET 9/http/upstreams/ring/servers/%N", "GET 9/slabs", "GET 9/http/caches", "GET weir/2/changes?limit=%N", "POST weir/2/changes/%N/undo",
		"GET weir/2/servers?offset=%N&limit=%N", "GET weir/2/keyvals/pairs?offset=%N&limit=%N",
		"GET weir/2/history?range=%D&step=%D", "GET weir/2/history/events?range=%D&limit=%N",
		"GET weir/2/requests?limit=%N&since=%D&min_ms=%N", "GET weir/2/top?limit=%N", "GET weir/2/health",
	}
}

// extremeGenerator generates configurations with extreme numbers.
type extremeGenerator struct{ *generator }

// expand replaces the markers in a template.
func (m *extremeGenerator) expand(template string) string {
	large := []string{"1000000", "1000000000", "2147483647", "4294967296", "1099511627776", "4611686018427387904", "9223372036854775807"}
	values := map[string][]string{
		"%L": large,
		"%N": slices.Concat(large, []string{"0", "1", "1000", "65536"}),
		"%S": slices.Concat(large, []string{"0", "1", "2000m", "100000m", "8796093022207m"}),
		"%D": {"0", "1s", "24h", "2147483648s", "2562047h", "100y", "292y", "9223372036854775s"},
	}
	return regexp.MustCompile(`%[LNSD]`).ReplaceAllStringFunc(template, func(code string) string { return pick(m.Rand, values[code]) })
}

// block returns a fixed block with the required directives, followed by those that -t may reject: the optional ones, and
// up to limit others. A limit of 0 leaves all of those out.
func (m *extremeGenerator) block(text, in string, limit int, required []string, optional ...string) *block {
	b := &block{text: text, isBlock: true, fixed: true, children: fixed(required...)}
	if limit == 0 {
		return b
	}
	var extra []*block
	for _, line := range optional {
		extra = append(extra, &block{text: line})
	}
	for _, line := range append(extra, m.directives(in, limit)...) {
		line.text = m.expand(line.text)
		b.children = append(b.children, line)
	}
	return b
}

// config returns a configuration with up to limit extreme directives in each block.
func (m *extremeGenerator) config(limit int) *block {
	size := func() string { return pick(m.Rand, []string{"1m", m.expand("%L")}) }
	method := pick(m.Rand, []string{"", "least_conn;", "ip_hash;", "hash $uri;", "hash $uri consistent;", "random two;", "least_time header;"})
	servers := []string{"server ORIGIN weight=%N max_conns=%N;", "server REFUSING weight=%N max_fails=%N fail_timeout=%D;", "server ORIGIN slow_start=%D;"}
	check := "health_check interval=%D jitter=%D fails=%N passes=%N;"

	server := m.block("server", "server", limit, []string{
		"listen PLAIN;", "listen SECURE ssl http2;", "ssl_certificate CERT;", "ssl_certificate_key KEY;", "location /api/ { api write=on details=on; }",
	})
	server.children = append(server.children,
		m.block("location /", "location", limit, []string{"proxy_pass http://app;"}, check, "client_max_body_size 0;"),
		m.block("location /ring", "location", limit, []string{"proxy_pass http://ring;"}),
		m.block("location /rolling", "location", 0, []string{"proxy_pass http://rolling;"}),
		m.block("location /cached/", "location", limit, []string{"proxy_pass http://app;", "proxy_set_header Range $slice_range;"}, "proxy_cache CACHE;"),
		m.block("location /big.txt", "location", limit, []string{"gzip on;", "gzip_types *;"}))
	http := m.block("http", "http", limit, []string{
		"client_body_temp_path TEMP;", "proxy_temp_path TEMP;", "root DIR;", "access_log TEMP/all;",
		"limit_req_zone $uri zone=RATE:" + size() + m.expand(" rate=%Lr/s;"), "limit_conn_zone $uri zone=CONNS:" + size() + ";",
		"keyval_zone zone=pairs:" + size() + " timeout=1h;", "keyval $arg_x $pair zone=pairs;",
	}, "proxy_cache_path TEMP/cache keys_zone=CACHE:%S max_size=%S inactive=%D loader_files=%N manager_files=%N manager_sleep=%D;")
	http.children = append(http.children, server,
		m.block("upstream app", "upstream", limit/8, []string{method, "zone app " + size() + ";", "server ORIGIN;"}, servers...),
		m.block("upstream rolling", "upstream", 0, []string{"zone rolling 1m;", "server ORIGIN;"}),
		m.block("upstream ring", "upstream", limit/8, []string{"hash $uri consistent;", "zone ring 1m;", "server ORIGIN;"}, servers[:2]...))

	stream := m.block("stream", "stream", limit, nil)
	stream.children = append(stream.children,
		m.block("upstream tcp", "stream upstream", 0, []string{"hash $remote_addr consistent;", "server ORIGIN weight=1000000;", "server REFUSING;"}),
		m.block("server", "stream server", limit, []string{"listen SESSION;", "proxy_pass tcp;"}))
	main := m.block("", "main", limit/8, []string{"events { }"})
	main.children = append(main.children, http, stream)
	return main
}

// extremeShape generates directives for an http block that stand for far more than their text, and the files that they
// include from the directory INCLUDES. The text "-> TARGET" makes a file a symbolic link.
type extremeShape func(r *rand.Rand) (text string, files map[string]string)

// numbered returns n lines of format, in which # stands for the number of the line.
func numbered(n int, format string) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(strings.ReplaceAll(format, "#", fmt.Sprint(i)) + "\n")
	}
	return text.String()
}

func inServer(text string) string { return "server { listen PLAIN; server_name shape;\n" + text + "}" }

func extremeShapes() []extremeShape {
	text := func(texts ...string) extremeShape {
		return func(r *rand.Rand) (string, map[string]string) { return pick(r, texts), nil }
	}
	nested := func(n int, opening, closing string) string {
		return strings.Repeat(opening, n) + strings.Repeat(closing, n)
	}
	regex := func(pattern string) string { return inServer(numbered(100, `location ~ "#`+pattern+`" { }`)) }
	inherited := func(line string) string {
		return numbered(3000, line) + inServer(numbered(3000, "location /# { proxy_pass http://ORIGIN; }"))
	}
	rings := func(n int, weight string) string {
		return numbered(n, "upstream u# { hash $uri consistent; server ORIGIN weight="+weight+"; server REFUSING; }")
	}
	return []extremeShape{
		multiplyingIncludes,
		text(rings(1, "1000000"), rings(1, "2147483647"), rings(100, "30000"), rings(2000, "1000000")),
		text(inServer(nested(97, "location / {", "}")), inServer(nested(100_000, "location / {", "}")), nested(1_000_000, "a {", "")),
		text(regex(strings.Repeat("a{1000}", 500)), regex(nested(1000, "(", ")")), regex(nested(300, "(?:a", "{9}){9}")), regex("(a?){2147483647}")),
		text(inherited("deny ::#;"), inherited("set_real_ip_from ::#;"), inherited("add_header X-# $uri;"), inherited(`proxy_redirect ~a#(.*) /;`)),
		text(
			"include /dev/zero;", "upstream u { zone u 1m; state /dev/zero; }", "keyval_zone zone=k:1m state=/dev/zero;", "sticky_key /dev/zero;",
			"server { listen SECURE ssl; ssl_certificate /dev/zero; ssl_certificate_key /dev/zero; }", "geoip2 /dev/zero { $a a; }",
		),
		text(
			"server { listen 127.77.0.1:20000-65535; }", numbered(100, "server { listen 127.77.0.1:20000-65535; server_name n#; }"),
			"server { listen 127.77.0.1:20000-20400; "+numbered(2000, "server_name ~^n#;")+"}",
		),
		text(
			numbered(9000, "map $uri $m# { default a; }"),
			"geo $a {"+numbered(9999, "::#/128 1;")+numbered(9999, "delete ::#/128;")+"}",
			strings.Repeat("unknown;", 500_000), inServer(strings.Repeat("if ($uri) { }", 10_000)),
		),
		loopingPatterns,
	}
}

// multiplyingIncludes returns files of which each includes the next one several times, or itself.
func multiplyingIncludes(r *rand.Rand) (string, map[string]string) {
	depth := pick(r, []int{4, 16, 40, 200})
	times := pick(r, []int{2, 10, 100})
	files := map[string]string{
		fmt.Sprint(depth): pick(r, []string{"", "deny all;", "server { listen PLAIN; }", "add_header A b;", "include INCLUDES/0;", "include INCLUDES/*;"}),
	}
	for i := range depth {
		files[fmt.Sprint(i)] = strings.Repeat(fmt.Sprintf("include INCLUDES/%d;\n", i+1), times)
	}
	return "include INCLUDES/0;", files
}

// loopingPatterns returns an include whose wildcards run through symbolic links to their own directory.
func loopingPatterns(r *rand.Rand) (string, map[string]string) {
	files := map[string]string{"empty.conf": ""}
	for i := range pick(r, []int{2, 10, 1000}) {
		files[fmt.Sprint(i)] = "-> ."
	}
	return "include INCLUDES/" + strings.Repeat("*/", pick(r, []int{3, 30})) + "*.conf;", files
}
