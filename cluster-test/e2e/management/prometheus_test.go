package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// rateWindow replaces the five minutes of the alert rules and Grafana's rate interval.
const rateWindow = "4s"

// prometheusServer is a Prometheus that scrapes a cluster and evaluates the shipped alert rules, without their delays.
type prometheusServer struct {
	t    *testing.T
	addr string
}

func readMonitoringExample(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(harness.RepoRoot, "examples", "monitoring", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func startPrometheus(t *testing.T, targets []string) *prometheusServer {
	t.Helper()
	p := &prometheusServer{t, harness.FreeAddress(t)}
	dir := t.TempDir()
	rules := regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAllString(readMonitoringExample(t, "alerts.yml"), "")
	harness.WriteTree(t, dir, map[string]string{
		"alerts.yml": strings.ReplaceAll(rules, "[5m]", "["+rateWindow+"]"),
		"prometheus.yml": fmt.Sprintf(`
global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 500ms}
rule_files: [alerts.yml]
scrape_configs:
  - {job_name: weir, static_configs: [{targets: ["%s"]}]}
  - {job_name: other, static_configs: [{targets: ["%s"]}]}
`, strings.Join(targets, `", "`), p.addr),
	})
	server, err := process.Start(process.Options{
		Name: "prometheus", Program: program.Require(t, "prometheus"), LogFile: filepath.Join(dir, "log"),
		Args: []string{"--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", dir, "--web.listen-address", p.addr},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Stop(syscall.SIGKILL, harness.Timeout) })
	return p
}

// query returns the result of an expression, by the sorted label values of each series.
func (p *prometheusServer) query(expr string) (map[string]float64, error) {
	resp, err := http.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		return nil, fmt.Errorf("%s: %v %s", expr, err, body.Error)
	}
	values := map[string]float64{}
	for _, series := range body.Data.Result {
		delete(series.Metric, "__name__")
		value, err := strconv.ParseFloat(fmt.Sprint(series.Value[1]), 64)
		if err != nil || math.IsNaN(value) || math.IsInf(value, 0) {
			return nil, fmt.Errorf("%s is %v for %v", expr, series.Value[1], series.Metric)
		}
		values[strings.Join(slices.Sorted(maps.Values(series.Metric)), " ")] = value
	}
	return values, nil
}

// grafanaQueries returns the queries of the dashboard's panels, annotations and variables, by title and letter, for all
// values of the variables.
func grafanaQueries(t *testing.T) map[string]string {
	t.Helper()
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ RefID, Expr string }
		}
		Annotations struct{ List []struct{ Name, Expr string } }
		Templating  struct {
			List []struct{ Name, Definition string }
		}
	}
	variables := strings.NewReplacer("$__rate_interval", rateWindow, "$instance", ".*", "$upstream", ".*", "$virtual_server", ".*")
	if err := json.Unmarshal([]byte(variables.Replace(readMonitoringExample(t, "grafana.json"))), &board); err != nil {
		t.Fatal(err)
	}
	queries := map[string]string{}
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			queries[strings.TrimSuffix(panel.Title+" "+target.RefID, " A")] = target.Expr
		}
	}
	for _, a := range board.Annotations.List {
		queries[a.Name] = a.Expr
	}
	for _, v := range board.Templating.List {
		queries["$"+v.Name] = regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).ReplaceAllString(v.Definition, "group by ($2) ($1)")
	}
	maps.DeleteFunc(queries, func(_, expr string) bool { return expr == "" })
	return queries
}

// monitoringView holds the result of each Grafana query by its name.
type monitoringView map[string]map[string]float64

// await waits until the named alerts fire and no others, every Grafana query has a finite result or none, and check passes.
func (p *prometheusServer) await(what, alerts string, check func(monitoringView) error) {
	p.t.Helper()
	queries := grafanaQueries(p.t)
	err := harness.WaitFor(p.t.Context(), func() error {
		firing, err := p.query(`group by (alertname) (ALERTS{alertstate="firing"})`)
		if got := strings.Join(slices.Sorted(maps.Keys(firing)), " "); err != nil || got != alerts {
			return fmt.Errorf("got the alerts %q, %v; want %q", got, err, alerts)
		}
		view := monitoringView{}
		for name, expr := range queries {
			view[name], err = p.query(expr)
			if err != nil {
				return err
			}
		}
		return check(view)
	})
	if err != nil {
		p.t.Fatalf("%s: %v", what, err)
	}
}

