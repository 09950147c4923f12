package directives

import (
	"encoding/base64"
	"strconv"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// loginVariableUses returns parts of a server block that respond with the value of $user in brackets. $mapped is a map of it.
func loginVariableUses() map[string]string {
	const office = "satisfy any; allow 127.0.0.1; deny all; "
	const show = ` proxy_set_header X-User "[$user]"; proxy_pass http://backend; `
	const showCopy = ` proxy_set_header X-User "[$copy]"; proxy_pass http://backend; `
	const open = "auth_basic off; auth_jwt off;"
	return map[string]string{
		"satisfy any":       `location / {` + office + show + `}`,
		"return":            `location / { return 200 "[$user]"; }`,
		"if":                `location / { if ($user = ann) { return 200 "[ann]"; } return 200 "[]"; }`,
		"set in a location": `location / {` + office + `set $copy $user;` + showCopy + `}`,
		"set in a server":   `set $copy $user; location / {` + office + showCopy + `}`,
		"map":               `location / {` + office + `set $copy $mapped;` + showCopy + `}`,
		"map of the key":    `location / {` + office + `set $copy $key_name; return 200 "[$user]"; }`,
		"capture":           `location ~ ^/(\w+) { set $copy "$user$1"; if ($copy = annpage) { return 200 "[ann]"; } return 200 "[]"; }`,
		"internal redirect": `location / {` + office + `try_files /none @app; } location @app {` + open + show + `}`,
		"error page":        `location / { error_page 401 = @app;` + show + `} location @app {` + open + show + `}`,
		"set and error page": `set $copy $user; location / { error_page 401 = @app;` + showCopy + `}
			location @app {` + open + showCopy + `}`,
		"denied address": `location / { deny all; error_page 403 = @app; } location @app { satisfy any; allow all;` + show + `}`,
		"subrequest": `location / {` + office + `ssi on; ssi_types *; try_files /page.html =404; }
			location /part {` + open + show + `}`,
		"auth_require": `location / {` + office + `auth_require $user; error_page 403 = @nobody;` + show + `}
			location @nobody { return 200 "[]"; }`,
	}
}

// checkLoginVariable sends each Authorization header to each use of a login's variable, and expects the user name in the
// response and in the log.
func checkLoginVariable(t *testing.T, variable, login string, userByAuthorization map[string]string) {
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, c.Header("X-User")) })
	for name, use := range loginVariableUses() {
		b := lbtest.New(t)
		b.Write("keys/one.json", fixture.OctKey("ours"))
		b.Write("html/page.html", `<!--# include virtual="/part" -->`)
		b.Write("users/ann", "ann:{PLAIN}right\n")
		fixture.Reload(t, b, `events {} http {
			upstream backend { server `+backend.Addr()+`; }
			auth_jwt_claim_set $subject sub;
			map "" $user { default `+variable+`; }
			map $user $mapped { ~^(?<name>.+) $name; }
			map $jwt_header_kid $key_name { ~^(\w+)$ $1; }
			log_format user "[$user]"; access_log access.log user;
			server { listen `+fixture.Addr+`; `+login+use+`
				location ^~ /jwks/ { internal; alias keys/; } } }`)
		numRequests := 0
		for authorization, user := range userByAuthorization {
			want := "[" + user + "]"
			r := b.Dial(fixture.Addr).Do("GET /page HTTP/1.1\nHost: a\nAuthorization: " + authorization)
			numRequests++
			if logged := b.Access.AwaitLines(t, numRequests)[numRequests-1]; r.Body != want || logged != want {
				t.Errorf("%s: got %d %.20q and logged %q, want %q", name, r.Status, r.Body, logged, want)
			}
		}
	}
}

func TestJWTVariablesNeedVerifiedToken(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]string{
		"file":                "auth_jwt_key_file keys/one.json;",
		"file by map":         "auth_jwt_key_file keys/$key_name.json;",
		"file by set":         "set $kid $jwt_header_kid; set $file keys/$kid.json; auth_jwt_key_file $file;",
		"subrequest":          "auth_jwt_key_request /jwks/one.json;",
		"subrequest by claim": "auth_jwt_key_request /jwks/$key_name.json; auth_jwt_key_cache 1h;",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, variable := range []string{"$jwt_claim_sub", "$subject"} {
				checkLoginVariable(t, variable, "auth_jwt a; "+keys, map[string]string{
					"Bearer " + hs256("ours", "one", `{"sub":"ann"}`):         "ann",
					"Bearer " + hs256("theirs", "one", `{"sub":"ann"}`):       "",
					"Bearer " + hs256("ours", "one", `{"sub":"ann","exp":1}`): "",
				})
			}
		})
	}
}

func basicCredentials(text string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(text))
}

func TestRemoteUserNeedsCorrectPassword(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"users/ann", "users/$remote_user"} {
		checkLoginVariable(t, "$remote_user", "auth_basic a; auth_basic_user_file "+file+";",
			map[string]string{basicCredentials("ann:right"): "ann", basicCredentials("ann:wrong"): ""})
	}
}

// loginExchange is a request, and the status and X-User header of its response.
type loginExchange struct{ path, authorization, want string }

