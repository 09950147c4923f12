package management

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// testCertificate is a self-signed certificate in files of its own.
type testCertificate struct {
	selfsigned.KeyPair
	name, chainFile, keyFile string
}

func newTestCertificate(t *testing.T, name string) testCertificate {
	t.Helper()
	dir := t.TempDir()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	err = errors.Join(err, pair.Write(dir, "site"))
	if err != nil {
		t.Fatal(err)
	}
	return testCertificate{pair, name, filepath.Join(dir, "site.crt"), filepath.Join(dir, "site.key")}
}

// checkServedAt returns an error unless addr presents c.
func (c testCertificate) checkServedAt(addr string) error {
	conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return err
	}
	defer conn.Close()
	if got := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; got != c.name {
		return fmt.Errorf("%s presents %s, want %s", addr, got, c.name)
	}
	return nil
}

// filesWithKey returns the files below dir that contain c's private key: raw, as PEM, or under one or two more layers of
// Base64, as JSON encodes bytes.
func (c testCertificate) filesWithKey(t *testing.T, dir string) (found []string) {
	t.Helper()
	block, _ := pem.Decode(c.Key)
	patterns := [][]byte{block.Bytes[36:68], bytes.Split(c.Key, []byte("\n"))[2]} // the private scalar, and the PEM line in which it ends
	for range 2 {
		for _, p := range patterns {
			for alignment := range 3 {
				whole := p[alignment:]
				patterns = append(patterns, []byte(base64.StdEncoding.EncodeToString(whole[:len(whole)/3*3])))
			}
		}
	}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var text []byte
		if err == nil && entry.Type().IsRegular() {
			text, err = os.ReadFile(path)
		}
		for _, p := range patterns {
			if bytes.Contains(text, p) {
				found = append(found, path)
				break
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestAddedCertificateOnOneNode uses "weir cert" on a node without a cluster, across an upgrade and a crash.
func TestAddedCertificateOnOneNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	o := startCLINode(t, "127.0.0.1:1")
	addr := harness.FreeAddress(t)
	one := newTestCertificate(t, "one.test")
	two := newTestCertificate(t, "two.test")
	want := func(command string, parts ...string) {
		t.Helper()
		out, _ := o.run(strings.Fields(command)...)
		if err := harness.ContainsAll(out, parts...); err != nil {
			t.Errorf("weir %s: %v", command, err)
		}
	}
	served := func(c testCertificate) {
		t.Helper()
		if err := c.checkServedAt(addr); err != nil {
			t.Error(err)
		}
	}
	want("cert list", "no certificates")
	want("cert add shop "+one.chainFile+" "+two.keyFile, two.keyFile, "key values mismatch")
	want("cert add shop "+one.chainFile, "the file contains no private key")
	want("cert add a/b "+one.chainFile+" "+one.keyFile, `invalid certificate name "a/b"`)
	want("cert add a-0123abcd "+one.chainFile+" "+one.keyFile, "reserved for ACME")
	want("cert add spare "+two.chainFile+" "+two.keyFile, "added certificate spare", `"ssl_certificate managed:spare;"`)

	conf, err := os.ReadFile(o.conf)
	err = errors.Join(err, os.WriteFile(o.conf,
		fmt.Appendf(conf, " stream { server { listen %s ssl; ssl_certificate managed:shop; return a; } }", addr), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	o.mustRun("-s", "reload")
	want("status", "managed:shop is missing", "weir cert add shop")
	want("cert list", "pending", "two.test", "unused")
	want("cert add shop "+one.chainFile+" "+one.keyFile, "added certificate shop")
	served(one)
	want("cert list -o json", `"file": "managed:shop"`, `"source": "added"`, `"issuer": "one.test"`)
	want("cert renew one.test", "not from an ACME CA", "weir cert add shop")
	want("cert renew unknown.test", `no ACME certificate has the ID or name "unknown.test"`)
	want("cert remove shop", "is in use")
	want("cert remove spare", "removed certificate spare")
	want("cert remove spare", `no stored certificate is named "spare"; choose from: shop`)

	o.Stop(syscall.SIGKILL, harness.Timeout)
	files := one.filesWithKey(t, o.dir)
	if len(files) == 0 {
		t.Error("the search for the key finds nothing, although this node cannot encrypt it")
	}
	for _, name := range files {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 || !strings.HasPrefix(name, filepath.Join(o.dir, "data")) {
			t.Errorf("the key is in %s: %v, %v", name, info.Mode(), err)
		}
	}
	o.start()
	served(one)

	o.mustRun("upgrade", "--watch", "100ms")
	t.Cleanup(func() { stopByPIDFile(t, filepath.Join(o.dir, "pid"), filepath.Join(o.dir, "output")) })
	served(one)
	o.mustRun("cert", "add", "shop", two.chainFile, two.keyFile)
	served(two)
}

// stopByPIDFile stops the process that has replaced the one that a test started.
func stopByPIDFile(t *testing.T, pidFile, output string) {
	text, err := os.ReadFile(pidFile)
	pid, pidErr := strconv.Atoi(strings.TrimSpace(string(text)))
	err = errors.Join(err, pidErr)
	if err != nil {
		t.Fatal(err)
	}
	p, err := process.Adopt("weir", output, pid)
	if err != nil {
		t.Fatal(err)
	}
	p.Stop(syscall.SIGTERM, harness.Timeout)
}

// TestClusterCertificates follows an added certificate through an upgrade, a late joiner, a rotation of the secret, a
// restore and the loss of the quorum, and checks that its key is never written in clear.
func TestClusterCertificates(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	tlsAddrs := map[*harness.Node]string{}
	one := newTestCertificate(t, "one.test")
	two := newTestCertificate(t, "two.test")
	configure := func(n *harness.Node) {
		tlsAddrs[n] = harness.FreeAddress(t)
		n.HTTP = fmt.Sprintf(`server { listen %s ssl; ssl_certificate managed:shop; return 204; }
			server { listen %s; location /api { api write=on; } location /metrics { metrics; } }`, tlsAddrs[n], n.Addr)
		n.WriteConf()
	}
	awaitServed := func(cert testCertificate) {
		t.Helper()
		for _, n := range c.Running() {
			c.Await(cert.name+" on "+n.Name, func() error { return cert.checkServedAt(tlsAddrs[n]) })
		}
	}
	startServing := func(n *harness.Node, cert testCertificate) { // the first handshake that is accepted must succeed
		t.Helper()
		n.Launch()
		var err error
		c.Await("the TLS port of "+n.Name, func() error {
			err = cert.checkServedAt(tlsAddrs[n])
			if errors.Is(err, syscall.ECONNREFUSED) {
				return err
			}
			return nil
		})
		n.AwaitServing()
		timedOut := harness.CheckLogged("cannot fetch sticky sessions", n) == nil || harness.CheckLogged("cannot catch up", n) == nil
		if err != nil && (!timedOut || len(c.Running()) == 1) { // on a very slow machine a new node gives up waiting for the others
			t.Errorf("first handshake with %s: %v", n.Name, err)
		}
		awaitServed(cert)
	}
	awaitPage := func(n *harness.Node, path string, parts ...string) {
		t.Helper()
		c.Await(path, func() error {
			text, err := n.Fetch("admin", path)
			return errors.Join(err, harness.ContainsAll(text, parts...))
		})
	}
	for _, n := range c.Nodes {
		configure(n)
	}
	c.Start()
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	c.AwaitProblems(func() {}, "certificate_pending/managed:shop")
	awaitPage(n1, "/metrics", `weir_tls_certificate_pending{file="managed:shop",name="shop"} 1`)
	n2.CLI("cert", "add", "shop", one.chainFile, one.keyFile)
	awaitServed(one)
	c.AwaitProblems(func() {})
	awaitPage(n1, "/metrics", `weir_tls_certificate_pending{file="managed:shop",name="one.test"} 0`, `issuer="one.test",name="one.test",source="added"} 1`)
	awaitPage(n1, "/api/weir/2/certificates", `"node":"n3","file":"managed:shop","names":["one.test"]`, `"source":"added"`)

	n4 := c.NewNode(4)
	c.Nodes = append(c.Nodes, n4)
	configure(n4)
	startServing(n4, one)
	c.AwaitFormed()

	backup := filepath.Join(c.Dir, "backup")
	n1.CLI("backup", backup)
	n1.CLI("cluster", "keys", "rotate", "secret")
	c.Await("the rotation", func() error { return harness.CheckLogged("the cluster secret was rotated", c.Nodes...) })
	n3.Upgrade()
	if err := one.checkServedAt(tlsAddrs[n3]); err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
	c.AwaitFormed()
	n3.CLI("cert", "add", "shop", two.chainFile, two.keyFile)
	awaitServed(two)
	if out := n2.CLI("restore", backup); !strings.Contains(out, `certificate "shop" was kept`) {
		t.Errorf("the restore does not mention the later certificate: %s", out)
	}
	awaitServed(two)

	for _, n := range c.Nodes {
		n.Quit()
	}
	startServing(n1, two) // without a quorum
	n1.Quit()
	for _, cert := range []testCertificate{one, two} {
		if files := cert.filesWithKey(t, c.Dir); files != nil {
			t.Errorf("the key of %s is in clear in %s", cert.name, files)
		}
	}
}

// TestDashboardCertificates shows a certificate in each state, and requests a renewal through the API.
func TestDashboardCertificates(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	file := newTestCertificate(t, "file.test")
	spare := newTestCertificate(t, markup)
	n.HTTP = fmt.Sprintf(`acme_issuer down { uri https://%s/dir; challenge tls-alpn; }
		server { listen %s; location = / { dashboard; } location /api { api role=admin; } }
		server { listen %[3]s ssl; ssl_certificate %s; ssl_certificate_key %s; }
		server { listen %[3]s ssl; server_name missing.test; ssl_certificate managed:missing; }
		server { listen %[3]s ssl; server_name auto.test; ssl_certificate auto; }`, harness.FreeAddress(t), n.Addr, harness.FreeAddress(t), file.chainFile, file.keyFile)
	n.WriteConf()
	c.Start()
	n.CLI("cert", "add", "spare", spare.chainFile, spare.keyFile)
	if err := os.WriteFile(file.keyFile, spare.Key, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"auto.test": http.StatusOK, "file.test": http.StatusBadRequest, "unknown.test": http.StatusNotFound} {
		r, err := http.Post("http://"+n.Addr+"/api/weir/2/certificates/"+name+"/renew", "application/json", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != want {
			t.Errorf("renewal of %s: got status %d, want %d", name, r.StatusCode, want)
		}
	}
	c.Await("the error of the key file", func() error {
		return harness.ContainsAll(n.CLI("cert", "list"), "renewal failed", "key values mismatch")
	})
	for _, width := range []int64{1440, 390} {
		w := open("http://"+n.Addr+"/", width, 900)
		w.follow("Cluster")
		for _, text := range []string{"auto.test", "pending", "not added", markup, "key values mismatch"} {
			w.awaitText("#certificates", text)
		}
		w.checkPage("certificates")
	}
}
