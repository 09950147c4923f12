package directives

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestAddHeaderLines(t *testing.T) {
	t.Parallel()
	auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Respond(200, "", "Set-Cookie: a=1, b", "Set-Cookie: ", "Set-Cookie: c=2")
	})
	b := lbtest.Start(t, `http { server { listen 127.0.0.1:8080;
		add_header Set-Cookie outer=1;
		location = /auth { proxy_pass http://`+auth.Addr()+`; }
		location /renew {
			auth_request /auth;
			auth_request_set $cookies $upstream_header_lines_set_cookie;
			add_header Set-Cookie own=1;
			add_header_lines Set-Cookie $cookies;
			empty_gif;
		}
		location /error { add_header_lines Set-Cookie a=1; add_header_lines Set-Cookie "b=1\nc=1\n" always; return 500; }
		location /merge { add_header_inherit merge; add_header_lines Set-Cookie a=1; return 200; }
	} }`)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: lbtest.Timeout}
	for path, want := range map[string]string{"/renew": "a=1, b|c=2|own=1", "/error": "b=1|c=1", "/merge": "a=1|outer=1"} {
		resp, err := client.Get("http://" + b.Addr(fixture.Addr) + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if got := strings.Join(resp.Header["Set-Cookie"], "|"); got != want {
			t.Errorf("%s: the cookies are %q, want %q", path, got, want)
		}
	}
}
