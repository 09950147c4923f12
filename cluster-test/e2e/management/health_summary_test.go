package management

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// TestStatusReportsClientErrors stops the only server of an upstream, which weir never marks unavailable.
func TestStatusReportsClientErrors(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.HTTP = fmt.Sprintf(`server { listen %s; server_name shop; location / { proxy_pass http://%s; } }
		server { listen %[1]s; server_name admin; location /api { api; } location /metrics { metrics; } }`, n.Addr, harness.FreeAddress(t))
	n.WriteConf()
	c.Start()
	c.AwaitProblems(func() {})
	_, _ = n.Fetch("shop", "/")
	c.Await("the same problem in the CLI, the API and the metrics", func() error {
		text, code := n.Status()
		asJSON, _ := n.Status("-o", "json")
		api, apiErr := n.Fetch("admin", "/api/weir/2/health")
		metrics, metricsErr := n.Fetch("admin", "/metrics")
		return errors.Join(apiErr, metricsErr,
			harness.ContainsAll(fmt.Sprint(text, "exit ", code),
				"requests fail with 5xx: 1 of the last 1 requests failed, most in location /", `"weir requests"`, "no server is reachable", "exit 6"),
			harness.ContainsAll(asJSON, `"healthy": false`, `"problems"`, `"component": "traffic"`, `"since"`, `"action"`),
			harness.ContainsAll(api, `"healthy":false,"severity":"critical"`), harness.ContainsAll(metrics, `weir_health_problems{severity="critical"} 2`))
	})
	for _, query := range []string{
		"history?range=25h", "history?range=x", "history?kind=x", "history?by=x", "history/events?limit=0", "history/events?kind=x",
	} {
		if body, err := n.Fetch("admin", "/api/weir/2/"+query); !strings.Contains(body, "BadParameter") {
			t.Errorf("%s: got %s, %v; want BadParameter", query, body, err)
		}
	}
}

// writeCertificate writes site.pem, with a certificate that is valid for the given number of days and its key.
func writeCertificate(n *harness.Node, issued time.Time, days int) {
	key, keyErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{DNSNames: []string{"shop"}, NotBefore: issued, NotAfter: issued.AddDate(0, 0, days)}
	der, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})...)
	if err := errors.Join(keyErr, certErr, err, os.WriteFile(n.Path("site.pem"), text, 0o600)); err != nil {
		n.Cluster.T.Fatal(err)
	}
}

// TestSummaryCoversOtherNodes checks that every node reports what happens on only one of them.
func TestSummaryCoversOtherNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	var broken atomic.Bool
	servers := ""
	for range 2 {
		backend := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if broken.Load() {
				panic(http.ErrAbortHandler)
			}
		}))
		t.Cleanup(backend.Close)
		servers += "server " + backend.Listener.Addr().String() + " fail_timeout=2s; "
	}
	c := harness.NewCluster(t, 3)
	issued := time.Now().Add(-time.Hour)
	nothing := func() {}
	for _, n := range c.Nodes {
		writeCertificate(n, issued, 30)
		n.HTTP = fmt.Sprintf(`upstream app { zone app 64k; %s } server { listen %s; listen %s ssl; server_name shop;
			ssl_certificate site.pem; ssl_certificate_key site.pem; location / { proxy_pass http://app; } location /api { api; } }`, servers, n.Addr, harness.FreeAddress(t))
		n.WriteConf()
	}
	c.Start()
	one, three := c.Nodes[0], c.Nodes[2]
	c.AwaitProblems(nothing)

	broken.Store(true)
	c.Await("n1 to report the errors of n3", func() error {
		_, err := three.Fetch("shop", "/")
		text, code := one.Status()
		return errors.Join(err, harness.ContainsAll(fmt.Sprint(text, "exit ", code), "requests fail with 5xx",
			"app: no server is up: 2 of 2 servers are failing (seen by n3)", "exit 6"))
	})
	broken.Store(false)
	c.AwaitProblems(func() { _, _ = three.Fetch("shop", "/") })

	one.CLI("upstream", "drain", "app", strings.Fields(servers)[1], "--reason", "new disk")
	c.Await("a notice for the drained server", func() error {
		text, code := three.Status("-o", "json")
		return harness.ContainsAll(fmt.Sprint(text, "exit ", code), `"healthy": true`, `"kind": "override"`, "new disk", "exit 0")
	})

	three.CLI("node", "drain")
	c.AwaitProblems(nothing, "node_draining/n3")
	three.CLI("node", "up")

	for _, n := range c.Nodes {
		if n == three {
			c.AwaitProblems(nothing, "certificate_older/"+three.Path("site.pem")+"/n3")
		}
		writeCertificate(n, issued, 90)
		n.CLI("-s", "reload")
	}
	c.AwaitProblems(nothing)

	killed := time.Now().Truncate(time.Millisecond)
	three.Kill()
	h, err := one.Client().Health(t.Context())
	if err != nil || h.Healthy || !slices.Contains(h.Missing, admin.MissingNode{Node: "n3", Reason: "unreachable"}) ||
		slices.ContainsFunc(h.Problems, func(p admin.Problem) bool { return p.Object == "n3" && p.Since.Before(killed) }) {
		t.Errorf("just after the kill at %v: got %+v, %v", killed, h, err)
	}
	c.AwaitProblems(nothing, "node_unreachable/n3")
	c.Await("one event for the dead node", func() error {
		var got monitor.EventList
		if err := one.QueryAPI("shop", "history/events?kind=node&object=n3", &got); err != nil || len(got.Events) == 0 ||
			fmt.Sprint(got.Events[0].State, got.Events[0].Nodes) != "unreachable[n1 n2]" ||
			(len(got.Events) > 1 && got.Events[1].State == "unreachable") {
			return errors.Join(err, fmt.Errorf("got %+v", got))
		}
		return nil
	})
}

