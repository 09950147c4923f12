package guides

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
)

const (
	pairAddress = "192.168.33.20"
	// userNetwork is behind the gateway. Each user has a /24 of it, because ip_hash ignores the last byte.
	userNetwork = "10.99.0.0/16"
	// electionRequests take longer than a new backup waits for its master.
	electionRequests = 40
)

// keepalivedConf takes the name of the proxy's process, the state, the priority, and further lines of the instance.
const keepalivedConf = `
vrrp_script proxy {
    script "/usr/bin/pgrep -x %s"
    interval 1
    timeout 30
}
vrrp_instance shop {
    state %s
    interface eth0
    virtual_router_id 51
    priority %d
    advert_int 1
    %s
    virtual_ipaddress {
        ` + pairAddress + `/24
    }
    track_script {
        proxy
    }
}
`

const pairNginxSite = `
upstream by_address { ip_hash; server 192.168.33.11:8080; server 192.168.33.12:8080; }
upstream by_key { hash $remote_addr; server 192.168.33.11:8080; server 192.168.33.12:8080; }
upstream by_ring { hash $remote_addr consistent; server 192.168.33.11:8080; server 192.168.33.12:8080; }
server {
    listen 80;
    location / { proxy_pass http://by_address; }
    location /hash { proxy_pass http://by_key; }
    location /consistent { proxy_pass http://by_ring; }
}
`

// TestProductionFromKeepalived follows the guide from keepalived and nginx to weir and back. No request fails, and no user changes servers.
func TestProductionFromKeepalived(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	const page = "docs/guides/migrating-from-keepalived.md"
	f := startKeepalivedPair(t, "nginx", "use_vmac", "cat >/etc/nginx/sites-enabled/default <<'EOF'"+pairNginxSite+"EOF")
	users := startUsers(t, f.client, "/", "/hash", "/consistent")

	f.RunSection(page, "## Move to weir")
	f.checkPairRuns("weir")
	users.checkNoFailures()
	users.checkNoLogouts()

	f.RunSection(page, "## Go back to keepalived")
	users.awaitRequests(electionRequests)
	f.checkPairRuns("keepalived nginx")
	users.checkNoFailures()
	users.checkNoLogouts()
}

// pairHAProxyBackends adds the kinds of sessions that need a preparation to the guide's example. It takes the lines that prepare them.
const pairHAProxyBackends = `
backend prefix
    cookie JSESSIONID prefix
    %[1]s
    server app1 192.168.33.11:8080 cookie a
    server app2 192.168.33.12:8080 cookie b
backend source
    balance source
    %[1]s
    server app1 192.168.33.11:8080
    server app2 192.168.33.12:8080
backend table
    stick-table type ip size 1k
    stick on src
    %[1]s
    server app1 192.168.33.11:8080
    server app2 192.168.33.12:8080
`

// TestProductionFromHAProxy follows the guide from keepalived and HAProxy to weir and back. No request fails, and no user changes servers
// on the way to weir.
func TestProductionFromHAProxy(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	const page = "docs/guides/migrating-from-haproxy.md"
	sessions := harness.CodeBlocks(t, "docs/reference/haproxy.md", "## Keep users on their servers")
	conf := strings.Replace(harness.CodeBlocks(t, page, "")[0].Text, "default_backend", "use_backend %[path,field(2,/)]\n default_backend", 1)
	conf += fmt.Sprintf(pairHAProxyBackends, sessions[0].Text)
	f := startKeepalivedPair(t, "haproxy", "", "cat >>/etc/haproxy/haproxy.cfg <<'EOF'\n"+conf+"EOF")
	removePrefix := strings.NewReplacer(
		"http {\n", "http {\n"+sessions[1].Text,
		"proxy_pass http://app;", "proxy_pass http://app; proxy_set_header Cookie $app_cookies;",
	)
	f.Adapt = func(_, text string) string { return removePrefix.Replace(text) }
	users := startUsers(t, f.client, "/", "/prefix", "/source", "/table")
	f.Machines["lb1"].Run("systemctl reload haproxy") // this empties the stick table, as the handover does for its last requests

	f.RunSection(page, "## Move to weir")
	f.checkPairRuns("weir")
	users.checkNoFailures()
	users.checkNoLogouts()

	f.RunSection(page, "## Go back to HAProxy")
	users.awaitRequests(electionRequests)
	f.checkPairRuns("keepalived haproxy")
	users.checkNoFailures()
}

// startKeepalivedPair starts lb1 as the master and lb2 as the backup, with a proxy that the script configure sets up, and installs weir.
// The client is their gateway.
func startKeepalivedPair(t *testing.T, proxy, instanceLines, configure string) *docRunner {
	t.Helper()
	for _, name := range []string{"keepalived", "nft", "pgrep", proxy} {
		program.Require(t, name)
	}
	deb := harness.DebianPackage(t)
	net := network.New(t, "192.168.33.0/24")
	startSessionBackends(t, net)
	f := newDocRunner(t, "lb2", "lb1") // the first one creates the join token
	f.client = net.Host("gateway", "192.168.33.1")
	if out, err := f.client.Command("ip", "route", "add", "local", userNetwork, "dev", "lo").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i, state := range []string{"MASTER", "BACKUP"} {
		m := net.Machine(fmt.Sprint("lb", i+1), fmt.Sprint("192.168.33.", 21+i), filepath.Dir(deb))
		f.Machines[m.Name] = m
		m.Run("rm /etc/init.d/keepalived /etc/init.d/" + proxy) // for these, systemctl enable would reload systemd repeatedly
		m.Run(configure)
		m.Run("cat >/etc/keepalived/keepalived.conf <<'EOF'" + fmt.Sprintf(keepalivedConf, proxy, state, 150-50*i, instanceLines) + "EOF")
		m.Run("ip route add default via 192.168.33.1 && systemctl -q enable --now " + proxy + " keepalived")
		m.Run(installCommand(deb))
	}
	f.retry("lb1", "ip addr | grep -q "+pairAddress)
	f.awaitSite("http://" + pairAddress + "/")
	return f
}

// checkPairRuns checks that exactly these services run on both machines, also after a reboot, and that one machine has the address.
func (f *docRunner) checkPairRuns(services string) {
	f.T.Helper()
	holders := 0
	for name, m := range f.Machines {
		for _, state := range []string{"is-active", "is-enabled"} {
			got := m.Run("echo $(for s in weir keepalived nginx haproxy; do systemctl -q " + state + " $s 2>/dev/null && echo $s; done)")
			if got != services {
				f.T.Errorf("%s: %s: got %q, want %q", name, state, got, services)
			}
		}
		if strings.Contains(m.Run("ip -o addr | grep -v ' lo '"), pairAddress) {
			holders++
		}
	}
	if holders != 1 {
		f.T.Errorf("%d machines have the address", holders)
	}
}
