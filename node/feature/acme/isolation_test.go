package acme

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/acme/acmedns"
	"github.com/weir-lb/weir/node/feature/certs"
)

// failOrders fails the new orders for the names with a suffix.
func failOrders(suffix string, status int, problemType, detail string) caFaults {
	return caFaults{intercept: func(w http.ResponseWriter, r *caRequest) bool {
		if r.resource != "new-order" || !strings.HasSuffix(r.payload.Identifiers[0].Value, suffix) {
			return false
		}
		w.Header().Set("Content-Type", "application/problem+json")
		if status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "3600")
		}
		w.WriteHeader(status)
		w.Write(encode(acme.Problem{Type: acme.ProblemTypeNamespace + problemType, Detail: detail}))
		return true
	}}
}

func TestFailureOfOneCustomerChangesNothingForOthers(t *testing.T) {
	t.Parallel()
	failValidations := func(status, detail string) caFaults {
		return caFaults{validate: func(name, _ string) *validationResult {
			if !strings.HasSuffix(name, ".bad.test") {
				return nil
			}
			return &validationResult{status, status, detail}
		}}
	}
	for name, faults := range map[string]caFaults{
		"limit per domain":   failOrders(".bad.test", 429, "rateLimited", `too many certificates (50) already issued for "bad.test" in the last 168h`),
		"limit per name set": failOrders(".bad.test", 429, "rateLimited", "too many certificates (5) already issued for this exact set of identifiers"),
		"rejected":           failOrders(".bad.test", 400, "rejectedIdentifier", "forbidden by policy"),
		"server error":       failOrders(".bad.test", 500, "serverInternal", "oops"),
		"failed validation":  failValidations(acme.StatusInvalid, "no route"),
		"slow validation":    failValidations(acme.StatusPending, ""),
	} {
		runOnDemand(t, name, "", func(t *testing.T, n *onDemandNode) {
			n.ca.setFaults(faults)
			for i := range 4 {
				if _, err := n.handshake(fmt.Sprint(i, ".bad.test")); err == nil {
					t.Fatal("the fault has no effect")
				}
			}
			began := time.Now()
			if _, err := n.handshake("good.test"); err != nil || time.Since(began) > 5*time.Second {
				t.Errorf("another customer has got %v after %v", err, time.Since(began))
			}
		})
	}
}

func TestPauseIsNoFailureOfTheName(t *testing.T) {
	t.Parallel()
	runOnDemand(t, "account limit", "", func(t *testing.T, n *onDemandNode) {
		n.ca.setFaults(failOrders("", 429, "rateLimited", "too many new orders (300) from this account"))
		for i := range 3 {
			n.expect(fmt.Sprint(i, ".test"), "its last order has failed", 0)
		}
		n.ca.setFaults(caFaults{})
		_, _ = n.handshake("late.test") // it does not wait as long as the pause
		if _, orders, _ := n.ca.counts(); orders != 0 {
			t.Error("the CA has got an order during the pause")
		}
		n.pass(time.Minute)
		if !certs.Exists(n.store, "on-demand:late.test") {
			t.Error("the order has not followed the pause")
		}
	})
}

func TestRateCountsOnlyPlacedOrders(t *testing.T) {
	t.Parallel()
	runOnDemand(t, "outage", "rate=3/h", func(t *testing.T, n *onDemandNode) {
		n.ca.setFaults(failResource("directory", 503, "serverInternal"))
		for i := range 4 {
			n.expect(fmt.Sprint(i, ".test"), "its last order has failed", 0)
		}
		n.ca.setFaults(caFaults{})
		for i := range 3 {
			n.expect(fmt.Sprint(i, ".later.test"), "", i+1)
		}
		n.expect("last.test", `exceed "rate"`, 3)
	})
}

func TestCertificatesForTheSameNamesTakeTurns(t *testing.T) {
	t.Parallel()
	runWithCA(t, "the CA reuses orders", func(t *testing.T, n *testNode) {
		n.ca.setFaults(caFaults{reusesOrders: true})
		n.start("", "a.test key=ecdsa:256", "a.test key=ecdsa:384")
		n.awaitIssuance(10 * time.Second)
	})
}

