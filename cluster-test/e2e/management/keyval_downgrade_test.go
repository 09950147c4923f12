package management

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestKeyvalStateFileAcrossVersions passes a large state file back and forth between this version and the last release,
// by restart after a crash and by upgrade.
func TestKeyvalStateFileAcrossVersions(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	v := harness.NewMixedCluster(c)
	n := c.Nodes[0]
	n.HTTP = fmt.Sprintf(`keyval_zone zone=flags:8m state=flags.json; server { listen %s; location /api/ { api write=on; } }`, n.Addr)
	n.WriteConf()
	want := map[string]string{}
	for i := range 5000 {
		want[fmt.Sprint("key-", i)] = "a value"
	}
	text, err := json.Marshal(want)
	if err == nil {
		err = os.WriteFile(n.Path("flags.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	step := 0
	checkAndChange := func() {
		t.Helper()
		var got map[string]string
		r := apiRequest(t, "GET", keyvalURL(n), "", "Connection", "close")
		if err := json.Unmarshal([]byte(r.body), &got); err != nil || !maps.Equal(got, want) {
			t.Fatalf("step %d: %d entries, want %d, or they differ: %v", step, len(got), len(want), err)
		}
		added := fmt.Sprint("new-", step)
		edited := fmt.Sprint("key-", 100+step)
		deleted := fmt.Sprint("key-", step)
		for _, change := range [][2]string{{"POST", `{"` + added + `":"1"}`}, {"PATCH", `{"` + edited + `":"2"}`}, {"PATCH", `{"` + deleted + `":null}`}} {
			if r := apiRequest(t, change[0], keyvalURL(n), change[1], "Connection", "close"); r.status/100 != 2 {
				t.Fatalf("step %d: %s: %+v", step, change, r)
			}
		}
		want[added] = "1"
		want[edited] = "2"
		delete(want, deleted)
		step++
	}
	for _, binary := range []string{v.NewBinary, v.OldBinary} {
		v.StartWith(n, binary)
		checkAndChange()
		n.Kill()
	}
	v.StartWith(n, v.NewBinary)
	for _, binary := range []string{v.OldBinary, v.NewBinary} {
		checkAndChange()
		n.CLI("upgrade", "--watch", "100ms", "--binary", binary)
		n.AdoptNewProcess()
	}
	checkAndChange()
	n.Kill()
	v.StartWith(n, v.OldBinary)
	checkAndChange()
}
