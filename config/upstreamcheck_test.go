package config

import (
	"strings"
	"testing"
)

func TestUpstreamHealthCheckErrors(t *testing.T) {
	t.Parallel()
	const upstream = "upstream u { zone u 64k; server 10.0.0.1:80; "
	for text, want := range map[string]string{
		"http { " + upstream + "health_check match=m; } }":                  `unknown match "m"`,
		"http { " + upstream + "health_check host=$host; } }":               `invalid parameter "host=$host"`,
		"http { " + upstream + "health_check ssl ssl; } }":                  `invalid parameter "ssl"`,
		"http { " + upstream + "health_check udp; } }":                      `invalid parameter "udp"`,
		"stream { " + upstream + "health_check host=a; } }":                 `invalid parameter "host=a"`,
		"stream { " + upstream + "health_check uri=/; } }":                  `invalid parameter "uri=/"`,
		"http { proxy_ssl_verify on; " + upstream + "health_check ssl; } }": "proxy_ssl_trusted_certificate",
	} {
		_, err := Load(Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
