package management

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/release"
)

// startFailingBackend starts a backend that responds with its name, and with status 500 to the given percentage of requests.
func startFailingBackend(t *testing.T, name string, percent *atomic.Int64) string {
	var debt atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := percent.Load(); r.URL.Path != "/health" && debt.Add(p)%100 < p {
			w.WriteHeader(http.StatusInternalServerError)
		}
		io.WriteString(w, name)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// releaseGuideConf returns the guide's configuration, with a backend for each upstream and clients identified by a header.
func releaseGuideConf(t *testing.T, canaryErrors *atomic.Int64) string {
	_, conf, _ := strings.Cut(harness.ReadDoc(t, "guides/canary-releases.md"), "```nginx\n")
	conf, _, _ = strings.Cut(conf, "```")
	return strings.NewReplacer("10.0.0.1:8080", startFailingBackend(t, "old", new(atomic.Int64)), "10.0.1.1:8080", startFailingBackend(t, "new", canaryErrors),
		"listen 80;", "listen LISTEN; set_real_ip_from 127.0.0.0/8; location /api/ { api write=on; } location = /dashboard.html { dashboard; }").Replace(conf)
}

// getAs returns the response body for the client with the given number, or "" on error.
func getAs(addr string, client int) string {
	req, _ := http.NewRequest(http.MethodGet, "http://"+addr, nil)
	req.Header.Set("X-Real-IP", fmt.Sprintf("10.1.%d.%d", client/256%256, client%256))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// sendFromManyClients sends 200 requests a second, to each address in turn, until stop is called or the test ends.
func sendFromManyClients(t *testing.T, addrs ...string) (stop func()) {
	done := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() {
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			case <-tick.C:
				getAs(addrs[i%len(addrs)], i)
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); sender.Wait() })
	t.Cleanup(stop)
	return stop
}

func postRelease(w *harness.Weir, path, body string) string {
	w.T.Helper()
	resp, err := w.HTTP.Post("http://"+w.Addr+"/api/weir/2/releases"+path, "application/json", strings.NewReader(body))
	if err != nil {
		w.T.Fatal(err)
	}
	defer resp.Body.Close()
	var result struct {
		State string
		Error struct{ Text string }
	}
	if err := json.NewDecoder(resp.Body).Decode(&result); err != nil {
		w.T.Fatal(err)
	}
	return fmt.Sprint(resp.StatusCode, " ", result.State, result.Error.Text)
}

