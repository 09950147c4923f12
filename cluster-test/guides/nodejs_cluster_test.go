package guides

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestGuideOnThreeNodes runs the guide's enhanced configuration unmodified on a cluster, with the API and dashboard
// server block from NGINX Plus. The dashboard file is missing, so weir serves its own.
func TestGuideOnThreeNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	conf := ""
	for _, file := range []string{"nodejs-guide-enhanced.conf", "status.conf"} {
		harness.WriteGuide(t, c.Dir, file)
		text, err := os.ReadFile(filepath.Join(c.Dir, file))
		if err != nil {
			t.Fatal(err)
		}
		conf += string(text)
	}
	one := startAppWithHealthPage(t, "one", "Hello world")
	two := startAppWithHealthPage(t, "two", "Hello world")
	var pages []string
	for _, n := range c.Nodes {
		pages = append(pages, "http://"+harness.FreeAddress(t))
		n.HTTP = strings.NewReplacer("192.168.33.11:8080", one, "192.168.33.12:8080", two, "127.0.0.1:18080", n.Addr, "127.0.0.1:18443", harness.FreeAddress(t),
			"127.0.0.1:8080", strings.TrimPrefix(pages[len(pages)-1], "http://"), c.Dir+"/cache/", "cache/", "/usr/share/nginx/html", c.Dir).Replace(conf)
		n.WriteConf()
	}
	c.Start()
	for _, at := range pages {
		for path, want := range map[string]string{
			"/":                       `data-api="/api/"`,
			"/dashboard.html?main.js": "from './dashboard.html?",
			"/api/weir/2/nodes":       c.Nodes[2].Name,
			"/api/9/http/upstreams":   one,
		} {
			if got := harness.MustGet(t, at+path); !strings.Contains(got, want) {
				t.Errorf("%s%s: no %s in %.500s", at, path, want, got)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(c.Dir, "dashboard.html"), []byte("another"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := harness.MustGet(t, pages[0]+"/dashboard.html"); got != "another" {
		t.Errorf("a file of this name: %.100s", got)
	}
}
