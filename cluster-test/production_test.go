package clustertest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/examples/app"
	"github.com/weir-lb/weir/node/control"
)

// TestProduction does what the pages for operators say, one after the other, on three machines with nothing but weir's package.
func TestProduction(t *testing.T) {
	program.Story(t)
	t.Parallel()
	f := threeMachines(t)
	f.follow("docs/three-nodes.md", "## Set up")
	f.follow("docs/three-nodes.md", "## Is all well?")
	f.pullPlug()

	f.certify()
	f.follow("docs/certificates.md", "## With certbot")
	f.visit("https://192.168.33.20/")
	f.addNode()
	f.served(1, func() {
		f.follow("docs/upgrade.md", "## Reboot a node")
		one := *f // which takes ten seconds for each node
		one.nodes = f.nodes[:1]
		one.follow("docs/upgrade.md", "## A new version of weir")
	})
	f.follow("docs/three-nodes.md", "## Is all well?")
	f.follow("docs/backup.md", "## Save")

	f.machines["lb2"].PowerOff()
	f.machines["lb3"].PowerOff()
	f.follow("docs/trouble.md", "## Most nodes are lost")
	f.follow("docs/backup.md", "## One node is lost")
	f.renew("lb3")
	f.machines["lb1"].Run("weir cluster remove lb2 && weir status")

	f.machines["lb3"].PowerOff()
	f.machines["lb1"].Run("dpkg --purge weir")
	f.follow("docs/backup.md", "## All nodes are lost")
	f.machines["lb1"].Run("weir status")
	f.visit("https://192.168.33.20/")
}

// get asks for a page of the site, as a new client beside the nodes.
func (f *follower) get(url string, patience time.Duration) error {
	transport := &http.Transport{DialContext: f.client.Dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // its names are another test's
	defer transport.CloseIdleConnections()
	reply, err := (&http.Client{Transport: transport, Timeout: patience}).Get(url)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return errors.New(reply.Status)
	}
	return nil
}

// visit asks until the page is there, and returns how long that took.
func (f *follower) visit(url string) time.Duration {
	f.t.Helper()
	begun := time.Now()
	for err := f.get(url, time.Second); err != nil; err = f.get(url, time.Second) {
		if time.Since(begun) > limit {
			f.t.Fatalf("%s: %v", url, err)
		}
	}
	return time.Since(begun)
}

// served has a client ask for the site all the while that something is done. On a busy computer a request may break off when the
// address moves, and no other.
func (f *follower) served(moves int, do func()) {
	f.t.Helper()
	done, asked, broken := make(chan struct{}), 0, 0
	go func() {
		defer close(done)
		do()
	}()
	for ; ; asked++ {
		select {
		case <-done:
			if f.t.Logf("%d requests meanwhile, %d broke off", asked, broken); broken > moves {
				f.t.Errorf("more than %d", moves)
			}
			return
		default:
		}
		if err := f.get("https://192.168.33.20/", limit); err != nil {
			broken++
			f.t.Logf("request %d: %v", asked, err)
		}
	}
}

// holder returns the node that holds the site's address.
func (f *follower) holder() *network.Machine {
	f.t.Helper()
	members, err := (&control.Client{Path: f.machines["lb1"].Path("/var/lib/weir/control.sock")}).Members(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	for i := range members {
		if len(members[i].Addresses) > 0 {
			return f.machines[members[i].NodeName.Name]
		}
	}
	f.t.Fatal("no node holds the address")
	return nil
}

// pullPlug switches off the node that holds the site's address. Beside other tests on few processors the address may take longer
// than the page says; package address holds it to its word.
func (f *follower) pullPlug() {
	f.t.Helper()
	f.visit("http://192.168.33.20/webapp/")
	holder := f.holder()
	holder.PowerOff()
	f.t.Logf("%s held the address; the site is back after %v", holder.Name, f.visit("http://192.168.33.20/webapp/"))
	f.follow("docs/three-nodes.md", "## Pull a plug")
	holder.PowerOn()
	f.follow("docs/three-nodes.md", "## Is all well?")
}

// certify has lb1 know a certbot that gets a certificate from us, when it finds its proof through each node, and does with it
// what it was told.
func (f *follower) certify() {
	f.t.Helper()
	l, err := f.machines["lb1"].Listen("tcp", ":8089")
	if err != nil {
		f.t.Fatal(err)
	}
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "proof of "+r.Host) })) //nolint:errcheck,gosec // it ends with the test
	f.t.Cleanup(func() { l.Close() })
	const certbot = `#!/bin/bash
set -e
for node in 192.168.33.21 192.168.33.22 192.168.33.23; do
	curl -sSf --resolve "example.com:80:$node" http://example.com/.well-known/acme-challenge/x | grep -q 'proof of 192.168.33.21:8089'
done
export RENEWED_LINEAGE=/etc/letsencrypt/live/example.com
mkdir -p $RENEWED_LINEAGE
cd $RENEWED_LINEAGE
openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=example.com -addext subjectAltName=DNS:example.com -keyout privkey.pem -out fullchain.pem 2>/dev/null
while [ "$1" != --deploy-hook ]; do shift; done
exec "$2"
`
	if err := os.WriteFile(f.machines["lb1"].Path("/usr/local/bin/certbot"), []byte(certbot), 0o755); err != nil {
		f.t.Fatal(err)
	}
}

