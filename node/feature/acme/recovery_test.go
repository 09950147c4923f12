package acme

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// testNode is a standalone node whose Manager orders from a fakeCA, in fake time.
type testNode struct {
	t       *testing.T
	ca      *fakeCA
	store   *store.Store
	manager *Manager
	cluster fakeCluster
	ids     []string // of the configured certificates
	stop    func()
}

// runWithCA runs a subtest in fake time.
func runWithCA(t *testing.T, name string, test func(t *testing.T, n *testNode)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			n := &testNode{t: t, ca: newFakeCA(t), store: storetest.New(t), stop: func() {}}
			n.ca.responder = NewResponder(n.store)
			defer func() { n.stop() }()
			test(t, n)
		})
	})
}

// start starts or restarts the node with issuer settings, and one certificate for each list of names.
func (n *testNode) start(settings string, names ...string) {
	n.t.Helper()
	n.stop()
	servers := ""
	for _, list := range names {
		servers += "server { listen 443 ssl; acme_certificate ca " + list + "; ssl_certificate auto; } "
	}
	n.run(n.loadConfig(settings, servers))
}

// loadConfig loads servers with an issuer for the fake CA.
func (n *testNode) loadConfig(settings, servers string) *Config {
	n.t.Helper()
	text := fmt.Sprintf("http { acme_issuer ca { uri %s/any/directory; %s } server { listen 80; } ", n.ca.url, settings) + servers
	source, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text + "}"), nil }})
	if err != nil {
		n.t.Fatal(err)
	}
	cfg, err := NewConfig(host.Host{}, source, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, is := range cfg.issuers {
		is.transport.RegisterProtocol("http", n.ca)
	}
	return cfg
}

func (n *testNode) run(cfg *Config) {
	n.ids = nil
	for _, c := range cfg.source.ACMECertificates {
		n.ids = append(n.ids, c.ID)
	}
	n.manager = NewManager(Options{Store: n.store, Responder: n.ca.responder, Cluster: &n.cluster, ClientPortsOpen: func() bool { return true }})
	n.manager.SetConfig(cfg)
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.manager.Run(ctx) })
	n.stop = func() {
		cancel()
		running.Wait()
	}
}

func (n *testNode) status() certs.Status {
	status, err := certs.GetStatus(n.store, n.ids[0])
	if err != nil {
		n.t.Fatal(err)
	}
	return status
}

// await waits for a condition on the store.
func (n *testNode) await(what string, limit time.Duration, done func() bool) {
	n.t.Helper()
	deadline := time.After(limit)
	for changed := n.store.Changed(); !done(); changed = n.store.Changed() {
		select {
		case <-changed:
		case <-deadline:
			n.t.Fatalf("no %s after %v; status: %+v", what, limit, n.status())
		}
	}
}

func (n *testNode) awaitFailures(count int, limit time.Duration) {
	n.t.Helper()
	n.await(fmt.Sprint("failure number ", count), limit, func() bool { return n.status().Failures >= count })
}

// awaitIssuance waits until each certificate is issued once more.
func (n *testNode) awaitIssuance(limit time.Duration) {
	n.t.Helper()
	before := n.store.List("cert/pair/")
	n.await("certificate", limit, func() bool {
		issued := slices.DeleteFunc(n.store.List("cert/pair/"), func(e store.Entry) bool { return slices.Contains(before, e) })
		return len(issued) == len(n.ids)
	})
	if status := n.status(); status.LastError != "" {
		n.t.Errorf("the status keeps an error after the issuance: %s", status.LastError)
	}
}

func (n *testNode) requestRenewal() {
	for _, id := range n.ids {
		mustWrite(n.t, n.store, certs.RequestRenewal(id))
	}
}

func (n *testNode) pass(d time.Duration) { _ = sleep(n.t.Context(), d) }

// failResource fails the requests for the first resource of a kind, such as the first order.
func failResource(resource string, status int, problemType string) caFaults {
	return caFaults{intercept: func(w http.ResponseWriter, r *caRequest) bool {
		return r.resource == resource && r.id == 0 && writeProblem(w, status, problemType)
	}}
}

func endValidations(authzStatus, challengeStatus, detail string) caFaults {
	return caFaults{validate: func(string, string) *validationResult { return &validationResult{authzStatus, challengeStatus, detail} }}
}

// caMisbehavior is a fault, and what the certificate's status must say about it.
type caMisbehavior struct {
	faults caFaults
	want   string
}

