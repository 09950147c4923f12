package ingress

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

const (
	webSocketHeaders = " | Connection: Upgrade | Upgrade: websocket"
	longDelayHeader  = " | X-Echo-Delay: 1h"
)

// longConnection is a kind of connection that outlasts reloads.
type longConnection struct {
	ingresses []string // of its host; see virtualHost.object
	request   string   // see parseRequest
	// waitsFor is the Deployment that keeps the request or its copy waiting, if any.
	waitsFor string
}

func longConnections() (list []longConnection) {
	const (
		silent   = " | X-Echo-Interval: 1h"
		busy     = " | X-Echo-Interval: 50ms"
		features = "limit-rps: 1000 ;; limit-connections: 100 ;; limit-allowlist: 192.0.2.0/24 ;; allowlist-source-range: SUBNET ;; " +
			"affinity: cookie ;; enable-cors: true ;; custom-http-errors: 404 ;; default-backend: other ;; enable-opentelemetry: true ;; " +
			"rewrite-target: /new ;; auth-type: basic ;; auth-secret: passwords"
	)
	add := func(request string, ingresses ...string) {
		list = append(list, longConnection{ingresses: ingresses, request: request})
	}
	for _, request := range []string{"/" + webSocketHeaders, "https /" + webSocketHeaders, "/" + busy, "https / | h2" + silent, "/", "https / | h2"} {
		add(request+" | Authorization: Basic YW5uOnNlY3JldA==", features)
		add(request+" | Authorization: good", "auth-url: AUTH ;; auth-response-headers: X-User ;; auth-cache-key: $request_id ;; mirror-target: AUTH")
		add(request, "upstream-hash-by: $uri", "canary: true ;; canary-weight: 50 ;; service: other")
	}
	add("/"+webSocketHeaders, "service: external:8080")
	add("https / | cert: ann"+webSocketHeaders, "auth-tls-secret: ca ;; backend-protocol: HTTPS ;; service: web:443 ;; proxy-ssl-secret: ca")
	add("https /"+silent, "ssl-passthrough: true ;; service: web:443")
	add("POST https / | h2"+silent, "backend-protocol: GRPC")
	add("POST https / | h2"+busy, "backend-protocol: GRPCS ;; service: web:443")
	add("/ | X-Echo-Size: 500000 | X-Echo-Header: Content-Length: 900000"+silent, "proxy-buffering: on ;; limit-rate: 1")
	add("/ | X-Echo-Size: 500000", "proxy-buffering: on ;; limit-rate: 1")
	return append(list,
		longConnection{ingresses: []string{"path: /"}, request: "https /" + longDelayHeader, waitsFor: "web"},
		longConnection{ingresses: []string{"backend-protocol: GRPC"}, request: "POST https / | h2" + longDelayHeader, waitsFor: "web"},
	)
}

// openResponse sends a request that must succeed, on a new connection that lasts until the test ends. It returns the unread body.
func (s *virtualHost) openResponse(request string) io.Reader {
	r := parseRequest(request)
	client := s.proxy.client()
	transport := client.transport(s.proxy.listenAddr(r.scheme), r)
	s.t.Cleanup(transport.CloseIdleConnections)
	resp, err := client.open(s.t.Context(), transport, s.host, r)
	s.must(err)
	s.t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode > http.StatusOK {
		s.t.Fatalf("%q to %s: %s", request, s.host, resp.Status)
	}
	return resp.Body
}

// open opens a connection that lasts until the test ends. id must be unique.
func (c longConnection) open(s *virtualHost, id string) {
	if c.waitsFor == "" {
		go io.Copy(io.Discard, s.openResponse(c.request)) //nolint:errcheck // it ends with the test
		return
	}
	go s.do(c.request + " | timeout: 10m | X-Record: " + id) // it ends with the balancer
	s.await("^request: ", func() string { return s.proxy.recorded(c.waitsFor, id) })
}

