package configdiff

import (
	"strings"
	"testing"
)

// editCase is an edit of the contents of an http block, with a part of its result. The part must be missing if it starts with "!".
// If it is empty, so must the result be.
type editCase struct{ before, edits, want string }

func runCases(t *testing.T, cases []editCase) {
	t.Parallel()
	for _, c := range cases {
		text := "http { " + c.before + " }"
		got := describe(t, load(t, text), load(t, edit(t, text, c.edits)))
		part, isNegated := strings.CutPrefix(c.want, "!")
		if strings.Contains(got, part) == isNegated || (c.want == "") != (got == "") {
			t.Errorf("%s\n%s\nwant %q, got\n%s", c.before, c.edits, c.want, got)
		}
	}
}

func site(body string) string { return "server { listen 80; server_name a.test; " + body + " }" }

func TestRewritePhaseBypassesAccessChecks(t *testing.T) {
	denied := site(`location / { } location /a { deny all; }`)
	basic := site(`location / { } location /a { auth_basic a; auth_basic_user_file u; }`)
	const inLocation, inServer = "location /a { => location /a { ", "a.test; => a.test; "
	runCases(t, []editCase{
		{denied, inLocation + "return 200 secret;", "/a access/opens rewrite directives"},
		{basic, inLocation + "return 204;", "/a access/opens rewrite directives"},
		{basic, inLocation + "if ($arg_a) { return 200 secret; }", "/a access/opens"},
		{basic, inLocation + "if ($request_method = OPTIONS) { return 204; }", "/a access/may_open"},
		{denied, inLocation + "rewrite ^/a(.*) /v2/a$1 last;", "/a access/may_open"},
		{denied, inLocation + "error_page 418 = /b; return 418;", "/a access/may_open"},
		{basic, inLocation + "rewrite ^/a(.*) /v2/a$1;", "/a access/may_open"},
		{site(`location /a { auth_request /b; rewrite a b break; }`), "break => last", "/a access/may_open"},
		{site(`location /a { limit_except GET { deny all; } }`), inLocation + "rewrite a b last;", "/a access/may_open"},
		{site(`deny all;`), "deny all; => deny all; location /b { return 200; }", "/b access/opens"},
		{site(`location /a { deny all; return 200; }`), "return 200; =>", "/a access/restricts"},
		{site(`location /a { deny all; return 200 a; }`), "200 a => 200 b", "!access"},
		{site(`location /a { allow all; }`), inLocation + "return 200;", "!access/"},
		{site(`location /a { deny all; set $m 0; if ($m) { return 204; } }`), "$m 0 => $m 1", "/a access/may_open"},
		{site(`location /a { deny all; if ($arg_a) { return 204; } }`), inLocation + "set $b 1;", "!access"},
		{basic, inLocation + "rewrite a b break;", "!access"},
		{basic, inLocation + "rewrite a b; break;", "!access"},
		{basic, inLocation + "rewrite ^ https://b.test permanent;", "!access"},
		{denied, inLocation + "return 301 https://a.test;", "!open"},
		{denied, inLocation + "return 503;", "!open"},
		{denied, "deny all; => return 301 /b;", "!open"},

		{denied, inServer + "rewrite ^/a/(.*) /v2/$1 last;", "/a/ access/may_open"},
		{basic, inServer + `rewrite \.txt$ /b break;`, "/a.txt access/may_open"},
		{site(`location /a { return 403; }`), inServer + "rewrite ^/a /b;", "/a access/may_open"},
		{denied, inServer + "return 200 secret;", "/a access/opens rewrite directives"},
		{denied, inServer + "if ($arg_a) { return 200 secret; }", "/a access/opens"},
		{denied, inServer + "if ($uri = /health) { return 200 ok; }", "!access"},
		{denied, inServer + "rewrite ^/b /c;", "!access"},
		{denied, inServer + "rewrite ^/(?!a) /c;", "!access"},
		{denied, inServer + "return 301 https://a.test$request_uri;", "!open"},
		{denied, inServer + "if ($scheme = http) { return 301 https://a.test; }", "!access"},
		{site(`auth_basic a; auth_basic_user_file u; location /a { }`), inServer + "rewrite ^/a /b;", "!access"},
	})
}

func TestNewDefaultServerIsShownForUnknownHosts(t *testing.T) {
	const other = "server { listen 80; server_name n.test; return 444; } "
	const marked = "server { listen 80 default_server; server_name n.test; return 444; }"
	runCases(t, []editCase{
		{site("") + " #\n", "# => " + marked, "http://unknown.invalid/ routing server: a.test -> n.test"},
		{site("") + " #\n", "# => " + marked, "http://n.test/ routing server: a.test -> n.test"},
		{site(""), "server { => " + other + "server {", "http://unknown.invalid/ routing server: a.test -> n.test"},
		{site("") + marked, marked + " =>", "http://unknown.invalid/ access/opens"},
		{other + site(""), other + " =>", "http://unknown.invalid/ routing server: n.test -> a.test"},
		{site("") + " #\n", "# => " + other, "!unknown"},
		{site("gzip on;"), "gzip on; =>", "!unknown"},
	})
}

