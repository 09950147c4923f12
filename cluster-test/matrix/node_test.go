package matrix

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
	"github.com/weir-lb/weir/node/process/pidfile"
)

const (
	requestTimeout = 15 * time.Second
	// commandTimeout is longer than the deadline of every command.
	commandTimeout = 150 * time.Second
)

// errFrozen saves the wait for a node that cannot respond.
var errFrozen = errors.New("the node is frozen")

// node is one machine of a cluster.
type node struct {
	machine
	Name        string
	c           *cluster
	ip          netip.Addr
	clusterAddr netip.AddrPort

	mainConf, clusterLines string // for writeConf
}

func (c *cluster) newNode(m machine) *node {
	n := &node{machine: m, c: c}
	n.Name, n.clusterAddr = m.identity()
	n.ip = n.clusterAddr.Addr()
	n.mainConf = fmt.Sprintf("shared_config { write %s; local %s; }\n", n.Path("cache"), n.Path("local"))
	n.clusterLines = fmt.Sprintf("address %s/24 gateway=%v;", virtualIP, c.services.host.ip)
	harness.WriteTree(c.t, n.Path(""), map[string]string{localInclude: ""})
	c.must(os.Mkdir(n.Path("cache"), 0o755))
	return n
}

func (n *node) String() string { return n.Name }

func (n *node) raftPort() uint16 { return n.clusterAddr.Port() + 1 }

func (n *node) writeConf() { n.configure(n.mainConf, n.clusterLines, ownServer) }

// launch starts the node and waits for its control socket. It may be unable to serve clients.
func (n *node) launch() {
	n.Launch()
	n.c.await("the control socket of "+n.Name, func() error {
		_, err := n.health()
		return err
	})
}

// result is what a command has reported.
type result struct {
	via      *node
	command  string
	exitCode int // -1 if it was still running after commandTimeout
	output   string
}

func (r result) String() string { return fmt.Sprintf("%q on %s", r.command, r.via) }

// lackedLeader reports whether the command has changed nothing, or has undone its change, because there was no leader.
func (r result) lackedLeader() bool {
	return r.exitCode == exitNoQuorum || (r.exitCode == 1 && strings.Contains(r.output, "reverted because the leader did not respond"))
}

// weir runs a command on the node.
func (n *node) weir(args ...string) result {
	r := n.runUnrecorded(args...)
	n.c.record.logf("%v: exit code %d\n%s", r, r.exitCode, r.output)
	return r
}

// editAndRun adds directives to the node's own file and runs a command. If that fails, it removes only these directives again.
func (n *node) editAndRun(directives string, args ...string) result {
	edit := func(change func(string) string) {
		text, err := os.ReadFile(n.Path("weir.conf"))
		if err := errors.Join(err, os.WriteFile(n.Path("weir.conf"), []byte(change(string(text))), 0o644)); err != nil {
			n.c.t.Error(err)
		}
	}
	edit(func(text string) string { return text + directives })
	r := n.weir(args...)
	if r.exitCode != 0 {
		edit(func(text string) string { return strings.Replace(text, directives, "", 1) })
	}
	return r
}

func (n *node) runUnrecorded(args ...string) result {
	r := result{via: n, command: "weir " + strings.Join(args, " ")}
	r.exitCode, r.output = n.run(args)
	return r
}

// control returns a client for the control socket, which is next to the pid file if the node has started on a failed disk.
func (n *node) control() *controltest.Client {
	path := pidfile.ControlSocketPath(n.Path("weir.pid"))
	if _, err := os.Stat(path); err != nil {
		path = control.SocketPath(n.Path("data"))
	}
	client := controltest.NewClient(path)
	client.Host = n.shell()
	return client
}

// query calls the node's control socket.
func query[T any](n *node, call func(*controltest.Client, context.Context) (T, error)) (response T, err error) {
	if n.isFrozen() {
		return response, errFrozen
	}
	ctx, cancel := context.WithTimeout(n.c.t.Context(), requestTimeout)
	defer cancel()
	return call(n.control(), ctx)
}

func (n *node) health() (monitor.Health, error) { return query(n, (*controltest.Client).Health) }

// leadership returns the ID of the leader that the node knows, or "".
func (n *node) leadership() string {
	status, err := query(n, (*controltest.Client).Status)
	if err != nil || status.Cluster == nil || status.Cluster.Leader == nil {
		return ""
	}
	return status.Cluster.Leader.ID
}

// members returns the members that the node knows, by name.
func (n *node) members() (map[string]members.Member, error) {
	list, err := query(n, (*controltest.Client).Members)
	byName := map[string]members.Member{}
	for _, m := range list {
		byName[m.Name] = m
	}
	return byName, err
}

// get returns the body that a client gets from the node, or the error.
func (n *node) get(path string) string {
	if n.isFrozen() {
		return errFrozen.Error()
	}
	body, _ := n.c.get(fmt.Sprint(n.ip, ":", httpPort), path)
	return body
}

// get returns the body that a client gets from addr, or the error.
func (c *cluster) get(addr, path string) (string, http.Header) {
	response, err := c.client.Get("http://" + addr + path)
	if err != nil {
		return err.Error(), nil
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error(), nil
	}
	return strings.TrimSpace(string(body)), response.Header
}

// sample returns the sorted, distinct bodies of several requests.
func (n *node) sample(path string) string {
	bodies := map[string]bool{}
	for range 12 {
		bodies[n.get(path)] = true
	}
	return strings.Join(harness.SortedKeys(bodies), " ")
}

func (n *node) isReady() bool { return n.get("/ready") == "ready" }

// certificate returns the certificate that a client gets from the node for a name.
func (n *node) certificate(name string) (*x509.Certificate, error) {
	chain, err := n.certificateChain("443", name)
	if err != nil {
		return nil, err
	}
	return chain[0], nil
}

func (n *node) certificateChain(port, name string) ([]*x509.Certificate, error) {
	if n.isFrozen() {
		return nil, errFrozen
	}
	ctx, cancel := context.WithTimeout(n.c.t.Context(), requestTimeout)
	defer cancel()
	conn, err := n.c.clients.dial(ctx, "tcp", net.JoinHostPort(n.ip.String(), port))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true}) //nolint:gosec // the caller inspects it
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return client.ConnectionState().PeerCertificates, nil
}
