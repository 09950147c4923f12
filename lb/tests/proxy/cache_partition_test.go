package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/oidc"
)

// cacheZones gives every protocol the cache zone of its name, and shows the cache status.
func cacheZones() string {
	conf := "add_header X-Cache $upstream_cache_status;"
	for _, protocol := range append(lbtest.CGIProtocols(), "proxy") {
		conf += strings.ReplaceAll("KIND_cache_path KIND keys_zone=KIND:1m; KIND_cache_valid 1h; KIND_cache_purge $http_x_purge;", "KIND", protocol)
	}
	return conf
}

// echoSite is a balancer with a cache, in front of a backend that responds with the request. The query chooses its Cache-Control.
type echoSite struct {
	*lbtest.Balancer
	t       *testing.T
	backend *lbtest.Backend
}

func newEchoSite(t *testing.T) *echoSite {
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
		control := "max-age=3600"
		for _, directive := range []string{"public", "s-maxage=3600", "must-revalidate"} {
			if strings.Contains(c.RawHeader, "?"+directive) {
				control += ", " + directive
			}
		}
		c.Respond(200, c.RawHeader+"\n"+c.Body, "Cache-Control: "+control, "X-Login: "+c.Header("X-Session"))
	})
	s := &echoSite{Balancer: lbtest.New(t), t: t, backend: backend}
	s.Write("keys", fixture.OctKey("secret"))
	s.Write("users", "ann:{PLAIN}a\nbob:{PLAIN}b\n")
	return s
}

// load applies the directives of an http block, in which CACHED stands for those of a cached location.
func (s *echoSite) load(httpBlock string) {
	s.t.Helper()
	httpBlock = strings.ReplaceAll(httpBlock, "CACHED", "proxy_cache proxy; proxy_pass http://app;")
	fixture.Reload(s.t, s.Balancer, "http { "+cacheZones()+" upstream app { server "+s.backend.Addr()+"; } "+httpBlock+" }")
}

// expect requests a target, and checks the cache status and that the body contains part.
func (s *echoSite) expect(host, target, status, part string, headers ...string) {
	s.t.Helper()
	lines := append([]string{"GET " + target + " HTTP/1.1", "Host: " + host}, headers...)
	expectCached(s.t, s.Dial(fixture.Addr).Do(strings.Join(lines, "\n")), status, part)
}

func expectCached(t *testing.T, r *lbtest.Response, status, part string) {
	t.Helper()
	if r.Header("X-Cache") != status || !strings.Contains(r.Body, part) {
		t.Errorf("got %s\nwant %s and %q", r, status, part)
	}
}

func serverBlock(body string) string { return "server { listen " + fixture.Addr + "; " + body + " }" }

// authService is a location for auth_request, which takes the cookie "user" for a login.
const authService = "location = /auth { proxy_pass http://app; proxy_set_header X-Session $cookie_user; }"

// userLogin sets $user after a request to authService.
const userLogin = "auth_request /auth; auth_request_set $user $upstream_http_x_login;"

func TestHostsDoNotShareResponses(t *testing.T) {
	t.Parallel()
	for name, hosts := range map[string][2]string{
		"host":      {"$host", "$host"},
		"http_host": {"$http_host", "$http_host"},
		"constants": {"a", "b"},
		"map":       {"$site", "$site"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEchoSite(t)
			s.load("map $host $site { ~^(.)$ $1; }" +
				serverBlock("server_name a; location / { CACHED proxy_set_header Host "+hosts[0]+"; }") +
				serverBlock("server_name b; location / { CACHED proxy_set_header Host "+hosts[1]+"; }"))
			for _, target := range []string{"/", "/?public", "/?s-maxage=3600"} {
				for _, status := range []string{"MISS", "HIT"} {
					s.expect("a", target, status, "Host: a\n")
					s.expect("b", target, status, "Host: b\n")
				}
			}
		})
	}
}