func TestReleaseAPI(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, releaseGuideConf(t, new(atomic.Int64))+`upstream empty { zone empty 64k; } upstream off { server 127.0.0.1:9 down; }
		upstream blue { zone blue 64k; server 127.0.0.1:9 route=a; sticky route $arg_r; } upstream green { server 127.0.0.1:10 route=a; sticky route $arg_r; }`)
	for _, c := range [][4]string{ // path, body, response, and who serves afterwards
		{"", `{"upstream":"app","to":"nosuch"}`, `404 upstream "nosuch" not found`, "old"},
		{"", `{"upstream":"nosuch","to":"app"}`, `404 upstream "nosuch" not found`, "old"},
		{
			"",
			`{"upstream":"app","to":"empty"}`,
			`409 cannot shift traffic from upstream "app" to canary upstream "empty": upstream "empty" has no servers`,
			"old",
		},
		{
			"",
			`{"upstream":"app","to":"off"}`,
			`409 cannot shift traffic from upstream "app" to canary upstream "off": no server of upstream "off" is up`,
			"old",
		},
		{
			"",
			`{"upstream":"blue","to":"green"}`,
			`409 cannot shift traffic from upstream "blue" to canary upstream "green": upstreams "blue" and "green" both have a server with route=a`,
			"old",
		},
		{"", `{"upstream":"off","to":"app"}`, `400 upstream "off" has no "zone" directive`, "old"},
		{"", `{"upstream":"app","to":"app"}`, `400 cannot release upstream "app" to itself`, "old"},
		{"", `{"upstream":"app"}`, `400 a release needs the names of two upstreams`, "old"},
		{"", `{"upstream":"app","to":"app_v2","steps":[50,5]}`, `400 invalid steps [50 5]`, "old"},
		{"", `{"upstream":"app","to":"app_v2","steps":[101]}`, `400 invalid steps`, "old"},
		{"", `{"upstream":"app","to":"app_v2","steps":[]}`, `400 a release needs 1 to 20 steps`, "old"},
		{"", `{"upstream":"app","to":"app_v2","interval_ms":-1}`, `400 the interval between release steps must be`, "old"},
		{"", `{"upstream":"app","to":"app_v2","latency_ratio":0.5}`, `400 the latency ratio must be`, "old"},
		{"", `{"upstream":"app","to":"app_v2","step":1}`, `400 invalid JSON in request body: json: unknown field "step"`, "old"},
		{"", `{"upstream":"app","to":`, `400 invalid JSON in request body`, "old"},
		{"/app/abort", ``, `404 upstream "app" has no canary release`, "old"},
		{"", "\ufeff{\"upstream\":\"app\",\"to\":\"app_v2\",\r\n\"steps\":[100]}", `200 running`, "new"},
		{"", `{"upstream":"app","to":"app_v2"}`, `409 the release of app to app_v2 is still running`, "new"},
		{"/app/cancel", ``, `400 unknown action "cancel"`, "new"},
		{"/app/pause", ``, `200 paused`, "new"},
		{"/app/promote", ``, `200 promoted`, "new"},
		{"/app/pause", ``, `409 cannot pause the release of app to app_v2: it was promoted at 100% by api: `, "new"},
		{"/app/abort?reason=slow", ``, `200 aborted`, "old"},
	} {
		if got := postRelease(w, c[0], c[1]); !strings.HasPrefix(got, c[2]) {
			t.Errorf("POST %s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
		if got := w.Get("/"); got != c[3] {
			t.Errorf("after POST %s %s: %s responded, want %s", c[0], c[1], got, c[3])
		}
	}
	if got := w.Get("/api/weir/2/history/events?kind=release"); !regexp.MustCompile(`aborted at 100% by api: [\d.:]+: slow`).MatchString(got) {
		t.Errorf("events: %s", got)
	}

	var starts sync.WaitGroup
	var accepted atomic.Int64
	for range 8 {
		starts.Go(func() {
			if postRelease(w, "", `{"upstream":"app","to":"app_v2"}`) == "200 running" {
				accepted.Add(1)
			}
		})
	}
	starts.Wait()
	if accepted.Load() != 1 {
		t.Errorf("%d concurrent releases were accepted", accepted.Load())
	}
}

// awaitSides waits until 40 clients get the same sides on all running nodes, and those are want.
func awaitSides(c *harness.Cluster, want string) {
	c.T.Helper()
	c.Await("clients to be served by "+want, func() error {
		seen := map[string]bool{}
		for client := range 40 {
			first := getAs(c.Running()[0].Addr, client)
			seen[first] = true
			for _, n := range c.Running()[1:] {
				if got := getAs(n.Addr, client); got != first {
					return fmt.Errorf("client %d gets %q and %q", client, first, got)
				}
			}
		}
		if got := strings.Join(harness.SortedKeys(seen), " "); got != want {
			return fmt.Errorf("served by %q", got)
		}
		return nil
	})
}

// expectOutput runs a weir command, which may fail, and checks its output.
func expectOutput(n *harness.Node, want string, args ...string) {
	n.Cluster.T.Helper()
	if err := n.CheckOutput(want, args...); err != nil {
		n.Cluster.T.Error(err)
	}
}

func addrs(c *harness.Cluster) (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Addr)
	}
	return list
}

