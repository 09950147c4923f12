package management

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// markup is user input that the dashboard must show as text.
const markup = "<blink>x</blink>"

// dashboardTest is a cluster with the configuration of docs/guides/monitoring.md and steady traffic. Two of its nodes
// have the dashboard open, one at desktop size and one at phone size.
type dashboardTest struct {
	*harness.Cluster
	desktop, phone window
	one, two       string      // addresses of the servers of upstream app
	oneUnhealthy   atomic.Bool // server one fails its health checks
	apiBroken      atomic.Bool // both servers respond to /api/ with 500
}

// TestDashboard visits every view while the cluster is healthy, makes and undoes changes, and then breaks backends and
// nodes. To look at the views, set WEIR_SCREENSHOTS to a directory.
func TestDashboard(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	d := startDashboardTest(t, open)
	d.checkOverview()
	d.checkRoutes()
	d.checkUpstreams()
	d.checkRoll()
	d.checkManyServers()
	d.checkCluster()
	d.checkKeyvals()
	d.checkDiscoveredServers()
	d.checkChanges()
	d.checkFailingBackends()
	d.checkRequests()
	d.checkDeadNodes()
	d.checkStandalone(open)
}

func startDashboardTest(t *testing.T, open openWindow) *dashboardTest {
	t.Helper()
	d := &dashboardTest{Cluster: harness.NewCluster(t, 3)}
	d.one = d.startBackend(&d.oneUnhealthy)
	d.two = d.startBackend(new(atomic.Bool))
	guide, err := os.ReadFile(filepath.Join(harness.RepoRoot, "docs", "guides", "monitoring.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, conf, _ := strings.Cut(string(guide), "http {\n")
	conf, _, _ = strings.Cut(conf, "}\n```")
	users := filepath.Join(d.Dir, "users")
	site := d.siteConf()
	if err := os.WriteFile(users, []byte("ann:{PLAIN}secret\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	var pages []string
	for _, n := range d.Nodes {
		pages = append(pages, harness.FreeAddress(t))
		n.HTTP = strings.NewReplacer("server 10.0.0.1:8080;", "server "+d.one+"; server "+d.two+";",
			"127.0.0.1:8080", pages[len(pages)-1], "/etc/weir/users", users).Replace(conf) +
			strings.NewReplacer("LISTEN_TLS", harness.FreeAddress(t), "LISTEN", n.Addr).Replace(site)
		n.WriteConf()
	}
	d.Start()
	for _, path := range []string{"/dashboard.html", "/api/weir/2/health"} {
		if got := harness.MustGet(t, "http://"+pages[0]+path); !strings.Contains(got, "401") {
			t.Errorf("%s without a password: got %.100q, want status 401", path, got)
		}
	}
	go d.sendTraffic()
	d.desktop = open("http://ann:secret@"+pages[0]+"/dashboard.html", 1440, 900)
	d.phone = open("http://ann:secret@"+pages[1]+"/dashboard.html", 390, 844)
	return d
}

func (d *dashboardTest) startBackend(unhealthy *atomic.Bool) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/health" && unhealthy.Load(), strings.HasPrefix(r.URL.Path, "/api/") && d.apiBroken.Load():
			w.WriteHeader(http.StatusInternalServerError)
		case r.URL.Path == "/login":
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	d.T.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// siteConf returns the part of the configuration that the dashboard monitors. Only upstream app receives connections.
func (d *dashboardTest) siteConf() string {
	ns := dnstest.Start(d.T)
	ns.SetHost("a.example", 60, "127.0.0.11")
	ns.SetHost("b.example", 60, "127.0.0.12")
	ns.On("_web._tcp.service.consul", "SRV", dnstest.Response{Records: []string{
		"_web._tcp.service.consul. 60 IN SRV 1 1 8080 a.example.", "_web._tcp.service.consul. 60 IN SRV 1 1 8080 b.example.",
	}})
	cert, err := selfsigned.Generate(selfsigned.ECDSA, "shop.example")
	if err == nil {
		err = cert.Write(d.Dir, "shop")
	}
	if err != nil {
		d.T.Fatal(err)
	}
	var many strings.Builder
	for i := range 10000 {
		fmt.Fprintf(&many, "server 127.8.%d.%d:9;\n", i/100, i%100)
	}
	return fmt.Sprintf(`resolver %s status_zone=dns; upstream discovered { zone discovered 64k; server service.consul service=web resolve; }
		upstream many { zone many 16m; %s }
		keyval_zone zone=flags:64k sync; keyval $arg_flag $flag zone=flags;
		limit_req_zone $binary_remote_addr zone=clients:1m rate=1000r/s; proxy_cache_path cache keys_zone=pages:1m;
		server {
			listen LISTEN; listen LISTEN_TLS ssl; ssl_certificate %[3]s.crt; ssl_certificate_key %[3]s.key; server_name shop.example; status_zone shop;
			location / { proxy_pass http://app; health_check uri=/health interval=200ms; }
			location /api/ { proxy_pass http://app; limit_req zone=clients burst=100; }
			location /unused { proxy_pass http://discovered; }
			location /static/ { proxy_pass http://app; proxy_cache pages; proxy_cache_valid 1m; }
		}`, ns.Addr, many.String(), filepath.Join(d.Dir, "shop"))
}

// sendTraffic sends requests to the first node until the test ends.
func (d *dashboardTest) sendTraffic() {
	paths := []string{"/", "/static/a", "/login", "/api/" + markup + "?token=secret"}
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()
	for i := 0; d.T.Context().Err() == nil; i++ {
		target := &url.URL{Scheme: "http", Host: d.Nodes[0].Addr, Opaque: paths[i%len(paths)]} // sent without escaping
		if resp, err := http.DefaultClient.Do(&http.Request{URL: target}); err == nil {
			resp.Body.Close()
		}
		<-tick.C
	}
}

// visit follows links in both windows, starting with a tab of the navigation bar, and checks the view that they lead to.
func (d *dashboardTest) visit(name string, links []string, check func(w window)) {
	d.T.Helper()
	for _, w := range []window{d.desktop, d.phone} {
		w.follow(links...)
	}
	for _, w := range []window{d.desktop, d.phone} {
		check(w)
		w.checkPage(name)
	}
}

// follow clicks a tab of the dashboard's navigation bar, and then links in the view.
func (w window) follow(links ...string) {
	w.t.Helper()
	w.click(".top nav a", links[0])
	w.awaitTrue(fmt.Sprintf("document.querySelector('h1').innerText.startsWith(%q)", links[0]))
	for _, link := range links[1:] {
		w.click("main a", link)
		w.awaitTrue(fmt.Sprintf("document.querySelector('h1').innerText === %q", link))
	}
}

// checkNoFailedRequests checks that nothing that the page has loaded was an error, which browser and server would log.
func (w window) checkNoFailedRequests() {
	w.t.Helper()
	w.eval(`{ const failed = performance.getEntriesByType('resource').find((e) => e.responseStatus >= 400);
		if (failed) throw new Error(failed.name + ': ' + failed.responseStatus); }`)
}

// awaitPositive waits until the first matching element shows a number above 0.
func (w window) awaitPositive(selector string) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("parseFloat(document.querySelector(%q)?.innerText) > 0", selector))
}

func (d *dashboardTest) checkOverview() {
	d.visit("overview", []string{"Overview"}, func(w window) {
		w.awaitText("#health h2", "Healthy")
		w.awaitText(".tiles", "3 of 3")
		w.awaitText(".tiles", "10,004 of 10,004")
		w.awaitPositive(".chart dd")
		w.awaitTexts(".chart .bad dd", "0/s")
		w.awaitText("#busiest", "/api/")
	})
	d.desktop.checkNoFailedRequests()
	d.desktop.awaitTrue("document.querySelector('.chart .line').getAttribute('d').split('L').length <= 61")
	d.desktop.awaitTrue("[...document.querySelectorAll('.graph')].every((e) => " +
		"e.querySelector('.scale').getBoundingClientRect().right <= e.querySelector('svg').getBoundingClientRect().left)")
	d.desktop.click(".ranges button", "24h")
	d.desktop.awaitText(".tiles", "Requests in 24h")
	d.desktop.awaitTrue("/^\\d+ \\w+, /.test(document.querySelector('.axis').innerText)") // the axis starts on another day
	d.desktop.follow("Routes")
	d.desktop.awaitText("[aria-pressed=true]", "24h")
	d.desktop.click(".ranges button", "5m")
}

func (d *dashboardTest) checkRoutes() {
	d.visit("routes", []string{"Routes"}, func(w window) {
		w.awaitTrue("document.querySelectorAll('#virtual-servers td.name').length === 3") // each node's, but not the dashboard's own
		busy := "shop.example" + strings.TrimPrefix(d.Nodes[0].Addr, "127.0.0.1")
		w.fill("[type=search]", busy)
		w.awaitTexts("#virtual-servers td.name", busy)
		w.awaitPositive("#locations [data-label=Rate]")
		w.awaitPositive("#locations [data-label=p95]")
		w.awaitPositive("#zones [data-label=Total]")
		w.awaitPositive("#caches [data-label=Responses]")
		w.awaitPositive("#limits [data-label=Passed]")
	})
	d.checkSorting()
	d.desktop.awaitTexts("#locations [data-label=Upstream]", "app,app,app,discovered")
	d.desktop.fill("[type=search]", "/API/")
	d.desktop.awaitTexts("#locations td.name", "/api/,/api/,/api/")
	d.visit("route", []string{"Routes", "/api/"}, func(w window) { w.awaitPositive(".chart dd") })
}

// checkSorting sorts the locations by text and by a number, in both directions. /unused has no value, so it stays last.
func (d *dashboardTest) checkSorting() {
	w := d.desktop
	for _, step := range []struct{ header, order, want string }{
		{"Location", "ascending", "/,/api/,/static/,/unused"},
		{"Location", "descending", "/unused,/static/,/api/,/"},
		{"Requests", "descending", "/,*,*,/unused"},
		{"Requests", "ascending", "*,*,/,/unused"},
	} {
		w.click("#locations th button", step.header)
		w.awaitText("#locations th[aria-sort="+step.order+"]", step.header)
		w.awaitTrue(fmt.Sprintf("new RegExp(%q).test([...document.querySelectorAll('#locations td.name a')].map((e) => e.innerText).join())",
			"^"+strings.ReplaceAll(step.want, "*", "[^,]+")+"$"))
	}
}

func (d *dashboardTest) checkUpstreams() {
	d.visit("upstream", []string{"Upstreams", "app"}, func(w window) {
		w.awaitText(".tiles", "2 of 2 up")
		w.awaitTexts("#servers td.name", d.one+","+d.two)
		w.awaitPositive("#servers [data-label=Rate]")
		w.awaitTexts("#servers [data-label=Errors]", "0/s,0/s") // 401 is not an error
	})
	d.visit("server", []string{"Upstreams", d.one}, func(w window) {
		w.awaitTrue("/&server=\\d+(&|$)/.test(location.hash)") // bookmarks have the ID of the NGINX Plus API
		w.awaitTexts("#views td.state", "Up,Up,Up")
		w.awaitPositive("#views [data-label=Attempts]")
		w.awaitText("#server", "200 × ")
		w.awaitPositive(".chart dd")
	})
}

// checkManyServers checks that any of 10,000 servers can be found, and that the page loads only those that it shows.
func (d *dashboardTest) checkManyServers() {
	d.visit("upstreams", []string{"Upstreams"}, func(w window) { w.awaitText("#servers footer", "1–50 of 10,004") })
	w := d.desktop
	w.click("#servers button", "Next")
	w.awaitText("#servers td.name", "127.8.0.95:9")
	w.eval("performance.clearResourceTimings()")
	w.fill("[type=search]", "127.8.99.99")
	w.awaitTexts("td.name", "many,127.8.99.99:9")
	w.awaitTrue("performance.getEntriesByType('resource').every((e) => e.decodedBodySize < 200000 && e.name.startsWith(location.origin))")
}

func (d *dashboardTest) checkCluster() {
	// A cluster on loopback cannot have a virtual IP, so one is added to the API's response.
	for _, w := range []window{d.desktop, d.phone} {
		w.eval(`{ const real = fetch; window.fetch = async (url, o) => !url.endsWith('/cluster') ? real(url, o)
			: Response.json({ ...await (await real(url, o)).json(), virtual_ips: [{ address: '192.0.2.1', nodes: ['holder'] }] }); }`)
	}
	d.visit("cluster", []string{"Cluster"}, func(w window) {
		w.awaitTexts("#nodes td.state", "Alive,Alive,Alive")
		w.awaitText("#nodes [data-label=Role]", "leader")
		w.awaitPositive("#nodes [data-label=Rate]")
		w.awaitTexts("#virtual-ips td", "192.0.2.1,holder")
		w.awaitTexts("#failover [data-label^=Can]", "Yes,Yes,Yes")
		w.awaitText("#certificates", "shop.example")
		w.awaitPositive("#resolvers [data-label=Succeeded]")
	})
	d.checkFailover()
}

// checkFailover checks that the report, for which the nodes probe their upstreams, is loaded on request and after a change, but not
// with each refresh.
func (d *dashboardTest) checkFailover() {
	report := fmt.Sprintf(`{ addresses: [{ kind: 'virtual_ip', address: '192.0.2.1', nodes: [
		{ node: 'n1', role: 'holder', since: new Date().toISOString(), reason: 'is preferred (prefer=n1)' },
		{ node: 'n2', role: 'next', can_take: 'unknown', reason: 'does not respond' },
		{ node: %[1]q, role: 'standby', can_take: 'no', reason: 'cannot reach upstream %[1]s (connect() to 10.0.0.11:8080 timed out)' }] }] }`, markup)
	for _, w := range []window{d.desktop, d.phone} {
		w.eval(`{ const real = fetch; window.loads = { failover: 0, cluster: 0 }; window.restoreFetch = () => { window.fetch = real; };
			window.fetch = async (url, o) => {
				loads[url.split('/').pop()]++;
				if (window.gossipHasChanged && url.endsWith('/nodes?info=true')) {
					return Response.json((await (await real(url, o)).json()).map((n) => ({ ...n, capabilities: [] })));
				}
				return url.endsWith('/failover') ? Response.json(` + report + `) : real(url, o);
			}; }`)
		w.click("#failover button", "Check again")
	}
	for _, w := range []window{d.desktop, d.phone} {
		w.awaitTexts("#failover [data-label^=Can]", "–,Unknown,No")
		w.awaitText("#failover [data-label=Node]", markup)
		w.checkPage("failover")
		w.awaitTrue("loads.cluster >= 2 && loads.failover === 1")
		// A node that refuses connections has its final state before gossip, on which the report is based, declares it dead.
		w.eval("window.gossipHasChanged = true")
		w.awaitTrue("loads.failover === 2")
		w.eval("restoreFetch()")
	}
}

func (d *dashboardTest) checkKeyvals() {
	d.visit("keyvals", []string{"Key-value"}, func(w window) { w.awaitText("#keyvals", "all nodes") })
	w := d.phone
	w.follow("Key-value", "flags")
	w.click("button", "Add entry")
	w.fill("dialog [name=key]", "beta")
	w.fill("dialog [name=value]", markup)
	w.click("dialog button", "Add")
	w.awaitText(".toast", "beta in flags added")
	d.visit("keyval", []string{"Key-value", "flags"}, func(w window) { w.awaitText("#entries", markup) })
	d.desktop.click("#entries button", "Edit")
	d.desktop.click("dialog button", "Remove")
	d.desktop.awaitText("#entries", "No entries")
}

// checkDiscoveredServers checks that the dialog of a discovered address changes that address or, on request, its whole
// server line.
func (d *dashboardTest) checkDiscoveredServers() {
	w := d.desktop
	w.follow("Upstreams", "discovered")
	w.click("#servers td button", "Edit")
	w.choose("down")
	w.awaitTrue("!document.querySelector('dialog [name=weight], dialog [name=remove]')")
	w.click("dialog button", "Save")
	w.awaitTexts("#servers td.state", "Down,Up")
	w.awaitText(".toast", "127.0.0.11:8080 in discovered: down")

	w.click("#servers td button", "Edit")
	w.choose("line")
	w.awaitTrue("document.querySelector('dialog [name=weight]') && !document.querySelector('dialog [name=state]:checked')")
	w.choose("draining")
	w.checkPage("dialog")
	w.click("dialog button", "Save")
	w.awaitTexts("#servers td.state", "Down,Draining")
}

// checkChanges drains a server, adds another and undoes both.
func (d *dashboardTest) checkChanges() {
	w := d.phone
	w.follow("Upstreams", "app")
	w.click("#servers td button", "Edit")
	w.choose("draining")
	w.fill("dialog [name=reason]", markup)
	w.checkPage("dialog")
	w.click("dialog button", "Save")
	w.awaitText(".toast", d.one+" in app: draining")
	w.click(".toast button", "Undo")
	w.awaitText(".toast", "Undo: ")
	w.awaitTexts("#servers td.state", "Up,Up")

	w.click("button", "Add server")
	w.fill("dialog [name=server]", "127.0.0.1:port")
	w.click("dialog button", "Add")
	w.awaitText("dialog .error", "invalid")
	w.fill("dialog [name=server]", d.startBackend(new(atomic.Bool)))
	w.click("dialog button", "Add")
	w.awaitText(".tiles", "3 of 3 up")
	d.desktop.follow("Events")
	d.desktop.awaitText("#events li:first-child", "in app added")
	d.desktop.click("#events button", "Undo")
	d.visit("events", []string{"Events"}, func(w window) {
		w.awaitText("#events li", "in app removed")
		w.awaitText("#events li", "applied on all 3 nodes")
		w.awaitText("#events q", markup)
		w.awaitText("#events li", "flags")
		// Only the drain and its undo concern this server.
		w.awaitTrue(fmt.Sprintf("[...document.querySelectorAll('#events li')].filter((e) => e.innerText.includes(%q)).length === 2", d.one))
	})
}

func (d *dashboardTest) checkFailingBackends() {
	d.oneUnhealthy.Store(true)
	d.apiBroken.Store(true)
	d.visit("overview-broken", []string{"Overview"}, func(w window) {
		w.awaitText("#health li", d.one)
		w.awaitText("#health li", "shop.example")
		w.awaitText("#health summary", "notice")
		w.awaitText("#status", "problem")
		w.awaitPositive(".chart .bad dd")
	})
	d.visit("routes-broken", []string{"Routes"}, func(w window) { w.awaitPositive("#locations span.bad") })
	d.visit("upstreams-broken", []string{"Upstreams"}, func(w window) {
		w.awaitText("#upstreams", "1 of 2 up")
		w.awaitPositive("#server-errors [data-label^=Errors]")
		w.awaitText("#servers tr:first-child td.state", "Unhealthy")
	})
	d.visit("server-broken", []string{"Upstreams", d.one}, func(w window) {
		w.awaitTexts("#views td.state", "Unhealthy,Unhealthy,Unhealthy")
		w.awaitText("#latest", "unhealthy")
	})
}

func (d *dashboardTest) checkRequests() {
	d.apiBroken.Store(false) // or new traces would replace those on the page
	d.visit("requests", []string{"Requests"}, func(w window) {
		w.awaitText("#requests [data-label=Client]", "127.0.0.1")
		w.awaitText("#top-clients", "127.0.0.1")
		w.awaitText("#top-paths", markup)
		w.awaitTrue("!document.body.innerText.includes('secret')")
	})
	for _, w := range []window{d.desktop, d.phone} {
		w.fill("[name=status]", "504")
		w.awaitText("#requests", "No matching requests")
		w.fill("[name=status]", "5xx")
		w.awaitText("#requests td.name", "GET /api/")
		w.eval("document.querySelector('#requests td a').click()")
		w.awaitText("#request", "127.0.0.1")
		w.awaitTexts("#attempts td.state", "500")
		w.checkPage("request")
	}
	d.desktop.eval("location.hash = '#requests?id=unknown'")
	d.desktop.awaitText("main", "No node has a trace of this request")
}

// checkDeadNodes kills the node of the phone's page.
func (d *dashboardTest) checkDeadNodes() {
	for _, w := range []window{d.desktop, d.phone} {
		w.follow("Overview")
		w.awaitTrue("document.querySelector('#health') && !document.querySelector('.toast')")
	}
	dead := d.Nodes[1]
	dead.Kill()
	d.phone.awaitText(".banner", "Node "+dead.Name+", which serves this page, is unreachable")
	d.phone.awaitTrue("document.querySelector('#status').innerText === 'Disconnected' && !document.querySelector('#health')")
	d.phone.checkPage("disconnected")
	w := d.desktop
	w.awaitText("#health li", dead.Name+" is unreachable")
	w.follow("Cluster")
	w.awaitTexts("#nodes td.state", "Alive,Unreachable,Alive")
	w.awaitText("#failover [data-label=Reason]", "is unreachable")
	w.checkPage("cluster-broken")
	w.follow("Events")
	w.awaitText("#events li", dead.Name+" is unreachable")
	w.checkPage("events-broken")
	dead.Start()
	d.phone.awaitTrue("document.querySelector('#health') && !document.querySelector('.banner')")
}

// checkStandalone checks a node without a cluster, with a stream server and a read-only API without details.
func (d *dashboardTest) checkStandalone(open openWindow) {
	tcp := harness.FreeAddress(d.T)
	n := harness.StartWeir(d.T, fmt.Sprintf(`keyval_zone zone=flags:64k; keyval $arg_flag $flag zone=flags;
		server { listen LISTEN; location = / { dashboard; } location /api { api; } location /broken { return 503; } } }
		stream { upstream db { zone db 64k; server %s; } server { listen %s; proxy_pass db; }`, d.two, tcp))
	n.Get("/broken?a=b")
	harness.MustGet(d.T, "http://"+tcp+"/")
	http.DefaultClient.CloseIdleConnections() // a session is counted when it ends
	w := open("http://"+n.Addr+"/", 1000, 800)
	w.click(".theme", "◐")
	for _, view := range []struct {
		links          []string
		selector, text string
	}{
		{[]string{"Overview"}, ".chart", "TCP/UDP sessions"},
		{[]string{"Routes"}, "#virtual-servers", tcp},
		{[]string{"Upstreams", d.two}, "#views [data-label=Attempts]", "1"},
		{[]string{"Releases"}, "#releases", "No releases"},
		{[]string{"Cluster"}, "#nodes", "standalone"},
		{[]string{"Configuration"}, "#versions", "weir config apply"},
		{[]string{"Requests"}, "#top", "details=on"},
		{[]string{"Key-value", "flags"}, "#entries", "details=on"},
		{[]string{"Events"}, "#events", "started"},
	} {
		w.follow(view.links...)
		w.awaitText(view.selector, view.text)
		w.awaitTrue("![...document.querySelectorAll('button')].some((e) => /Edit|Add/.test(e.innerText))")
		w.checkPage("standalone-" + view.links[0])
		w.checkNoFailedRequests()
	}
}