// addNode adds lb4 as docs/three-nodes.md describes, checks that it joins and serves HTTPS, and removes it again.
func (f *follower) addNode() {
	f.t.Helper()
	f.follow("docs/three-nodes.md", "## Add a node")
	lb1, lb4 := f.machines["lb1"], f.machines["lb4"]
	lb1.Run(`timeout 60 bash -c 'until weir cluster members | grep -q "^lb4 .* alive"; do sleep 0.2; done'`)
	f.visit("https://192.168.33.24/")
	lb4.Run("systemctl stop weir")
	lb1.Run(`timeout 60 bash -c 'until weir cluster remove lb4; do sleep 0.2; done'`)
	lb4.PowerOff()
}

// clusterID returns the id that a node knows its cluster by.
func (f *follower) clusterID(node string) string {
	status, err := (&control.Client{Path: f.machines[node].Path("/var/lib/weir/control.sock")}).Status(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return status.Cluster.ID
}

// renew puts a new machine in place of one that is off: it has weir, and what a node's /etc/weir holds.
func (f *follower) renew(node string) {
	f.t.Helper()
	m := f.machines[node]
	m.PowerOn()
	m.Run("dpkg --purge weir && dpkg -i weir_*.deb && scp -rpq root@192.168.33.21:/etc/weir /etc/ && sed -i 's/listen  192.168.33.21:/listen  " + m.Addr.String() + ":/' /etc/weir/weir.conf && systemctl restart weir")
}

// threeMachines are those of docs/three-nodes.md before its first step, with the application's servers beside them. root may go
// from one to the other.
func threeMachines(t *testing.T) *follower {
	t.Helper()
	program.Need(t, "sshd")
	net := network.New(t, "192.168.33.0/24")
	net.Host("gateway", "192.168.33.1")
	for i := range 2 {
		host := net.Host(fmt.Sprint("app", i+1), fmt.Sprint("192.168.33.", 11+i))
		l, err := host.Listen("tcp", ":8080")
		if err != nil {
			t.Fatal(err)
		}
		server := http.Server{Handler: app.New(host.Name)}
		go server.Serve(l) //nolint:errcheck // it ends with the test
		t.Cleanup(func() { server.Close() })
	}
	dir := t.TempDir()
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, "id_ed25519")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	deb := packageOf(t, ".deb")
	if err := os.Link(deb, filepath.Join(dir, filepath.Base(deb))); err != nil {
		t.Fatal(err)
	}
	f := &follower{t: t, client: net.Host("client", "192.168.33.30"), machines: map[string]*network.Machine{}, nodes: []string{"lb1", "lb2", "lb3"}}
	f.adapt = func(machine, text string) string {
		text = strings.Replace(text, "listen  192.168.33.21:", "listen  "+f.machines[machine].Addr.String()+":", 1)
		text = strings.ReplaceAll(text, "--timeout 1m", "--timeout 2s")
		return regexp.MustCompile(`--cluster-id [0-9a-f]+`).ReplaceAllStringFunc(text, func(string) string {
			return "--cluster-id " + f.clusterID(machine)
		})
	}
	var starting sync.WaitGroup
	for i, name := range []string{"lb1", "lb2", "lb3", "lb4"} {
		m := net.Machine(name, fmt.Sprint("192.168.33.", 21+i), dir)
		f.machines[name] = m
		starting.Go(func() {
			m.Run(`ip route add default via 192.168.33.1 && cp /weir/*.deb . && mkdir -p -m 700 .ssh && cp /weir/id_ed25519 .ssh/ && cp /weir/id_ed25519.pub .ssh/authorized_keys &&
				echo 'StrictHostKeyChecking accept-new' >.ssh/config && echo 'UsePAM no' >/etc/ssh/sshd_config.d/quick.conf && systemctl -q enable --now ssh`)
		})
	}
	starting.Wait()
	return f
}
