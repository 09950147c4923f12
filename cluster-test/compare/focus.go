package main

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// focus is a group of directives that only have an effect together, which a random case would rarely combine.
type focus struct {
	http           []string // always included
	server         []string // a random subset is used, as for location and headers
	location       []string // for "location /"
	content        []string // one is chosen
	otherLocations []string // always included
	targets        []string
	headers        []string
	responses      []string // headers of the upstream server's response
}

// focusedEvery makes every nth case a focused one.
const focusedEvery = 4

func focuses() []focus { return []focus{assignments(), derivedVariables(), nonASCII(), subrequests()} }

// assignments covers `set` on variables that the request has a value for.
func assignments() focus {
	const values = `"$arg_page|$arg_x|$http_x_id|$cookie_sid|$args|$upstream_http_x_origin|$sent_http_x_origin"`
	sets := []string{
		`if ($arg_page = "") { set $arg_page 1; }`, `set $arg_x "<$arg_x>";`, `set $http_x_id "$http_x_id+";`, `if ($http_x_id = bad) { return 403; }`,
		`if ($cookie_sid !~ ^good) { set $cookie_sid none; }`, `set $args "page=9&$args";`, `rewrite ^/old/(.*) /$1?x=moved last;`,
	}
	return focus{
		http:     []string{"add_header X-Values " + values + " always;", `proxy_set_header X-Values "$arg_page|$arg_x|$http_x_id|$cookie_sid";`},
		server:   sets,
		location: sets,
		content:  []string{"proxy_pass http://app;", "return 200 " + values + ";"},
		otherLocations: []string{
			"location /set/ { set $arg_page 2; set $arg_x 2; set $http_x_id 2; set $cookie_sid 2; proxy_pass http://app; }",
			"location /unused/ { set $upstream_http_x_origin 2; set $sent_http_x_origin 2; }",
		},
		targets:   []string{"/", "/?page=7", "/?page=&x=a", "/old/a?page=7", "/set/?page=7", "/?PAGE=3&page=4"},
		headers:   []string{"X-Id: bad", "X-Id: good", "Cookie: a=1; sid=good", "Cookie: sid=other"},
		responses: []string{"X-Origin: yes"},
	}
}

// derivedVariables covers variables that are defined by other variables, or by themselves.
func derivedVariables() focus {
	const values = `"$first|$second|$third|$fresh|$net|$part|$cycle"`
	uses := []string{
		"set $early $third;", "set $first assigned;", "set $early $fresh;", "set $fresh assigned;", `set $args "x=b";`, "rewrite ^/old/(.*) /$1;",
		"if ($second ~ ^(a.*)) { set $early $1; }", "if ($net = inside) { return 403; }",
	}
	return focus{
		http: []string{
			`map $second $third { default "$first/$second"; "" empty; }`, `map "$first:$http_x_a" $second { ~^a:(.*)$ "a-$1"; ~:$ ""; default $net; }`,
			"map $arg_x $first { default $arg_x; 0 $uri; }", "map $uri $fresh { volatile; default $uri$first; }",
			"geo $first $net { default outside; 10.0.0.0/8 inside; }", `split_clients "$third" $part { 50% one; * two; }`,
			"map $uri $cycle { /cycle $cycle; /b b; }", "add_header X-Values " + values + " always;",
		},
		server: uses, location: uses,
		content: []string{"proxy_pass http://app; proxy_set_header X-Values " + values + ";", "return 200 " + values + ";"},
		targets: []string{"/", "/?x=a", "/old/a?x=0", "/?x=10.1.2.3", "/cycle", "/b?x=192.0.2.1"},
		headers: []string{"X-A: one", "X-A: two"},
	}
}

