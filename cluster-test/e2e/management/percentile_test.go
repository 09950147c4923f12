package management

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/monitor"
)

// requestsPerNode is the number of requests that percentileCluster.send sends to each node.
const requestsPerNode = 20

// percentileCluster has an upstream whose responses take 300 to 329 ms, and a release that sends it few clients.
type percentileCluster struct {
	*harness.Cluster
	sent uint64
}

func newPercentileCluster(t *testing.T) *percentileCluster {
	t.Helper()
	c := &percentileCluster{Cluster: harness.NewCluster(t, 2)}
	backend := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ms, _ := strconv.Atoi(r.URL.RawQuery)
		time.Sleep(time.Duration(ms) * time.Millisecond) // simulated work
	}))
	t.Cleanup(backend.Close)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf(`upstream app { server %[1]s; } upstream next { server %[1]s; } log_format time $request_time;
			server { listen %[2]s; location / { proxy_pass http://app; access_log %[3]s time; } location /api/ { api; } }`,
			backend.Listener.Addr(), n.Addr, n.Path("times.log"))
		n.WriteConf()
	}
	return c
}

func (c *percentileCluster) startRelease() {
	c.AwaitFormed()
	c.Nodes[0].AwaitOutput("running, step 1", "release", "start", "app", "--to", "next", "--steps", "1", "--min-requests", "1000000",
		"--request", strings.Repeat("1", 32))
	for _, n := range c.Nodes {
		n.AwaitOutput("running, step 1", "release", "status")
	}
}

func (c *percentileCluster) send() {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // or some would reach the old process of an upgrade
	var requests sync.WaitGroup
	for _, n := range c.Nodes {
		for i := range requestsPerNode {
			c.sent++
			requests.Go(func() {
				resp, err := client.Get(fmt.Sprintf("http://%s/?%d", n.Addr, 300+i*30/requestsPerNode))
				if err != nil {
					c.T.Error(err)
					return
				}
				resp.Body.Close()
			})
		}
	}
	requests.Wait()
}

// loggedP95 returns the 95th percentile of the access logs in milliseconds, which a busy machine raises.
func (c *percentileCluster) loggedP95() float64 {
	var times []float64
	for _, n := range c.Nodes {
		text, _ := os.ReadFile(n.Path("times.log"))
		for field := range strings.FieldsSeq(string(text)) {
			seconds, _ := strconv.ParseFloat(field, 64)
			times = append(times, 1000*seconds)
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[int(math.Ceil(0.95*float64(len(times))))-1]
}

// awaitStats waits until the routes, history and releases of each node count every request, with a p95 that is within 5%
// of the access logs'.
func (c *percentileCluster) awaitStats() {
	c.T.Helper()
	for _, n := range c.Nodes {
		c.Await("the statistics on "+n.Name, func() error {
			var routes monitor.RouteStatsList
			var history monitor.TimeSeries
			var releases []release.Status
			for path, into := range map[string]any{"routes?kind=total": &routes, "history": &history, "releases": &releases} {
				if err := json.Unmarshal([]byte(getComplete(n, "/api/weir/2/"+path)), into); err != nil {
					return err
				}
			}
			if len(routes.Routes) == 0 || len(history.Series) == 0 || len(releases) == 0 || releases[0].Sides == nil {
				return fmt.Errorf("got %+v, %+v and %+v", routes, history, releases)
			}
			route := routes.Routes[0]
			total := history.Series[0].Total
			sides := releases[0].Sides
			counts := []uint64{route.Requests, route.Latency.Buckets[10], total.Requests, sides.Stable.Requests + sides.Canary.Requests}
			for _, slower := range route.Latency.Buckets[11:] { // bucket 10 is for 250 to 500 ms
				counts[1] += slower
			}
			if slices.Min(counts) != c.sent || slices.Max(counts) != c.sent {
				return fmt.Errorf("got %v requests, want %d", counts, c.sent)
			}
			want := c.loggedP95()
			for _, got := range []float64{route.Latency.P95, *total.P95, max(sides.Stable.P95, sides.Canary.P95)} {
				if math.Abs(got-want) > 0.05*want {
					return fmt.Errorf("got a p95 of %v ms, want %v in %+v, %+v and %+v", got, want, route, total, sides)
				}
			}
			return nil
		})
	}
}

// TestPercentilesMatchAccessLog checks the percentiles of a cluster, before and after an upgrade.
func TestPercentilesMatchAccessLog(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newPercentileCluster(t)
	c.Start()
	c.startRelease()
	c.send()
	c.awaitStats()
	c.Nodes[0].Upgrade()
	c.awaitStats()
}

// TestPercentilesInMixedCluster checks that no request is lost between nodes and processes of two versions, in an upgrade and in a
// downgrade.
func TestPercentilesInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newPercentileCluster(t)
	v := harness.NewMixedCluster(c.Cluster)
	for _, n := range c.Nodes {
		v.StartWith(n, v.OldBinary)
	}
	c.startRelease()
	c.send()
	for _, binary := range []string{v.NewBinary, v.OldBinary} {
		n := c.Nodes[0]
		n.CLI("upgrade", "--watch", "500ms", "--binary", binary)
		n.AdoptNewProcess()
		c.AwaitFormed()
		c.send()
		c.awaitStats()
		checkContains(t, "weir top", cliComplete(n, "top"), "p95", "!not included")
	}
}
