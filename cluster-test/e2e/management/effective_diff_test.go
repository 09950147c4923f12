package management

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestEffectiveDiffWithTheRunningVersion(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	const private = `location /private/ { internal; auth_basic a; auth_basic_user_file users; proxy_pass http://app; proxy_set_header X-Token swordfish; }`
	site := c.site("first", private)
	harness.WriteTree(t, filepath.Dir(site), map[string]string{"users": "ann:x\n"})
	c.mustApply(n, site, "--now")
	if out := c.expect(n, 0, "", "diff", "--effective", "--exit-code", c.site("first", "# comment\n"+private)); strings.Contains(out, "server") {
		t.Errorf("a comment is a change:\n%s", out)
	}

	c.site("first", strings.NewReplacer("internal;", "", "swordfish", "marlin").Replace(private))
	harness.WriteTree(t, filepath.Dir(site), map[string]string{"users": "eve:x\n"})
	expectChanges := func(out string) {
		t.Helper()
		for _, want := range []string{"OPENS ACCESS: internal: on -> off", "X-Token: (hidden) -> (hidden:new)", "users (new contents)"} {
			if !strings.Contains(out, want) || strings.Contains(out, "swordfish") || strings.Contains(out, "marlin") {
				t.Errorf("want %q and no secret:\n%s", want, out)
			}
		}
	}
	expectChanges(c.expect(n, 7, "location /private/", "diff", "--effective", "--exit-code", site))

	var result struct {
		Rollout       struct{ ID string }
		EffectiveDiff struct{ Groups []any } `json:"effective_diff"`
	}
	dryRun := c.expect(n, 0, "", "apply", site, "--dry-run", "-o", "json")
	if err := json.Unmarshal([]byte(dryRun), &result); err != nil || result.Rollout.ID == "" || len(result.EffectiveDiff.Groups) != 1 {
		t.Errorf("%v:\n%s", err, dryRun)
	}
	apply := exec.CommandContext(t.Context(), c.Binary, "config", "apply", site, "--now", "-p", n.Path(""), "-c", "weir.conf")
	var stderr strings.Builder
	apply.Stderr = &stderr
	if out, err := apply.Output(); err != nil || strings.Contains(string(out), "ACCESS") {
		t.Errorf("%v:\n%s", err, out)
	}
	expectChanges(stderr.String())
	expectChanges(c.expect(n, 0, "location /private/", "diff", "--effective"))
	c.expect(n, 1, "the behavior was not compared", "apply", c.site("first", "bogus on;"))
}