func TestForwardedHostsDoNotShareResponses(t *testing.T) {
	t.Parallel()
	for _, variable := range []string{"$host", "$http_host", "$server_name"} {
		s := newEchoSite(t)
		location := "location / { CACHED proxy_set_header X-Forwarded-Host " + variable + "; }"
		s.load(serverBlock("server_name a; "+location) + serverBlock("server_name b; "+location))
		for _, status := range []string{"MISS", "HIT"} {
			s.expect("a", "/?public", status, "X-Forwarded-Host: a\n")
			s.expect("b", "/?public", status, "X-Forwarded-Host: b\n")
		}
	}
}

func TestTLSServerNamesDoNotShareResponses(t *testing.T) {
	t.Parallel()
	backend := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "for ", r.TLS.ServerName) }))
	t.Cleanup(backend.Close)
	s := newEchoSite(t)
	pass := "proxy_cache proxy; proxy_ssl_server_name on; proxy_pass " + backend.URL + ";"
	s.load(serverBlock("location /host { proxy_ssl_name $host; " + pass + " } location /user { proxy_ssl_name $user; " + pass + userLogin + " }" +
		authService))
	for _, status := range []string{"MISS", "HIT"} {
		for _, name := range []string{"ann", "bob"} {
			s.expect(name, "/host", status, "for "+name)
			s.expect("a", "/user", status, "for "+name, "Cookie: user="+name)
		}
	}
}

func TestUsersDoNotShareResponses(t *testing.T) {
	t.Parallel()
	const (
		jwt   = "auth_jwt a token=$cookie_token; auth_jwt_key_file keys;"
		basic = "auth_basic a; auth_basic_user_file users;"
		send  = "proxy_set_header X-User $name;"
	)
	users := []struct{ name, basicCredentials, token string }{
		{"ann", "YW5uOmE=", "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.smZZ8MPaDgotxo1D98cFfXd3XE37CXy7QGMhGo6egaE"},
		{"bob", "Ym9iOmI=", "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJib2IifQ.fUGhI2mOEisiffIkxW0-lYlrK6sEXB6SVSi1m5XmJjA"},
	}
	// later runs directives after the access check.
	later := func(directives string) string {
		return userLogin + "try_files /none @app; } location @app { CACHED " + directives
	}
	for name, c := range map[string]struct{ http, location string }{
		"auth_request_set":    {location: userLogin + "CACHED proxy_set_header X-User $user;"},
		"braces and case":     {location: userLogin + "CACHED proxy_set_header X-User <${USER}>;"},
		"beside a request ID": {location: userLogin + "CACHED proxy_set_header X-User $user/$request_id;"},
		"claim":               {location: jwt + "CACHED proxy_set_header X-User $jwt_claim_sub;"},
		"auth_jwt_claim_set":  {http: "auth_jwt_claim_set $name sub;", location: jwt + "CACHED " + send},
		"token":               {location: jwt + "CACHED proxy_set_header X-Token $cookie_token;"},
		"all cookies":         {location: jwt + "CACHED proxy_set_header X-Cookies $http_cookie;"},
		"forwarded token":     {location: "auth_jwt a token=$http_x_token; auth_jwt_key_file keys; CACHED"},
		"remote_user":         {location: basic + `CACHED proxy_set_header X-User $remote_user; proxy_set_header Authorization "";`},
		"forwarded password":  {location: basic + "CACHED"},
		"auth_require":        {http: "map $cookie_user $name { ann ann; bob bob; }", location: "auth_require $name; CACHED " + send},
		"body":                {location: userLogin + "CACHED proxy_set_body $user;"},
		"method":              {http: "map $user $name { ann ANN; bob BOB; }", location: userLogin + "CACHED proxy_method $name;"},
		"URI":                 {location: userLogin + "proxy_cache proxy; proxy_pass http://app/$user;"},
		"maps":                {http: "map $user $a { ann 1; } map $a $name { 1 ann; default bob; }", location: userLogin + "CACHED " + send},
		"value of a map":      {http: "map $host $name { a $user; }", location: userLogin + "CACHED " + send},
		"split_clients":       {http: "split_clients $host $name { * $user; }", location: userLogin + "CACHED " + send},
		"capture of a map": {
			http:     "map $user $known { ~(?<name>.+) 1; }",
			location: userLogin + "CACHED proxy_set_header X-Known $known;" + send,
		},
		"set":              {location: later("set $a $user; set $name $a;" + send)},
		"set in if":        {location: later("set $name bob; if ($user = ann) { set $name ann; }" + send)},
		"set after break":  {location: later("set $name ann; if ($user = ann) { break; } set $name bob;" + send)},
		"edited header":    {location: later(`more_set_input_headers "X-User: $user";`)},
		"edited cookie":    {location: later(`more_set_input_headers "Cookie: user=$user"; proxy_set_header Cookie $http_cookie;`)},
		"named capture":    {location: later("if ($user ~ (?<name>.+)) { }" + send)},
		"numbered capture": {location: later("if ($user ~ (.+)) { set $name $1; }" + send)},
		"bare capture":     {location: later("if ($user ~ (.+)) { } proxy_set_header X-User $1;")},
		"query":            {location: later("set $args u=$user; set $name $arg_u; set $args '';" + send)},
		"path": {location: userLogin + "try_files /none /user/$user; } " +
			"location ~ ^/user/(?<name>.+) { internal; proxy_cache proxy; proxy_pass http://app$request_uri;" + send},
		"set in the subrequest": {location: "auth_request /who; CACHED " + send + "} location = /who { set $name $cookie_user; return 204;"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEchoSite(t)
			s.load(c.http + serverBlock("proxy_cache_rfc off; location / { "+c.location+" }"+authService))
			for _, status := range []string{"MISS", "HIT"} {
				for _, u := range users {
					headers := []string{"Cookie: user=" + u.name + "; token=" + u.token, "X-Token: " + u.token}
					if strings.Contains(c.location, basic) { // elsewhere it would tell the users apart by itself
						headers = append(headers, "Authorization: Basic "+u.basicCredentials)
					}
					s.expect("a", "/", status, "user="+u.name, headers...)
				}
			}
		})
	}
}