func checkLoginExchanges(t *testing.T, httpBlock, server string, exchanges []loginExchange) {
	t.Helper()
	b := lbtest.New(t)
	b.Write("keys/one.json", fixture.OctKey("ours"))
	b.Write("keys/two.json", fixture.OctKey("theirs"))
	b.Write("users", "ann:{PLAIN}right\n")
	fixture.Reload(t, b, fixture.HTTPSite(httpBlock, server))
	for i, e := range exchanges {
		r := b.Dial(fixture.Addr).Do("GET " + e.path + " HTTP/1.1\nHost: a\nAuthorization: " + e.authorization)
		if got := strconv.Itoa(r.Status) + " " + r.Header("X-User"); got != e.want {
			t.Errorf("request %d, for %s: got %q, want %q", i+1, e.path, got, e.want)
		}
	}
}

func TestForgedTokenDoesNotUseUpLimit(t *testing.T) {
	t.Parallel()
	valid := "Bearer " + hs256("ours", "one", `{"sub":"ann"}`)
	forged := "Bearer " + hs256("theirs", "one", `{"sub":"ann"}`)
	checkLoginExchanges(t, `limit_req_zone $jwt_claim_sub zone=users:64k rate=1r/m;`,
		`auth_jwt a; auth_jwt_key_file keys/one.json; add_header X-User $jwt_claim_sub always; location / { limit_req zone=users; empty_gif; }`,
		[]loginExchange{{"/", forged, "401 "}, {"/", valid, "200 ann"}, {"/", valid, "503 ann"}})
}

func TestVariablesOfKeyChoiceNeedVerifiedToken(t *testing.T) {
	t.Parallel()
	valid := "Bearer " + hs256("ours", "one", `{"sub":"ann"}`)
	forged := "Bearer " + hs256("theirs", "one", `{"sub":"ann"}`)
	checkLoginExchanges(t, `map $jwt_header_kid $mapped { ~^(?<captured>\w+)$ $captured; }`, `auth_jwt a;
		location /set {
			satisfy any; allow all; set $kid $jwt_header_kid; auth_jwt_key_file keys/$kid.json; add_header X-User $kid; empty_gif;
		}
		location /map { auth_jwt_key_file keys/$mapped.json; add_header X-User $captured always; empty_gif; }`,
		[]loginExchange{{"/set", valid, "200 one"}, {"/set", forged, "200 "}, {"/map", valid, "200 one"}, {"/map", forged, "401 "}})
}

func TestSkippedLoginKeepsItsOwnRules(t *testing.T) {
	t.Parallel()
	ours := "Bearer " + hs256("ours", "one", `{"sub":"ann","aud":"us"}`)
	otherAudience := "Bearer " + hs256("ours", "one", `{"sub":"ann","aud":"them"}`)
	checkLoginExchanges(t, `map $jwt_claim_aud $is_for_us { us 1; }`,
		`auth_jwt a; auth_jwt_key_file keys/one.json; add_header X-User $jwt_claim_sub always;
		location /audience { satisfy any; allow all; auth_jwt_require $is_for_us; empty_gif; }
		location /if { set $ok 0; if ($jwt_claim_aud = us) { set $ok 1; } auth_jwt_require $ok; empty_gif; }
		location /first { try_files /none /second; }
		location /passed { auth_jwt_key_file keys/two.json; try_files /none @respond; }
		location @respond { return 204; }
		location /second { satisfy any; allow all; auth_jwt_key_file keys/two.json; empty_gif; }`,
		[]loginExchange{
			{"/audience", ours, "200 ann"}, {"/audience", otherAudience, "200 "},
			{"/if", ours, "200 ann"}, {"/if", otherAudience, "401 "},
			{"/first", ours, "200 "},
			{"/passed", "Bearer " + hs256("theirs", "two", `{"sub":"bob"}`), "204 bob"},
		})
}

func TestOnlyTokenOfOIDCSessionCountsAsVerified(t *testing.T) {
	t.Parallel()
	checkLoginExchanges(t, `map $arg_t $oidc_id_token { default $arg_t; }`,
		`auth_jwt off token=$oidc_id_token; add_header X-User $jwt_claim_sub; return 204;`,
		[]loginExchange{{"/?t=" + hs256("theirs", "one", `{"sub":"ann"}`), "none", "204 "}})
}

func TestRemoteUserWithoutPasswordCheckIsAsSent(t *testing.T) {
	t.Parallel()
	wrong := basicCredentials("ann:wrong")
	checkLoginExchanges(t, `map $uri $realm { /public off; default members; }`,
		`auth_basic $realm; auth_basic_user_file users; add_header X-User $remote_user always;
		location / { empty_gif; }
		location /off { auth_basic off; empty_gif; }`,
		[]loginExchange{{"/off", wrong, "200 ann"}, {"/public", wrong, "200 ann"}, {"/", wrong, "401 "}})
}

func TestLimitByRemoteUserSlowsPasswordGuessing(t *testing.T) {
	t.Parallel()
	wrong := basicCredentials("ann:wrong")
	checkLoginExchanges(t, `limit_req_zone $remote_user zone=one:64k rate=1r/m; limit_req_zone $remote_user zone=two:64k rate=1r/m;`,
		`auth_basic a; auth_basic_user_file users; add_header X-User $remote_user always;
		location / { limit_req zone=one; empty_gif; }
		location /office { satisfy any; allow all; limit_req zone=two; empty_gif; }`,
		[]loginExchange{
			{"/", wrong, "401 "}, {"/", wrong, "503 "},
			{"/office", wrong, "200 "}, {"/office", basicCredentials("ann:right"), "200 ann"},
		})
}
