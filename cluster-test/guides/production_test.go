package guides

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/program"
)

// TestProduction executes the operator documentation in order, on three machines with only the weir package installed.
func TestProduction(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startThreeMachines(t)
	f.RunSection("docs/guides/high-availability.md", "## Set up three nodes")
	f.RunSection("docs/guides/cluster-nodes.md", "## Restrict the cluster ports")
	f.RunSection("docs/guides/high-availability.md", "## Apply a configuration")
	f.RunSection("docs/guides/high-availability.md", "## Verify the cluster")
	f.powerOffHolder()

	f.Machines["lb1"].Run(`openssl req -x509 -newkey rsa:2048 -nodes -days 90 -keyout privkey.pem -out fullchain.pem \
		-subj /CN=shop.example.com -addext subjectAltName=DNS:shop.example.com`)
	f.RunSection("docs/guides/own-certificates.md", "## Add a certificate to all nodes")
	f.awaitSite("https://192.168.33.20/")
	f.addNode()
	f.RunSection("docs/guides/high-availability.md", "## Verify the cluster")
	f.checkServedDuring(1, func() {
		f.RunSection("docs/guides/cluster-nodes.md", "## Drain and reboot a node")
		f.retry("lb1", "weir status") // the guide asks for a healthy cluster before an upgrade
		all := f.Nodes
		f.Nodes = all[:1] // this takes ten seconds per node
		f.RunSection("docs/guides/upgrades.md", "## Upgrade the package")
		f.Nodes = all
	})
	f.RunSection("docs/guides/high-availability.md", "## Verify the cluster")
	f.RunSection("docs/guides/backup.md", "## Create a backup")

	f.Machines["lb2"].PowerOff()
	f.Machines["lb3"].PowerOff()
	f.RunSection("docs/guides/cluster-nodes.md", "## Recover a lost quorum")
	f.retry("lb1", `weir cluster status | grep -q "^quorum: *yes"`)
	f.RunSection("docs/guides/cluster-nodes.md", "## Remove a node")
	f.retry("lb1", "weir cluster remove lb2")
	f.replaceMachine("lb3")
	f.retry("lb1", "weir status")

	f.Machines["lb3"].PowerOff()
	f.Machines["lb1"].Run("dpkg --purge weir")
	f.RunSection("docs/guides/backup.md", "## Recover from the loss of all nodes")
	f.retry("lb1", "weir status")
	f.awaitSite("https://192.168.33.20/")
}

// retry runs a command until it succeeds, for conditions that take a moment, such as acquiring the virtual IP.
func (f *docRunner) retry(machine, command string) {
	f.T.Helper()
	f.Machines[machine].Run(fmt.Sprintf("timeout 60 bash -c 'until %s; do sleep 0.2; done'", command))
}

// get requests a page as a new client on the nodes' network.
func (f *docRunner) get(url string, timeout time.Duration) error {
	transport := &http.Transport{
		DialContext:     f.client.Dial,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	} //nolint:gosec // its names are another test's
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport, Timeout: timeout}).Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// awaitSite retries until the page loads and returns how long that took.
func (f *docRunner) awaitSite(url string) time.Duration {
	f.T.Helper()
	startTime := time.Now()
	for err := f.get(url, time.Second); err != nil; err = f.get(url, time.Second) {
		if time.Since(startTime) > harness.Timeout {
			f.T.Fatalf("%s: %v", url, err)
		}
	}
	return time.Since(startTime)
}

// checkServedDuring sends requests continuously while do runs. On a busy machine one request may fail per move of the
// virtual IP, but no others.
func (f *docRunner) checkServedDuring(moves int, do func()) {
	f.T.Helper()
	done := make(chan struct{})
	asked := 0
	broken := 0
	go func() {
		defer close(done)
		do()
	}()
	for ; ; asked++ {
		select {
		case <-done:
			f.T.Logf("%d requests meanwhile, %d broke off", asked, broken)
			if broken > moves {
				f.T.Errorf("more than %d", moves)
			}
			return
		default:
		}
		if err := f.get("https://192.168.33.20/", harness.Timeout); err != nil {
			broken++
			f.T.Logf("request %d: %v", asked, err)
		}
	}
}

