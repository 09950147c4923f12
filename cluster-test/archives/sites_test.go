package archives

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/internal/testing/registry"
)

// recordSites records all sites. A new stored format needs a step in one of them that stores it, and a probe or a comparison.
func (r *recorder) recordSites() {
	r.record("cluster", 3, (*liveSite).writeCluster)
	r.record("standalone", 1, (*liveSite).writeStandalone)
	r.record("plain-cluster", 3, (*liveSite).writePlainCluster)
	r.record("founder", 1, (*liveSite).writeFounder)
}

// servers returns a server line for each letter of names.
func servers(names string) (lines string) {
	for name := range strings.SplitSeq(names, "") {
		lines += "server " + backendAddr(name) + "; "
	}
	return lines
}

func upstream(name, directives string) string {
	return fmt.Sprintf("upstream %s { zone %s 64k; %s}\n", name, name, directives)
}

// proxyTo returns a location /NAME for each upstream.
func proxyTo(upstreams ...string) (locations string) {
	for _, name := range upstreams {
		locations += fmt.Sprintf("location /%s { proxy_pass http://%s; }\n", name, name)
	}
	return locations
}

func consulEndpoint(backend string) registry.Endpoint {
	return registry.Endpoint{Addr: netip.MustParseAddrPort(backendAddr(backend))}
}

// setSRV points the SRV records of the upstream "resolved" at backends.
func (r *recorder) setSRV(backends string) {
	var response dnstest.Response
	for name := range strings.SplitSeq(backends, "") {
		record := fmt.Sprintf("_http._tcp.app.test. 1 IN SRV 0 1 %d backend.test.", netip.MustParseAddrPort(backendAddr(name)).Port())
		response.Records = append(response.Records, record)
	}
	r.dns.SetHost("backend.test", 1, servicesAddr)
	r.dns.On("_http._tcp.app.test", "SRV", response)
}

const consulBlock = "discovery consul { address http://" + servicesAddr + ":8500; }\n"

// mainConf has the main directives that a standalone node and a cluster share.
const mainConf = consulBlock + "api_listen 7948;\nnotify /bin/true;\n"

// httpBlock returns the http block that a standalone node and a cluster share, with further directives and locations.
func httpBlock(directives, locations string) string {
	upstreams := upstream("app", servers("abc")+"sticky cookie srv path=/ expires=1d; ") +
		upstream("edited", servers("abc")) +
		upstream("stored", "state files/stored.state; ") +
		upstream("single", servers("a")) +
		upstream("flaky", servers("abf")+"outlier_detection time=1h max_time=1h min_requests=10 latency=off; ") +
		upstream("blue", servers("a")) + upstream("green", servers("b")) +
		upstream("stable", servers("a")) + upstream("canary", servers("b")) +
		upstream("paused", servers("a")) + upstream("next", servers("b")) +
		upstream("rolled", servers("de"))
	return `http {
access_log off;
resolver ` + servicesAddr + ` search=test;
proxy_cache_path files/cache levels=1:2 keys_zone=pages:1m inactive=1d;
keyval_zone zone=local:64k state=files/local.json; keyval $arg_key $local zone=local;
keyval_zone zone=expiring:64k state=files/expiring.json timeout=1d; keyval $arg_key $expiring zone=expiring;
keyval_zone zone=shared:64k state=files/shared.json timeout=1d sync; keyval $arg_key $shared zone=shared;
` + upstreams + directives + `server {
listen 80;
location /api/ { api write=on; }
location /tokens/api/ { api tokens=on; }
location /keyval { return 200 "from keyval $local/$expiring/$shared"; }
location /cached/ { proxy_pass http://single; proxy_cache pages; proxy_cache_valid 200 1d; }
location /cached/keyed/ { proxy_pass http://single; proxy_cache pages; proxy_cache_valid 200 1d; proxy_cache_key $host$uri; }
` + proxyTo("app", "edited", "stored", "flaky", "blue", "stable", "paused", "rolled") + locations + "}\n}\n"
}

// tlsServer returns a server with a certificate.
func tlsServer(names, certificate string) string {
	return fmt.Sprintf("server { listen 443 ssl; server_name %s; %s return 204; }\n", names, certificate)
}

func (n *liveNode) writeStateFile() {
	must(n.site.t, os.MkdirAll(n.path("files"), 0o700))
	n.writeFile("files/stored.state", servers("ab")+"\n")
}

