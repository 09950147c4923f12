package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

func TestExplainResolvesNames(t *testing.T) {
	t.Parallel()
	ns := dnstest.Start(t)
	ns.SetHost("app.example", 60, "10.0.0.1", "10.0.0.2")
	file := filepath.Join(t.TempDir(), "weir.conf")
	conf := "events {} http { resolver " + ns.Addr + "; upstream app { zone app 64k; server app.example:8080 resolve; }" +
		" server { listen 8080; location / { proxy_pass http://app; } } }"
	if err := os.WriteFile(file, []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	o := Options{ConfigFile: file, ErrorLog: StderrLogName, Version: "test", Stderr: &stderr}
	lines, err := Explain(o, lifecycle.ExplainRequest{Method: "GET", URL: "http://localhost:8080/"})
	if err != nil {
		t.Fatal(err, stderr.String())
	}
	for _, want := range []string{"10.0.0.1:8080", "10.0.0.2:8080"} {
		if out := strings.Join(lines, "\n"); !strings.Contains(out, want) {
			t.Errorf("%s is not in\n%s", want, out)
		}
	}
}
