package directives

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestJWTRequireSeesOnlyTheVerifiedToken reads claims at server level, where the token is a bearer token, and requires them in
// locations that verify a cookie.
func TestJWTRequireSeesOnlyTheVerifiedToken(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	b.Write("keys", fixture.OctKey("ours"))
	b.Write("others", fixture.OctKey("theirs"))
	b.Write("html/x", "x")
	if _, err := b.Reload(`events {} http {
		map $jwt_claim_role $admin { admin 1; }
		map $admin $indirect { 1 1; }
		map $jwt_claim_role $not_banned { banned 0; default 1; }
		map $jwt_header_kid $staff_key { staff 1; }
		auth_jwt a; auth_jwt_key_file keys;
		server { listen ` + fixture.Addr + `;
			set $early $indirect$not_banned$staff_key; set $copy $admin;
			location /admin { auth_jwt a token=$cookie_t; auth_jwt_require $indirect; alias html/x; }
			location /copy { auth_jwt a token=$cookie_t; auth_jwt_require $copy; alias html/x; }
			location /banned { auth_jwt a token=$cookie_t; auth_jwt_require $not_banned; alias html/x; }
			location /header { auth_jwt a token=$cookie_t; auth_jwt_require $staff_key; alias html/x; }
			location /bearer { auth_jwt_require $copy; alias html/x; }
		}
		server { listen ` + fixture.Addr + `; server_name redirect;
			location / { auth_jwt_key_file others; auth_jwt_require $admin; try_files /none /admin; }
			location /fallback { auth_jwt_key_file $jwt_header_kid; error_page 401 = /admin; }
			location /admin { auth_jwt a token=$cookie_t; auth_jwt_require $admin; alias html/x; }
		}
	}`); err != nil {
		t.Fatal(err)
	}
	role := func(secret, kid, role string) string { return hs256(secret, kid, `{"role":"`+role+`"}`) }
	forged := role("theirs", "staff", "admin")
	user := role("ours", "", "user")
	admin := role("ours", "staff", "admin")
	for _, c := range []struct {
		name, host, path, bearer, cookie string
		want                             int
	}{
		{"forged bearer token", "a", "/admin", forged, user, 401},
		{"forged bearer token, copied by set", "a", "/copy", forged, user, 401},
		{"forged header", "a", "/header", forged, user, 401},
		{"cookie of an admin", "a", "/admin", "", admin, 200},
		{"cookie of an admin, opaque bearer token", "a", "/admin", "opaque", admin, 200},
		{"header of the cookie", "a", "/header", "", admin, 200},
		{"default of a map without a token", "a", "/banned", "", role("ours", "", "banned"), 401},
		{"the same token early and verified", "a", "/bearer", admin, "", 200},
		{"admin for another location's keys", "redirect", "/", forged, user, 401},
		{"admin in both locations", "redirect", "/", forged, admin, 200},
		{"cookie after a refused bearer token", "redirect", "/fallback", role("wrong", "keys", "user"), admin, 200},
	} {
		r := b.Dial(fixture.Addr).Do("GET " + c.path + " HTTP/1.1\nHost: " + c.host + "\nAuthorization: Bearer " + c.bearer + "\nCookie: t=" + c.cookie)
		if r.Status != c.want {
			t.Errorf("%s: status %d, want %d", c.name, r.Status, c.want)
		}
	}
}
