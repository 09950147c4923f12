package lb_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
)

// h2cBackend starts a backend that speaks HTTP/1.1 and plain HTTP/2, and returns its address.
func h2cBackend(t *testing.T, handler http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(handler)
	s.Config.Protocols = &http.Protocols{}
	s.Config.Protocols.SetHTTP1(true)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestUpstreamGetsOneHost(t *testing.T) {
	t.Parallel()
	addr := h2cBackend(t, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "["+r.Host+"]") })
	for conf, want := range map[string]string{
		"proxy_pass http://ADDR; proxy_set_header Host $http_host;":                         addr,
		`proxy_pass http://ADDR; proxy_set_header Host "";`:                                 addr,
		"proxy_pass http://ADDR; proxy_set_header Host $http_host; proxy_http_version 2;":   addr,
		"proxy_pass http://ADDR; proxy_set_header Host $http_host; proxy_http_version 1.0;": "",
		"proxy_pass http://ADDR; proxy_set_header Host one; proxy_set_header host two;":     "two",
		"grpc_pass ADDR; grpc_set_header Host $http_host;":                                  addr,
		"grpc_pass ADDR; grpc_set_header Host one; grpc_set_header Host two;":               "two",
	} {
		b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080; location / { `+strings.ReplaceAll(conf, "ADDR", addr)+` } } }`)
		if r := b.Dial(frontAddr).Do("GET / HTTP/1.0"); r.Body != "["+want+"]" {
			t.Errorf("%s: %v", conf, r)
		}
	}
}