// TestReleaseAcrossKilledLeader rolls back a bad release and promotes a good one. Each loses the leader that it began with.
func TestReleaseAcrossKilledLeader(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	canaryErrors := new(atomic.Int64)
	conf := releaseGuideConf(t, canaryErrors)
	c.Configure(conf)
	c.Start()
	// The latency ratio tolerates a busy machine, and no step has its minimum sample before traffic is sent.
	start := []string{"release", "start", "app", "--to", "app_v2", "--steps", "50,100", "--interval", "1s", "--latency-ratio", "1000", "--request"}
	first := c.Nodes[0]
	expectOutput(first, `upstream "v3" not found; choose from: app, app_v2`, "release", "start", "app", "--to", "v3")
	expectOutput(first, `invalid value "5;25" for --steps`, "release", "start", "app", "--to", "app_v2", "--steps", "5;25")

	canaryErrors.Store(30)
	for range 2 { // a retry with the same request ID is no second release
		expectOutput(first, "running, step 1 of 2, 50% of the clients on app_v2", append(start, strings.Repeat("1", 32))...)
	}
	c.AwaitRelease(release.Running, 1)
	killed := c.Leader()
	killed.Kill()
	stop := sendFromManyClients(t, addrs(c)...)
	c.AwaitRelease(release.RolledBack, 1)
	stop()
	awaitSides(c, "old")
	survivor := c.Running()[0]
	expectOutput(survivor, `rolled back, clients on app, except .*\(`+killed.Name, "release", "status")
	expectOutput(survivor, `(?s)canary +app_v2.*rolled back at 50%: error rate [\d.]+% .* compared with 0.0%`, "release", "status")
	expectOutput(survivor, "notice: release of app to app_v2 failed: rolled back at 50%", "status")

	canaryErrors.Store(0)
	killed.Start()
	c.AwaitFormed()
	first.CLI(append(start, strings.Repeat("2", 32))...)
	first.CLI("release", "pause", "app")
	awaitSides(c, "new old")
	expectOutput(first, "release: app to app_v2 at 50%", "explain", "http://"+first.Addr)
	first.Upgrade()
	c.Nodes[1].CLI("-s", "reload")
	c.AwaitFormed()
	awaitSides(c, "new old")
	c.Leader().CLI("release", "resume", "app")
	killed = c.Leader()
	killed.Kill()
	stop = sendFromManyClients(t, addrs(c)...)
	c.AwaitRelease(release.Promoted, 2)
	stop()
	killed.Start()
	awaitSides(c, "new")

	// Make it permanent, as the guide says.
	c.Configure(strings.NewReplacer("upstream app ", "upstream unused ", "http://app;", "http://app_v2;").Replace(conf))
	for _, n := range c.Nodes {
		n.CLI("-s", "reload")
	}
	c.AwaitRelease(release.Completed, 2)
	awaitSides(c, "new")
}

// TestReleaseDashboard starts, pauses and resumes a release in the browser, and watches its rollback.
func TestReleaseDashboard(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	open := openBrowser(t)
	canaryErrors := new(atomic.Int64)
	w := harness.StartWeir(t, releaseGuideConf(t, canaryErrors))
	desktop := open("http://"+w.Addr+"/dashboard.html", 1440, 900)
	desktop.follow("Releases")
	desktop.awaitText("#releases", "No releases")
	desktop.click("button", "Start release")
	desktop.awaitTrue("document.querySelector('[name=to] [value=app_v2]')")
	for _, field := range [][2]string{{"upstream", "app"}, {"to", "app"}, {"steps", "50, 100"}, {"minutes", "60"}, {"reason", markup}} {
		desktop.fill("dialog [name="+field[0]+"]", field[1])
	}
	desktop.click("dialog button", "Start")
	desktop.awaitText("dialog .error", "to itself")
	desktop.fill("dialog [name=to]", "app_v2")
	desktop.click("dialog button", "Start")
	sendFromManyClients(t, w.Addr)
	desktop.awaitTexts("[aria-current=step]", "50 %")
	desktop.awaitPositive("[data-side=Stable] dl > :nth-child(2) dd")
	desktop.awaitPositive("[data-side=Canary] dl > :nth-child(2) dd")
	desktop.awaitText(".events", markup)
	for _, action := range [][2]string{{"Pause", "Paused"}, {"Resume", "Running"}} {
		desktop.click("main button", action[0])
		desktop.click("dialog button", action[0])
		desktop.awaitText(".release", action[1])
	}
	desktop.checkPage("release")

	canaryErrors.Store(100)
	for _, view := range []window{desktop, open("http://"+w.Addr+"/dashboard.html#releases", 390, 844)} {
		view.awaitText(".release", "Rolled back")
		view.awaitText(".events", "rolled back at 50%: error rate")
		view.awaitPositive("[data-side=Canary] dl > :nth-child(3) dd")
		view.awaitTrue("document.querySelector('[data-side=Stable]').offsetTop === document.querySelector('[data-side=Canary]').offsetTop")
		view.checkPage("release-rolled-back")
	}
}
