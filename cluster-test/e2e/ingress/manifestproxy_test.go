package ingress

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
	"github.com/weir-lb/weir/cluster-test/kubernetes/echo"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/node/ingress"
)

// manifestProxy serves the translation of manifests with a balancer in this process. It has the objects and the application of an
// environment, on loopback addresses.
type manifestProxy struct {
	*authority
	*httpClient
	t        *testing.T
	balancer *lbtest.Balancer
	options  ingress.Options
	objects  *kube.Objects
	hosts    int

	reports         []*ingress.Report // set by start
	copiesServices  bool              // gives each new host Services of its own
	forbidsLoopback bool              // keeps the check of destinations as it is in a pod

	source    netip.Addr              // of the client
	pods      map[string][]netip.Addr // by Deployment
	silent    netip.AddrPort          // stands in for the port that drops packets
	clusterIP net.Addr                // stands in for clusterIP:80, which only root could bind
}

const clusterIP = "10.96.0.9"

const settingsFormat = `
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {allow-snippet-annotations: "true", otlp-collector-host: %s, otlp-collector-port: "8080"}
`

func newManifestProxy(t *testing.T, options ...func(*lb.Options)) *manifestProxy {
	p := &manifestProxy{authority: newAuthority(t), t: t, objects: kube.NewObjects()}
	p.startApplication()
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: p.source.AsSlice()}}
	p.httpClient = &httpClient{dial: dialer.DialContext, certificates: p.clients}
	p.balancer = lbtest.New(t, func(o *lb.Options) {
		names := fixedResolver(p.pods["other"])
		o.Resolver = names
		o.LookupHost = func(string, config.Pos) ([]netip.Addr, error) { return names, nil }
		for _, apply := range options {
			apply(o)
		}
	})

	port := int(loopback.FreePortRange(t, 4).Port())
	p.options = ingress.DefaultOptions()
	p.options.HTTPPort = port
	p.options.HTTPSPort = port + 1
	p.options.InternalHTTPSPort = port + 2
	p.options.StatusPort = port + 3
	p.options.DashboardPort = 0
	p.options.RunDir = p.balancer.Dir
	p.options.SSLPassthrough = true
	p.options.NameServers = []string{"127.0.0.1"} // fixedResolver answers instead
	p.options.APIServer = "http://127.0.0.1:1"    // start supplies the endpoints instead
	p.options.ConfigMap = kube.Ref{Namespace: "app", Name: "settings"}

	manifests := []string{fmt.Sprintf(settingsFormat, p.pods["other"][0]), sharedObjects}
	for _, name := range []string{"web", "other", "empty"} {
		manifests = append(manifests, fmt.Sprintf(serviceFormat, name, name)+"  clusterIP: "+clusterIP)
	}
	p.must(p.objects.ReadManifests([]byte(strings.Join(manifests, "\n---\n")), "app"))
	for name, data := range p.secrets {
		p.must(p.apply("app", secret(name, data)))
	}
	return p
}

