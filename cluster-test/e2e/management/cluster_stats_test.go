package management

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	prommodel "github.com/prometheus/common/model"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/monitor"
)

// checkContains fails the test unless text contains each of the strings, or lacks those that start with "!".
func checkContains(t *testing.T, what, text string, want ...string) {
	t.Helper()
	for _, s := range want {
		if absent, negated := strings.CutPrefix(s, "!"); strings.Contains(text, absent) == negated {
			t.Errorf("%s: want %q in:\n%s", what, s, text)
		}
	}
}

// awaitComplete repeats a cluster-wide query until its result includes every node, and returns that result. A node that
// does not respond within transport.RPCTimeout is left out and reported as unreachable.
func awaitComplete(c *harness.Cluster, query func() (text string, complete bool)) (text string) {
	c.T.Helper()
	c.Await("a result that includes all nodes", func() error {
		var complete bool
		text, complete = query()
		if !complete {
			return errors.New(text)
		}
		return nil
	})
	return text
}

// getComplete returns the body of an API response that includes every node.
func getComplete(n *harness.Node, path string) string {
	t := n.Cluster.T
	t.Helper()
	return awaitComplete(n.Cluster, func() (string, bool) {
		resp, err := http.Get("http://" + n.Addr + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body), !bytes.Contains(body, []byte(`"reason":"unreachable"`))
	})
}

// cliComplete returns the output of a weir command that includes every node.
func cliComplete(n *harness.Node, args ...string) string {
	t := n.Cluster.T
	t.Helper()
	return awaitComplete(n.Cluster, func() (string, bool) {
		out, err := exec.CommandContext(t.Context(), n.Cluster.Binary, append(args, "-p", n.Path(""), "-c", "weir.conf")...).CombinedOutput()
		complete := !bytes.Contains(out, []byte("not included (unreachable)"))
		if complete && err != nil {
			t.Fatalf("weir %s on %s: %v: %s", args, n.Name, err, out)
		}
		return string(out), complete
	})
}

// TestClusterStats checks the routes, top and requests views of a cluster without status_zone, zone or trace_requests.
func TestClusterStats(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 2)
	app := harness.StartNamedBackend(t, "app")
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf(`upstream retried { server unix:%[1]s/none max_fails=0; server %[3]s backup; } upstream dead { server unix:%[1]s/none; }
			server { listen %[2]s; set_real_ip_from 127.0.0.0/8; real_ip_header X-Client;
				location ~ '^/(retry|"\.)' { proxy_pass http://retried; } location /dead { proxy_pass http://dead; }
				location /idle { proxy_pass http://dead; if ($arg_a) { proxy_pass http://retried; } }
				location /api/ { api; } location /details/ { api details=on; } location = /metrics { metrics; } }`, c.Dir, n.Addr, app)
		n.WriteConf()
	}
	c.Start()
	one, two := c.Nodes[0], c.Nodes[1]
	get := func(path string) string {
		return apiRequest(t, http.MethodGet, "http://"+one.Addr+path, "").body
	}
	for _, n := range c.Nodes {
		for _, path := range []string{"/retry", "/dead/private?token=secret", "/dead/private"} {
			apiRequest(t, http.MethodGet, "http://"+n.Addr+path, "", "X-Client", "203.0.113.7")
		}
	}
	c.Await("the counts of both nodes", func() error {
		var r monitor.RouteStatsList
		err := json.Unmarshal([]byte(get("/api/weir/2/routes?kind=upstream")), &r)
		got := ""
		for _, u := range r.Routes {
			got += fmt.Sprintln(u.Name, u.Requests, u.Errors, u.FailedAttempts, u.Latency.P50 > 0)
		}
		if want := "dead 4 4 4 true\nretried 2 0 2 true\n"; err != nil || got != want || strings.Count(get("/api/weir/2/requests"), `"node"`) != 6 {
			return fmt.Errorf("got %q, %v, want %q and 6 traces", got, err, want)
		}
		return nil
	})
	const noRequests = `"requests":[]`
	for path, want := range map[string][]string{
		"/api/9/http/server_zones":                   {"{}"},
		"/api/weir/2/routes?kind=x":                  {"BadParameter"},
		"/api/weir/2/routes?node=x":                  {"NodeNotFound"},
		"/api/weir/2/routes?node=" + two.Name:        {`"nodes":["` + two.Name + `"]`, `"location":"/dead","requests":2,`},
		"/api/weir/2/routes?kind=location":           {`"upstreams":["dead"]`, "!/idle"},
		"/api/weir/2/routes?kind=location&idle=true": {`"location":"/idle","requests":0,`, `"upstreams":["dead","retried"]`, "!/metrics"},
		"/api/weir/2/history?step=10s&range=1m":      {`"step_ms":10000,`},
		"/api/weir/2/history?step=0":                 {"BadParameter"},
		"/details/weir/2/access":                     {`{"write":false,"details":true}`},
		"/api/weir/2/top":                            {"DetailsDisabled"},
		"/api/weir/2/requests":                       {`"location":"/dead"`, "!private", "!203.0.113.7"},
		"/api/weir/2/requests?search=private":        {noRequests},
		"/api/weir/2/requests?client=203.0.113.7":    {"DetailsDisabled"},
		"/details/weir/2/top?limit=1": {`"clients_by_errors":[{"client":"203.0.113.7","requests":6,"errors":4}]`,
			"/dead/private", "!secret"},
		"/details/weir/2/requests?client=203.0.113.0/24":       {"/dead/private?token=…", "!secret", one.Name, two.Name},
		"/details/weir/2/requests?client=203.0.114.0/24":       {noRequests},
		"/details/weir/2/requests?status=5xx&node=" + two.Name: {`"status":502`, "!/retry", `!"node":"` + one.Name},
		"/details/weir/2/requests?upstream=retried":            {"/retry", "!/dead"},
		"/details/weir/2/requests?min_ms=3600000":              {noRequests},
		"/details/weir/2/requests?since=1ns":                   {noRequests},
		"/details/weir/2/requests?status=5x":                   {"BadParameter"},
		"/metrics": {
			`weir_upstream_requests_total{class="5xx",upstream="dead"} 2`, `weir_upstream_requests_total{class="5xx",upstream="retried"} 0`,
			`weir_upstream_failed_attempts_total{upstream="retried"} 1`, `weir_upstream_latency_seconds_bucket{upstream="dead",le="0.00025"}`,
			`weir_location_requests_total{class="5xx",virtual_server="` + one.Addr + `",location="/dead"} 2`, "!private",
			`location="~ ^/(retry|\"\\.)"`,
		},
	} {
		checkContains(t, path, getComplete(one, path), want...)
	}
	parser := expfmt.NewTextParser(prommodel.LegacyValidation)
	if _, err := parser.TextToMetricFamilies(strings.NewReader(get("/metrics") + "\n")); err != nil {
		t.Errorf("parse metrics: %v", err)
	}
	checkContains(t, "weir top", cliComplete(one, "top"), "P99", one.Addr+" /dead", two.Addr+" /dead", "203.0.113.7", "/dead/private")
	list := cliComplete(two, "requests", "--status", "2xx", "--node", one.Name)
	list = strings.ReplaceAll(list, c.Dir, "DIR") // its random name may contain that of a node
	checkContains(t, "weir requests", list, "203.0.113.7", "/retry", "No such file or directory", "!/dead", "!"+two.Name)
	words := strings.Fields(list)
	checkContains(t, "weir requests ID", cliComplete(two, "requests", words[len(words)-1]), "attempt 2", app+": status 200")

	two.Kill()
	checkContains(t, "weir requests", one.CLI("requests"), two.Name+" not included (unreachable)", "/dead")
	checkContains(t, "routes", get("/api/weir/2/routes"), `"missing":[{"node":"`+two.Name+`","reason":"unreachable"}]`)
}

