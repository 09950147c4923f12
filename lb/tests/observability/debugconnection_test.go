package observability

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
)

func TestDebugConnection(t *testing.T) {
	for clients, want := range map[string]bool{
		"127.0.0.1":   true,
		"127.0.0.0/8": true,
		"localhost":   true,
		"192.0.2.1":   false,
		"unix:":       false,
		"10.0.0.0/99": false,
	} {
		b := lbtest.Start(t, `events { debug_connection 2001:db8::/32; debug_connection `+clients+`; }
			http { error_log stderr crit; server { listen 127.0.0.1:80; location /a { return 204; } } }
			stream { error_log stderr crit; server { listen 127.0.0.1:81; return hello; } }`)
		b.Get("127.0.0.1:80", "/a")
		b.Dial("127.0.0.1:81").ReadAll()
		b.MustDrain()
		for _, text := range []string{"location: /a, longest prefix", "connected to"} {
			if log := b.Errors.String(); strings.Contains(log, text) != want {
				t.Errorf("%s: want %q in the log: %t, got\n%s", clients, text, want, log)
			}
		}
	}
}
