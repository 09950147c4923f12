package directives

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// hs256 returns a signed JWT.
func hs256(secret, kid, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256","kid":"`+kid+`"}`)) + "." + encode([]byte(claims))
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

func TestVariablesCannotChooseAccessFiles(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	b.Write("keys/one.json", fixture.OctKey("ours"))
	b.Write("keys/users", "bob:{PLAIN}x\n")
	b.Write("html/x", "x")
	uploaded := strings.TrimSuffix(b.Write("uploads/mine.json", fixture.OctKey("theirs")), ".json")
	b.Write("uploads/users", "bob:{PLAIN}x\n")
	dir := b.Dir + "/"
	if _, err := b.Reload(`events {} http { server { listen ` + fixture.Addr + `;
		location /file { auth_jwt a; auth_jwt_key_file keys/$jwt_header_kid.json; alias html/x; }
		location /bare { auth_jwt a; auth_jwt_key_file $jwt_header_kid.json; alias html/x; }
		location /literal { auth_jwt a; auth_jwt_key_file html/../keys/$jwt_header_kid.json; alias html/x; }
		location /request { auth_jwt a; auth_jwt_key_request /jwks/$jwt_header_kid; alias html/x; }
		location /jwks/ { internal; if ($uri ~ uploads) { return 200 '` + fixture.OctKey("theirs") + `'; } return 200 '` + fixture.OctKey("ours") + `'; }
		location /basic { auth_basic a; auth_basic_user_file keys/$arg_f; alias html/x; }
		location /if { if (!-f ` + dir + `keys/$arg_f) { return 403; } return 200; }
		location /x { root ` + dir + `keys/../html; if (!-f $request_filename) { return 403; } auth_basic a; auth_basic_user_file $document_root/../keys/users; }
	} }`); err != nil {
		t.Fatal(err)
	}
	bearer := func(secret, kid string) string { return "Bearer " + hs256(secret, kid, "{}") }
	const bob = "Basic Ym9iOng="
	for _, c := range []struct {
		path, authorization string
		want                int
	}{
		{"/file", bearer("ours", "one"), 200},
		{"/file", bearer("theirs", "../uploads/mine"), 401},
		{"/bare", bearer("ours", "keys/one"), 200},
		{"/bare", bearer("theirs", uploaded), 401},
		{"/literal", bearer("ours", "one"), 200},
		{"/literal", bearer("theirs", "../uploads/mine"), 401},
		{"/request", bearer("ours", "one"), 200},
		{"/request", bearer("theirs", "../uploads/mine"), 401},
		{"/basic?f=users", bob, 200},
		{"/basic?f=../uploads/users", bob, 403},
		{"/if?f=users", bob, 200},
		{"/if?f=../uploads/users", bob, 403},
		{"/x", bob, 200},
	} {
		if r := b.Dial(fixture.Addr).Do("GET " + c.path + " HTTP/1.1\nHost: a\nAuthorization: " + c.authorization); r.Status != c.want {
			t.Errorf("%s with %s: status %d, want %d", c.path, c.authorization, r.Status, c.want)
		}
	}
}

func TestVariablesCannotChooseCertificates(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WritePKI(t, b)
	b.Write("certs/sub/empty", "")
	backend := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer backend.Close()
	if _, err := b.Reload(`events {} http {
		server { listen 127.0.0.1:8443 ssl; ssl_certificate certs/$ssl_server_name.crt; ssl_certificate_key certs/$ssl_server_name.key; return 200; }
		server { listen ` + fixture.Addr + `; location / {
			proxy_pass https://` + backend.Listener.Addr().String() + `; proxy_ssl_certificate certs/$arg_c.crt; proxy_ssl_certificate_key certs/$arg_c.key;
		} }
	}`); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"client": true, "sub/../client": false} {
		if _, err := b.Dial("127.0.0.1:8443").TLS(&tls.Config{ServerName: name, InsecureSkipVerify: true}); (err == nil) != want {
			t.Errorf("ssl_certificate for %q: %v", name, err)
		}
		if r := b.Get(fixture.Addr, "/?c="+name); (r.Status == 200) != want {
			t.Errorf("proxy_ssl_certificate for %q: status %d", name, r.Status)
		}
	}
}

func TestInvalidJWTKeyIsLogged(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"auth_jwt_key_file html/keys", "auth_jwt_key_request /keys"} {
		b := lbtest.New(t)
		b.Write("html/keys", `{"keys":[{"kty":"RSA","n":"AQA=","e":"AQAB"},`+fixture.OctKey("ours")+`]}`)
		if _, err := b.Reload(`events {} http { server { listen ` + fixture.Addr + `; auth_jwt a; ` + source + `; } }`); err != nil {
			t.Fatal(err)
		}
		if r := b.Dial(fixture.Addr).Do("GET /keys HTTP/1.1\nHost: a\nAuthorization: Bearer " + hs256("ours", "", `{"nbf":0}`)); r.Status != 200 {
			t.Errorf("%s: %v", source, r)
		}
		b.Errors.Await(t, "skipping key 1 of the JSON Web Key Set")
	}
}
