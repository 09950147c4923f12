package management

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/keyvals"
)

// startFormsTest opens the dashboard of a node. Its API has no roles, and so allows the least that the forms must work with.
func startFormsTest(t *testing.T) (*harness.Node, window) {
	t.Helper()
	open := openBrowser(t)
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.MainConf = "stream { upstream db { zone db 64k; server 127.0.0.1:9; } }"
	c.Configure(fmt.Sprintf(`upstream app { zone app 64k; server %s; } upstream next { zone next 64k; server %[1]s; }
		upstream other { zone other 64k; server %[1]s; } upstream failing { zone failing 64k; server 127.0.0.1:9; }
		keyval_zone zone=blocked:64k sync; keyval_zone zone=timed:64k timeout=1h;
		server {
			listen LISTEN;
			location = /dashboard.html { dashboard; }
			location /api { api write=on details=on; }
			location /failing { proxy_pass http://failing; health_check interval=200ms; }
		}`, harness.StartNamedBackend(t, "app")))
	c.Start()
	return n, open("http://"+n.Addr+"/dashboard.html", 1440, 900)
}

// submit clicks a button of the dialog, and waits until that has closed.
func (w window) submit(button string) {
	w.t.Helper()
	w.click("dialog button", button)
	w.awaitTrue("!document.querySelector('dialog')")
}

// edit opens the dialog of the first row of a view, once the view shows text.
func (w window) edit(fragment, text string) {
	w.t.Helper()
	w.eval(fmt.Sprintf("location.hash = %q", fragment))
	w.awaitText("main", text)
	w.click("main td button", "Edit")
}

func keyvalEntry(n *harness.Node, zone, key string) keyvals.Entry {
	t := n.Cluster.T
	t.Helper()
	var page keyvals.EntryPage
	text := harness.MustGet(t, "http://"+n.Addr+"/api/weir/2/keyvals/"+zone+"?search="+key)
	if err := json.Unmarshal([]byte(text), &page); err != nil || len(page.Entries) != 1 {
		t.Fatalf("entry %s of zone %s: got %s", key, zone, text)
	}
	return page.Entries[0]
}

func TestDashboardKeepsAndSetsExpiry(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n, w := startFormsTest(t)
	expectTTL := func(zone, key string, want time.Duration) {
		t.Helper()
		entry := keyvalEntry(n, zone, key)
		if entry.Expires.IsZero() != (want == 0) || (want != 0 && (time.Until(entry.Expires)-want).Abs() > harness.Timeout) {
			t.Errorf("%s in zone %s expires at %v, want in %v", key, zone, entry.Expires, want)
		}
	}
	for zone, defaultTTL := range map[string]time.Duration{"blocked": 0, "timed": time.Hour} {
		view := "keyvals?name=" + zone
		n.CLI("keyval", "set", zone, "visitor", "first-"+zone, "--ttl", "10m")
		before := keyvalEntry(n, zone, "visitor")
		w.edit(view, "first-"+zone)
		w.fill("dialog [name=value]", "second")
		w.submit("Save")
		if after := keyvalEntry(n, zone, "visitor"); after.Value != "second" || !after.Expires.Equal(before.Expires) {
			t.Fatalf("zone %s: got %+v, want the expiry of %+v", zone, after, before)
		}

		const lines = "one\r\ntwo" // a textarea cannot hold a carriage return
		n.CLI("keyval", "set", zone, "visitor", lines, "--ttl", "30m")
		w.edit(view, "two")
		w.awaitText("dialog", "Unchanged: in 2")
		w.fill("dialog [name=ttl]", "3")
		w.fill("dialog [name=unit]", "3600000")
		w.checkPage("keyval-dialog-" + zone)
		w.submit("Save")
		expectTTL(zone, "visitor", 3*time.Hour)
		if got := keyvalEntry(n, zone, "visitor").Value; got != lines {
			t.Errorf("zone %s: the value has become %q", zone, got)
		}

		w.edit(view, "two")
		w.choose("default")
		w.submit("Save")
		expectTTL(zone, "visitor", defaultTTL)

		w.click("button", "Add entry")
		w.fill("dialog [name=key]", "added")
		w.fill("dialog [name=ttl]", "20")
		w.submit("Add")
		expectTTL(zone, "added", 20*time.Minute)
	}
}

func TestDashboardReportsChangesBehindDialog(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n, w := startFormsTest(t)
	const app = "upstreams?protocol=http&name=app"
	api := apiUser{t: t}.at(n, "/api")
	var address []struct{ Server string }
	if err := json.Unmarshal([]byte(harness.MustGet(t, "http://"+n.Addr+"/api/9/http/upstreams/app/servers")), &address); err != nil {
		t.Fatal(err)
	}
	server := address[0].Server
	saveTwice := func(conflict string) {
		t.Helper()
		w.click("dialog button", "Save")
		w.awaitText("dialog .error", conflict)
		w.checkPage("conflict")
		w.submit("Save")
	}

	w.edit(app, server)
	w.choose("up")
	n.CLI("upstream", "down", "app", server)
	saveTwice("the state is now down")
	api.expect("GET /9/http/upstreams/app/servers", `"down":false`)

	w.awaitTexts("#servers td.state", "Up")
	w.edit(app, server)
	n.CLI("upstream", "set", "app", server, "weight=5")
	saveTwice("the weight is now 5")
	api.expect("GET /9/http/upstreams/app/servers", `"weight":1,`)

	// Neither the health of a server nor the protocol hides that it is drained.
	for upstream, view := range map[string]string{"failing": "upstreams?protocol=http&name=failing", "stream/db": "upstreams?protocol=stream&name=db"} {
		n.CLI("upstream", "drain", upstream, "127.0.0.1:9")
		w.follow("Overview")
		w.edit(view, "127.0.0.1:9")
		w.awaitTrue("document.querySelector('dialog [value=draining]:checked')")
		w.choose("up")
		w.submit("Save")
	}
	api.expect("GET /weir/2/servers?upstream=failing", `"admin_state":"up"`)
	api.expect("GET /weir/2/servers?upstream=db", `"admin_state":"up"`)

	n.CLI("keyval", "set", "blocked", "visitor", "first")
	w.edit("keyvals?name=blocked", "first")
	n.CLI("keyval", "set", "blocked", "visitor", "second", "--ttl", "10m")
	w.awaitText("dialog", "Unchanged: in ")
	saveTwice("the value is now second")
	if entry := keyvalEntry(n, "blocked", "visitor"); entry.Value != "first" || entry.Expires.IsZero() {
		t.Errorf("got %+v, want the value of the dialog and the expiry of the command", entry)
	}

	api.expect(`POST /weir/2/releases {"upstream":"app","to":"next"}`, "^200")
	w.follow("Releases")
	w.click("main button", "Promote")
	api.expect("POST /weir/2/releases/app/abort", "^200")
	api.expect(`POST /weir/2/releases {"upstream":"app","to":"other"}`, "^200")
	w.click("dialog button", "Promote")
	w.awaitText("dialog .error", "The release has changed")
	api.expect("GET /weir/2/releases", `^200 \[\{[^}]*"state":"running"`)
}
