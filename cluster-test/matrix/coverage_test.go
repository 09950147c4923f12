package matrix

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	weir "github.com/weir-lb/weir/node"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/transport"
)

// TestEveryWriteRouteAndControllerHasRow keeps a new feature from skipping the matrix.
func TestEveryWriteRouteAndControllerHasRow(t *testing.T) {
	registered := map[string]bool{}
	for _, feature := range clusterFeatures(t) {
		for _, route := range feature.Routes() {
			if route.Method != http.MethodGet {
				registered[route.String()] = true
			}
		}
		for _, controller := range feature.Controllers() {
			registered[controller.Name] = true
		}
	}
	covered := map[string]bool{}
	for _, op := range operations() {
		for _, name := range op.covers {
			covered[name] = true
			if !registered[name] {
				t.Errorf("the operation %s covers %q, which is neither a write route nor a controller", op.name, name)
			}
		}
	}
	for _, name := range harness.SortedKeys(registered) {
		if !covered[name] {
			t.Errorf("no operation of the matrix covers %q; see \"Adding a row\" in cluster-test/README.md", name)
		}
	}
}

// TestEveryChangingRouteIsAudited keeps a new operation out of the API until it has a name in the audit log.
func TestEveryChangingRouteIsAudited(t *testing.T) {
	changesNothing := map[string]bool{"POST /explain": true, "POST /config/diff": true}
	for _, feature := range clusterFeatures(t) {
		for _, route := range feature.Routes() {
			returnsFile := route.Response == reflect.TypeFor[admin.File]()
			needsAction := returnsFile || (route.Method != http.MethodGet && !changesNothing[route.String()])
			if needsAction && route.Action == "" {
				t.Errorf("%s changes or exports something, but has no Action", route.String())
			}
			if route.Action != "" && !strings.Contains(harness.ReadDoc(t, "guides/audit.md"), "`"+route.Action+"`") {
				t.Errorf("docs/guides/audit.md does not list the action %s", route.Action)
			}
		}
	}
}

// clusterFeatures runs a cluster of one node in this process until the test ends, and returns its features.
func clusterFeatures(t *testing.T) []admin.Feature {
	dir, err := os.MkdirTemp("", "weir") // short, because socket paths are limited to 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	// With an access log, the node would create the host's /var/log/weir.
	conf := "error_log stderr; events {} http { access_log off; } shared_config {} " +
		fmt.Sprintf("cluster { name shop; listen %v; data data; secret secret; }", loopback.FreePortRange(t, 2))
	harness.WriteTree(t, dir, map[string]string{"weir.conf": conf})
	if err := os.WriteFile(filepath.Join(dir, "secret"), transport.NewSecret().Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	ready := make(chan struct{})
	n, err := weir.New(weir.Options{
		ConfigFile: filepath.Join(dir, "weir.conf"),
		ErrorLog:   weir.StderrLogName,
		Version:    "test",
		Stderr:     io.Discard,
		OnReady:    func() error { close(ready); return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	commands := make(chan weir.Command)
	done := make(chan error, 1)
	go func() { done <- n.Run(commands) }()
	select {
	case <-ready:
	case err := <-done:
		t.Fatalf("weir does not start: %v", err)
	}
	t.Cleanup(func() {
		close(commands)
		<-done
	})
	return n.Features()
}
