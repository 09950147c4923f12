package management

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestDashboardConfiguration follows the versions of a shared configuration in the dashboard: on a desktop as an
// admin, and on a phone through an API with write=on.
func TestDashboardConfiguration(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	c := harness.NewCluster(t, 3)
	var pages []string
	for i, n := range c.Nodes {
		pages = append(pages, harness.FreeAddress(t))
		n.HTTP = fmt.Sprintf("server { listen %s; return 200; }", n.Addr)
		n.MainConf = fmt.Sprintf("shared_config { local %s; }", n.Path("local"))
		n.WriteConf()
		if err := os.Mkdir(n.Path("local"), 0o755); err != nil {
			t.Fatal(err)
		}
		writeTestFile(t, n.Path("local/servers.conf"), fmt.Sprintf("%s server { listen %s; location = / { dashboard; } location /api { api %s; } }",
			n.HTTP, pages[i], map[bool]string{true: "role=admin", false: "write=on"}[i == 0]))
	}
	c.Start()
	site := filepath.Join(t.TempDir(), "site.conf")
	apply := func(reason, password, directive string) (string, error) {
		writeTestFile(t, filepath.Join(filepath.Dir(site), "users"), "ann:{PLAIN}"+password+"\n")
		writeTestFile(t, site, "http {\n    access_log off;\n    auth_basic_user_file users;\n    include @local/servers.conf;\n    "+directive+"\n}\n")
		out, err := exec.Command(testbuild.Weir(t), "config", "apply", "--now",
			"--reason", reason, site, "-c", c.Nodes[0].Path("weir.conf")).CombinedOutput()
		return string(out), err
	}
	for _, v := range [][3]string{{"first", "old-password", "# one"}, {markup, "new-password", "# " + markup}} {
		if out, err := apply(v[0], v[1], v[2]); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}

	desktop := open("http://"+pages[0]+"/", 1440, 900)
	phone := open("http://"+pages[1]+"/", 390, 844)
	for _, w := range []window{desktop, phone} {
		w.follow("Configuration")
		w.awaitText("#rollout", "Complete")
		w.awaitTexts("#config-nodes td.state", "Current,Current,Current")
		w.awaitTexts("#versions td.state", "Current,Superseded")
		w.awaitText("#versions", markup)
		w.checkPage("config")
		w.follow("Configuration", "Version 2")
	}
	desktop.awaitText("#version", markup)
	desktop.awaitText(".diff .bad", "# one")
	desktop.awaitText(".diff .good", markup)
	desktop.awaitText("main", "Contents are not shown")
	desktop.awaitTrue("!document.body.innerText.includes('-password')")
	desktop.checkPage("config-version")
	phone.awaitText("#changes", "only admins")
	phone.checkPage("config-version")

	if out, err := apply("typo", "new-password", "proxy_pas on;"); err == nil {
		t.Fatalf("an invalid version was accepted: %s", out)
	}
	c.Nodes[2].Kill()
	desktop.follow("Configuration")
	desktop.awaitText("#rollout", "site.conf:5")
	desktop.awaitTexts("#config-nodes td.state", "Current,Current,Unreachable")
	desktop.checkPage("config-refused")
}

func writeTestFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
