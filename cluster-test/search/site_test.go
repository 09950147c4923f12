package search

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

const (
	dnsZone     = "lb.test"
	dnsZonePort = "5353"
	// localAddr is the port on which the test asks a node from its own machine.
	localAddr = "127.0.0.1:81"
	// hookTime is how long the provider takes to move a cloud address.
	hookTime = 700 * time.Millisecond
	// shortSessionTime is the lifetime of an unused session with sessions=short.
	shortSessionTime = time.Minute
)

// httpTemplate leaves all timeouts at their defaults.
const httpTemplate = `
	resolver 127.0.0.53 ipv6=off;
	keyval_zone zone=flags:64k sync;
	keyval $arg_key $flag zone=flags;
	upstream app { zone app 64k; STICKY SERVERS }
	upstream unused { zone unused 64k; server 127.0.0.1:1; }
	BLOCKS
	server {
		listen 80;
		listen 81;
		location = /ready   { ready; }
		location = /flag    { return 200 "$flag"; }
		location = /version { return 200 "VERSION"; }
		location = /check   { return STATUS; }
		location /          { proxy_pass http://app; CHECKS }
		LOCATIONS
	}`

var serverAddress = regexp.MustCompile(`server \S+`)

// usesDefaults reports whether the site has only the directives that it needs. Otherwise it also has the options that are the default.
func usesDefaults(s settings) bool { return s.is("options", "none") }

// holdsClients reports whether sticky_hold applies.
func holdsClients(s settings) bool { return keepsSessions(s) && !s.is("options", "no-hold") }

// optional returns an option that only repeats the default, unless the site does without those.
func (r *run) optional(option string) string {
	if usesDefaults(r.settings) {
		return ""
	}
	return option
}

func (r *run) stickyDirective(upstream string) string {
	lifetime := "1h"
	expires := r.optional("expires=1h")
	if r.settings.is("sessions", "short") {
		lifetime = fmt.Sprint(shortSessionTime.Seconds(), "s")
		expires = "expires=" + lifetime
	}
	switch r.settings.get("sticky") {
	case "cookie":
		return fmt.Sprintf("sticky cookie srv %s %s;", r.optional("path=/"), expires)
	case "learn":
		return fmt.Sprintf("sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone=%s-sessions:64k %s timeout=%s;",
			upstream, r.optional("sync"), lifetime)
	case "route":
		return "sticky route $cookie_route;"
	}
	return "hash $cookie_user consistent;"
}

func (r *run) appServers() string {
	servers := ""
	switch r.settings.get("discovery") {
	case "srv":
		servers = "server app.test service=http resolve;"
	case "host":
		servers = "server app.test:8080 resolve;"
	default:
		for i, b := range r.pool.all[:initialBackends] {
			servers += fmt.Sprintf("server %s locality=%s; ", b.Addr, r.localityOf(i))
		}
		if keepsSessions(r.settings) {
			servers += "prefer_locality;"
		}
	}
	if drainsRemovedServers(r.settings) {
		servers += "drain_removed 1h;"
	}
	if r.settings.is("sync", "on") {
		servers = serverAddress.ReplaceAllString(servers, "$0 max_conns=1000")
	}
	switch {
	case holdsClients(r.settings):
		servers += r.optional("sticky_hold 1s;")
	case keepsSessions(r.settings):
		servers += "sticky_hold off;"
	}
	if hasCanary(r.settings) {
		servers += "release_key $cookie_user;"
	}
	return servers
}

// httpBlock returns a version of the site. The path /check responds with checkStatus.
func (r *run) httpBlock(version string, checkStatus int) string {
	template := httpTemplate
	var blocks, locations, checks string
	if r.settings.is("checks", "on") {
		checks = "health_check uri=/health;"
	}
	if r.settings.is("sync", "on") {
		template = strings.Replace(template, "zone app 64k", "zone app 64k sync", 1)
		blocks += fmt.Sprintf(limitedTemplate, r.slots.server.Addr, maxConns)
	}
	if hasCanary(r.settings) {
		servers := r.release.servers
		blocks += fmt.Sprintf(canaryTemplate, r.stickyDirective("next"), servers[0].Addr, servers[1].Addr)
	}
	if sharesServers(r.settings) {
		blocks += fmt.Sprintf("upstream api { zone api 64k; %s %s }", r.stickyDirective("api"), r.appServers())
		locations += fmt.Sprintf("location /api/ { proxy_pass http://api/; %s }", checks)
	}
	if hasCache(r.settings) {
		blocks += cacheBlock
		locations += fmt.Sprintf(cacheLocation, r.purges.origin.Addr)
	}
	if hasLongConnections(r.settings) {
		locations += fmt.Sprintf(transferLocation, r.transferServer.Addr)
	}
	for _, u := range r.minor {
		blocks += fmt.Sprintf("upstream %s { zone %[1]s 64k; server %s; }", u.name, u.server.Addr)
		locations += fmt.Sprintf("location = /%s { proxy_pass http://%[1]s; }", u.name)
	}
	return strings.NewReplacer(
		"STICKY", r.stickyDirective("app"),
		"SERVERS", r.appServers(),
		"BLOCKS", blocks,
		"VERSION", version,
		"STATUS", fmt.Sprint(checkStatus),
		"CHECKS", checks,
		"LOCATIONS", locations,
	).Replace(template)
}

