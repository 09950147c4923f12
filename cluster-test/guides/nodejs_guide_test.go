package guides

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/tick"
)

const nodejsGuide = "docs/guides/nodejs.md"

// TestProductionNodejs follows docs/guides/nodejs.md on five machines, exactly as printed, while users are logged in.
func TestProductionNodejs(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startNodejsMachines(t)
	f.runSection(nodejsGuide, "## Start the application")
	f.runSection(nodejsGuide, "## One load balancer")

	const firstNode = "192.168.33.21"
	ctx, cancel := context.WithCancel(t.Context())
	var users sync.WaitGroup
	defer users.Wait()
	defer cancel()
	for range 10 {
		users.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				user := f.logIn(firstNode)
				for click := 0; click < 2 && tick.Sleep(ctx, 2*time.Second); click++ {
					f.checkPage(user, firstNode, "/account")
				}
			}
		})
	}
	f.runSection(nodejsGuide, "## Deploy without losing a login")

	// These users first return after the cluster has formed, with a cookie of the standalone node.
	returning := map[*http.Client]string{}
	for i := range 16 {
		returning[f.logIn(firstNode)] = fmt.Sprint("192.168.33.", 20+i%4)
	}
	f.runSection(nodejsGuide, "## Grow to a cluster")
	f.retry("app1", "curl -fsS http://192.168.33.20/")
	for user, addr := range returning {
		f.checkPage(user, addr, "/account")
	}
	if list := f.machines["lb2"].Run("weir upstream list"); strings.Contains(list, "sticky misses") {
		t.Errorf("want no sticky misses:\n%s", list)
	}
}

// logIn returns a browser that has logged in to the guide's application through the node at addr.
func (f *docRunner) logIn(addr string) *http.Client {
	jar, _ := cookiejar.New(nil) // it never fails
	user := &http.Client{Jar: jar, Timeout: harness.Timeout}
	f.checkPage(user, addr, "/login")
	return user
}

// checkPage checks that the user gets a page of the site from the node at addr.
func (f *docRunner) checkPage(user *http.Client, addr, path string) {
	user.Transport = &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return f.client.Dial(ctx, "tcp", addr+":80") },
	}
	resp, err := user.Get("http://shop.test" + path)
	if err != nil {
		f.t.Errorf("%s: %v", addr, err)
		return
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		f.t.Errorf("%s: GET %s = %s, %q, %v", addr, path, resp.Status, body, err)
	}
}

// startNodejsMachines sets up what the guide assumes: the name server, SSH between the machines, and weir's package on the nodes.
func startNodejsMachines(t *testing.T) *docRunner {
	program.Require(t, "node")
	program.Require(t, "sshd")
	dir := t.TempDir()
	deb := harness.DebianPackage(t)
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, "id_ed25519")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Link(deb, filepath.Join(dir, "weir.deb")); err != nil {
		t.Fatal(err)
	}
	subnet := network.New(t, "192.168.33.0/24")
	gateway := subnet.Host("gateway", "192.168.33.1")
	serveZone(t, gateway, harness.CodeBlocks(t, nodejsGuide, "## List the servers in DNS")[0].Text)
	f := &docRunner{t: t, client: gateway, machines: map[string]*network.Machine{}, adapt: func(_, text string) string { return text }}
	for name, host := range map[string]int{"app1": 11, "app2": 12, "lb1": 21, "lb2": 22, "lb3": 23} {
		f.machines[name] = subnet.Machine(name, fmt.Sprint("192.168.33.", host), dir)
	}
	var installing sync.WaitGroup
	for name, m := range f.machines {
		installing.Go(func() {
			m.Run(`ip route add default via 192.168.33.1 &&
				mkdir -p -m 700 .ssh && cp /weir/id_ed25519 .ssh/ && cp /weir/id_ed25519.pub .ssh/authorized_keys &&
				echo 'StrictHostKeyChecking accept-new' >.ssh/config && echo 'UsePAM no' >/etc/ssh/sshd_config.d/quick.conf &&
				systemctl -q enable --now ssh`)
			if strings.HasPrefix(name, "lb") {
				m.Run("rm -f /usr/sbin/policy-rc.d && dpkg -i /weir/weir.deb")
			}
		})
	}
	installing.Wait()
	return f
}

// serveZone runs dnsmasq on a host, with SRV and A records of example.com in zone file format.
func serveZone(t *testing.T, host *network.Host, zone string) {
	args := []string{"--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/example.com/", "--local-ttl=10"}
	for line := range strings.Lines(zone) {
		record, err := dns.NewRR(line)
		switch r := record.(type) {
		case *dns.SRV:
			args = append(args, fmt.Sprintf("--srv-host=%s,%s,%d,%d,%d", r.Hdr.Name, r.Target, r.Port, r.Priority, r.Weight))
		case *dns.A:
			args = append(args, fmt.Sprintf("--host-record=%s,%s", r.Hdr.Name, r.A))
		default:
			t.Fatalf("unexpected record %q: %v", line, err)
		}
	}
	p, err := process.Start(process.Options{
		Name:    "dnsmasq",
		Program: program.Require(t, "dnsmasq"),
		Args:    args,
		LogFile: filepath.Join(t.TempDir(), "output"),
		Command: host.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
}
