package management

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// secretMarker starts every value in these tests.
const secretMarker = "SECRET-MARKER-"

// secretCluster is a cluster with a backend that responds with the key that it gets, or with 500 to the key "revoked".
type secretCluster struct {
	*sharedCluster
	backend string
	output  strings.Builder // what all commands have printed
}

func newSecretCluster(t *testing.T, nodes int) *secretCluster {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "+secretMarker)
		if key == "revoked" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, key)
	}))
	t.Cleanup(backend.Close)
	return &secretCluster{sharedCluster: newSharedCluster(t, nodes, ""), backend: backend.URL}
}

func (c *secretCluster) keyLocation() string {
	return "location /key { proxy_pass " + c.backend + `; proxy_set_header Authorization "Bearer $secret_api_key"; }`
}

// siteWithSecret is like site, with locations that use the secret api_key.
func (c *secretCluster) siteWithSecret(name string) string {
	return c.site(name, fmt.Sprintf(`%s
		location /dead { proxy_pass http://%s/?key=$secret_api_key; }
		location /api { api role=admin; allow 127.0.0.0/8; deny all; } location /metrics { metrics; }`, c.keyLocation(), harness.FreeAddress(c.T)))
}

// run runs a command with the given standard input, and checks its exit code and output.
func (c *secretCluster) run(n *harness.Node, input string, wantCode int, want string, args ...string) {
	c.T.Helper()
	cmd := exec.CommandContext(c.T.Context(), c.Binary, slices.Concat(args, []string{"-p", n.Path(""), "-c", "weir.conf"})...)
	cmd.Stdin = strings.NewReader(input)
	out, _ := cmd.CombinedOutput()
	c.output.Write(out)
	if code := cmd.ProcessState.ExitCode(); code != wantCode || !strings.Contains(string(out), want) {
		c.DumpLogs()
		c.T.Fatalf("weir %s: exit code %d, want %d and %q:\n%s", args, code, wantCode, want, out)
	}
}

func (c *secretCluster) setKey(n *harness.Node, key string, wantCode int, want string, options ...string) {
	c.T.Helper()
	c.run(n, secretMarker+key+"\n", wantCode, want, append([]string{"secret", "set", "api_key"}, options...)...)
}

func (c *secretCluster) awaitKey(key string) {
	c.T.Helper()
	c.Await("the key "+key+" on all running nodes", func() error {
		for _, n := range c.Running() {
			if got := c.get(n, "/key"); got != "200 "+key {
				return fmt.Errorf("%s: %s", n.Name, got)
			}
		}
		return nil
	})
}

func TestStoredSecret(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	c := newSecretCluster(t, 3)
	c.start()
	a := c.Nodes[0]
	b := c.Nodes[1]
	late := c.Nodes[2]
	site := c.siteWithSecret("second")
	c.run(a, "", 1, `store its value with "weir secret set api_key" in `+filepath.Join(filepath.Dir(site), "conf.d/app.conf:4"), "config", "apply", site)
	c.run(a, "", 2, "cannot be an argument", "secret", "set", "api_key", secretMarker+"argument")
	c.setKey(a, "one\nHost: other", 1, "split a header")
	c.setKey(a, "one", 0, "stored secret api_key")
	c.run(b, "", 0, "unused", "secret", "list")
	c.run(b, "", 0, "version 2 is active", "config", "apply", site, "--now")
	c.awaitKey("one")
	c.setKey(b, "one", 0, "no changes")
	c.run(b, "", 1, "is in use", "secret", "remove", "api_key")
	backup := filepath.Join(c.Dir, "one.backup")
	c.run(a, "", 0, "", "backup", backup)

	stop := c.sendTraffic("/key", b)
	for range 200 { // make b the busiest node
		c.get(b, "/key")
	}
	c.setKey(a, "revoked", 1, "secret api_key keeps its previous value: version 3 was rolled back", "--watch", "1m")
	stop()
	c.awaitKey("one")
	c.setKey(a, "one", 0, `"changed": false`, "-o", "json")

	late.Quit()
	c.setKey(a, "two", 0, "version 4 is active", "--now", "--reason", "rotation")
	c.run(a, "", 0, "changed secret api_key: rotation", "config", "history")
	c.run(a, "", 0, "no changes: version 4 is current", "config", "apply", site)
	c.run(a, "", 0, `"files": []`, "config", "diff", site, "-o", "json")
	c.run(a, "", 1, "changed only a secret", "config", "rollback")
	c.run(a, "", 0, "keep their present values: api_key", "config", "rollback", "2")
	late.Start()
	c.awaitKey("two")

	c.run(a, "", 0, `secret "api_key" has the backup's value again`, "restore", backup)
	c.awaitKey("one")
	c.checkNothingShowsSecrets(a, "one", "revoked", "two")

	c.run(a, "", 0, "version 1 is active", "config", "rollback")
	c.run(b, "", 0, "removed secret api_key", "secret", "remove", "api_key")
	c.run(b, "", 1, "weir secret set api_key", "config", "rollback", "2")
}

