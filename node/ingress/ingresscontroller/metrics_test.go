package ingresscontroller

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

// meteredController is a Controller that gets its objects from the test. Services without endpoints of their own share a backend.
type meteredController struct {
	*Controller
	t         *testing.T
	balancer  *lbtest.Balancer
	backend   netip.AddrPort
	endpoints map[string][]netip.AddrPort // by Service
	manifests map[string]string
}

func newMeteredController(t *testing.T, metrics ingressmetrics.Options) *meteredController {
	m := &meteredController{t: t, manifests: map[string]string{
		"settings": `{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {disable-access-log: "true"}}`,
	}}
	n := Node{Reload: m.reload}
	m.balancer = lbtest.New(t, func(o *lb.Options) { n.Log = o.Log })
	n.Traffic = m.balancer
	n.Certificates = m.balancer.ManagedCertificates()
	m.backend = netip.MustParseAddrPort(lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "") }).Addr())
	o := Options{Options: ingress.DefaultOptions(), Metrics: metrics}
	o.HTTPPort = int(loopback.FreePortRange(t, 3).Port())
	o.HTTPSPort = o.HTTPPort + 1
	o.StatusPort = o.HTTPPort + 2
	o.DashboardPort = 0
	o.RunDir = m.balancer.Dir
	o.APIServer = "http://" + m.backend.String() // never asked
	o.ConfigMap = kube.Ref{Namespace: "app", Name: "settings"}
	m.Controller = New(o, n)
	return m
}

func (m *meteredController) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *meteredController) reload(context.Context) error {
	own, err := config.Load(config.Options{Prefix: m.balancer.Dir, File: m.balancer.Write("weir.conf", string(m.opts.LocalConfig()))})
	m.must(err)
	cfg, err := config.LoadGenerated(own, m.Config())
	m.must(err)
	prepared, err := m.balancer.Prepare(cfg)
	m.must(err)
	prepared.Start()
	for _, q := range m.balancer.DNSQueries() {
		endpoints, ok := m.endpoints[q.Question.Host]
		if !ok {
			endpoints = []netip.AddrPort{m.backend}
		}
		var records []config.Record
		for _, e := range endpoints {
			records = append(records, config.Record{Addrs: []netip.Addr{e.Addr()}, Port: e.Port()})
		}
		m.must(m.balancer.SetDNSAnswer(q.Upstream, q.Question, records))
	}
	return nil
}