// changeServers makes the first runtime changes.
func (s *liveSite) changeServers() {
	n := s.nodes[0]
	s.awaitResult("/stored", "from a, from b")
	n.retryWeir("upstream", "add", "edited", backendAddr("d"), "weight=2", "max_fails=3", "fail_timeout=7s")
	n.weir("upstream", "remove", "edited", backendAddr("a"))
	n.weir("upstream", "down", "edited", backendAddr("b"), "--reason", "a new disk")
	n.retryWeir("upstream", "add", "stored", backendAddr("c"), "weight=2")
	s.addStickyProbes("the first key")
	for _, zone := range []string{"local", "expiring", "shared"} {
		n.changeKeyvals("POST", zone, `{"kept":"1"}`)
		n.changeKeyvals("POST", zone, `{"edited":"1"}`)
		n.changeKeyvals("POST", zone, `{"deleted":"1"}`)
	}
}

// changeServersAgain makes further changes, which a cluster has in the log behind its snapshot.
func (s *liveSite) changeServersAgain() {
	n := s.nodes[0]
	last := s.nodes[len(s.nodes)-1]
	last.retryWeir("upstream", "set", "edited", backendAddr("c"), "weight=3", "max_conns=50")
	last.weir("upstream", "add", "edited", backendAddr("e"), "backup")
	last.weir("upstream", "drain", "app", backendAddr("c"), "--reason", "an upgrade")
	last.weir("upstream", "remove", "stored", backendAddr("a"))
	s.addProbe(probe{Name: "runtime changes", Path: "/edited"}, "from c, from d")
	s.awaitResult("/app", "from a, from b")
	s.addProbe(probe{Name: "a drained server", Path: "/app"}, "from a, from b")
	s.awaitResult("/stored", "from b, from c")
	s.addProbe(probe{Name: "a state file", Path: "/stored"}, "from b, from c")
	for _, zone := range []string{"local", "expiring", "shared"} {
		n.changeKeyvals("PATCH", zone, `{"edited":"é \"2\""}`)
		n.changeKeyvals("PATCH", zone, `{"deleted":null}`)
	}
}

// addStickyProbes adds a probe with the cookie of each server of the upstream "app".
func (s *liveSite) addStickyProbes(key string) {
	seen := map[string]bool{}
	for range requestsPerProbe {
		resp, body, err := s.nodes[0].request("GET", "/app", "", nil)
		must(s.t, err)
		if !seen[body] {
			seen[body] = true
			header := map[string]string{"Cookie": "srv=" + resp.Cookies()[0].Value}
			s.addProbe(probe{Name: "a sticky cookie with " + key, Path: "/app", Header: header}, body)
		}
	}
}

// fillCache caches a response on all nodes.
func (s *liveSite) fillCache(path string) { s.awaitResult(path, "from a "+cachedWhileRecording) }

// useFeatures stores what a standalone node and a cluster both can.
func (s *liveSite) useFeatures() {
	n := s.nodes[0]
	for _, path := range []string{"/cached/page?q=1", "/cached/keyed/page"} {
		s.fillCache(path)
		s.addProbe(probe{Name: "a cached response", Path: path, NotInBackup: true}, cachedWhileRecording)
	}
	n.weir("keyval", "set", "shared", "blocked", "yes", "--ttl", "12h", "--reason", "abuse")
	s.addProbe(probe{Name: "a key-value entry", Path: "/keyval?key=blocked"}, "//yes")
	n.weir("release", "start", "blue", "--to", "green", "--steps", "50,100", "--interval", "10h", "--reason", "version 2")
	s.awaitAnyResponse("/blue")
	n.weir("release", "promote", "blue")
	s.awaitResult("/blue", "from b")
	s.addProbe(probe{Name: "a promoted release", Path: "/blue"}, "from b")
	n.weir("release", "start", "paused", "--to", "next", "--steps", "10,100", "--interval", "10h")
	n.weir("release", "pause", "paused")
	n.weir("release", "start", "stable", "--to", "canary", "--steps", "25,100", "--interval", "10h", "--until-idle", "1h")
	s.awaitAnyResponse("/stable")
	s.awaitResult("/flaky", "from a, from b")
	s.addProbe(probe{Name: "an ejected server", Path: "/flaky", NotInBackup: true}, "from a, from b")
	s.createTokens()
	n.weir("cluster", "identity")
	n.weir("trace", "start", "--path", "/app", "--for", "24h")
	n.weir("upstream", "roll", "rolled", "--until-idle", "1s", "--", "true")
}