func (r *run) localityOf(index int) string {
	return fmt.Sprint("zone", 1+index%r.settings.number("localities"))
}

// startSite starts the backends and the cluster, and logs users in.
func (r *run) startSite() {
	r.startBackends()
	for i := range r.settings.number("addresses") {
		switch r.entry {
		case "arp":
			r.addresses = append(r.addresses, fmt.Sprint("10.77.0.", 200+i))
		case "cloud":
			r.addresses = append(r.addresses, fmt.Sprint("203.0.113.", 10+i))
		}
	}
	size := r.settings.number("nodes")
	for i, machine := range r.Nodes[:size] {
		r.configure(machine, r.localityOf(i)).Launch()
	}
	for _, machine := range r.Nodes[size:] {
		r.configureWitness(machine).Launch()
	}
	r.AwaitFormed()
	if hasSharedConfig(r.settings) {
		r.nodes[0].MustRun("config", "apply", r.writeSharedConfig(initialVersion, http.StatusOK), "--now")
	}
	time.Sleep(5 * time.Second) // simulated; the addresses are spread
	r.Await("a healthy cluster", r.checkHealthy)
	r.promises.start(r)
	r.forgetMoves()
	r.addRegularUsers()
}

func (r *run) startBackends() {
	for range initialBackends {
		r.addBackend()
	}
	if r.settings.is("sync", "on") {
		r.slots.server = r.AddBackend("limited")
	}
	if hasCanary(r.settings) {
		r.release.servers = []*backend{{Backend: r.AddBackend("canary1")}, {Backend: r.AddBackend("canary2")}}
	}
	if hasCache(r.settings) {
		r.purges.origin = r.AddBackend("origin")
	}
	if hasLongConnections(r.settings) {
		handler := http.HandlerFunc(serveTransfer)
		r.transferServer = r.AddBackend("transfers")
		r.transferServer.Custom.Store(&handler)
	}
	if r.settings.is("upstreams", "3") {
		r.startMinorUpstreams()
	}
}

// configure writes the configuration of a new node.
func (r *run) configure(machine *nodetest.Node, locality string) *node {
	n := &node{Node: machine, locality: locality}
	n.EnablePowerCuts()
	r.Must(os.Mkdir(n.Path("cache"), 0o700))
	n.MainConf = "locality " + locality + ";"
	r.addLocalCheck(n)
	if r.settings.is("downloads", "on") {
		n.ShutdownTimeout = shortDownloadTime.String()
	}
	if hasLongConnections(r.settings) {
		n.ShutdownTimeout = (3 * keepTime).String() // a reload closes none
	}
	if hasSharedConfig(r.settings) {
		n.MainConf += "shared_config { ports 80 81 82; write " + n.Path("cache") + "; }"
	} else {
		n.HTTP = r.httpBlock(initialVersion, http.StatusOK)
	}
	for i, address := range r.addresses {
		if r.entry == "cloud" {
			address += " mode=cloud run=" + n.CloudHook()
		} else {
			address += "/24"
		}
		if distributes(r.settings) {
			address += " distribute"
		}
		if i == 0 && r.settings.is("prefer", "on") {
			address += " prefer=n1"
		}
		n.ClusterLines += "address " + address + ";"
	}
	if r.entry == "cloud" {
		n.Inject(simhost.Fault{Calls: simhost.RunHook, Path: n.CloudHook(), Delay: hookTime})
	}
	if r.entry == "dns" {
		n.ClusterLines = fmt.Sprintf("dns 0.0.0.0:%s zone=%s;", dnsZonePort, dnsZone)
	}
	n.WriteConf()
	r.nodes = append(r.nodes, n)
	return n
}
