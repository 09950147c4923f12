package directives

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestMoreHeaders covers what third_party.script cannot, over HTTP/1.1 and HTTP/2.
func TestMoreHeaders(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, fixture.Origin)
	b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080 http2;
		location /set { more_set_headers "Server: shop" "Date: today"; expires 1h; return 200; }
		location /clear { more_clear_headers Server Date; proxy_pass http://`+be.Addr()+`; proxy_pass_header Server; }
		location /append { more_set_headers -a -t text/css "X-Origin: too" "Server: shop"; proxy_pass http://`+be.Addr()+`; }
		location /length { more_set_headers "Content-Length: 1" "X-Line: $uri"; return 200 whole; }
	} }`)
	for _, h2 := range []bool{false, true} {
		var protocols http.Protocols
		protocols.SetHTTP1(!h2)
		protocols.SetUnencryptedHTTP2(h2)
		client := http.Client{Transport: &http.Transport{Protocols: &protocols, DisableKeepAlives: true}, Timeout: lbtest.Timeout}
		for _, c := range []struct{ path, headers, want string }{
			{"/set", "Server Date", `["shop"]["today"]`},
			{"/clear", "Server Date", `[][]`},
			{"/append", "X-Origin Server", `["yes" "too"]["shop"]`},
			{"/length%0d%0aX-Forged:1", "Content-Length X-Line X-Forged", `["5"]["/length  X-Forged:1"][]`},
		} {
			req, _ := http.NewRequest("GET", "http://"+b.Addr(fixture.Addr)+c.path, nil)
			req.Header.Set("X-Answer", "Server: origin|Content-Type: text/css; charset=utf-8")
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			got := ""
			for name := range strings.FieldsSeq(c.headers) {
				got += fmt.Sprintf("%q", resp.Header[name])
			}
			if got != c.want {
				t.Errorf("%s %s: %s are %s, want %s", resp.Proto, c.path, c.headers, got, c.want)
			}
		}
	}
}

func TestMoreInputHeaders(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, fixture.Origin)
	b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080;
		more_set_input_headers "X-User: ada" "X-Path: $uri" "X-Long: `+strings.Repeat("x", 3000)+`" "Content-Length: 1";
		more_clear_input_headers "Content-*";
		location / { auth_request /auth; proxy_request_buffering off; proxy_pass http://`+be.Addr()+`; }
		location = /auth { more_set_input_headers "X-User: auth"; proxy_pass http://`+be.Addr()+`; }
	} }`)
	c := b.Dial(fixture.Addr)
	body := strings.Repeat("0123456789", 20_000)
	for range 2 { // the second request shows that the connection's buffer is intact
		c.Send(fmt.Sprintf("POST /a%%0d%%0aX-Forged:1 HTTP/1.1\r\nHost: a\r\nConnection: x-user, X-Hop\r\n"+
			"X-Hop: 1\r\nContent-Type: a/b\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
		header, echoed, _ := strings.Cut(c.ReadResponse().Body, "\n\n")
		for line, want := range map[string]bool{
			"X-User: ada": true, "X-Path: /a  X-Forged:1": true, "Content-Length: 200000": true, "X-Hop": false, "Content-Type": false, "X-Forged": false,
		} {
			if strings.Contains(header, "\n"+line) != want {
				t.Errorf("upstream request has %q: got %v, want %v\n%.500s", line, !want, want, header)
			}
		}
		if echoed != body {
			t.Errorf("upstream received a body of %d bytes that differs from the %d sent", len(echoed), len(body))
		}
	}
}