func caMisbehaviors() map[string]caMisbehavior {
	const pending, processing, invalid = acme.StatusPending, acme.StatusProcessing, acme.StatusInvalid
	const failed = "http-01 validation of a.test failed: no route"
	cases := map[string]caMisbehavior{
		"challenge pending with an error":    {endValidations(pending, pending, "no route"), failed},
		"challenge processing with an error": {endValidations(pending, processing, "no route"), failed},
		"only the challenge invalid":         {endValidations(pending, invalid, "no route"), failed},
		"authorization invalid":              {endValidations(invalid, invalid, "no route"), failed},
		"challenge pending":                  {endValidations(pending, pending, ""), "has not finished the http-01 validation of a.test"},
		"validation hangs in its request":    {caFaults{hangingChallenge: config.ChallengeHTTP01}, failed},
		"order processing":                   {caFaults{neverIssue: true}, `left the order in status "processing"`},
		"503 for a week": {caFaults{intercept: func(w http.ResponseWriter, _ *caRequest) bool {
			w.Header().Set("Retry-After", "604800")
			return writeProblem(w, http.StatusServiceUnavailable, "serverInternal")
		}}, "the CA is unavailable"},
	}
	for _, resource := range []string{"directory", "nonce", "new-account", "new-order", "authz", "challenge", "finalize", "certificate"} {
		cases[resource+" stalls"] = caMisbehavior{caFaults{stall: resource}, "the CA did not respond in time"}
		cases[resource+" 500"] = caMisbehavior{failResource(resource, 500, "serverInternal"), "the CA is unavailable"}
		cases[resource+" 403"] = caMisbehavior{failResource(resource, 403, "unauthorized"), "ca: "}
	}
	return cases
}

func TestCertificateIsIssuedOnceTheCAWorksAgain(t *testing.T) {
	t.Parallel()
	for name, c := range caMisbehaviors() {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(c.faults)
			n.start("", "a.test")
			n.awaitFailures(1, 6*time.Minute)
			if got := n.status().LastError; !strings.Contains(got, c.want) {
				t.Errorf("got the error %q, want %q", got, c.want)
			}
			if _, _, requests := n.ca.counts(); requests > 100 {
				t.Errorf("one attempt has sent %d requests", requests)
			}
			n.ca.setFaults(caFaults{})
			n.start("", "a.test")
			n.awaitIssuance(2 * time.Hour)
		})
	}
}

func TestRenewPlacesNewOrderAtOnce(t *testing.T) {
	t.Parallel()
	for name, c := range caMisbehaviors() {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(c.faults)
			n.start("", "a.test")
			n.pass(10 * time.Second)
			n.ca.setFaults(caFaults{})
			_, before, _ := n.ca.counts()
			n.requestRenewal()
			n.awaitIssuance(10 * time.Second)
			n.pass(time.Minute)
			if _, after, _ := n.ca.counts(); after != before+1 {
				t.Errorf("%d new orders, want 1", after-before)
			}
		})
	}
}

func TestBrokenOrderIsReplaced(t *testing.T) {
	t.Parallel()
	for _, resource := range []string{"authz", "challenge", "finalize", "certificate"} {
		runWithCA(t, resource, func(t *testing.T, n *testNode) {
			n.ca.setFaults(failResource(resource, 500, "serverInternal"))
			n.start("", "a.test")
			n.awaitIssuance(3 * time.Hour)
		})
	}
	runWithCA(t, "forgotten", func(t *testing.T, n *testNode) {
		n.ca.setFaults(failResource("finalize", 500, "serverInternal"))
		n.start("", "a.test")
		n.awaitFailures(1, time.Minute)
		n.ca.setFaults(failResource("order", 400, "malformed")) // as step-ca responds for an unknown order
		n.awaitIssuance(30 * time.Second)
	})
}

func TestSlowCAKeepsItsOrder(t *testing.T) {
	t.Parallel()
	runWithCA(t, "50 minutes", func(t *testing.T, n *testNode) {
		n.ca.setFaults(caFaults{issuanceDelay: 50 * time.Minute})
		n.start("", "a.test")
		n.awaitIssuance(2 * time.Hour)
		if _, orders, _ := n.ca.counts(); orders != 1 {
			t.Errorf("%d orders, want 1", orders)
		}
	})
}

// TestRenewalSucceedsAtFirstAttempt changes the CA between the first order and the renewal.
func TestRenewalSucceedsAtFirstAttempt(t *testing.T) {
	t.Parallel()
	intercept := func(f func(w http.ResponseWriter, r *caRequest) bool) func(*fakeCA) {
		return func(ca *fakeCA) { ca.faults.intercept = f }
	}
	for name, c := range map[string]struct {
		change       func(ca *fakeCA)
		wantAccounts int
	}{
		"account forgotten":   {func(ca *fakeCA) { ca.accounts[0] = nil }, 2},
		"account deactivated": {func(ca *fakeCA) { ca.accounts[0].status = acme.StatusDeactivated }, 2},
		"account URL belongs to another key": {func(ca *fakeCA) {
			ca.accounts[0].key = "other"
			ca.faults.intercept = func(w http.ResponseWriter, r *caRequest) bool {
				return (r.resource == "new-order" || r.resource == "account") && r.accountID == 0 && writeProblem(w, 400, "malformed")
			}
		}, 2},
		"resources moved": {func(ca *fakeCA) { ca.prefix = "v2" }, 1},
		"500 for replaces": {intercept(func(w http.ResponseWriter, r *caRequest) bool {
			return r.payload.Replaces != "" && writeProblem(w, 500, "serverInternal")
		}), 1},
		"contact rejected": {intercept(func(w http.ResponseWriter, r *caRequest) bool {
			return r.payload.Contact != nil && writeProblem(w, 400, "invalidContact")
		}), 1},
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.start("", "a.test", "b.test", "c.test")
			n.awaitIssuance(10 * time.Second)
			n.ca.update(func() { c.change(n.ca) })
			n.start("contact new@a.test;", "a.test", "b.test", "c.test")
			n.requestRenewal()
			n.awaitIssuance(10 * time.Second)
			if accounts, _, _ := n.ca.counts(); accounts != c.wantAccounts {
				t.Errorf("%d accounts, want %d", accounts, c.wantAccounts)
			}
		})
	}
}

