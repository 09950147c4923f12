package management

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestReloadNamesWhatItDidNotApply(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	original, err := os.ReadFile(n.Path("weir.conf"))
	if err != nil {
		t.Fatal(err)
	}
	reload := func(text string) string {
		harness.WriteTree(t, n.Path(""), map[string]string{"weir.conf": text})
		return n.CLI("-s", "reload")
	}
	awaitPendingRestart := func(want bool) {
		t.Helper()
		c.Await("the status", func() error {
			if out := cliComplete(n, "status"); strings.Contains(out, "needs a restart") != want {
				return errors.New(out)
			}
			return nil
		})
	}

	edited := "env TZ;\n" + strings.Replace(string(original), "data data;", "data data; allow 127.0.0.0/8;", 1)
	for range 2 { // the second reload does not apply the change either
		if out := reload(edited); !strings.Contains(out, `"cluster", "env"`) || !strings.Contains(out, "requires a restart") {
			t.Errorf("reload of a changed cluster block: %q", out)
		}
		awaitPendingRestart(true)
	}
	if out := reload(string(original)); strings.Contains(out, "restart") {
		t.Errorf("reload of the original file: %q", out)
	}
	awaitPendingRestart(false)

	if out := reload(string(original) + "http { }"); !strings.Contains(out, "are not used") || !strings.Contains(out, "weir config apply") {
		t.Errorf("reload of a site that the shared configuration replaces: %q", out)
	}

	reload(edited)
	awaitPendingRestart(true)
	n.Upgrade()
	c.AwaitFormed()
	awaitPendingRestart(false)
}