// checkNothingShowsSecrets searches the output of commands and of the API, and all files of the nodes, for values and their hashes.
func (c *secretCluster) checkNothingShowsSecrets(n *harness.Node, keys ...string) {
	c.T.Helper()
	c.get(n, "/dead")
	c.Await("the failed request in the log", func() error { return harness.CheckLogged("?key=(hidden)", n) })
	c.run(n, "", 0, "$secret_api_key", "-T")
	c.run(n, "", 0, "proxy_pass", "explain", "http://"+n.Addr+"/dead")
	for _, command := range []string{"config show", "config diff", "config status", "config history", "secret list", "requests", "audit"} {
		for _, format := range []string{"text", "json"} {
			c.run(n, "", 0, "", append(strings.Fields(command), "-o", format)...)
		}
	}
	c.run(n, "", 0, "secret.set", "audit")
	shown := map[string]string{"commands": c.output.String(), "/metrics": c.get(n, "/metrics")}
	for _, path := range []string{"secrets", "config", "config/versions/0", "config/versions/0/diff", "config/drift", "status", "health", "audit"} {
		shown[path] = c.get(n, "/api/weir/2/"+path)
		if !strings.HasPrefix(shown[path], "200 ") {
			c.T.Errorf("GET %s: %s", path, shown[path])
		}
	}
	err := filepath.WalkDir(c.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			data, _ := os.ReadFile(path) // a running node may have removed it
			shown[path] = path + string(data)
		}
		return nil
	})
	if err != nil || shown[n.Path("data/raft/raft.db")] == "" || shown[filepath.Join(c.Dir, "one.backup")] == "" {
		c.T.Fatalf("the Raft log and the backup were not searched: %v", err)
	}
	forms := []string{secretMarker}
	for offset := range 3 { // base64 has three alignments
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(secretMarker[offset:][:12])))
	}
	for _, key := range keys {
		forms = append(forms, fmt.Sprintf("%.6x", sha256.Sum256([]byte(secretMarker+key))))
	}
	for place, text := range shown {
		for _, form := range forms {
			if strings.Contains(text, form) {
				c.T.Errorf("%s shows %s", place, form)
			}
		}
	}
}

// The version of a secret change has the files of the current one, which a crash marker must not block.
func TestNodeKilledWhileValidatingSecretServesAgain(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSecretCluster(t, 1)
	c.start()
	n := c.Nodes[0]
	_, gate := c.gatedSite(n)
	gate.replace(false)
	c.setKey(n, "one", 0, "stored")
	c.mustApply(n, c.site("gated", "include @local/gate.conf; "+c.keyLocation()), "--now")

	gate.replace(true)
	request := rollout.SetSecretRequest{Value: secretMarker + "two", WatchMS: new(int64(0))}
	if _, err := rollout.SetSecretEndpoint.Send(t.Context(), n.Client(), admin.Params{"name": "api_key"}, request); err != nil {
		t.Fatal(err)
	}
	gate.await(1) // after the trial, the serving process loads it
	n.Kill()
	n.Start()
	c.awaitKey("two")
}

func TestStoredSecretInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSecretCluster(t, 2)
	current := c.Nodes[0]
	old := c.Nodes[1]
	newBinary := c.Binary
	c.Binary = testbuild.LastReleaseWeir(t)
	old.Launch()
	c.Binary = newBinary
	current.Launch()
	old.MarkUp()
	current.MarkUp()
	c.AwaitFormed()
	c.mustApply(current, c.site("first", ""), "--now")

	c.setKey(current, "one", 0, "stored secret api_key")
	c.run(old, "", 0, "is active", "config", "apply", c.site("second", c.keyLocation()), "--now")
	c.awaitKey("one")
	c.setKey(old, "two", 0, "version 3 is active", "--now")
	c.awaitKey("two")
	c.setKey(current, "one", 0, "version 4 is active", "--now")
	c.awaitKey("one")
}