func TestShadowedLocationsAreNamed(t *testing.T) {
	php := site(`location / { } location ~ \.php$ { fastcgi_pass unix:/s; } #` + "\n")
	dead := site(`location ~ \.php$ { } location ~ ^/a/.*\.php$ { expires 1d; }`)
	runCases(t, []editCase{
		{php, "# => location /secret.php { deny all; }", `/secret.php is still served by location ~ \.php$`},
		{php, "# => location /big.php { client_max_body_size 9m; }", `/big.php is still served by location ~ \.php$`},
		{php, "# => location /admin/ { deny all; }", `/admin/x.php is still served by location ~ \.php$`},
		{php, "# => location = /secret.php { deny all; }", "!still"},
		{php, "# => location ^~ /admin/ { deny all; }", "!still"},
		{php, "# => location /img/ { expires 1d; }", "!still"},
		{php, `# => location ~ ^/a/.*\.php$ { deny all; }`, `has no effect: location ~ \.php$ takes its requests`},
		{php, `# => location ~ \.php$ { deny all; }`, "has no effect"},
		{php, `# => location admin/ { deny all; }`, "has no effect: no request path matches it"},
		{site(`location ~ ^/a { } #` + "\n"), "# => location /a/b { deny all; }", "has no effect: location ~ ^/a takes"},
		{site(`location ~ ^/a[a-z/-]*$ { } #` + "\n"), "# => location /a/ { deny all; }", "access/restricts"},
		{site("return 301 /b; #\n"), "# => location /a { }", `has no effect: the server's "return" comes first`},
		{dead, "1d => 2d", "has no effect"},
		{dead, "a.test; => a.test; add_header A b;", "!no effect"},
		{dead, "^/a/ => ^/(?:a)/", ""},
		{dead, "expires 1d; => expires 24h;", ""},
	})
}

func TestMappingOfAnExampleRequest(t *testing.T) {
	proxy := site(`location /w/ { proxy_pass http://10.0.0.1/; }`)
	files := site(`root /srv; location /i/ { alias /img/; } location ~ ^/u/(\w+)$ { alias /home/$1/a; }`)
	runCases(t, []editCase{
		{proxy, "proxy_pass http://10.0.0.1/ => set $u 10.0.0.1; proxy_pass http://$u/", "backend_uri /w/x?a=1: /x?a=1 -> /\n"},
		{proxy, "proxy_pass http://10.0.0.1/ => set $u 10.0.0.1; proxy_pass http://$u", ": /x?a=1 -> /w/x?a=1\n"},
		{proxy, "1/; => 1;", "backend_uri /w/x?a=1: /x?a=1 -> /w/x?a=1\n"},
		{proxy, "1/; => 1/v2;", ": /x?a=1 -> /v2x?a=1\n"},
		{proxy, "1/; => 1$uri;", ": /x?a=1 -> /w/x\n"},
		{proxy, "/w/ { => /w {", ": /x?a=1 -> //x?a=1\n"},
		{proxy, "1/; => 1/; rewrite ^/w/(.*) /v/$1?b=2 break;", ": /x?a=1 -> /v/x?b=2&a=1\n"},
		{proxy, "1/; => 1/$cookie_a;", "!backend_uri"},
		{proxy, "1/; => 1; rewrite ^ /b last;", "!backend_uri"},
		{proxy, "1/; => 1$p; set $p /a; if ($arg_b) { set $p /b; }", "!backend_uri"},
		{proxy, "1/; => 1/$t; set $t swordfish; proxy_set_header X-Token swordfish;", "!swordfish"},
		{proxy, "10.0.0.1 => 10.0.0.2", "!backend_uri"},
		{files, "/img/ => /img", "file /i/x: /img/x -> /imgx\n"},
		{files, "alias /img/ => root /img/", "file /i/x: /img/x -> /img/i/x\n"},
		{files, "/srv => /srv/$host", "file /x: /srv/x -> /srv/a.test/x\n"},
		{files, "$1/a => $1/b", "file /u/x: /home/x/a -> /home/x/b\n"},
		{files, "/srv => /srv/$cookie_a", "!file /"},
		{site(`root /a; location / { try_files /b =404; }`), "root /a => root /c", "!file /"},
		{site(`root /a; location / { stub_status; }`), "root /a => root /c", "!file /"},
		{
			site(`root /a; location ~ \.php$ { fastcgi_param SCRIPT_FILENAME $document_root$fastcgi_script_name; fastcgi_pass unix:/s; }`),
			"root /a => root /b", "file /x.php: /a/x.php -> /b/x.php\n",
		},
	})
}