func (s *liveSite) awaitAnyResponse(path string) {
	s.await(path, func() error {
		_, err := s.nodes[0].run(probe{Path: path})
		return err
	})
}

func (s *liveSite) createTokens() {
	n := s.nodes[0]
	withToken := func(name, role string) probe {
		token := n.weir("token", "create", name, "--role", role, "--expires", "30d")
		header := map[string]string{"Authorization": "Bearer " + token}
		return probe{Name: "the token " + name, Path: "/tokens/api/weir/2/key-rings", Header: header}
	}
	s.addProbe(withToken("ci", "admin"), "status 200")
	revoked := withToken("leaked", "viewer")
	n.weir("token", "revoke", "leaked")
	s.addProbe(revoked, "status 401")
}

func (s *liveSite) addCertificate() {
	dir := s.t.TempDir()
	s.writeKeyPair(dir, "added", "added.test")
	s.nodes[0].retryWeir("cert", "add", "added", dir+"/added.crt", dir+"/added.key")
}

func (s *liveSite) addCertificateProbe(name, serverName string) {
	s.addProbe(probe{Name: name, ServerName: serverName}, "")
}

// awaitDocument waits until the first node has saved a document with a key prefix.
func (s *liveSite) awaitDocument(prefix string) {
	s.t.Helper()
	s.await("the document "+prefix, func() error {
		text, err := os.ReadFile(s.nodes[0].path("data/state/lkg.bin"))
		if err == nil && !bytes.Contains(text, []byte(`"`+prefix)) {
			err = errors.New("it is missing")
		}
		return err
	})
}

// writeStandalone runs a node without a cluster, which restores a backup on the way and shuts down gracefully.
func (s *liveSite) writeStandalone() {
	n := s.nodes[0]
	n.writeStateFile()
	n.writeConf("data data;\n" + mainConf + httpBlock("", ""))
	n.start()
	s.changeServers()
	early := s.t.TempDir() + "/early.backup"
	n.weir("backup", early)
	n.weir("upstream", "remove", "edited", backendAddr("d"))
	n.weir("restore", early)
	s.addCertificate()
	directives := tlsServer("added.test", "ssl_certificate managed:added;") + tlsServer("localhost", "ssl_certificate auto;")
	n.writeConf("data data;\n" + mainConf + httpBlock(directives, ""))
	n.weir("-s", "reload")
	s.addCertificateProbe("an added certificate", "added.test")
	s.awaitDocument("cert/pair/localhost")
	s.addProbe(probe{Name: "a certificate of the local CA", ServerName: "localhost", NotInBackup: true}, "") // a newer one stays
	s.changeServersAgain()
	s.useFeatures()
	for _, key := range []string{"kept", "edited", "deleted"} {
		s.addProbe(probe{Name: "a key-value entry", Path: "/keyval?key=" + key}, "from keyval")
	}
	s.takeReport()
	n.stop(syscall.SIGQUIT)
}

// clusterHTTP returns a version of the cluster's http block. The first has no certificates, and the third orders some that it cannot get.
func (s *liveSite) clusterHTTP(version int) string {
	directives := upstream("resolved", "server app.test service=http resolve; drain_removed 1h; sticky cookie res path=/; ") +
		upstream("consul", "server web discovery=consul; ") +
		upstream("searched", "server backend:8004 resolve; ")
	locations := proxyTo("resolved", "consul", "searched")
	if version == 1 {
		return httpBlock(directives, locations)
	}
	changing := "ssl_certificate previous.crt; ssl_certificate_key previous.key;"
	if version == 3 {
		changing = "ssl_certificate auto;"
	}
	directives += fmt.Sprintf(`acme_issuer pebble {
uri https://%s:14000/dir; ssl_trusted_certificate pebble.crt; accept_terms_of_service; challenge http-01;
}
oidc_provider idp { issuer %s; client_id %s; client_secret %q; ssl_trusted_certificate provider.crt; logout_uri /logout; }
keyval_zone zone=customers:64k sync;
server { listen 443 ssl default_server; acme_on_demand zone=customers wait=5s; }
`, servicesAddr, s.provider.Issuer, oidctest.ClientID, oidctest.ClientSecret)
	directives += tlsServer("added.test", "ssl_certificate managed:added;") + tlsServer("acme.test", "ssl_certificate auto;") +
		tlsServer("hanging.test", changing) + tlsServer("partial.test gone.test", changing)
	locations += "location /secret { proxy_pass http://single; proxy_set_header X-Value $secret_api_key; }\n" +
		"location /private { auth_oidc idp; proxy_pass http://single; proxy_set_header X-Value $oidc_claim_sub; }\n"
	return httpBlock(directives, locations)
}