func TestKeyvalOfUserSelectsResponse(t *testing.T) {
	t.Parallel()
	s := newEchoSite(t)
	s.Write("tiers.json", `{"ann": "gold", "bob": "free", "cat": "gold"}`)
	s.load("keyval_zone zone=tiers:64k state=tiers.json; keyval $user $tier zone=tiers;" +
		serverBlock("location / { CACHED proxy_set_header X-Tier $tier; "+userLogin+" }"+authService))
	s.expect("a", "/", "MISS", "X-Tier: gold", "Cookie: user=ann")
	s.expect("a", "/", "MISS", "X-Tier: free", "Cookie: user=bob")
	s.expect("a", "/", "HIT", "X-Tier: gold", "Cookie: user=cat")
}

// sessionStore is an oidc.Store for sessions that are never refreshed or ended.
type sessionStore struct {
	oidc.Store
	entries sync.Map
}

func (s *sessionStore) Get(key string, _ uint64) (oidc.Entry, error) {
	value, _ := s.entries.Load(key)
	e, _ := value.(oidc.Entry)
	return e, nil
}

func (s *sessionStore) GetLatest(_ context.Context, key string) (oidc.Entry, error) {
	return s.Get(key, 0)
}

func (s *sessionStore) Put(_ context.Context, key string, e oidc.Entry, _ int64) (uint64, error) {
	e.Revision++
	s.entries.Store(key, e)
	return e.Revision, nil
}