func TestWorkingAccountIsKept(t *testing.T) {
	t.Parallel()
	for name, faults := range map[string]caFaults{
		"orders are forbidden": failResource("new-order", 403, "unauthorized"),
		"everything is forbidden": {intercept: func(w http.ResponseWriter, r *caRequest) bool {
			return r.resource != "directory" && r.resource != "nonce" && writeProblem(w, 403, "unauthorized")
		}},
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.start("", "a.test")
			n.awaitIssuance(10 * time.Second)
			n.ca.setFaults(faults)
			n.requestRenewal()
			n.awaitFailures(2, 2*time.Minute)
			n.ca.setFaults(caFaults{})
			n.awaitIssuance(15 * time.Minute)
			if accounts, _, _ := n.ca.counts(); accounts != 1 {
				t.Errorf("%d accounts, want 1", accounts)
			}
		})
	}
}

func TestEachNameFindsItsChallenge(t *testing.T) {
	t.Parallel()
	works := map[string]string{"a.test": config.ChallengeHTTP01, "b.test": config.ChallengeTLSALPN01}
	for name, result := range map[string]*validationResult{
		"the other fails":  {acme.StatusInvalid, acme.StatusInvalid, "no route"},
		"the other stalls": {acme.StatusPending, acme.StatusProcessing, ""},
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(caFaults{validate: func(name, challengeType string) *validationResult {
				if works[name] == challengeType {
					return nil
				}
				return result
			}})
			n.start("", "a.test b.test")
			n.awaitIssuance(10 * time.Minute)
			n.requestRenewal()
			n.awaitIssuance(10 * time.Second)
		})
	}
}

func TestChallengeThatCannotBeStartedGivesWay(t *testing.T) {
	t.Parallel()
	failHTTP01 := func(status int, problemType string) caFaults {
		return caFaults{intercept: func(w http.ResponseWriter, r *caRequest) bool {
			return r.detail == config.ChallengeHTTP01 && writeProblem(w, status, problemType)
		}}
	}
	for name, faults := range map[string]caFaults{
		"hangs": {hangingChallenge: config.ChallengeHTTP01},
		"500":   failHTTP01(500, "serverInternal"),
		"403":   failHTTP01(403, "unauthorized"),
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(faults)
			n.start("", "a.test b.test c.test d.test")
			n.awaitIssuance(2 * time.Minute)
		})
	}
}

func TestOperatorNeedNotWaitForTheSecondChallenge(t *testing.T) {
	t.Parallel()
	for name, retry := range map[string]func(n *testNode){
		"renew":        (*testNode).requestRenewal,
		"new settings": func(n *testNode) { n.start("contact new@a.test;", "a.test") },
	} {
		runWithCA(t, name, func(t *testing.T, n *testNode) {
			n.ca.setFaults(endValidations(acme.StatusInvalid, acme.StatusInvalid, "no route"))
			n.start("", "a.test")
			n.awaitFailures(4, 3*time.Hour)
			n.ca.setFaults(caFaults{hangingChallenge: config.ChallengeHTTP01})
			retry(n)
			n.awaitIssuance(2 * time.Minute)
		})
	}
}

func TestOneTLSALPNValidationPerName(t *testing.T) {
	t.Parallel()
	runWithCA(t, "concurrent orders", func(t *testing.T, n *testNode) {
		n.start("challenge tls-alpn;", "a.test", "a.test b.test", "b.test a.test c.test", "c.test b.test")
		n.awaitIssuance(30 * time.Second)
	})
	runWithCA(t, "abandoned order", func(t *testing.T, n *testNode) {
		n.ca.setFaults(caFaults{stall: "challenge"})
		n.start("challenge tls-alpn;", "a.test")
		n.pass(5 * time.Second)
		n.ca.setFaults(caFaults{})
		n.start("challenge tls-alpn;", "a.test b.test")
		n.awaitIssuance(10 * time.Second)
	})
	runWithCA(t, "orders that wait for their certificates", func(t *testing.T, n *testNode) {
		n.ca.setFaults(caFaults{issuanceDelay: 20 * time.Second})
		n.start("challenge tls-alpn;", "a.test", "a.test b.test")
		n.awaitIssuance(90 * time.Second)
	})
}