// TestHistorySurvivesReloadAndUpgrade checks that no request and no event is lost or repeated.
func TestHistorySurvivesReloadAndUpgrade(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := harness.StartLoginSite(t, 1, testbuild.Weir(t))
	n := s.Nodes[0]
	requests := uint64(0)
	s.Await("the first event of the monitor", func() error {
		body, err := n.Fetch("", "/api/weir/2/history/events")
		return errors.Join(err, harness.ContainsAll(body, "node n1 is the leader"))
	})
	n.CLI("upstream", "add", "edited", "127.0.0.1:2")
	key := s.AddKey(n, "local")
	for _, step := range []func(){func() { n.CLI("-s", "reload") }, n.Upgrade, n.Upgrade, func() {}} {
		for range 20 {
			s.Do(n, http.MethodGet, "/cookie", "")
			requests++
		}
		step()
	}
	for _, length := range []string{"5m", "1h", "6h", "24h"} {
		s.Await("all requests in the last "+length, func() error {
			var got monitor.TimeSeries
			err := n.QueryAPI("", "history?kind=location&location=/cookie&columns=errors&range="+length, &got)
			if err != nil || len(got.Series) != 1 || got.Series[0].Total.Requests != requests ||
				len(got.Series[0].Errors) != got.Points || got.Series[0].Sent != nil {
				counted, _ := n.Fetch("", "/api/weir/2/routes?kind=location")
				return errors.Join(err, fmt.Errorf("want %d requests; the counters are %s; got %+v", requests, counted, got))
			}
			return nil
		})
	}
	body, err := n.Fetch("", "/api/weir/2/history/events")
	for text, want := range map[string]int{
		"started version": 1, "configuration reload": 1, "upgraded to version": 2, "node n1 is the leader": 1,
		"edited: add 127.0.0.1:2": 1, "keyval zone local: entry added": 1, `"key":"` + key: 0, // keys need details=on
	} {
		if got := strings.Count(body, text); got != want {
			t.Errorf("got %d events with %q, want %d: %s, %v", got, text, want, body, err)
		}
	}
}

// TestStatusInMixedCluster runs "weir status" of both versions against the last release, and beside it.
func TestStatusInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := harness.StartLoginSite(t, 2, testbuild.LastReleaseWeir(t))
	mixed := harness.NewMixedCluster(s.Cluster)
	awaitHealthy := func() {
		for _, n := range s.Nodes {
			s.Await("the status of "+n.Name, func() error {
				text, exitCode := n.Status()
				if exitCode != 0 || strings.Contains(text, "incomplete") {
					return fmt.Errorf("exit code %d: %s", exitCode, text)
				}
				return harness.ContainsAll(text, ": healthy")
			})
		}
	}
	mixed.WithEachBinary(awaitHealthy)
	s.Nodes[0].CLI("upgrade", "--binary", s.Binary, "--watch", "300ms")
	s.Nodes[0].AdoptNewProcess()
	mixed.WithEachBinary(awaitHealthy)
}