func TestOIDCUsersDoNotShareResponses(t *testing.T) {
	t.Parallel()
	provider := oidctest.Start(t)
	s := newEchoSite(t)
	s.OIDC().SetStore(&sessionStore{})
	s.load(provider.Block("idp", "") + serverBlock("auth_oidc idp; location / { CACHED proxy_set_header X-User $oidc_claim_sub; }"))
	addr := s.Addr(fixture.Addr)
	for _, status := range []string{"MISS", "HIT"} {
		for _, user := range []string{"ann", "bob"} {
			transport := &http.Transport{}
			t.Cleanup(transport.CloseIdleConnections)
			browser := &oidctest.Browser{User: user, Provider: provider.Provider, Transport: transport}
			if _, err := browser.LogIn(addr, addr, "/"); err != nil {
				t.Fatal(err)
			}
			if r := browser.Get(addr, "/"); r.Header.Get("X-Cache") != status || !strings.Contains(r.Body, "X-User: "+user) {
				t.Errorf("%s has got %s %v, want %s", user, r.Header.Get("X-Cache"), r, status)
			}
		}
	}
}

func TestClientCertificatesDoNotShareResponses(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := fixture.StartTLS(t, `http { `+cacheZones()+` map $ssl_client_s_dn $name { ~CN=(.+) $1; default nobody; }
		server { listen `+fixture.TLSAddr+` ssl; ssl_certificate open.crt; ssl_certificate_key open.key; ssl_verify_client optional_no_ca;
			location ~ ^/(.+) { proxy_cache proxy; proxy_pass http://`+backend.Addr()+`/v1/$1; proxy_set_header X-User $name; } } }`)
	for _, status := range []string{"MISS", "HIT"} {
		for name, certificate := range map[string]*tls.Certificate{"client": &b.Client, "foreign": &b.Foreign, "nobody": nil} {
			r := b.DialTLS("open", certificate).Do("GET /page HTTP/1.1\nHost: open")
			expectCached(t, r, status, "X-User: "+name)
			expectCached(t, r, status, "GET /v1/page ") // the map has not replaced $1
		}
	}
}

func TestCGIParametersSelectResponse(t *testing.T) {
	t.Parallel()
	for _, protocol := range lbtest.CGIProtocols() {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			backend := lbtest.StartCGIBackend(t, protocol, func(c *lbtest.Call) { c.Exit("\n" + c.Param("HTTP_HOST") + " " + c.Param("NAME")) })
			s := newEchoSite(t)
			names := strings.NewReplacer("KIND", protocol, "PASS", protocol+"_pass "+backend.Addr()+";")
			s.load(names.Replace(serverBlock(`KIND_cache KIND; ` + userLogin + `
				location /user { PASS KIND_param NAME $user; }
				location /path { try_files /none /path/$user; }
				location /path/ { PASS KIND_param NAME $document_uri; }
				location /host { PASS KIND_param HTTP_HOST $cookie_user; }
				location /port { PASS }` + authService)))
			for _, status := range []string{"MISS", "HIT"} {
				for _, user := range []string{"ann", "bob"} {
					for _, target := range []string{"/user", "/path", "/host"} {
						s.expect("a", target, status, user, "Cookie: user="+user)
					}
				}
				for _, host := range []string{"a", "a:81", "a:82"} {
					s.expect(host, "/port", status, host+" ")
				}
			}
		})
	}
}

func TestPublicResponsesAreSharedBetweenUsersOfOneHost(t *testing.T) {
	t.Parallel()
	s := newEchoSite(t)
	s.load(serverBlock("location / { CACHED proxy_set_header Host $host; proxy_set_header X-User $user; " + userLogin + " }" + authService))
	for _, target := range []string{"/?public", "/?s-maxage=3600"} {
		s.expect("a", target, "MISS", "X-User: ann", "Cookie: user=ann")
		s.expect("a", target, "HIT", "X-User: ann", "Cookie: user=bob")
		s.expect("b", target, "MISS", "Host: b\n", "Cookie: user=ann")
	}
	s.expect("a", "/?must-revalidate", "MISS", "X-User: ann", "Cookie: user=ann")
	s.expect("a", "/?must-revalidate", "MISS", "X-User: bob", "Cookie: user=bob")
}

