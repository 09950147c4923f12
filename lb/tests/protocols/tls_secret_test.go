package protocols

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestErrorsDoNotQuoteInlineKeys(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "a", fixture.ECKey(t))
	const secret = "U0VDUkVUU0VDUkVUU0VDUkVU"
	pem := `"-----BEGIN PRIVATE KEY-----` + "\n" + secret + "\n" + `-----END PRIVATE KEY-----"`
	for _, directives := range []string{
		"server { listen 127.0.0.1:8443 ssl; ssl_certificate a.crt; ssl_certificate_key " + pem + "; }",
		"server { listen 127.0.0.1:8443 ssl; ssl_certificate a.crt; ssl_certificate_key " + secret + "; }",
		"server { listen 127.0.0.1:8443 ssl; ssl_certificate a.crt; ssl_certificate_key a.key; ssl_session_ticket_key " + secret + "; }",
		"server { location / { proxy_pass https://127.0.0.1:1; proxy_ssl_certificate a.crt; proxy_ssl_certificate_key " + pem + "; } }",
		"server { secure_link a; secure_link_md5 \"" + secret + " ${\"; }",
		"sticky_key " + secret + ";",
	} {
		_, err := b.Reload("events {} http { " + directives + " }")
		if err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", directives, err)
		}
	}
}
