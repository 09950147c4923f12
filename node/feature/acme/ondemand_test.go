package acme

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/feature/certs"
)

// onDemandNode is a testNode with one server that asks an approval endpoint.
type onDemandNode struct {
	*testNode
	*OnDemand
	params string
	conf   *config.OnDemand
	status atomic.Int32 // of the endpoint's responses; 0 makes it hang
	asked  atomic.Int32
}

func runOnDemand(t *testing.T, name, params string, test func(t *testing.T, n *onDemandNode)) {
	runWithCA(t, name, func(t *testing.T, base *testNode) {
		n := &onDemandNode{testNode: base, params: params}
		n.status.Store(http.StatusOK)
		n.restartAfter(0)
		test(t, n)
	})
}

// RoundTrip is the approval endpoint.
func (n *onDemandNode) RoundTrip(r *http.Request) (*http.Response, error) {
	n.asked.Add(1)
	if n.status.Load() == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set("Location", "/login")
	w.WriteHeader(int(n.status.Load()))
	return w.Result(), nil
}

// restartAfter starts the node after a downtime, during which fake time passes quickly.
func (n *onDemandNode) restartAfter(downtime time.Duration) {
	n.t.Helper()
	n.stop()
	n.pass(downtime)
	cfg := n.loadConfig("", "server { listen 443 ssl; acme_on_demand url=http://app.test/ask "+n.params+"; }")
	cfg.approvers[0].client.Transport = n
	n.conf = cfg.source.OnDemand[0]
	n.run(cfg)
	n.OnDemand = NewOnDemand(n.testNode.manager, tlsconfig.ParseKeyPair)
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.RunRenewals(ctx) })
	stopManager := n.stop
	n.stop = func() {
		cancel()
		running.Wait()
		stopManager()
	}
}

func (n *onDemandNode) handshake(name string) (*tls.Certificate, error) {
	if c := n.Stored(n.conf, name); c != nil && time.Now().Before(c.Leaf.NotAfter) {
		return c, nil
	}
	return n.Obtain(n.t.Context(), n.conf, name)
}

// expect makes a handshake, and checks its error and the number of orders so far.
func (n *onDemandNode) expect(name, wantErr string, wantOrders int) *tls.Certificate {
	n.t.Helper()
	c, err := n.handshake(name)
	n.pass(5 * time.Second) // for a renewal
	if _, orders, _ := n.ca.counts(); (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) || orders != wantOrders {
		n.t.Errorf("%s: got %v and %d orders, want %q and %d", name, err, orders, wantErr, wantOrders)
	}
	return c
}

func TestOnDemandRenewal(t *testing.T) {
	t.Parallel()
	runOnDemand(t, "needs a use and an approval", "", func(t *testing.T, n *onDemandNode) {
		first := n.expect("a.test", "", 1)
		n.restartAfter(65 * day)
		n.pass(time.Minute)
		n.status.Store(http.StatusForbidden)
		if !n.expect("a.test", "", 1).Leaf.Equal(first.Leaf) || len(n.Problems()) > 0 {
			t.Errorf("a refusal has replaced the certificate, or is a problem: %v", n.Problems())
		}
		if status, _ := certs.GetStatus(n.store, "on-demand:a.test"); !strings.Contains(status.LastError, "not approved by http://app.test/ask") {
			t.Errorf("status: %+v", status)
		}
		n.status.Store(http.StatusOK)
		n.restartAfter(approvalRetryInterval)
		n.expect("a.test", "", 2)
		if n.expect("a.test", "", 2).Leaf.Equal(first.Leaf) {
			t.Error("the renewed certificate is not served")
		}
	})
	runOnDemand(t, "is denied while the endpoint fails", "", func(t *testing.T, n *onDemandNode) {
		n.expect("a.test", "", 1)
		n.status.Store(http.StatusBadGateway)
		n.restartAfter(65 * day)
		n.expect("a.test", "", 1)
		n.pass(useReportInterval)
		n.expect("a.test", "", 1)
		if problems := n.Problems(); len(problems) != 1 || !strings.Contains(fmt.Sprint(problems), "HTTP status 502") {
			t.Errorf("problems: %v", problems)
		}
	})
	runOnDemand(t, "leaves an unused certificate to expire", "", func(t *testing.T, n *onDemandNode) {
		n.expect("unused.test", "", 1)
		n.expect("rare.test", "", 2)
		n.restartAfter(90*day + time.Hour)
		n.expect("rare.test", "", 3)
		n.restartAfter(day)
		synctest.Wait()
		for _, entry := range n.store.List("") {
			if strings.Contains(entry.Key, "unused") {
				t.Errorf("%s is still stored", entry.Key)
			}
		}
		n.expect("rare.test", "", 3)
	})
}