func TestValuesThatAreNoLoginKeepHitRate(t *testing.T) {
	t.Parallel()
	s := newEchoSite(t)
	s.load(`map $http_x_id $id { "" $request_id; ~(.+) $1; } map $user $role { ~^(.)nn$ staff; default staff; }` + serverBlock(`
		if ($ssl_client_verify = FAILED) { return 403; }
		location / { CACHED `+userLogin+`
			limit_except GET { deny all; }
			set $trace $request_id;
			if ($http_x_forwarded_for ~ ^([^,]+)) { set $client $1; }
			proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
			proxy_set_header X-Request "$request_id $id $trace $client $remote_port $msec";
			proxy_set_header Cookie $http_cookie;
			proxy_set_header X-Role $role; }
		location /silent { CACHED `+userLogin+` }`+authService))
	for _, target := range []string{"/", "/silent"} {
		s.expect("a", target, "MISS", "", "Cookie: user=ann", "X-Forwarded-For: 192.0.2.1", "X-Id: 1")
		s.expect("b", target, "HIT", "", "Cookie: user=bob", "X-Forwarded-For: 192.0.2.2")
	}
}

func TestExplicitKeyIsTakenAsWritten(t *testing.T) {
	t.Parallel()
	s := newEchoSite(t)
	s.load(serverBlock("location / { CACHED " + keyOfDefault + "proxy_set_header Host $host; proxy_set_header X-User $user; " + userLogin + " }" +
		authService))
	s.expect("a", "/", "MISS", "X-User: ann", "Cookie: user=ann")
	s.expect("b", "/", "HIT", "X-User: ann", "Cookie: user=bob")
}

func TestPurgeCoversAllHostsAndUsers(t *testing.T) {
	t.Parallel()
	s := newEchoSite(t)
	s.load(serverBlock("location / { CACHED proxy_set_header Host $host; proxy_set_header X-User $user; " + userLogin + " }" + authService))
	expectAll := func(status string) {
		t.Helper()
		for i := range 20 {
			s.expect(fmt.Sprint("host", i%2), "/page", status, "", fmt.Sprint("Cookie: user=", i))
		}
	}
	expectAll("MISS")
	for _, request := range []string{"GET /page HTTP/1.1\nX-Purge: 1", "GET /pa* HTTP/1.1\nX-Purge: 1", "DELETE /page HTTP/1.1"} {
		expectAll("HIT")
		if r := s.Dial(fixture.Addr).Do(request + "\nHost: other"); r.Status >= 300 {
			t.Errorf("%s: got %s", request, r)
		}
		expectAll("MISS")
	}
}

// keyOfDefault makes a location store and look up responses as weir 0.3.0 does with the default key: under the MD5 of the key, and
// only in a file that has exactly this key.
const keyOfDefault = "proxy_cache_key $scheme$proxy_host$request_uri;"

func TestPartitionsAndEntriesOfEarlierReleaseStayApart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ directives, status string }{
		"default Host":        {"proxy_set_header Host $proxy_host; proxy_set_header X-Forwarded-For $remote_addr;", "HIT"},
		"no login":            {"proxy_set_header X-User $remote_user$ssl_client_s_dn$request_id;", "HIT"},
		"login is not sent":   {userLogin + `proxy_set_header Authorization "";`, "HIT"},
		"Host":                {"proxy_set_header Host $host;", "MISS"},
		"forwarded host":      {"proxy_set_header X-Forwarded-Host $host;", "MISS"},
		"login without value": {userLogin + "proxy_set_header X-User $user;", "MISS"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newEchoSite(t)
			earlier := serverBlock("location / { CACHED " + keyOfDefault + c.directives + " }" + authService)
			current := strings.Replace(earlier, keyOfDefault, "", 1)
			for i, confs := range [][2]string{{earlier, current}, {current, earlier}} {
				for _, query := range []string{"", "?public"} {
					target := fmt.Sprint("/", i, query)
					s.load(confs[0])
					s.expect("app", target, "MISS", "")
					s.load(confs[1])
					s.expect("app", target, c.status, "")
				}
			}
		})
	}
}
