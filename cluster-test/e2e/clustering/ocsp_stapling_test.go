package clustering

import (
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// ocspResponder serves the OCSP response for one certificate and counts requests by their first path segment.
type ocspResponder struct {
	response []byte
	mu       sync.Mutex
	requests map[string]int
}

func (r *ocspResponder) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := q.URL.Path[1:2]
	r.requests[name]++
	if name == "b" && r.requests[name] == 1 {
		w.WriteHeader(http.StatusForbidden) // this node's requests must fail
		return
	}
	_, _ = w.Write(r.response) // a client that gave up will retry
}

// TestClusterSharesStaples checks that all nodes staple the OCSP response that one fetched, and that another takes over
// if that node's request fails or it dies.
func TestClusterSharesStaples(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	pair := harness.NewKeyPair(t)
	if err := pair.Write(c.Dir, "site"); err != nil {
		t.Fatal(err)
	}
	site, err := tls.LoadX509KeyPair(filepath.Join(c.Dir, "site.crt"), filepath.Join(c.Dir, "site.key"))
	if err != nil {
		t.Fatal(err)
	}
	r := &ocspResponder{requests: map[string]int{}}
	r.response, err = ocsp.CreateResponse(site.Leaf, site.Leaf, ocsp.Response{SerialNumber: site.Leaf.SerialNumber, IssuerHash: crypto.SHA1,
		ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}, site.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}
	authority := httptest.NewServer(r)
	t.Cleanup(authority.Close)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf(
			"ssl_certificate %[1]s/site.crt; ssl_certificate_key %[1]s/site.key; ssl_trusted_certificate %[1]s/site.crt; ssl_stapling on;",
			c.Dir)
		for _, name := range []string{"a", "b", "c"} {
			n.HTTP += fmt.Sprintf(" server { listen %s ssl; server_name %s.test; ssl_stapling_responder %s/%s; }", n.Addr, name, authority.URL, name)
		}
		n.WriteConf()
	}
	c.Start()
	staples := func(name string, queries int) {
		t.Helper()
		for _, n := range c.Running() {
			c.Await("a response stapled by "+n.Name, func() error {
				conn, err := tls.Dial("tcp", n.Addr, &tls.Config{ServerName: name + ".test", InsecureSkipVerify: true})
				if err != nil {
					return err
				}
				defer conn.Close()
				if conn.ConnectionState().OCSPResponse == nil {
					return errors.New("there is none")
				}
				return nil
			})
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.requests[name] != queries {
			t.Errorf("the responder got %d requests for %s, want %d", r.requests[name], name, queries)
		}
	}
	staples("a", 1)
	staples("b", 2)
	c.Nodes[0].Kill()
	c.AwaitFormed()
	staples("c", 1)
}