// TestStatsInMixedCluster checks that a node of either version shows the counters, requests, servers and certificates of both.
func TestStatsInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 2)
	mixed := harness.NewMixedCluster(c)
	for _, n := range c.Nodes {
		writeCertificate(n, time.Now().Add(-time.Hour), 90)
		n.HTTP = fmt.Sprintf(`trace_requests 10; upstream app { zone app 64k; server 127.0.0.1:9; }
			server { listen %s; listen %s ssl; ssl_certificate site.pem; ssl_certificate_key site.pem;
				location / { return 503; } location /api/ { api; } }`, n.Addr, harness.FreeAddress(t))
		n.WriteConf()
	}
	mixed.StartWith(c.Nodes[0], mixed.NewBinary)
	mixed.StartWith(c.Nodes[1], mixed.OldBinary)
	c.AwaitFormed()
	for _, n := range c.Nodes {
		apiRequest(t, http.MethodGet, "http://"+n.Addr+"/at/"+n.Name, "")
	}
	bothNodes := []string{`"node":"n1"`, `"node":"n2"`}
	for _, n := range c.Nodes {
		for path, want := range map[string][]string{
			"requests":          {"/at/n1", "/at/n2"},
			"routes?kind=total": {`"nodes":["n1","n2"]`, `"requests":2,`},
			"server-states":     bothNodes,
			"certificates":      bothNodes,
		} {
			c.Await(path+" of both nodes on "+n.Name, func() error {
				return harness.ContainsAll(getComplete(n, "/api/weir/2/"+path), want...)
			})
		}
		awaitStatsEvents(n, bothNodes...)
		mixed.WithEachBinary(func() { checkContains(t, "weir top", cliComplete(n, "top"), "requests/s", "!not included") })
	}
}

// awaitStatsEvents reads the node's event stream until its statistics have had all the texts.
func awaitStatsEvents(n *harness.Node, want ...string) {
	t := n.Cluster.T
	t.Helper()
	response, err := (&http.Client{Timeout: harness.Timeout}).Get("http://" + n.Addr + "/api/weir/2/events")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var stats string
	lines := bufio.NewScanner(response.Body)
	for harness.ContainsAll(stats, want...) != nil {
		if !lines.Scan() {
			t.Fatalf("the statistics of %s lack one of %q: %v", n.Name, want, lines.Err())
		}
		if strings.Contains(lines.Text(), `"connections":`) { // the data of a stats event
			stats += lines.Text()
		}
	}
}