// holder returns the node that holds the site's virtual IP.
func (f *docRunner) holder() *network.Machine {
	f.T.Helper()
	client := controltest.NewClient(f.Machines["lb1"].Path("/var/lib/weir/control.sock"))
	for deadline := time.Now().Add(harness.Timeout); time.Now().Before(deadline); <-time.After(100 * time.Millisecond) {
		members, _ := client.Members(f.T.Context())
		for i := range members {
			if len(members[i].VirtualIPs) > 0 {
				return f.Machines[members[i].NodeName.Name]
			}
		}
	}
	f.T.Fatal("no node holds the address")
	return nil
}

// powerOffHolder powers off the node that holds the virtual IP. With parallel tests on few CPUs failover may take
// longer than documented; package vip checks the timing.
func (f *docRunner) powerOffHolder() {
	f.T.Helper()
	f.awaitSite("http://192.168.33.20/webapp/")
	holder := f.holder()
	holder.PowerOff()
	f.T.Logf("%s held the address; the site is back after %v", holder.Name, f.awaitSite("http://192.168.33.20/webapp/"))
	f.RunSection("docs/guides/high-availability.md", "## Test failover")
	holder.PowerOn()
	f.RunSection("docs/guides/high-availability.md", "## Verify the cluster")
}

// addNode adds lb4 as docs/guides/cluster-nodes.md describes, checks that it joins and serves HTTPS, and removes it again.
func (f *docRunner) addNode() {
	f.T.Helper()
	f.RunSection("docs/guides/cluster-nodes.md", "## Add a node")
	f.RunSection("docs/guides/cluster-nodes.md", "## Join tokens")
	lb4 := f.Machines["lb4"]
	f.retry("lb1", `weir cluster members | grep -q "^lb4 .* alive"`)
	f.awaitSite("https://192.168.33.24/")
	lb4.Run("systemctl stop weir")
	f.retry("lb1", "weir cluster remove lb4")
	lb4.PowerOff()
}

// clusterID returns the cluster ID that a node reports.
func (f *docRunner) clusterID(node string) string {
	status, err := controltest.NewClient(f.Machines[node].Path("/var/lib/weir/control.sock")).Status(f.T.Context())
	if err != nil {
		f.T.Fatal(err)
	}
	return status.Cluster.ID
}

// replaceMachine replaces a powered-off machine with a fresh one that has only weir, and joins it.
func (f *docRunner) replaceMachine(node string) {
	f.T.Helper()
	m := f.Machines[node]
	m.PowerOn()
	m.Run("dpkg --purge weir && dpkg -i weir_*.deb && ssh root@192.168.33.21 weir cluster token --expires 1h | weir cluster join -")
}

// startThreeMachines sets up the starting point of docs/guides/high-availability.md, with the backends. root can ssh between the
// machines.
func startThreeMachines(t *testing.T) *docRunner {
	t.Helper()
	program.Require(t, "sshd")
	net := network.New(t, "192.168.33.0/24")
	net.Host("gateway", "192.168.33.1")
	harness.StartGuideBackends(t, net)
	dir := t.TempDir()
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, "id_ed25519")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	deb := harness.DebianPackage(t)
	if err := os.Link(deb, filepath.Join(dir, filepath.Base(deb))); err != nil {
		t.Fatal(err)
	}
	f := newDocRunner(t, "lb1", "lb2", "lb3")
	f.client = net.Host("client", "192.168.33.30")
	f.Adapt = func(machine, text string) string {
		text = strings.ReplaceAll(text, "--timeout 1m", "--timeout 2s")
		return regexp.MustCompile(`--cluster-id [0-9a-f]+`).ReplaceAllStringFunc(text, func(string) string {
			return "--cluster-id " + f.clusterID(machine)
		})
	}
	var starting sync.WaitGroup
	for i, name := range []string{"lb1", "lb2", "lb3", "lb4"} {
		m := net.Machine(name, fmt.Sprint("192.168.33.", 21+i), dir)
		f.Machines[name] = m
		starting.Go(func() {
			m.Run(`rm -f /usr/sbin/policy-rc.d && ip route add default via 192.168.33.1 && cp /weir/*.deb . && mkdir -p -m 700 .ssh && cp /weir/id_ed25519 .ssh/ && cp /weir/id_ed25519.pub .ssh/authorized_keys &&
				echo 'StrictHostKeyChecking accept-new' >.ssh/config && echo 'UsePAM no' >/etc/ssh/sshd_config.d/quick.conf && systemctl -q enable --now ssh`)
		})
	}
	starting.Wait()
	f.Machines["lb1"].Run(installCommand(deb))
	return f
}