func (p *manifestProxy) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// startApplication starts the pods on a subnet of their own, which the client shares.
func (p *manifestProxy) startApplication() {
	subnet := loopback.ReserveSubnet(p.t)
	p.source = netip.MustParseAddr(subnet + "1")
	p.pods = map[string][]netip.Addr{}
	ip := p.source
	for i, deployment := range []string{"web", "web", "web", "other"} {
		ip = ip.Next()
		server, err := echo.Start(fmt.Sprint(deployment, "-", i), ip.String(), p.backend.Certificate)
		p.must(err)
		p.t.Cleanup(server.Close)
		p.pods[deployment] = append(p.pods[deployment], ip)
	}
	p.silent = loopback.HangingAddr(p.t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	p.must(err)
	p.clusterIP = l.Addr()
	serveClusterIP(p.t, l)
}

func (p *manifestProxy) newHost() *virtualHost {
	p.hosts++
	s := &virtualHost{t: p.t, host: fmt.Sprintf("nginx%d.example.test", p.hosts), ingressClass: "nginx", proxy: p}
	if !p.copiesServices {
		return s
	}
	s.serviceSuffix = fmt.Sprint(copyInfix, p.hosts)
	for ref, service := range p.objects.Services {
		if !strings.Contains(ref.Name, copyInfix) {
			copied := *service
			copied.Metadata.Name += s.serviceSuffix
			p.objects.Services[copied.Metadata] = &copied
		}
	}
	return s
}

const copyInfix = "-copy"

// apply adds an object as a manifest. It has no effect after start.
func (p *manifestProxy) apply(namespace string, object kubernetes.Object) error {
	text, err := json.Marshal(object)
	if err != nil {
		return err
	}
	return p.objects.ReadManifests(text, namespace)
}

// start translates the objects and serves them, as package ingresscontroller does.
func (p *manifestProxy) start() {
	translator, err := ingress.NewTranslator(p.options, false, nil)
	p.must(err)
	defer translator.Close()
	translation, err := translator.Translate(p.objects, nil)
	p.must(err)
	p.reports = translation.Reports
	for id, certificate := range translation.Certificates {
		p.balancer.ManagedCertificates().Set(id, cmp.Or(certificate, &issue(p.t, nil, "default").Certificate))
	}
	p.adaptToLoopback(translation.Config.Blocks)
	own, err := config.Load(config.Options{Prefix: p.balancer.Dir, File: p.balancer.Write("weir.conf", string(p.options.LocalConfig()))})
	p.must(err)
	cfg, err := config.LoadGenerated(own, translation.Config)
	p.must(err)
	prepared, err := p.balancer.Prepare(cfg)
	p.must(err)
	prepared.Start()
	for _, q := range p.balancer.DNSQueries() {
		p.must(p.balancer.SetDNSAnswer(q.Upstream, q.Question, p.endpoints(q.Question)))
	}
}

// adaptToLoopback changes the three arguments of a translation that work only in a pod.
func (p *manifestProxy) adaptToLoopback(list []*config.Directive) {
	for _, d := range list {
		switch {
		case d.Name == "127.0.0.0/8" && !p.forbidsLoopback: // in the list of forbidden destinations
			d.Args = []string{"1"}
		case d.Name == "server" && !d.Open && d.Args[0] == clusterIP+":80":
			d.Args[0] = p.clusterIP.String()
		case d.Name == "access_log" && d.Args[0] == "/dev/stdout":
			d.Args[0] = p.accessLogPath()
		}
		p.adaptToLoopback(d.Block)
	}
}

// endpoints returns the endpoints of a port of a Service in serviceFormat.
func (p *manifestProxy) endpoints(q config.Question) (records []config.Record) {
	if q.Discovery.Port == "silent" {
		return []config.Record{{Addrs: []netip.Addr{p.silent.Addr()}, Port: p.silent.Port()}}
	}
	port := map[string]uint16{"http": 8080, "https": 8443, "fastcgi": 9000}[q.Discovery.Port]
	deployment, _, _ := strings.Cut(q.Host, copyInfix)
	for _, ip := range p.pods[deployment] {
		records = append(records, config.Record{Addrs: []netip.Addr{ip}, Port: port})
	}
	return records
}

func (p *manifestProxy) accessLogPath() string { return filepath.Join(p.balancer.Dir, "access.log") }

// These methods implement proxy.

func (p *manifestProxy) client() *httpClient    { return p.httpClient }
func (p *manifestProxy) clientAddr() netip.Addr { return p.source }
func (p *manifestProxy) tlsPort() string        { return strconv.Itoa(p.options.HTTPSPort) }
func (p *manifestProxy) accessLog() string      { return lbtest.FileLog(p.accessLogPath()).String() }

func (p *manifestProxy) listenAddr(scheme string) string {
	return fmt.Sprint("127.0.0.1:", map[string]int{"http": p.options.HTTPPort, "https": p.options.HTTPSPort}[scheme])
}

func (p *manifestProxy) recorded(deployment, id string) (text string) {
	for _, ip := range p.pods[deployment] {
		text += p.send(ip.String()+":8080", "pod", parseRequest("/_recorded?"+id))
	}
	return text
}

func (p *manifestProxy) explainURL(url string) string {
	lines, err := p.balancer.Explain(lb.ExplainRequest{Method: "GET", URL: url})
	if err != nil {
		return err.Error()
	}
	return strings.Join(lines, "\n")
}

// fixedResolver resolves every name to its addresses. It implements lb.Resolver.
type fixedResolver []netip.Addr

func (r fixedResolver) CachedAddrs(string, *config.Resolver) ([]netip.Addr, bool) { return r, true }

func (fixedResolver) LookupRest(<-chan struct{}, string, *config.Resolver) []netip.Addr { return nil }

func (fixedResolver) RecheckHost(string, *config.Resolver, netip.Addr) {}

func (r fixedResolver) Lookup(context.Context, string, *config.Resolver) ([]netip.Addr, error) {
	return r, nil
}