func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// addLongConnections adds the objects for some kinds of long connections, and returns a function that opens one of each,
// and one to a TCP port.
func (p *manifestProxy) addLongConnections(kinds []longConnection) (openAll func()) {
	tcp := loopback.FreePortRange(p.t, 1)
	p.options.TCPServices = kube.Ref{Namespace: "app", Name: "tcp"}
	p.must(p.objects.ReadManifests(fmt.Appendf(nil, `{apiVersion: v1, kind: ConfigMap, metadata: {name: tcp}, data: {"%d": "app/web:80"}}
---
{apiVersion: v1, kind: Service, metadata: {name: external}, spec: {type: ExternalName, externalName: other.example.test}}`, tcp.Port()), "app"))
	var hosts []*virtualHost
	for i, c := range kinds {
		s := p.newHost()
		hosts = append(hosts, s)
		for j, description := range c.ingresses {
			p.must(p.apply(s.object(fmt.Sprint("long", i, "-", j), description+" ;; tls: wildcard ;; ssl-redirect: false ;; proxy-read-timeout: 600")))
		}
	}
	opened := 0
	return func() {
		for i, c := range kinds {
			opened++
			c.open(hosts[i], fmt.Sprint(opened))
		}
		conn, err := p.dial(p.t.Context(), "tcp", tcp.String())
		p.must(err)
		p.t.Cleanup(func() { conn.Close() })
		if got := roundTrip(conn, conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n", harness.Timeout); !strings.HasPrefix(got, "HTTP/1.1 200") {
			p.t.Fatalf("the TCP port has returned %q", got)
		}
	}
}

func TestLongConnectionsDoNotKeepOtherIngresses(t *testing.T) {
	testtier.Slow(t)
	checkRetention(t, longConnections(), otherIngresses)
}

// Until its response begins, a request to a host with such annotations keeps the table of upstreams, so the Ingresses share a Service.
func TestSlowSubrequestsDoNotKeepOtherIngresses(t *testing.T) {
	testtier.Slow(t)
	const url = "http://other.app.svc.cluster.local:8080/"
	checkRetention(t, []longConnection{
		{ingresses: []string{"auth-url: " + url}, request: "/" + longDelayHeader, waitsFor: "other"},
		{ingresses: []string{"service: empty ;; mirror-target: " + url}, request: "/ | Connection: close" + longDelayHeader, waitsFor: "other"},
	}, 1)
}

const otherIngresses = 1000

// checkRetention checks that connections take as much memory if they were opened beside many Ingresses, which have since been deleted,
// as beside few. It measures the heap of the process, so the test must not run in parallel.
func checkRetention(t *testing.T, kinds []longConnection, otherServices int) {
	p := newManifestProxy(t)
	openAll := p.addLongConnections(kinds)
	few := p.objects.Clone()
	many := p.objects
	for i := range otherIngresses {
		name := fmt.Sprint("service", i%otherServices)
		p.must(many.ReadManifests(fmt.Appendf(nil, serviceFormat, name, name), "app"))
		p.must(p.apply(p.newHost().object(fmt.Sprint("site", i), "tls: wildcard ;; service: "+name)))
	}
	load := func(objects *kube.Objects) (heapBytes int64) {
		p.objects = objects
		p.start()
		p.balancer.DegradedUpstreams() // a node calls it periodically, which forgets the removed upstreams
		return liveHeapBytes()
	}
	load(many) // lets the balancer's tables grow
	load(few)
	openAll() // allocates what connections share
	start := load(few)
	openAll()
	before := load(few)
	connectionsSize := before - start

	othersSize := load(many) - before
	openAll()
	load(few)
	var kept int64
	describe := func() string {
		return fmt.Sprintf("the connections take %d bytes, and keep %d of the %d bytes of the deleted Ingresses", connectionsSize, kept, othersSize)
	}
	lbtest.Await(t, func() bool {
		kept = liveHeapBytes() - before - connectionsSize
		return kept < othersSize/10
	}, describe)
	t.Log(describe())
	runtime.KeepAlive(many) // it is part of each measurement
}
