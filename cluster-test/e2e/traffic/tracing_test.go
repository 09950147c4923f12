package traffic

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestTracingAcrossUpgrade checks that the old process exports its pending spans, and that the new one traces too.
func TestTracingAcrossUpgrade(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	var mu sync.Mutex
	var exported string // OTLP messages contain attribute values as they are
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated export lacks its span
		mu.Lock()
		defer mu.Unlock()
		exported += string(body)
		w.Header().Set("Grpc-Status", "0")
	}))
	collector.Config.Protocols = new(http.Protocols)
	collector.Config.Protocols.SetUnencryptedHTTP2(true)
	collector.Start()
	t.Cleanup(collector.Close)

	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.HTTP = fmt.Sprintf(`otel_exporter { endpoint %s; interval 1h; } server { listen %s; location / { otel_trace on; return 204; } }`,
		collector.Listener.Addr(), n.Addr)
	n.WriteConf()
	c.Start()
	var targets []string
	for _, flush := range []func(){n.Upgrade, func() { n.CLI("-s", "reload") }} {
		targets = append(targets, fmt.Sprint("/traced-", len(targets)))
		if _, err := n.Fetch("shop", targets[len(targets)-1]); err != nil {
			t.Fatal(err)
		}
		flush()
		c.Await("one span for each request", func() error {
			mu.Lock()
			defer mu.Unlock()
			for _, target := range targets {
				if got := strings.Count(exported, target); got != 1 {
					return fmt.Errorf("got %d spans for %s", got, target)
				}
			}
			return nil
		})
	}
}
