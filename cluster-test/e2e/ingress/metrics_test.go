package ingress

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// prometheusAddr is in the client's network namespace.
const prometheusAddr = "127.0.0.1:9090"

// startPrometheus scrapes the first replica until the test ends.
func (s *site) startPrometheus() {
	dir := s.t.TempDir()
	conf := fmt.Sprintf(`scrape_configs: [{job_name: weir, scrape_interval: 2s, static_configs: [{targets: ["%s:10254"]}]}]`, s.pods()[0].Host.Addr)
	server, err := process.Start(process.Options{
		Name: "prometheus", Program: program.Require(s.t, "prometheus"), LogFile: filepath.Join(dir, "log"), Command: s.Client.Command,
		Args: []string{"--config.file", s.WriteFile("prometheus.yml", conf), "--storage.tsdb.path", dir, "--web.listen-address", prometheusAddr},
	})
	s.must(err)
	s.t.Cleanup(func() { server.Stop(syscall.SIGKILL, harness.Timeout) })
}

// queryPrometheus returns the values of an expression, or the error.
func (s *site) queryPrometheus(expr string) string {
	client := &http.Client{Transport: &http.Transport{DialContext: s.Client.Dial, DisableKeepAlives: true}, Timeout: harness.Timeout}
	resp, err := client.PostForm("http://"+prometheusAddr+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return err.Error()
	}
	var values []string
	for _, series := range body.Data.Result {
		values = append(values, fmt.Sprint(series.Value[1]))
	}
	return strings.Join(values, " ") + body.Error
}

func testMetrics(t *testing.T, c *controller) {
	s := c.newSite(t)
	s.startPrometheus()
	certificate := issue(t, s.root, "metrics", s.host)
	s.must(s.ApplyObject("app", secret("metrics", certificate.secretData())))
	name := s.add("path: /down ;; service: empty", "tls: metrics")
	expand := strings.NewReplacer("@", "nginx_ingress_controller_", "NAME", name, "HOST", s.host,
		"SITE", `controller_class="k8s.io/ingress-nginx",namespace="app",host="`+s.host+`"`)
	await := func(expr string, want any) {
		t.Helper()
		s.await(fmt.Sprint(" is ", want, "$"), func() string { return expr + " is " + s.queryPrometheus(expand.Replace(expr)) })
	}
	const slow = "https / | X-Echo-Delay: 110ms"
	for round := 1; round <= 2; round++ { // a rate needs two scrapes
		s.expect(slow, "^200", slow, "^200", slow, "^200", "https /down", "^503")
		await(`sum(@requests{SITE})`, 4*round)
	}
	await(`@requests{SITE,ingress="NAME",service="web",path="/",method="GET",status="200"}`, 6)
	// rate extrapolates from the times of the scrapes, so only the counters are exact.
	await(`sum(rate(@requests{SITE}[5m])) * 300 >= 3.9 < bool 16`, 1)
	await(`sum(rate(@requests{SITE,status!~"[4-5].*"}[5m])) / sum(rate(@requests{SITE}[5m])) > 0.6 < bool 0.9`, 1)
	for _, histogram := range []string{"request", "response"} {
		await(`histogram_quantile(0.5, sum by (le) (rate(@`+histogram+`_duration_seconds_bucket{ingress="NAME"}[5m]))) > 0.1 < bool 5`, 1)
	}
	await(`@ssl_expire_time_seconds{host="HOST",namespace="app",secret_name="metrics"}`, certificate.Leaf.NotAfter.Unix())
	await(`@config_last_reload_successful`, 1)
	await(`@nginx_process_resident_memory_bytes / on () process_resident_memory_bytes > 0.5 < bool 2`, 1)
	await(`@nginx_process_cpu_seconds_total / on () process_cpu_seconds_total > 0.5 < bool 2`, 1)
}
