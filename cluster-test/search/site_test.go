package search

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	dnsZone     = "lb.test"
	dnsZonePort = "5353"
	// localAddr is the port on which the test asks a node from its own machine.
	localAddr = "127.0.0.1:81"
)

// httpTemplate leaves all timeouts at their defaults.
const httpTemplate = `
	resolver 127.0.0.53 ipv6=off;
	keyval_zone zone=flags:64k sync;
	keyval $arg_key $flag zone=flags;
	upstream app { zone app 64k; STICKY SERVERS }
	upstream unused { zone unused 64k; server 127.0.0.1:1; }
	server {
		listen 80;
		listen 81;
		location = /ready   { ready; }
		location = /flag    { return 200 "$flag"; }
		location = /version { return 200 "VERSION"; }
		location /          { proxy_pass http://app; CHECKS }
	}`

var stickyDirectives = map[string]string{
	"cookie": "sticky cookie srv path=/;",
	"learn":  "sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=sessions:64k timeout=1h sync;",
	"route":  "sticky route $cookie_route;",
	"hash":   "hash $cookie_user consistent;",
}

var serverAddress = regexp.MustCompile(`server \S+`)

const initialBackends = 3

func (r *run) httpBlock(version string) string {
	servers := ""
	switch r.settings.get("discovery") {
	case "srv":
		servers = "server app.test service=http resolve;"
	case "host":
		servers = "server app.test:8080 resolve;"
	default:
		for i, b := range r.backends[:initialBackends] {
			servers += fmt.Sprintf("server %s locality=%s; ", b.Addr, r.localityOf(i))
		}
		if r.settings.get("sticky") != "hash" {
			servers += "prefer_locality;"
		}
	}
	checks := ""
	if r.settings.get("checks") == "on" {
		checks = "health_check uri=/health;"
	}
	sticky := stickyDirectives[r.settings.get("sticky")]
	template := httpTemplate
	if r.limited != nil {
		template = strings.Replace(template, "zone app 64k", "zone app 64k sync", 1) + fmt.Sprintf(limitedTemplate, r.limited.Addr, maxConns)
		servers = serverAddress.ReplaceAllString(servers, "$0 max_conns=1000")
	}
	return strings.NewReplacer("STICKY", sticky, "SERVERS", servers, "CHECKS", checks, "VERSION", version).Replace(template)
}

func (r *run) localityOf(index int) string {
	return fmt.Sprint("zone", 1+index%r.settings.number("localities"))
}

// writeSharedConfig returns the path of a version for "weir config apply".
func (r *run) writeSharedConfig(version string) string {
	path := filepath.Join(r.Dir, version+".conf")
	r.Must(os.WriteFile(path, []byte("http { access_log off; "+r.httpBlock(version)+" }"), 0o600))
	return path
}

// startSite starts the backends and the cluster, and logs users in.
func (r *run) startSite() {
	for range initialBackends {
		r.addBackend()
	}
	if r.settings.get("sync") == "on" {
		r.limited = r.AddBackend("app-limited")
	}
	for i := range r.settings.number("addresses") {
		switch r.entry {
		case "arp":
			r.addresses = append(r.addresses, fmt.Sprint("10.77.0.", 200+i))
		case "cloud":
			r.addresses = append(r.addresses, fmt.Sprint("203.0.113.", 10+i))
		}
	}
	for i, machine := range r.Nodes {
		r.configure(machine, r.localityOf(i)).Launch()
	}
	r.AwaitFormed()
	if r.settings.get("config") == "shared" {
		r.nodes[0].MustRun("config", "apply", r.writeSharedConfig("initial"), "--now")
	}
	time.Sleep(5 * time.Second) // simulated; the addresses are spread
	r.Await("a healthy cluster", r.checkHealthy)
	r.promises.start(r)
	r.logIn()
}

// configure writes the configuration of a new node.
func (r *run) configure(machine *nodetest.Node, locality string) *node {
	n := &node{Node: machine, locality: locality}
	n.MainConf = "locality " + locality + ";"
	if r.settings.get("config") == "shared" {
		n.MainConf += "shared_config { ports 80 81 82; }"
	} else {
		n.HTTP = r.httpBlock("initial")
	}
	for i, address := range r.addresses {
		if r.entry == "cloud" {
			address += " mode=cloud run=" + n.CloudHook()
		} else {
			address += "/24"
		}
		if i == 0 && r.settings.get("prefer") == "on" {
			address += " prefer=n1"
		}
		n.ClusterLines += "address " + address + ";"
	}
	if r.entry == "dns" {
		n.ClusterLines = fmt.Sprintf("dns 0.0.0.0:%s zone=%s;", dnsZonePort, dnsZone)
	}
	n.WriteConf()
	r.nodes = append(r.nodes, n)
	return n
}

// addBackend starts a backend, and lists it in the DNS.
func (r *run) addBackend() *nodetest.Backend {
	b := r.AddBackend(fmt.Sprint("app", len(r.backends)+1))
	r.backends = append(r.backends, b)
	r.listInDNS(append(r.listed, b))
	return b
}

func (r *run) listInDNS(backends []*nodetest.Backend) {
	r.listed = backends
	var addrs []string
	for _, b := range backends {
		addrs = append(addrs, b.Machine.Addr.String())
	}
	r.SetSRV("_http._tcp.app.test", backends...)
	r.ChangeDNS(func(view *dnstest.Server) { view.SetHost("app.test", 5, addrs...) })
}
