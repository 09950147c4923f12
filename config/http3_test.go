package config

import (
	"strings"
	"testing"
)

// Responses must not advertise HTTP/3, which weir does not serve. Other alternative services are preserved.
func TestAltSvcWithoutHTTP3(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, value, want string }{
		{"listen 443 quic reuseport; listen 443;", `h3=":443"; ma=86400`, ""},
		{"listen 443; listen 443 quic;", `h3=":443"; ma=60, h3-29=":443"; ma=60, h2="alt.example.com:443"; ma=60`, `h2="alt.example.com:443"; ma=60`},
		{"listen 443;", `h3=":443"; ma=86400`, `h3=":443"; ma=86400`}, // served by a proxy in front of weir
	} {
		cfg, err := loadText("http { server { " + c.listen + " add_header Alt-Svc '" + c.value + "'; add_header X y; location / { } } }")
		if err != nil {
			t.Fatal(err)
		}
		for _, list := range [][]AddHeader{cfg.HTTP.Servers[0].AddHeaders, cfg.HTTP.Servers[0].Locations[0].AddHeaders} {
			got := ""
			for _, h := range list[:len(list)-1] {
				got += h.Value.Value
			}
			if got != c.want || list[len(list)-1].Name != "X" {
				t.Errorf("%s with %s: %q", c.value, c.listen, got)
			}
		}
		if warned := len(cfg.Warnings) > 0; warned != strings.Contains(c.listen, "quic") {
			t.Errorf("%s: %v", c.listen, cfg.Warnings)
		}
	}
}
