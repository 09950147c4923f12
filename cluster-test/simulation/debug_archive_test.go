package simulation

import (
	"crypto/rand"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/debugtest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// collectDebugArchive runs "weir debug", and checks that each file in want contains its text.
func collectDebugArchive(t *testing.T, n *nodetest.Node, want map[string]string) (output string, files map[string]string) {
	t.Helper()
	code, output := n.RunWithin(30*time.Second, "debug", "--cpu-profile", "0", n.Path("report.tar.gz"))
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, output)
	}
	files = debugtest.ReadArchive(t, n.Path("report.tar.gz"))
	for name, text := range want {
		if !strings.Contains(files[name], text) {
			t.Errorf("%s lacks %q: %.3000s\n%s", name, text, files[name], output)
		}
	}
	return output, files
}

func TestDebugArchiveHasNoSecrets(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			n.MainConf = "shared_config { ports 80; } # plantedcomment"
		}
		c.Start("")
		n := c.Nodes[0]
		n.MustRun("secret", "set", "partner", "--file", n.WriteFile("value", "plantedstored"))
		n.WriteFile("keys.map", "root plantedinclude;")
		site := n.WriteFile("site.conf", `http { access_log off;
			keyval_zone zone=flags:32k sync; keyval $arg_k $flag zone=flags;
			map $arg_k $partner { include keys.map; }
			upstream shop { zone shop 64k; server 127.0.0.1:9; }
			server { listen 80; error_log_tag session $arg_k;
				location = / { return 200 plantedbody; }
				location /cart/ { proxy_set_header X-Partner plantedheader; proxy_pass http://shop/$secret_partner?k=$arg_k; }
				location /host { proxy_pass http://$arg_k; } } }`)
		n.MustRun("config", "apply", "--now", site, "--reason", "plantedreason")
		n.MustRun("keyval", "set", "flags", "plantedkey", "plantedvalue")
		n.MustRun("upstream", "set", "shop", "127.0.0.1:9", "weight=2", "--reason", "plantedreason")
		_, token, _ := strings.Cut(n.MustRun("token", "create", "ci", "--role", "admin"), "weir_")
		clusterSecret, err := os.ReadFile(c.SecretFile())
		c.Must(err)
		c.Nodes[1].Get("/cart/plantedpath?k=plantedquery&plantedname")
		c.Nodes[1].Get("/host?k=plantedhost")
		c.Nodes[1].AwaitLog("plantedhost")

		output, files := collectDebugArchive(c.T, n, map[string]string{
			"nodes/n2/error.log":            `request: "GET /cart/(hidden)?(hidden)"`,
			"nodes/n3/shared-config" + site: "proxy_pass http://shop/$secret_partner",
			"nodes/n3/goroutine.pprof":      "runMainLoop",
			"nodes/n3/heap.pprof":           "inuse_space",
			"nodes/n3/process.json":         `"version": "test"`,
			"cluster/requests.json":         `"server": "127.0.0.1:9"`,
			"cluster/events.json":           "keyval zone flags",
			"manifest.json":                 `"missing": []`,
		})
		files["output"] = output
		for name, text := range files {
			for _, secret := range []string{"planted", token[:20], strings.TrimSpace(string(clusterSecret))} {
				if at := strings.Index(text, secret); at >= 0 {
					c.T.Errorf("%s has a secret: %.200q", name, text[max(0, at-100):])
				}
			}
		}
	})
}

func TestDebugArchiveNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start("")
		c.Nodes[1].Kill()
		defer c.Nodes[2].Unplug()()
		output, _ := collectDebugArchive(c.T, c.Nodes[0], map[string]string{
			"nodes/n1/status.json": `"node": "n1"`,
			"cluster/status.json":  `"quorum": false`,
			"manifest.json":        `"reason": "unreachable"`,
		})
		if !strings.Contains(output, "nodes: n1\nmissing: nodes/n2: unreachable\nmissing: nodes/n3: unreachable\nvalues") {
			c.T.Error(output)
		}
	})
}

func TestDebugArchiveKeepsLogBesideOversizedConfig(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := c.AddNode()
		var names strings.Builder
		for i := range 32_000 {
			if i%100 == 0 {
				names.WriteByte(' ')
			}
			names.WriteString(rand.Text())
		}
		n.HTTP = "index" + names.String() + ";"
		n.WriteConf()
		n.Start()
		collectDebugArchive(c.T, n, map[string]string{"nodes/weir/error.log": "[notice]", "manifest.json": "KB when compressed"})
	})
}

func TestFailedDebugCommandKeepsExistingFile(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		c.Start("")
		n := c.Nodes[0]
		file := n.WriteFile("report.tar.gz", "earlier")
		check := func(want int, args ...string) {
			code, output := n.Run(append([]string{"debug", file}, args...)...)
			if text, _ := os.ReadFile(file); code != want || string(text) != "earlier" {
				c.T.Errorf("%q: exit code %d, want %d; the file has %d bytes: %s", args, code, want, len(text), output)
			}
		}
		check(1, "--node", "other")
		check(2, "--cpu-profile", "1h")
		n.Stop()
		check(3)
	})
}
