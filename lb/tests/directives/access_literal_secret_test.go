package directives

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

func TestLiteralThatReachesSecretIsHiddenInErrorLogAndExplanation(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Close() })
	b := lbtest.Start(t, `events {} http { access_log off; error_log stderr debug; server { listen `+fixture.Addr+`; location / {
			set $token "s3cret/word"; set $plain visible; set_escape_uri $escaped $token;
			rewrite ^ /$token/$plain?escaped=$escaped break;
			proxy_set_header Authorization "Bearer $token"; proxy_pass http://`+backend.Addr()+`; } } }
		stream { map $server_port $password { default s3cret-too; }
			server { listen 127.0.0.1:9000; return "visible $password"; }
			server { listen 127.0.0.1:9001; mqtt on; mqtt_set_connect password $password; proxy_pass `+backend.Addr()+`; } }`)
	b.Get(fixture.Addr, "/")
	b.Errors.Await(t, "upstream prematurely closed")
	outputs := map[string]string{"error log": b.Errors.String()}
	for _, url := range []string{"http://" + b.Addr(fixture.Addr) + "/", "tcp://" + b.Addr("127.0.0.1:9000")} {
		lines, err := b.Explain(lb.ExplainRequest{Method: "GET", URL: url})
		if err != nil {
			t.Fatal(err)
		}
		outputs[url] = strings.Join(lines, "\n")
	}
	for name, text := range outputs {
		if strings.Contains(text, "s3cret") || !strings.Contains(text, "(hidden)") || !strings.Contains(text, "visible") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}