// apply rolls out a version of the shared configuration from a directory.
func (s *liveSite) apply(dir, text, reason string) {
	s.t.Helper()
	must(s.t, os.WriteFile(dir+"/site.conf", []byte(text), 0o600))
	s.nodes[0].retryWeir("config", "apply", dir+"/site.conf", "--now", "--reason", reason)
}

// newCheckout returns a directory with the files that clusterHTTP names.
func (s *liveSite) newCheckout() string {
	dir := s.t.TempDir()
	s.writeKeyPair(dir, "previous", "hanging.test", "partial.test", "gone.test")
	for name, source := range map[string]string{"pebble.crt": s.caFile, "provider.crt": s.provider.CAFile} {
		text, err := os.ReadFile(source)
		must(s.t, err)
		must(s.t, os.WriteFile(dir+"/"+name, text, 0o600))
	}
	return dir
}

// writeCluster runs three nodes, and kills them one by one.
func (s *liveSite) writeCluster() {
	n := s.nodes[0]
	s.setSRV("abc")
	s.dns.SetHost("hanging.test", 60, servicesAddr)
	s.dns.SetHost("hanging-customer.test", 60, servicesAddr)
	for _, name := range []string{"acme.test", "partial.test", "customer.test"} {
		s.dns.SetHost(name, 60, n.addr)
	}
	for _, n := range s.nodes {
		n.writeStateFile()
		cluster := n.clusterBlock("join 10.77.0.3:7946 10.77.0.4:7946 10.77.0.5:7946; expect 3; address 10.77.0.200/24;")
		n.writeConf(cluster + mainConf + "shared_config { write files; }\nhttp { access_log off; server { listen 80; } }")
	}
	s.startAll()
	checkout := s.newCheckout()
	s.apply(checkout, s.clusterHTTP(1), "the first version")
	s.addCertificate()
	s.changeServers()
	s.awaitResult("/resolved", "from a, from b, from c")
	s.replaceFollowers()

	s.changeServersAgain()
	n.weir("cluster", "keys", "rotate", "sticky")
	s.useSharedConfiguration(checkout)
	s.useFeatures()
	s.changeDiscoveredServers()
	s.addStickyProbes("the second key")
	s.addProbe(probe{Name: "a key-value entry", Path: "/keyval?key=deleted"}, "from keyval //")
	s.addProbe(s.logIn("ann"), "from a ann")
	loggedOut := s.logIn("bob")
	s.report.JoinTokens = []string{n.weir("cluster", "token", "--expires", "1h"), n.weir("cluster", "token")}
	s.leaveOrdersUnfinished(checkout)
	s.takeReport()
	s.killOneByOne(loggedOut)
}

func (s *liveSite) startAll() {
	for _, n := range s.nodes {
		n.start()
	}
	for _, n := range s.nodes {
		n.awaitVoters(len(s.nodes))
	}
}

// replaceFollowers loses two nodes, recovers the quorum and adds them again. That gives each node a Raft snapshot without the
// thousands of log entries that it takes otherwise.
func (s *liveSite) replaceFollowers() {
	survivor := s.nodes[0]
	id := survivor.awaitVoters(3)
	for _, n := range s.nodes[1:] {
		n.stop(syscall.SIGKILL)
		must(s.t, os.RemoveAll(n.path("data")))
	}
	survivor.retryWeir("cluster", "recover", "--cluster-id", id)
	survivor.awaitVoters(1)
	for _, n := range s.nodes[1:] {
		survivor.retryWeir("cluster", "remove", n.name)
	}
	for _, n := range s.nodes[1:] {
		n.start()
	}
	for _, n := range s.nodes {
		n.awaitVoters(3)
	}
}

