package guides

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/tick"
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
	checkWaitingClient := f.startWaitingClient()

	f.RunSection(page, "## Move to weir")
	checkWaitingClient()
	f.checkPairRuns("weir")
	users.checkNoFailures()
	users.checkNoLogouts()

	f.RunSection(page, "## Go back to keepalived")
	checkWaitingClient()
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
	checkWaitingClient := f.startWaitingClient()

	f.RunSection(page, "## Move to weir")
	checkWaitingClient()
	f.checkPairRuns("weir")
	users.checkNoFailures()
	users.checkNoLogouts()

	f.RunSection(page, "## Go back to HAProxy")
	checkWaitingClient()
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
	lan := network.New(t, "192.168.33.0/24")
	startSessionBackends(t, lan)
	f := newDocRunner(t, "lb2", "lb1") // the first one creates the join token
	f.client = lan.Host("gateway", "192.168.33.1")
	if out, err := f.client.Command("ip", "route", "add", "local", userNetwork, "dev", "lo").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for i, state := range []string{"MASTER", "BACKUP"} {
		m := lan.Machine(fmt.Sprint("lb", i+1), fmt.Sprint("192.168.33.", 21+i), filepath.Dir(deb))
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

// startWaitingClient starts a client that sends nothing after its request, and connects again when it learns that its connection has
// ended. The result checks that a machine has its current connection.
func (f *docRunner) startWaitingClient() (check func()) {
	ctx := f.T.Context()
	var local atomic.Value
	local.Store("192.168.33.1:1") // until it has connected
	wait := func() {
		conn, err := f.client.Dial(ctx, "tcp", pairAddress+":80")
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		local.Store(conn.LocalAddr().String())
		_ = conn.(*net.TCPConn).SetKeepAlive(false) // a probe would get a reset from the next holder
		fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n", eventsPath)
		_, _ = io.Copy(io.Discard, conn) // any end will do
	}
	done := make(chan struct{})
	f.T.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for tick.Sleep(ctx, 100*time.Millisecond) {
			wait()
		}
	}()
	check = func() {
		f.T.Helper()
		for end := time.Now().Add(harness.Timeout); time.Now().Before(end); <-time.After(200 * time.Millisecond) {
			for _, m := range f.Machines {
				if m.Run(fmt.Sprint("ss -Htn state established dst ", local.Load())) != "" {
					return
				}
			}
		}
		f.T.Errorf("the client at %s waits on a connection that no machine has", local.Load())
	}
	check()
	return check
}