// expect returns an error unless a query has a series with the given label values, and its value is from low to high.
func (v monitoringView) expect(name, labels string, low, high float64) error {
	if value, ok := v[name][labels]; !ok || value < low || value > high {
		return fmt.Errorf("%s: got %v, want %q from %v to %v", name, v[name], labels, low, high)
	}
	return nil
}

// TestPrometheusDuringOutage has a real Prometheus evaluate the shipped alerts and Grafana queries against a cluster: without
// traffic, while 80% of the requests get 502 and a node is dead, and when all nodes are dead.
func TestPrometheusDuringOutage(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.Require(t, "prometheus")
	c := newSharedCluster(t, 3, "write cache;")
	backend := harness.NewFaultyBackend(t)
	p := startPrometheus(t, addrs(c.Cluster)) // it takes five seconds to its first scrape
	c.start()
	cert, err := selfsigned.Generate(selfsigned.ECDSA, "shop.example")
	if err == nil {
		err = cert.Write(filepath.Join(c.Dir, "site"), "shop")
	}
	if err != nil {
		t.Fatal(err)
	}
	c.upstream = fmt.Sprintf(`upstream app { zone app 64k; server %[1]s; health_check interval=200ms; } upstream good { zone good 64k; server %[2]s; }
		upstream next { server %[2]s; } proxy_cache_path cache keys_zone=pages:1m max_size=1m; limit_req_zone $uri zone=all:1m rate=9999r/s;`,
		backend.Addr, startFailingBackend(t, "good", new(atomic.Int64)))
	c.upstream += "server { include @local/tls.conf; ssl_certificate shop.crt; ssl_certificate_key shop.key; }"
	for _, n := range c.Nodes {
		harness.WriteTree(t, n.Path("local"), map[string]string{"tls.conf": "listen " + harness.FreeAddress(t) + " ssl;"})
	}
	first := c.Nodes[0]
	c.mustApply(first, "--now", c.site("monitored", `status_zone shop;
		location = /metrics { metrics; } location /good { proxy_pass http://good; proxy_cache pages; limit_req zone=all burst=99 nodelay; }`))
	first.AwaitOutput("running, step 1", "release", "start", "good", "--to", "next", "--request", strings.Repeat("1", 32))
	p.await("without traffic", "", func(v monitoringView) error {
		return errors.Join(v.expect("Error rate", "", 0, 0), v.expect("Requests", "", 0, 0), v.expect("Reporting nodes", "", 3, 3),
			v.expect("Critical problems", "", 0, 0), v.expect("Configuration version", first.Addr+" weir", 2, 2),
			v.expect("Latest rollout", "2 done", 1, 1), v.expect("Releases", "good next running", 1, 1),
			v.expect("Clients on the canary", "good next", 0.05, 0.05))
	})

	backend.Refuse()
	c.Nodes[2].Kill()
	go func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i := 0; t.Context().Err() == nil; i++ {
			c.get(first, []string{"/good", "/", "/", "/", "/"}[i%5])
			<-tick.C
		}
	}()
	const outage = "WeirDown WeirErrors WeirHealthCritical WeirHealthWarning WeirNodeGone WeirServerFails WeirUpstreamErrors " +
		"WeirUpstreamWithoutServers"
	p.await("during the outage", outage, func(v monitoringView) error {
		var errs []error
		for name, series := range v {
			if len(series) == 0 && !slices.Contains([]string{"Configurations", "Errors by server"}, name) { // no reload, no 5xx from a backend
				errs = append(errs, fmt.Errorf("%s has no data", name))
			}
		}
		if len(v["Memory"]) != 2 {
			errs = append(errs, fmt.Errorf("got the memory of %v, want the two live nodes", v["Memory"]))
		}
		return errors.Join(append(errs, v.expect("Error rate", "", 0.75, 0.85), v.expect("Error rate by virtual server", first.Addr, 0.75, 0.85),
			v.expect("Error rate by upstream", "app", 1, 1), v.expect("Locations with the most errors", "/ "+first.Addr, 1, 1000),
			v.expect("Health summary", "app critical upstream_down", 1, 1), v.expect("Failing servers", "", 1, 1),
			v.expect("Unreachable nodes", "", 1, 1), v.expect("Quorum", "", 1, 1))...)
	})

	first.Kill()
	c.Nodes[1].Kill()
	p.await("without nodes", "WeirDown", func(v monitoringView) error {
		for _, name := range []string{"Error rate", "Critical problems", "Failing servers", "Unreachable nodes", "Quorum"} {
			if len(v[name]) > 0 {
				return fmt.Errorf("%s is %v although no node reports", name, v[name])
			}
		}
		return v.expect("Reporting nodes", "", 0, 0)
	})
}
