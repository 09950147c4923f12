package management

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestDashboardRoles opens the dashboard as users with each role, who log in with a password or a token.
func TestDashboardRoles(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.MainConf = "shared_config {}"
	n.HTTP = fmt.Sprintf("server { listen %s; }", n.Addr)
	n.WriteConf()
	c.Start()
	withPassword := harness.FreeAddress(t)
	withToken := harness.FreeAddress(t)
	dir := t.TempDir()
	harness.WriteTree(t, dir, map[string]string{
		"users": "oncall:{PLAIN}secret\nsupport:{PLAIN}secret\nguest:{PLAIN}secret\n",
		"site.conf": fmt.Sprintf(`http {
			access_log off;
			upstream app { zone app 64k; server 127.0.0.1:9; }
			keyval_zone zone=flags:64k sync; keyval $arg_flag $flag zone=flags;
			map $remote_user $role { oncall operator; support viewer; }
			server { listen %s; auth_basic weir; auth_basic_user_file users; location = / { dashboard; } location /api { api role=$role; } }
			server { listen %s; location = / { dashboard; } location /api { api tokens=on; } }
		}`, withPassword, withToken),
	})
	n.CLI("config", "apply", "--now", filepath.Join(dir, "site.conf"))

	operator := open("http://oncall:secret@"+withPassword+"/", 1440, 900)
	operator.awaitText("#account", "operator")
	operator.follow("Upstreams", "app")
	operator.click("main button", "Edit")
	operator.choose("down")
	operator.fill("dialog [name=reason]", markup)
	operator.click("dialog button", "Save")
	operator.awaitText(".toast", "down")
	operator.follow("Configuration", "Version 1")
	operator.awaitText("#changes", "only admins")
	operator.checkNoFailedRequests()

	checkViewerDashboard(open("http://support:secret@"+withPassword+"/", 390, 844))

	guest := open("http://guest:secret@"+withPassword+"/", 1440, 900)
	guest.awaitText("h1", "Access denied")
	guest.checkPage("denied")

	checkTokenDashboard(open("http://"+withToken+"/", 1440, 900), n)
}

// checkViewerDashboard checks that no view offers a change or requests what a viewer may not read.
func checkViewerDashboard(w window) {
	w.t.Helper()
	w.awaitText("#account", "support")
	for _, view := range [][]string{
		{"Overview"}, {"Routes"}, {"Upstreams", "app"}, {"Releases"}, {"Cluster"}, {"Configuration", "Version 1"},
		{"Requests"}, {"Key-value", "flags"}, {"Events"}, {"Audit"},
	} {
		w.follow(view...)
		w.checkPage("viewer-" + strings.ToLower(view[0]))
		w.awaitTrue("![...document.querySelectorAll('main button')].some((e) => /^(Edit|Add|Start release|Undo)( |$)/.test(e.innerText))")
	}
	w.awaitText("#audit tbody tr", "oncall")
	w.checkNoFailedRequests()
}

// checkTokenDashboard signs in with a token, reads the audit log, and is signed out when the token is revoked.
func checkTokenDashboard(w window, n *harness.Node) {
	w.t.Helper()
	signIn := func(token string) {
		w.fill("#sign-in input", token)
		w.click("#sign-in button", "Sign in")
	}
	signIn("password")
	w.awaitText("#sign-in .error", "not a token")
	w.checkPage("sign-in")
	signIn(n.CreateToken("release", "admin"))
	w.awaitText("#account", "release")
	w.follow("Configuration", "Version 1")
	w.awaitText(".diff", "access_log off")
	w.follow("Audit")
	w.awaitText("#audit", "token.create")
	w.checkPage("audit")
	w.fill("input[type=search]", "oncall")
	w.awaitTexts("#audit td[data-label=Source]", "dashboard")
	w.awaitText("#audit td.name", markup)
	n.CLI("token", "revoke", "release")
	w.awaitText("#sign-in .error", "revoked")
}