// useSharedConfiguration stores a secret, certificates and versions, one of which it rolls back.
func (s *liveSite) useSharedConfiguration(checkout string) {
	n := s.nodes[0]
	must(s.t, os.WriteFile(checkout+"/value", []byte("s3cret"), 0o600))
	n.retryWeir("secret", "set", "api_key", "--file", checkout+"/value")
	s.apply(checkout, s.clusterHTTP(2), "certificates")
	s.apply(checkout, s.clusterHTTP(2)+"# a mistake\n", "a mistake")
	n.weir("config", "rollback")
	s.addCertificateProbe("an added certificate", "added.test")
	s.awaitDocument("cert/pair/acme.test")
	revoked, err := n.certificateHash("acme.test")
	must(s.t, err)
	n.weir("cert", "revoke", "acme.test")
	s.await("a new certificate", func() error {
		hash, err := n.certificateHash("acme.test")
		if hash == revoked {
			return errors.New("the revoked one is served")
		}
		return err
	})
	s.addCertificateProbe("a certificate from ACME", "acme.test")
	s.addProbe(probe{Name: "a stored secret", Path: "/secret"}, "from a s3cret")
	n.weir("keyval", "set", "customers", "customer.test", "1")
	n.weir("keyval", "set", "customers", "hanging-customer.test", "1")
	s.addCertificateProbe("an on-demand certificate", "customer.test")
}

// changeDiscoveredServers leaves servers that only the stored state knows once DNS and Consul are gone.
func (s *liveSite) changeDiscoveredServers() {
	s.setSRV("abd")
	s.awaitResult("/resolved", "from a, from b, from d")
	s.nodes[0].weir("upstream", "down", "resolved", backendAddr("a"), "--reason", "one address")
	s.awaitResult("/resolved", "from b, from d")
	s.addProbe(probe{Name: "servers from Consul", Path: "/consul", NotInBackup: true}, "from b, from c")
	s.addProbe(probe{Name: "servers from DNS", Path: "/resolved", NotInBackup: true}, "from b, from d")
	s.addProbe(probe{Name: "a name in a search domain", Path: "/searched", NotInBackup: true}, "from d")
}

// logIn returns a probe with the cookies of a new OpenID Connect session.
func (s *liveSite) logIn(user string) probe {
	browser := &oidctest.Browser{User: user, Provider: s.provider.Provider}
	_, err := browser.LogIn(s.nodes[0].addr, s.nodes[0].addr, "/private")
	must(s.t, err)
	request := http.Request{Header: http.Header{}}
	for _, cookie := range browser.Cookies() {
		request.AddCookie(cookie)
	}
	header := map[string]string{"Cookie": request.Header.Get("Cookie")}
	return probe{Name: "the session of " + user, Path: "/private", Header: header, NotInBackup: true}
}

// leaveOrdersUnfinished asks for certificates whose validation hangs or fails.
func (s *liveSite) leaveOrdersUnfinished(checkout string) {
	n := s.nodes[0]
	s.apply(checkout, s.clusterHTTP(3), "more automatic certificates")
	s.awaitDocument("cert/pair/gone.test")
	s.addCertificateProbe("a partial certificate", "partial.test")
	s.addCertificateProbe("the certificate that a partial one retains", "gone.test")
	s.awaitDocument("cert/previous/hanging.test")
	s.addProbe(probe{Name: "a previous certificate", ServerName: "hanging.test", NotInBackup: true}, "")
	_, _ = n.certificateHash("hanging-customer.test") // it fails, and leaves a request
	s.awaitDocument("acme/order/hanging.test")
	go n.tryWeir("cert", "renew", "hanging.test") //nolint:errcheck // it waits until the node is killed
}

// killOneByOne kills the nodes. In between, it makes the changes that wait for a node or for the quorum.
func (s *liveSite) killOneByOne(loggedOut probe) {
	n := s.nodes[0]
	s.report.PurgedPaths = []string{"/cached/purged-with-quorum", "/cached/purged-without-quorum"}
	for _, path := range s.report.PurgedPaths {
		s.fillCache(path)
	}
	for i, victim := range []*liveNode{s.nodes[2], s.nodes[1]} {
		victim.stop(syscall.SIGKILL)
		_, _ = n.tryWeir("cache", "purge", "http://app.test"+s.report.PurgedPaths[i]+"*") // it reports the missing nodes
		s.awaitDocument("purge/head")
	}
	_, _, _ = n.request("GET", "/logout", "", loggedOut.Header)
	loggedOut.IgnoresStatus = true // a redirect to the provider, or an error while that is down
	s.addProbe(loggedOut, "refused")
	time.Sleep(2 * time.Second) // the node saves these changes in the background
	n.stop(syscall.SIGKILL)
}