// add adds an Ingress, whose Service has the name with "-svc".
func (m *meteredController) add(name, host, path string, annotations ...string) {
	var list string
	for _, annotation := range annotations {
		list += m.opts.AnnotationPrefix + "/" + annotation + ", "
	}
	m.manifests[name] = fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {%s}},
		spec: {ingressClassName: nginx, rules: [{host: %q, http: {paths: [{path: %q, pathType: ImplementationSpecific,
		backend: {service: {name: %[1]s-svc, port: {number: 80}}}}]}}]}}`, name, list, host, path)
}

func (m *meteredController) applyManifests() {
	objects := kube.NewObjects()
	for _, text := range m.manifests {
		m.must(objects.ReadManifests([]byte(text), "app"))
	}
	translator, err := ingress.NewTranslator(m.opts.Options, true, nil)
	m.must(err)
	defer translator.Close()
	result, err := translator.Translate(objects, func(t *ingress.Translation) error { return m.load(m.t.Context(), t) })
	m.must(err)
	m.activate(&activeState{Translation: result, objects: objects})
}

// send sends requests of the form "METHOD HOST/PATH [VALUE OF X-Canary [COOKIE]]".
func (m *meteredController) send(requests ...string) {
	transport := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, fmt.Sprint("127.0.0.1:", m.opts.HTTPPort))
	}}
	defer transport.CloseIdleConnections()
	for _, text := range requests {
		words := strings.Fields(text)
		r, err := http.NewRequestWithContext(m.t.Context(), words[0], "http://"+words[1], nil)
		m.must(err)
		for i, value := range words[2:] {
			r.Header.Set([]string{"X-Canary", "Cookie"}[i], value)
		}
		response, err := transport.RoundTrip(r)
		m.must(err)
		response.Body.Close()
	}
}

// sampleLines formats samples without the labels of the controller. It implements admin.Samples.
type sampleLines []string

func (s *sampleLines) add(v any, labels []string) {
	*s = append(*s, fmt.Sprintf("%s=%v", strings.Join(labels[3:], ","), v))
}
func (s *sampleLines) Add(v uint64, labels ...string)       { s.add(v, labels) }
func (s *sampleLines) AddFloat(v float64, labels ...string) { s.add(v, labels) }
func (s *sampleLines) AddBool(v bool, labels ...string)     { s.add(v, labels) }

func (m *meteredController) await(name string, want ...string) {
	m.t.Helper()
	slices.Sort(want)
	var got sampleLines
	lbtest.Await(m.t, func() bool {
		got = nil
		for _, metric := range m.Metrics() {
			if metric.Name == ingressmetrics.Prefix+name {
				metric.Collect(&got)
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	}, func() string {
		return fmt.Sprintf("%s is\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(want, "\n"))
	})
}

func TestRequestsHaveLabelsOfTheirIngress(t *testing.T) {
	t.Parallel()
	m := newMeteredController(t, ingressmetrics.DefaultOptions())
	m.add("shop", "shop.test", "/cart", "server-alias: alias.test")
	m.add("next", "shop.test", "/cart", `canary: "true"`, "canary-by-header: X-Canary")
	m.add("secure", "secure.test", "/a", `force-ssl-redirect: "true"`)
	m.add("secure2", "secure.test", "/b", `force-ssl-redirect: "true"`)
	m.add("regex", "*.wild.test", "/v(.*)", "rewrite-target: /$1")
	m.add("denied", "denied.test", "/a", "whitelist-source-range: 192.0.2.1", `custom-http-errors: "403"`)
	m.add("closed", "closed.test", "/a", "whitelist-source-range: invalid")
	m.add("any", "", "/any")
	m.applyManifests()
	m.send("GET unknown.test/", "GET unknown.test/healthz", "GET unknown.test/any",
		"GET shop.test/cart", "GET SHOP.test:80/cart/1", "GET shop.test/cart always", "POST alias.test/cart", "SCAN shop.test/cart",
		"GET shop.test/missing", "GET secure.test/b/1", "GET a.wild.test/v1", "GET b.wild.test/v2", "PUT denied.test/a", "GET closed.test/a")
	m.await("requests",
		"app,any,any-svc,/any,,GET,200,_=1",
		"app,shop,shop-svc,/cart,,GET,200,shop.test=2",
		"app,shop,shop-svc,/cart,app-next-svc-80,GET,200,shop.test=1",
		"app,shop,shop-svc,/cart,,POST,200,alias.test=1",
		"app,shop,shop-svc,/cart,,OTHER,200,shop.test=1",
		"app,shop,,/,,GET,404,shop.test=1",
		"app,secure2,secure2-svc,/b,,GET,308,secure.test=1",
		"app,regex,regex-svc,/v(.*),,GET,200,*.wild.test=2",
		"app,denied,denied-svc,/a,,PUT,403,denied.test=1",
		"app,closed,closed-svc,/a,,GET,503,closed.test=1")
}

func TestCanaryCountsOnlyItsOwnResults(t *testing.T) {
	t.Parallel()
	respond := func(status int) netip.AddrPort {
		return netip.MustParseAddrPort(lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(status, "") }).Addr())
	}
	refusing := loopback.RefusingAddr(t)
	working := respond(200)
	type pods = []netip.AddrPort
	const primary = "app,shop,shop-svc,/,,GET,"
	const canary = "app,shop,shop-svc,/,app-next-svc-80,GET,"
	for name, c := range map[string]struct {
		pods                pods     // of the canary
		onPrimary, onCanary []string // annotations
		want                string
	}{
		"working":                   {pods: pods{working}, want: canary + "200"},
		"refusing":                  {pods: pods{refusing}, want: canary + "502"},
		"partly refusing":           {pods: pods{refusing, working}, want: canary + "200"},
		"retried status":            {pods: pods{respond(404)}, onPrimary: []string{"proxy-next-upstream: http_404"}, want: canary + "404"},
		"error page":                {pods: pods{respond(500)}, onPrimary: []string{`custom-http-errors: "500"`}, want: canary + "500"},
		"no endpoints":              {want: primary + "200"},
		"no endpoints nor backup":   {onCanary: []string{"upstream-hash-by: $uri"}, want: canary + "503"},
		"affinity to a stable pod":  {pods: pods{working}, onPrimary: []string{"affinity: cookie"}, want: primary + "200"},
		"redirected before any pod": {pods: pods{refusing}, onPrimary: []string{`force-ssl-redirect: "true"`}, want: primary + "308"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMeteredController(t, ingressmetrics.DefaultOptions())
			m.opts.DefaultBackend = kube.Ref{Namespace: "app", Name: "shop-svc"}
			m.endpoints = map[string][]netip.AddrPort{"next-svc": c.pods}
			m.add("shop", "shop.test", "/", c.onPrimary...)
			m.add("next", "shop.test", "/", append(c.onCanary, `canary: "true"`, "canary-by-header: X-Canary")...)
			m.applyManifests()
			request := fmt.Sprintf("GET shop.test/ always INGRESSCOOKIE=%x", md5.Sum([]byte(m.backend.String())))
			m.send(request, request)
			m.await("requests", c.want+",shop.test=2")
		})
	}
}

func TestMetricsFollowReloads(t *testing.T) {
	t.Parallel()
	m := newMeteredController(t, ingressmetrics.DefaultOptions())
	m.await("config_last_reload_successful")
	m.add("a", "a.test", "/")
	m.add("b", "b.test", "/")
	m.applyManifests()
	m.send("GET a.test/", "GET b.test/")
	m.await("requests", "app,a,a-svc,/,,GET,200,a.test=1", "app,b,b-svc,/,,GET,200,b.test=1")
	m.add("a", "a.test", "/", `use-regex: "true"`) // another location for the same path
	delete(m.manifests, "b")
	m.applyManifests()
	m.applyManifests()
	m.send("GET b.test/", "GET a.test/")
	m.await("requests", "app,a,a-svc,/,,GET,200,a.test=2")
	m.await("success", "=2")
	m.await("config_last_reload_successful", "=true")
	m.setLoadErr(errors.New("too many open files"))
	m.await("config_last_reload_successful", "=false")
	m.await("errors", "=1")
}

func TestMetricOptions(t *testing.T) {
	t.Parallel()
	type options = ingressmetrics.Options
	for name, c := range map[string]struct {
		change func(*options)
		want   string
	}{
		"disabled":        {func(o *options) { o.Enabled = false }, ""},
		"excluded":        {func(o *options) { o.Excluded = []string{"nginx_ingress_controller_requests"} }, ""},
		"classes":         {func(o *options) { o.StatusClasses = true }, "app,a,a-svc,/,,GET,2xx,*.a.test=1"},
		"no hosts":        {func(o *options) { o.PerHost = false }, "app,a,a-svc,/,,GET,200=1 ,,,/,,GET,404=1"},
		"undefined hosts": {func(o *options) { o.PerUndefinedHost = true }, "app,a,a-svc,/,,GET,200,x.a.test=1 ,,,/,,GET,404,b.test=1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := ingressmetrics.DefaultOptions()
			c.change(&o)
			m := newMeteredController(t, o)
			m.add("a", "*.a.test", "/")
			m.applyManifests()
			m.send("GET x.a.test/", "GET b.test/")
			m.await("requests", strings.Fields(c.want)...)
		})
	}
}