// slowHook takes 30 s for a call, one at a time.
type slowHook chan struct{}

func (h slowHook) Present(ctx context.Context, r acmedns.Record) (acmedns.Record, error) {
	return r, h.CleanUp(ctx, r)
}

func (h slowHook) CleanUp(ctx context.Context, _ acmedns.Record) error {
	select {
	case h <- struct{}{}:
		defer func() { <-h }()
		return sleep(ctx, 30*time.Second)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestOrdersShareASlowHook(t *testing.T) {
	t.Parallel()
	runWithCA(t, "16 orders of three names", func(t *testing.T, n *testNode) {
		n.ca.setFaults(endValidations(acme.StatusValid, acme.StatusValid, ""))
		servers := ""
		for i := range 16 {
			servers += fmt.Sprintf("server { listen 443 ssl; acme_certificate ca a%d.test b%[1]d.test c%[1]d.test; ssl_certificate auto; }", i)
		}
		cfg := n.loadConfig("challenge dns-01; dns_update 192.0.2.1 key=k secret=data:c2VjcmV0 delay=10s;", servers)
		hook := make(slowHook, 1)
		for _, is := range cfg.issuers {
			is.DNSProvider.Kind = config.DNSProviderHook
			is.dnsProvider = func() acmedns.Session { return hook }
		}
		n.run(cfg)
		n.await("first certificate", 3*time.Minute, func() bool { return n.store.Count("cert/pair/") > 0 })
		n.await("last certificate", 50*time.Minute, func() bool { return n.store.Count("cert/pair/") == 16 })
		if _, orders, _ := n.ca.counts(); orders != 16 {
			t.Errorf("%d orders", orders)
		}
	})
}

// faultyHook calls fail for the names below bad.test.
type faultyHook struct {
	fail func(ctx context.Context) error
}

func (h faultyHook) Present(ctx context.Context, r acmedns.Record) (acmedns.Record, error) {
	if strings.Contains(r.Name, "bad.test") {
		return r, h.fail(ctx)
	}
	return r, nil
}

func (faultyHook) CleanUp(context.Context, acmedns.Record) error { return nil }

func TestHookThatFailsForOneNameChangesNothingForOthers(t *testing.T) {
	t.Parallel()
	errHook := errors.New("exit status 1")
	for name, fail := range map[string]func(context.Context) error{
		"failing": func(context.Context) error { return errHook },
		"slow":    func(ctx context.Context) error { return cmp.Or(sleep(ctx, time.Minute), errHook) },
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(endValidations(acme.StatusValid, acme.StatusValid, ""))
			servers := ""
			for _, name := range []string{"a.bad.test", "a.test", "b.bad.test", "b.test"} {
				servers += "server { listen 443 ssl; acme_certificate ca " + name + "; ssl_certificate auto; }"
			}
			cfg := n.loadConfig("challenge dns-01; dns_update 192.0.2.1 key=k secret=data:c2VjcmV0 delay=10s;", servers)
			var isRepaired atomic.Bool
			hook := faultyHook{func(ctx context.Context) error {
				if isRepaired.Load() {
					return nil
				}
				return fail(ctx)
			}}
			for _, is := range cfg.issuers {
				is.DNSProvider.Kind = config.DNSProviderHook
				is.dnsProvider = func() acmedns.Session { return hook }
			}
			n.run(cfg)
			// Calls do not overlap, so the others may wait for one call per faulty name.
			n.await("the other certificates", 3*time.Minute, func() bool { return n.store.Count("cert/pair/") == 2 })
			isRepaired.Store(true)
			n.await("all certificates", 2*time.Hour, func() bool { return n.store.Count("cert/pair/") == 4 })
		})
	}
}

func TestLongMessageKeepsItsLink(t *testing.T) {
	t.Parallel()
	link := "https://portal.test/unpause?jwt=" + strings.Repeat("j", 900)
	for _, length := range []int{100, 1000} {
		if got := sanitizeForLog(strings.Repeat("n", length) + " Please visit: " + link + " (rateLimited)"); !strings.Contains(got, link) {
			t.Errorf("got %q", got)
		}
	}
}
