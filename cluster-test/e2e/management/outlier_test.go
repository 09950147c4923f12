package management

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startOutlierCluster starts three nodes with the guide's configuration. The third server has the given error rate.
func startOutlierCluster(t *testing.T, errorPercent *atomic.Int64) (c *harness.Cluster, outlier string) {
	c = harness.NewCluster(t, 3)
	outlier = startFailingBackend(t, "c", errorPercent)
	_, conf, _ := strings.Cut(harness.ReadDoc(t, "guides/outlier-detection.md"), "```nginx\n")
	conf, _, _ = strings.Cut(conf, "```")
	c.Configure(strings.NewReplacer("10.0.0.1:8080", startFailingBackend(t, "a", new(atomic.Int64)),
		"10.0.0.2:8080", startFailingBackend(t, "b", new(atomic.Int64)), "10.0.0.3:8080", outlier,
		"outlier_detection;", "outlier_detection time=1h latency=off;", "listen 80;", "listen LISTEN; location /api/ { api; }").Replace(conf))
	c.Start()
	return c, outlier
}

func awaitEjected(c *harness.Cluster, addr string) {
	c.T.Helper()
	for _, n := range c.Running() {
		c.Await(addr+" to be ejected on "+n.Name, func() error {
			state, err := n.PeerState(addr)
			if err == nil && state != "ejected" {
				err = fmt.Errorf("it is %s; the nodes have sent it %v requests", state, requestsSentTo(c, addr))
			}
			return err
		})
	}
}

// requestsSentTo returns each running node's count of requests to a server of the upstream "app".
func requestsSentTo(c *harness.Cluster, addr string) (counts []uint64) {
	for _, n := range c.Running() {
		u, _ := n.Client().Upstream(c.T.Context(), "app") // only for an error message
		for _, s := range u.Servers {
			for _, p := range s.Peers {
				if p.Addr == addr {
					counts = append(counts, p.Requests)
				}
			}
		}
	}
	return counts
}

func TestOutlierEjection(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	errorPercent := new(atomic.Int64)
	errorPercent.Store(20)
	c, outlier := startOutlierCluster(t, errorPercent)
	leader := c.Leader()
	follower := c.Nodes[0]
	if follower == leader {
		follower = c.Nodes[1]
	}
	stop := sendFromManyClients(t, follower.Addr) // the leader sees none of the errors itself
	awaitEjected(c, outlier)
	stop()
	for _, n := range c.Nodes {
		for range 6 {
			if getAs(n.Addr, 0) == "c" {
				t.Errorf("%s still uses the ejected server", n.Name)
			}
		}
	}

	const reason = `error rate [\d.]+% \(\d+ of \d+\) on this server, compared with 0.0% .* ejected for 1h`
	expectOutput(leader, "app: "+outlier+" is ejected: "+reason, "status")
	expectOutput(leader, "ejected .*"+reason, "upstream", "list")
	expectOutput(leader, outlier+".* ejected: "+reason, "explain", "http://"+leader.Addr)
	for path, want := range map[string]string{"weir/2/history/events?kind=server": "is ejected: error rate", "9/http/upstreams/app": `"state":"unhealthy"`} {
		c.Await(want+" in "+path, func() error {
			if got := harness.MustGet(t, "http://"+leader.Addr+"/api/"+path); !strings.Contains(got, want) {
				return errors.New(got)
			}
			return nil
		})
	}

	follower.CLI("-s", "reload")
	follower.Upgrade()
	c.AwaitFormed()
	leader.Kill()
	leader.Start()
	awaitEjected(c, outlier)
}

// TestSlowServerIsEjectedAndReturns uses a standalone node.
func TestSlowServerIsEjectedAndReturns(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		time.Sleep(time.Second) // simulated latency
	}))
	t.Cleanup(slow.Close)
	w := harness.StartWeir(t, fmt.Sprintf("upstream app { outlier_detection time=1s min_requests=10; "+
		"server %s; server %s; } server { listen LISTEN; location / { proxy_pass http://app; } }",
		harness.StartNamedBackend(t, "fast"), slow.Listener.Addr()))
	for range 10 {
		sendFromManyClients(t, w.Addr)
	}
	w.AwaitLog(fmt.Sprintf("server %s is an outlier: latency above", slow.Listener.Addr()))
	w.AwaitLog("is no longer ejected")
}

func TestStreamServerIsEjected(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dead := harness.FreeAddress(t)
	w := harness.StartWeir(t, fmt.Sprintf(
		"} stream { upstream db { outlier_detection; server %s; server %s max_fails=0; } server { listen LISTEN; proxy_pass db; }",
		harness.StartNamedBackend(t, "a"), dead))
	w.Await(func() error {
		w.HTTP.CloseIdleConnections()
		w.Get("/")
		if !strings.Contains(w.LogText(), `upstream "stream/db": server `+dead+" is an outlier: error rate") {
			return errors.New("the server is not ejected")
		}
		return nil
	})
}

func TestRetryBudgetInHealthSummary(t *testing.T) {
	t.Parallel()
	errorPercent := new(atomic.Int64)
	errorPercent.Store(100)
	w := harness.StartWeir(t, fmt.Sprintf(`upstream app { retry_budget 1%% min=0; server %s max_fails=0; server %[1]s max_fails=0; }
		server { listen LISTEN; location / { proxy_pass http://app; proxy_next_upstream http_500; } location /api/ { api; } }`, startFailingBackend(t, "a", errorPercent)))
	for _, path := range []string{"health", "history/events"} {
		w.Await(func() error {
			w.Get("/")
			if got := w.Get("/api/weir/2/" + path); !strings.Contains(got, "app: retry budget exhausted") || !strings.Contains(got, "denied, for") {
				return errors.New(got)
			}
			return nil
		})
	}
}

// TestMeasureOutlierEjection measures how long three nodes at 200 requests a second take to eject a server that was healthy
// and begins to fail 20% of its requests.
func TestMeasureOutlierEjection(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	errorPercent := new(atomic.Int64)
	c, outlier := startOutlierCluster(t, errorPercent)
	sendFromManyClients(t, addrs(c)...)
	time.Sleep(35 * time.Second) // simulated healthy period, which fills the window
	start := time.Now()
	errorPercent.Store(20)
	awaitEjected(c, outlier)
	t.Logf("ejected on all nodes after %v", time.Since(start))
	if time.Since(start) > 10*time.Second {
		t.Error("the limit is 10 s")
	}
}