// writePlainCluster runs a cluster that one node has founded, and that rotates its secret and shuts down gracefully.
func (s *liveSite) writePlainCluster() {
	s.setSRV("ab")
	s.setRotatingAnswer(1)
	http := "http { access_log off; resolver " + servicesAddr + ";\n" + upstream("app", servers("abc")) +
		upstream("rotating", "server rotating.test resolve; sticky cookie srv; ") +
		upstream("resolved", "server app.test service=http resolve; ") + "server { listen 80; " + proxyTo("app", "resolved") + "} }"
	founder := s.nodes[0]
	founder.writeConf(founder.clusterBlock("expect 1;") + http)
	for _, n := range s.nodes[1:] {
		n.writeConf(n.clusterBlock("join "+founder.addr+":7946;") + http)
	}
	s.startAll()
	s.rotateSecret()
	founder.stop(syscall.SIGQUIT) // it lists the other members when it starts
	founder.start()
	founder.awaitVoters(3)
	s.awaitResult("/resolved", "from a, from b")
	founder.retryWeir("upstream", "down", "resolved", backendAddr("a"))
	s.awaitResult("/resolved", "from b")
	s.addProbe(probe{Name: "the admin state of an address", Path: "/resolved", NotInBackup: true}, "from b")
	s.setRotatingAnswer(2)
	s.await("an omitted server", func() error {
		if list := founder.weir("upstream", "list"); !strings.Contains(list, "removed by discovery") {
			return fmt.Errorf("the servers are:\n%s", list)
		}
		return nil
	})
	s.takeReport()
	for _, n := range s.nodes {
		n.stop(syscall.SIGQUIT)
	}
}

// setRotatingAnswer gives rotating.test eight addresses, as Route 53 would. They get no requests.
func (s *liveSite) setRotatingAnswer(first int) {
	var addrs []string
	for i := range 8 {
		addrs = append(addrs, fmt.Sprint("127.0.1.", first+i))
	}
	s.dns.SetHost("rotating.test", 5, addrs...)
}

func (s *liveSite) rotateSecret() {
	s.nodes[0].retryWeir("cluster", "keys", "rotate", "secret")
	for _, n := range s.nodes {
		s.await("the rotated secret", func() error {
			_, err := os.Stat(n.path("data/cluster.secret"))
			return err
		})
	}
}

// writeFounder turns a node without data into a cluster, and kills it once its state is large enough for a journal.
func (s *liveSite) writeFounder() {
	n := s.nodes[0]
	http := "http { access_log off; keyval_zone zone=large:4m sync; keyval $arg_key $value zone=large;\n" +
		upstream("app", servers("abc")+"sticky cookie srv path=/ expires=1d; ") +
		"server { listen 80; location /api/ { api write=on; } location /keyval { return 200 \"from keyval $value\"; } " +
		proxyTo("app") + "} }"
	n.writeConf(http)
	n.start()
	s.awaitResult("/app", "from a, from b, from c")
	s.addStickyProbes("no key")
	for i := range s.report.Probes {
		s.report.Probes[i].NotInBackup = true
	}
	n.writeConf(n.clusterBlock("expect 1;") + http)
	n.weir("upgrade", "--watch", "1s")
	n.awaitVoters(1)
	for i := range 70 {
		n.changeKeyvals("POST", "large", fmt.Sprintf(`{"%d":%q}`, i, strings.Repeat("x", 16000)))
	}
	time.Sleep(12 * time.Second) // the node saves its state at least this often
	n.weir("keyval", "set", "large", "last", "in the journal")
	s.await("the journal", func() error {
		_, err := os.Stat(n.path("data/state/lkg.journal"))
		return err
	})
	s.addProbe(probe{Name: "a key-value entry", Path: "/keyval?key=last"}, "in the journal")
	s.takeReport()
	n.stop(syscall.SIGKILL)
}
