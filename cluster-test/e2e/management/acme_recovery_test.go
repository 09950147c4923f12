package management

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/acme"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// signedRequest returns the protected header and the payload of an ACME request, and leaves its body readable.
func signedRequest(r *http.Request) (header, payload string) {
	var jws struct{ Protected, Payload string }
	body, _ := io.ReadAll(r.Body) // the CA rejects an incomplete request
	r.Body = io.NopCloser(bytes.NewReader(body))
	_ = json.Unmarshal(body, &jws) // a GET request has no body
	decode := func(text string) string {
		data, _ := base64.RawURLEncoding.DecodeString(text) // the CA rejects an invalid encoding
		return string(data)
	}
	return decode(jws.Protected), decode(jws.Payload)
}

// leaveChallengesPending returns a fault that reports failed validations as step-ca does.
func leaveChallengesPending() caFault {
	return editResponse("/", func(_ http.Header, body []byte) []byte {
		return bytes.ReplaceAll(body, []byte(`"invalid"`), []byte(`"pending"`))
	})
}

// awaitCertificateError waits until "weir cert list" shows an error.
func (c *acmeCluster) awaitCertificateError(want string) {
	c.T.Helper()
	c.Await("the error "+want, func() error {
		if out := c.Nodes[0].CLI("cert", "list"); !strings.Contains(out, want) {
			return fmt.Errorf("weir cert list shows:\n%s", out)
		}
		return nil
	})
}

// TestACMERenewReplacesOpenOrder leaves orders open in several ways. Package acme tests that they also end by themselves.
func TestACMERenewReplacesOpenOrder(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	var stuck [2]atomic.Bool
	faults := map[string]caFault{
		"pending": leaveChallengesPending(),
		"processing": editResponse("/my-order/", func(h http.Header, body []byte) []byte {
			if bytes.Contains(body, []byte(certificatePath)) {
				stuck[0].Store(true)
				h.Set("Retry-After", "86400")
			}
			return bytes.Replace(body, []byte(`"valid"`), []byte(`"processing"`), 1)
		}),
		"stalled": func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
			if !strings.HasPrefix(r.URL.Path, finalizePath) {
				ca.ServeHTTP(w, r)
				return
			}
			signedRequest(r) // the server notices a closed connection only after the body
			stuck[1].Store(true)
			<-r.Context().Done()
		},
	}
	endpoints := map[string]*caEndpoint{}
	servers := ""
	for name, fault := range faults {
		e := c.ca.newEndpoint(t)
		e.setFault(fault)
		t.Cleanup(e.CloseClientConnections)
		endpoints[name] = e
		challenge := "challenge http;"
		if name == "pending" {
			challenge = "challenge tls-alpn;"
		}
		servers += e.issuer(name, challenge) + autoServer("TLS", name+".test", name)
	}
	c.ca.tlsTargets.set()
	c.configure(servers)
	c.Start()
	c.awaitCertificateError("pending: tls-alpn-01 validation of pending.test failed: ")
	c.Await("the open orders", func() error {
		if !stuck[0].Load() || !stuck[1].Load() {
			return fmt.Errorf("processing: %v, stalled: %v", stuck[0].Load(), stuck[1].Load())
		}
		return nil
	})
	c.validateAt(c.Nodes)
	for name, e := range endpoints {
		e.setFault(nil)
		c.Nodes[1].CLI("cert", "renew", name+".test")
	}
	for name, e := range endpoints {
		c.awaitServed(name + ".test")
		if orders := e.orders.Load(); orders < 2 {
			t.Errorf("%s: %d orders, want a new one", name, orders)
		}
	}
}

// TestACMEAccountRecovery checks that the first order after a CA has lost or deactivated the account succeeds.
func TestACMEAccountRecovery(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	restarted := startCA(t, nil)
	addr := harness.FreeAddress(t)
	forgetful := ca.newEndpoint(t)
	deactivating := ca.newEndpoint(t)
	e := ca.newEndpoint(t)
	var firstAccount atomic.Pointer[string]
	deactivating.setFault(editResponse("/sign-me-up", func(h http.Header, body []byte) []byte {
		firstAccount.Store(new(h.Get("Location")))
		return body
	}))
	key := harness.NewKeyPair(t)
	conf := func(prefix string) string {
		return plainServer + forgetful.issuer("forgetful", "") + autoServer(addr, prefix+"forgotten.test", "forgetful") +
			deactivating.issuer("deactivating", "") + autoServer(addr, prefix+"deactivated.test", "deactivating") +
			e.issuer("file", "account_key "+ca.writeFile("account.key", key.Key)+";") + autoServer(addr, prefix+"file.test", "file")
	}
	w := startACMENode(t, ca, addr, conf(""))
	for _, name := range []string{"forgotten.test", "deactivated.test", "file.test"} {
		ca.awaitCertificate(w, addr, name, nil)
	}

	restarted.httpTargets.set(w.Addr)
	empty := restarted.newEndpoint(t).Config.Handler
	forgetful.setFault(func(w http.ResponseWriter, r *http.Request, _ http.Handler) { empty.ServeHTTP(w, r) })
	// Only weir has the generated key, with which the account could be deactivated for real.
	deactivating.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		if header, _ := signedRequest(r); strings.Contains(header, `"`+*firstAccount.Load()+`"`) {
			respondWithProblem(r.URL.Path, http.StatusForbidden, "unauthorized", new(atomic.Int32))(w, r, ca)
			return
		}
		ca.ServeHTTP(w, r)
	})
	e.deactivateAccount(t, key.Certificate, key.Key)
	w.Reload(conf("new-"))
	restarted.awaitCertificate(w, addr, "new-forgotten.test", nil)
	ca.awaitCertificate(w, addr, "new-deactivated.test", nil)
	w.AwaitLog(`account.key; replace that key or remove "account_key", and reload`)
	if n := strings.Count(w.LogText(), "; next attempt at "); n != 1 {
		t.Errorf("%d attempts have failed, want only the one with the key file", n)
	}
	key = harness.NewKeyPair(t)
	w.Reload(conf("new-"))
	ca.awaitCertificate(w, addr, "new-file.test", nil)
}

// deactivateAccount deactivates the account that has the key of a key pair.
func (e *caEndpoint) deactivateAccount(t *testing.T, certificate, key []byte) {
	t.Helper()
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		t.Fatal(err)
	}
	client := &acme.Client{Key: pair.PrivateKey.(crypto.Signer), DirectoryURL: e.URL + directoryPath, HTTPClient: e.Client()}
	if err := client.DeactivateReg(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// TestACMECertificatesShareAName validates one name for several certificates by TLS-ALPN-01, at any node.
func TestACMECertificatesShareAName(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	const certificates = 4
	servers := ""
	for i := range certificates {
		name := fmt.Sprintf("site%d.test", i)
		servers += autoServer("TLS", name, "alpn shared.test "+name)
	}
	c.configure(servers)
	c.Start()
	for i := range certificates {
		c.awaitServed(fmt.Sprintf("site%d.test", i))
	}
	c.endpoint.checkOrders(t, certificates)
}