// nonASCII covers text that Unicode would fold or trim and nginx does not. U+212A is the Kelvin sign.
func nonASCII() focus {
	return focus{
		http: []string{
			"map $uri $page { /Главная home; /Ärzte upper; /ärzte lower; /k ascii; ~*^/über regex; ~^/..$ two-bytes; }",
			"map $http_x_a $word { Ж capital; k ascii; default <$http_x_a>; }", `add_header X-Values "$page|$word|$cookie_k|$arg_k" always;`,
			"sub_filter_types *;", "sub_filter_once off;",
		},
		server: []string{`if ($uri ~* ^/ÄRZTE) { return 403; }`, `if ($http_x_a = Ж) { return 410; }`, `rewrite ^/ж(.*) /Главная$1;`},
		location: []string{
			`sub_filter "Über uns" x;`,
			`sub_filter $http_x_a y;`,
			`sub_filter k z;`,
			"proxy_cookie_domain k.example other;",
			"proxy_cookie_domain Ä.example other;",
			"proxy_cookie_path /ä /b;",
			"proxy_cookie_flags Ä secure;",
			"proxy_redirect /Ä /b;",
		},
		content:        []string{"proxy_pass http://app;", "return 200 \"Über UNS, über uns, Ж ж, K \u212a\";"},
		otherLocations: []string{"location ~* ^/Ö { return 200 capital; }"},
		targets: []string{
			"/%D0%93%D0%BB%D0%B0%D0%B2%D0%BD%D0%B0%D1%8F",
			"/%C3%84RZTE",
			"/%C3%A4rzte",
			"/%E2%84%AA",
			"/K?K=1",
			"/%C3%9CBER",
			"/%C3%BCBER",
			"/%D0%B6",
			"/%C3%B6",
			"/%C3%96",
			"/%FF",
		},
		headers: []string{"X-A: Ж", "X-A: ж", "X-A: \u212a", "X-A: K", "Cookie: \u212a=kelvin; K=ascii"},
		responses: []string{
			"Set-Cookie: ä=1; Domain=\u212a.example; Path=/ä",
			"Set-Cookie: Ä=1\u00a0; Domain=ä.example",
			"Set-Cookie: a=1; Domain=Ä.EXAMPLE",
			"Refresh: 1;İ\xff url=/Ä",
		},
	}
}

// subrequests covers which of the client's headers reach subrequests, and what they do there.
func subrequests() focus {
	const auth = `{ internal; proxy_pass http://app; proxy_pass_request_body off; proxy_set_header Content-Length "";`
	return focus{
		http: []string{"addition_types *;"},
		location: []string{
			"auth_request /auth;",
			"auth_request /auth/cached;",
			"auth_request /x.txt;",
			"auth_request_set $got $upstream_http_x_origin; add_header X-Got $got always;",
			"add_before_body /part;",
			"add_after_body /a/x.txt;",
			"ssi on;",
			"gzip on;",
		},
		content: []string{"proxy_pass http://app;", ""},
		otherLocations: []string{
			"location = /auth " + auth + " }", "location = /part { proxy_pass http://app; }", "location /a/ { }",
			"location = /auth/cached " + auth + " proxy_cache CACHE; proxy_cache_key $http_authorization; proxy_cache_valid 1m; }",
		},
		targets: []string{"/", "/page.html", "/parts.html", "/big.txt"},
		headers: []string{
			"Authorization: Basic YTpi", "Cookie: a=1", "Accept-Encoding: gzip", "Range: bytes=0-4", "If-Modified-Since: Mon, 06 May 2024 07:08:09 GMT",
			`If-None-Match: "663881d9-2"`, "Cache-Control: no-store", "X-A: one",
		},
		responses: []string{"X-Origin: yes", "Content-Type: text/html"},
	}
}

// trial generates a case from f.
func (f focus) trial(r *rand.Rand) trial {
	choose := func(list []string, limit int) (chosen []*block) {
		for _, i := range r.Perm(len(list))[:min(len(list), limit)] {
			chosen = append(chosen, &block{text: list[i]})
		}
		return chosen
	}
	location := &block{text: "location /", isBlock: true, fixed: true, children: append(choose(f.location, 4), choose(f.content, 1)...)}
	server := &block{text: "server", isBlock: true, fixed: true, children: slices.Concat(
		fixed("listen PLAIN;", "listen SECURE ssl http2;", "ssl_certificate CERT;", "ssl_certificate_key KEY;"),
		choose(f.server, r.IntN(3)), []*block{location}, fixed(f.otherLocations...))}
	http := &block{text: "http", isBlock: true, fixed: true, children: slices.Concat(httpSkeleton(), fixed(f.http...), []*block{server})}
	t := trial{conf: &block{isBlock: true, children: append(fixed("events { }"), http)}, removed: map[*block]bool{}}
	for range 16 {
		t.requests = append(t.requests, &request{
			protocol: pick(r, []string{"plain", "h2"}), method: "GET", target: pick(r, f.targets), host: "a", headers: pickHeaders(r, f.headers, 2),
			response: response{
				status: pick(r, []int{200, 200, 200, 403}), framing: "length", headers: pickHeaders(r, f.responses, 3),
				chunks: []string{strings.Repeat("piece Über uns, ж K. ", 2)},
			},
		})
	}
	return t
}
