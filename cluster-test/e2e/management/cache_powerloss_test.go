package management

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestPurgeOutlastsPowerLoss cuts the power of the cache's own disk right after each kind of purge.
func TestPurgeOutlastsPowerLoss(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	e := newStandaloneEnv(t)
	cacheDir := filepath.Join(e.dir, "cache")
	disk := harness.MountDisk(t, cacheDir)
	conf := program.KeepRoot() + fmt.Sprintf(`error_log %[1]s/log info; pid %[1]s/pid; data %[1]s/data; events {} http { access_log off;
		proxy_cache_path %[2]s levels=1:2 keys_zone=z:1m use_temp_path=off;
		server { listen %[3]s; location / { proxy_pass http://%[4]s; proxy_cache z; proxy_cache_key $uri; proxy_cache_valid 1h;
			proxy_cache_purge $arg_purge; add_header X-Cache $upstream_cache_status; } } }`,
		e.dir, cacheDir, e.addr, harness.StartNamedBackend(t, "one"))
	e.must(os.WriteFile(e.conf, []byte(conf), 0o644))
	get := func(target string) *http.Response {
		resp, err := e.client.Get("http://" + e.addr + target)
		e.must(err)
		resp.Body.Close()
		return resp
	}
	e.start()
	for name, purge := range map[string]func(){
		"the command":     func() { e.mustRun("cache", "purge", "z", "/page") },
		"a prefix":        func() { e.mustRun("cache", "purge", "z", "/p*") },
		"a purge request": func() { get("/page?purge=1") },
	} {
		for _, path := range []string{"/page", "/kept"} {
			e.await(func() error { return harness.ContainsAll(get(path).Header.Get("X-Cache"), "HIT") })
		}
		e.must(exec.Command("sync", "--file-system", cacheDir).Run())
		purge()
		e.kill()
		disk.CutPower()
		e.start()
		for path, want := range map[string]string{"/page": "MISS", "/kept": "HIT"} {
			if got := get(path).Header.Get("X-Cache"); got != want {
				t.Errorf("after %s, %s is a %s, want %s", name, path, got, want)
			}
		}
	}
}