func TestOnlyTheNameOfTheBackendThatIsSentCounts(t *testing.T) {
	const host = "proxy_set_header Host $host;"
	direct := site(`location / { proxy_pass http://10.0.0.1:81; ` + host + ` }`)
	secure := strings.Replace(direct, "http:", "https:", 1)
	const block = "upstream app { server 10.0.0.1:81; } "
	const move = "//10.0.0.1:81 => //app && server { => " + block + "server {"
	runCases(t, []editCase{
		{direct, host + " =>", "!proxy_pass"},
		{strings.Replace(direct, host, "", 1), "81; => 81; " + host, "!proxy_pass"},
		{secure, "81; => 81; proxy_ssl_server_name on;", "!proxy_pass"},
		{direct, move, ""},
		{block + strings.Replace(direct, "10.0.0.1:81", "app", 1), block + " => && //app => //10.0.0.1:81", ""},
		{"} stream { server { listen 1; proxy_pass 10.0.0.1:81; }", "10.0.0.1:81 => app && server { => " + block + "server {", ""},
		{secure, move, ""},
		{"resolver 10.0.0.2; " + direct, move, ""},
		{site(`location / { fastcgi_pass 10.0.0.1:81; }`), "10.0.0.1:81 => app && server { => " + block + "server {", ""},
		{site(`proxy_redirect off; location / { proxy_pass http://10.0.0.1:81; }`), move + " && app; => app; proxy_set_header Host 10.0.0.1:81;", ""},
		{site(`location / { proxy_pass http://10.0.0.1:81; }`), move + " && app; => app; proxy_set_header Host 10.0.0.1:81;", "proxy_redirect"},
		{site(`location / { proxy_pass http://10.0.0.1:81; }`), move, "proxy_pass"},
		{"proxy_ssl_server_name on; " + secure, move, "proxy_pass"},
		{"add_header A $proxy_host; " + direct, move, "proxy_pass"},
		{"proxy_cache_path /c keys_zone=c:1m; proxy_cache c; " + direct, move, "proxy_pass"},
		{direct, move + " && :81; => :81; keepalive 2;", "proxy_pass"},
		{direct, move + " && :81; => :82;", "proxy_pass"},
		{direct, move + " && :81; => :81 max_conns=1;", "proxy_pass"},
		{direct, move + " && //app => //app/a", "proxy_pass"},
	})
}

func TestTrailingSlashOfRootIsNoChange(t *testing.T) {
	runCases(t, []editCase{
		{site("root /srv/www;"), "www => www/", ""},
		{site("root /srv/www/;"), "www/ => www//", "root"},
		{site("location /a { alias /srv/www; }"), "www => www/", "alias"},
	})
}

func TestRenamedVariableIsNoChange(t *testing.T) {
	const proxy = "{ set $u 10.0.0.1; proxy_pass http://$u; }"
	two := site("location /a " + proxy + " location /b " + proxy)
	const rename = "/a " + proxy + " => /a { set $v 10.0.0.1; proxy_pass http://$v; }"
	mapped := "map $u $m { 1 a; } " + site("set $u 1; add_header A $m;")
	runCases(t, []editCase{
		{two, "$u => $v", ""},
		{two, rename, ""},
		{site("set $u 1; add_header A $u;") + "server { listen 81; set $u 2; root /$u; }", "$u 1 => $v 1 && A $u => A $v", ""},
		{site("auth_request /a; auth_request_set $u $upstream_status; add_header A $u;"), "$u $up => $v $up && A $u => A $v", ""},
		{site("set $a 1; set $b 2; if ($a) { return 403 $b; }"), "$a => $c && $b => $d", ""},
		{mapped, "$u => $v", ""},
		{mapped, "set $u => set $v", "map $m: source"},
		{mapped + "server { listen 81; set $u 2; }", "set $u 1 => set $v 1", "set $v"},
		{site("set $u 1; add_header A $u;"), "set $u => set $v", "add_header A"},
		{site("set $a 1; set $b 2; add_header A $a$b;"), "$a 1 => $c 1 && $b 2 => $d 2 && $a$b => $d$c", "add_header A"},
		{site("location /a " + proxy + " location /b " + proxy + " location @c { return 200 $u; }"), rename, "set $v"},
		{site("set $limit_rate 1k;"), "$limit_rate => $rate", "set $rate"},
		{site("location ~ (?<u>a) { if ($arg_a) { set $u 1; } return 200 $u; }"), "$u => $v", "set $v"},
	})
}
