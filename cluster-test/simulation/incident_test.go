package simulation

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// serveOnNewMachine starts a backend, with TLS if it has a certificate, and returns its address.
func serveOnNewMachine(c *nodetest.Cluster, handler http.HandlerFunc, certificates ...tls.Certificate) string {
	machine := c.Network.AddMachine()
	addr := fmt.Sprint(machine.Addr, ":8080")
	l, err := machine.NewProcess().Listen("tcp", addr)
	c.Must(err)
	if len(certificates) > 0 {
		l = tls.NewListener(l, &tls.Config{Certificates: certificates})
	}
	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	go server.Serve(l) //nolint:errcheck // it ends with the process
	return addr
}

// serveTLSUntil starts a backend with a self-signed certificate for app.test.
func serveTLSUntil(c *nodetest.Cluster, notAfter time.Time) (addr, certificatePEM string) {
	public, private, err := ed25519.GenerateKey(nil)
	c.Must(err)
	template := &x509.Certificate{DNSNames: []string{"app.test"}, NotBefore: time.Now().AddDate(0, -1, 0), NotAfter: notAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	c.Must(err)
	addr = serveOnNewMachine(c, func(http.ResponseWriter, *http.Request) {}, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private})
	return addr, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// awaitOutputMatch runs a command until its output matches a regular expression, since a trace is recorded after the response.
func awaitOutputMatch(c *nodetest.Cluster, n *nodetest.Node, command, want string) (output string) {
	c.T.Helper()
	c.Await("weir "+command+" to show "+want, func() error {
		_, output = n.Run(strings.Fields(command)...)
		if !regexp.MustCompile(want).MatchString(output) {
			return fmt.Errorf("got\n%s", output)
		}
		return nil
	})
	return output
}

// Four incidents happen at once, on one of two servers each. A node without traffic names each server and cause.
func TestOneCommandNamesCauseOfIncident(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		var count atomic.Int64
		bad := serveOnNewMachine(c, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/drops/" && count.Add(1)%10 == 0:
				panic(http.ErrAbortHandler)
			case r.URL.Path == "/slow/report":
				time.Sleep(3 * time.Second)
			case r.URL.Path == "/header/login":
				w.Header().Set("Set-Cookie", strings.Repeat("a", 9000))
			}
		})
		good := c.AddBackend("good").Addr
		expired, expiredPEM := serveTLSUntil(c, time.Now().Add(-time.Hour))
		valid, validPEM := serveTLSUntil(c, time.Now().Add(time.Hour))
		serving, other := c.Nodes[0], c.Nodes[1]
		c.Start(fmt.Sprintf(`upstream drops { %[1]s } upstream slow { %[1]s } upstream header { %[1]s } upstream tls { server %s; server %s; }
			server { listen 80;
				location /drops/ { proxy_pass http://drops; }
				location /slow/ { proxy_pass http://slow; }
				location /header/ { proxy_pass http://header; }
				location /tls/ { proxy_pass https://tls; proxy_ssl_verify on; proxy_ssl_name app.test; proxy_ssl_trusted_certificate %s; }
			}`, "server "+bad+"; server "+good+";", expired, valid, serving.WriteFile("ca.pem", expiredPEM+validPEM)))
		for path, times := range map[string]int{"/drops/": 40, "/slow/": 20, "/slow/report": 2, "/header/login": 2, "/tls/": 2} {
			for range times {
				serving.Get(path)
			}
		}
		for upstream, want := range map[string]string{
			"drops":  bad + ": upstream prematurely closed connection",
			"slow":   "/slow/report +" + bad + `: status 200 \(header after 3\d\d\d ms\)`,
			"header": "/header/login +" + bad + ": upstream sent too big header",
			"tls":    expired + ": [^,]*certificate has expired",
		} {
			awaitOutputMatch(c, other, "requests", want)
			awaitOutputMatch(c, other, "requests --upstream "+upstream, want)
		}
		awaitOutputMatch(c, other, "top", `PATH BY LATENCY.*\n.*/slow/report`)
	})
}

func getConcurrently(n *nodetest.Node, times int, format string) {
	var requests sync.WaitGroup
	for i := range times {
		requests.Go(func() { n.Get(fmt.Sprintf(format, i)) })
	}
	requests.Wait()
}

func TestFloodsHideNeitherSlowPathNorRareError(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		app := serveOnNewMachine(c, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/download") {
				w.(http.Flusher).Flush()
			}
			delay, _ := time.ParseDuration(r.URL.RawQuery)
			time.Sleep(delay)
			if strings.HasPrefix(r.URL.Path, "/error") {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		n := startAddedNode(c, `server { listen 80; location / { proxy_pass http://`+app+`; } location /rare { rewrite ^ /rare last; } }`)
		for range 2 {
			getConcurrently(n, 15, "/old/%d?3100ms")
		}
		n.Get("/report?3s")
		n.Get("/rare")
		getConcurrently(n, 120, "/error/%d?3s")
		for range 3 {
			for _, format := range []string{"/download/%d?3s", "/poll/%d?4s", "/usual/%d?150ms"} {
				getConcurrently(n, 10, format)
			}
		}
		awaitOutputMatch(c, n, "requests", `(?s)/rare .*redirection cycle.*/report`)
		if got := n.MustRun("requests", "--limit", "5"); strings.Count(got, "/usual/") != 5 {
			c.T.Errorf("want the newest requests, got\n%s", got)
		}
	})
}

func TestTracesTellFullQueueFromTimeout(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, `upstream app { zone app 64k; server `+c.AddBackend("a").Addr+` max_conns=1; queue 1 timeout=1s; }`+nodetest.ProxyToApp)
		getConcurrently(n, 3, "/slow?300%dms")
		awaitOutputMatch(c, n, "requests --failed", "app: upstream queue is full")
		awaitOutputMatch(c, n, "requests --failed", `app: upstream queue timed out .*queued for 1\d\d\d ms`)
	})
}

func TestViewerSeesErrorWithoutPath(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, `server { listen 80; location / { rewrite ^ $uri last; } location /api/ { api; } }`)
		n.Get("/private")
		awaitOutputMatch(c, n, "requests", `processing "/private"`)
		if got := n.Get("/api/weir/2/requests"); !strings.Contains(got, "redirection cycle") || strings.Contains(got, "private") {
			c.T.Errorf("got %s", got)
		}
		for _, filter := range []string{"search=private", "path=/private"} {
			if got := n.Get("/api/weir/2/requests?" + filter); !strings.Contains(got, `"requests":[]`) {
				c.T.Errorf("%s: got %s", filter, got)
			}
		}
		awaitOutputMatch(c, n, "requests", `processing "/private"`)
	})
}
