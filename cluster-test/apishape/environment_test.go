package apishape

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
)

// environment holds the nodes, backends and files of one script.
type environment struct {
	t         *testing.T
	bin       binaries
	dir       string
	subnet    string   // such as "127.5.6"
	users     []string // the login user, and the user who runs the test
	variables map[string]string
	client    *http.Client
	timeout   time.Duration
	node      string // the node that steps address
	leader    string // the node that must lead, if any
	mask      *regexp.Regexp
	last      output
	events    *eventLog
}

func newEnvironment(t *testing.T, bin binaries) *environment {
	e := &environment{
		t:       t,
		bin:     bin,
		dir:     sharedTempDir(t),
		subnet:  strings.TrimSuffix(loopback.ReserveSubnet(t), "."),
		client:  &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		timeout: timeout,
	}
	self, err := user.Current()
	check(t, err)
	e.users = []string{controltest.Author(), self.Username}
	e.variables = map[string]string{"DIR": e.dir, "NET": e.subnet, "SERVER": bin.server}
	files, err := filepath.Glob("testdata/files/*")
	check(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		name := filepath.Base(file)
		text = []byte(e.expand(string(text)))
		e.writeFile(name, text)
		if strings.HasPrefix(name, "shared") {
			e.writeBundle(name, text)
		}
	}
	e.writeFile("large.json", []byte(`{"to":"`+strings.Repeat("x", 65<<10)+`"}`))
	e.writeCertificate("site", "site.example", 90*24*time.Hour)
	e.writeCertificate("shop", "shop.example", 60*24*time.Hour)
	for host := 11; host <= 14; host++ {
		e.startBackend(host)
	}
	for _, secret := range []string{"cluster.secret", "other.secret"} {
		if out := e.run(bin.server, "keygen", secret); out.status != "exit 0" {
			t.Fatal(out)
		}
	}
	return e
}

func (e *environment) writeFile(name string, data []byte) {
	path := filepath.Join(e.dir, name)
	check(e.t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(e.t, os.WriteFile(path, data, 0o644))
}

// writeBundle writes NAME.json, a request body that uploads text as a version of the shared configuration.
func (e *environment) writeBundle(name string, text []byte) {
	body, err := json.Marshal(map[string]any{
		"dir":      e.dir,
		"main":     "site.conf",
		"files":    []any{map[string]any{"name": "site.conf", "data": text}},
		"watch_ms": 0,
	})
	check(e.t, err)
	e.writeFile(name+".json", body)
}

// writeCertificate writes a self-signed certificate with its key to NAME.pem, and as a request body to NAME.json.
func (e *environment) writeCertificate(name, host string, validity time.Duration) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(e.t, err)
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: host},
		DNSNames:  []string{host},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(validity),
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(e.t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	check(e.t, err)
	certPEM := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}))
	keyPEM := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
	body, err := json.Marshal(map[string]string{"chain": certPEM, "key": keyPEM})
	check(e.t, err)
	e.writeFile(name+".pem", []byte(certPEM+keyPEM))
	e.writeFile(name+".json", body)
}

// startBackend starts a backend that fails the path /fail. The one at $NET.14 also fails its health checks.
func (e *environment) startBackend(host int) {
	listener, err := net.Listen("tcp", fmt.Sprintf("%s.%d:11000", e.subnet, host))
	check(e.t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/fail" || host == 14 {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, "hello")
	})}
	go server.Serve(listener)
	e.t.Cleanup(func() { server.Close() })
}

func (e *environment) nodeFile(node, name string) string { return filepath.Join(e.dir, node, name) }

func (e *environment) httpAddr() string { return e.subnet + "." + e.node[1:] + ":11080" }

// configure makes file the configuration of the current node. In it, {N} stands for the node's number.
func (e *environment) configure(file string) {
	text, err := os.ReadFile(filepath.Join(e.dir, file))
	check(e.t, err)
	e.writeFile(e.node+"/weir.conf", bytes.ReplaceAll(text, []byte("{N}"), []byte(e.node[1:])))
	e.writeFile(e.node+"/local/listen.conf", []byte("listen "+e.httpAddr()+"; location /admin/ { api role=admin; }\n"))
}

// start starts a node and waits for its control socket.
func (e *environment) start(node string, files []string) {
	e.node = node
	for _, file := range files {
		e.configure(file)
	}
	p, err := process.Start(process.Options{
		Name:    node,
		Program: e.bin.server,
		Args:    []string{"-c", e.nodeFile(node, "weir.conf"), "-e", "stderr"},
		LogFile: e.nodeFile(node, "output"),
	})
	check(e.t, err)
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Logf("log of %s:%s", node, process.LastLines(e.nodeFile(node, "output"), 10))
		}
		e.stop(node, true)
		p.Stop(syscall.SIGKILL, timeout)
	})
	check(e.t, p.AwaitReady(e.t.Context(), timeout, func() error {
		if out := e.call([]string{"socket", "GET", "/v2/status"}); out.status != "200" {
			return fmt.Errorf("status: %s", out)
		}
		return nil
	}))
}

// stop ends a node's process, if it runs. It reads the pid file, because an upgrade replaces the process.
func (e *environment) stop(node string, kill bool) {
	file := e.nodeFile(node, "weir.pid")
	text, err := os.ReadFile(file)
	if err != nil {
		return
	}
	defer os.Remove(file) // a killed process leaves it behind
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(e.t, err)
	p, err := process.Adopt(node, e.nodeFile(node, "output"), pid)
	if err != nil {
		return
	}
	signal := syscall.SIGQUIT
	if kill {
		signal = syscall.SIGKILL
	}
	p.Stop(signal, timeout)
}

// restoreLeader asks for a transfer of leadership if the wrong node leads, which an overloaded machine can cause.
func (e *environment) restoreLeader() {
	if e.leader == "" {
		return
	}
	client := e.socketClient(e.leader)
	status := e.request(client, "http://weir", []string{"GET", "/v2/status"})
	if strings.Contains(status.body, `"role":"follower"`) && strings.Contains(status.body, `"quorum":true`) {
		e.request(client, "http://weir", []string{"POST", "/v2/cluster/transfer"})
	}
}