func TestOnDemandApproval(t *testing.T) {
	t.Parallel()
	runOnDemand(t, "only 2xx approves", "", func(t *testing.T, n *onDemandNode) {
		for status, want := range map[int32]string{404: "not approved", 302: "status 302", 429: "status 429", 500: "status 500", 0: "has failed"} {
			n.status.Store(status)
			n.expect(fmt.Sprintf("a%d.test", status), want, 0)
		}
	})
	runOnDemand(t, "a refusal is cached", "", func(t *testing.T, n *onDemandNode) {
		n.status.Store(http.StatusNotFound)
		n.expect("a.test", "not approved", 0)
		n.status.Store(http.StatusNoContent)
		n.expect("a.test", "not approved", 0)
		n.expect("internal error", "no on-demand certificate: ", 0)
		if n.asked.Load() != 1 {
			t.Errorf("the endpoint was asked %d times", n.asked.Load())
		}
		n.pass(refusalCacheTime)
		n.expect("a.test", "", 1)
	})
}

func TestRefusalCacheIsBounded(t *testing.T) {
	t.Parallel()
	var c refusalCache
	now := testTime(0)
	for i := range 3 * refusalsPerGeneration {
		c.put(fmt.Sprint(i), errNotApproved, now.Add(time.Second))
	}
	if c.get("0", now) != nil || c.get(fmt.Sprint(refusalsPerGeneration), now) == nil {
		t.Error("the cache does not hold exactly the last two generations")
	}
}

// handshakeAtOnce returns how many of the handshakes were refused by a limit.
func (n *onDemandNode) handshakeAtOnce(count int, name func(i int) string) (limited int32) {
	var counter atomic.Int32
	var clients sync.WaitGroup
	for i := range count {
		clients.Go(func() {
			if _, err := n.handshake(name(i)); errors.Is(err, errLimit) {
				counter.Add(1)
			}
		})
	}
	clients.Wait()
	return counter.Load()
}

func TestOnDemandLimits(t *testing.T) {
	t.Parallel()
	runOnDemand(t, "rate", "rate=2/h", func(t *testing.T, n *onDemandNode) {
		n.expect("a.test", "", 1)
		n.expect("b.test", "", 2)
		n.restartAfter(time.Minute)
		n.expect("c.test", `exceed "rate"`, 2)
		if len(n.Problems()) != 1 {
			t.Error("no problem is reported")
		}
		n.restartAfter(30 * time.Minute)
		n.expect("c.test", "", 3)
	})
	runOnDemand(t, "pending orders and time", "rate=1000/m wait=3s", func(t *testing.T, n *onDemandNode) {
		n.ca.setFaults(caFaults{stall: "directory"})
		start := time.Now()
		limited := n.handshakeAtOnce(maxPendingRequests+5, func(i int) string { return fmt.Sprintf("a%d.test", i) })
		if stats, _ := n.Stats(); limited != 5 || time.Since(start) != 3*time.Second || stats.TimedOut != maxPendingRequests {
			t.Errorf("%d were limited after %v: %+v", limited, time.Since(start), stats)
		}
	})
	runOnDemand(t, "waiting handshakes", "", func(t *testing.T, n *onDemandNode) {
		n.status.Store(0)
		if limited := n.handshakeAtOnce(maxWaitingHandshakes+5, func(int) string { return "a.test" }); limited != 5 || n.asked.Load() != 1 {
			t.Errorf("%d were limited, and the endpoint was asked %d times", limited, n.asked.Load())
		}
	})
	runOnDemand(t, "failed orders", "", func(t *testing.T, n *onDemandNode) {
		n.ca.setFaults(endValidations("invalid", "invalid", "no route"))
		n.expect("a.test", "its last order has failed", 1)
		n.ca.setFaults(caFaults{})
		n.expect("a.test", "its last order has failed", 1)
		n.pass(2 * time.Minute)
		if stats, _ := n.Stats(); stats.PendingOrders != 0 || len(n.Problems()) > 0 {
			t.Errorf("one customer's failure remains pending, or is a problem: %+v, %v", stats, n.Problems())
		}
		n.expect("a.test", "", 2)
	})
}
