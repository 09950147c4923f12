package matrix

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
	"github.com/weir-lb/weir/node/pidfile"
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
	*harness.Node
	c      *cluster
	binary string        // of its process and its commands
	disk   *harness.Disk // nil unless the condition needs it
}

func (c *cluster) newNode(machine *harness.Node) *node {
	n := &node{Node: machine, c: c, binary: c.machines.Binary}
	n.Host.UseNameServer(c.services.host.Addr)
	n.HTTP = ownServer
	n.MainConf = fmt.Sprintf("shared_config { write %s; local %s; }\n", n.Path("cache"), n.Path("local"))
	harness.WriteTree(c.t, n.Path(""), map[string]string{localInclude: ""})
	c.must(os.Mkdir(n.Path("cache"), 0o755))
	return n
}

func (n *node) String() string { return n.Name }

// launch starts the node and waits for its control socket. It may be unable to serve clients.
func (n *node) launch() {
	current := n.Cluster.Binary
	n.Cluster.Binary = n.binary
	n.Launch()
	n.Cluster.Binary = current
	n.MarkUp()
	n.c.must(n.AwaitReady(n.c.t.Context(), awaitTimeout, func() error {
		_, err := n.health()
		return err
	}))
}

// trackUpgrade follows the node to the process that has replaced it, if there is one.
func (n *node) trackUpgrade() {
	if _, err := n.executable(); err == nil {
		n.AdoptNewProcess()
	}
}

// executable returns the binary of the process in the node's pid file.
func (n *node) executable() (string, error) {
	return os.Readlink(fmt.Sprintf("/proc/%d/exe", n.CurrentPID()))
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

func (n *node) runUnrecorded(args ...string) result {
	r := result{via: n, command: "weir " + strings.Join(args, " ")}
	var output bytes.Buffer
	cmd := n.Host.Command(n.binary, append(args[:len(args):len(args)], "-p", n.Path(""), "-c", "weir.conf")...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		output.WriteString(err.Error())
	} else {
		defer time.AfterFunc(commandTimeout, func() { _ = cmd.Process.Kill() }).Stop() // it may just have exited
		_ = cmd.Wait()                                                                 // the exit code is returned
	}
	r.exitCode = cmd.ProcessState.ExitCode()
	r.output = output.String()
	return r
}

// control returns a client for the control socket, which is next to the pid file if the node has started on a failed disk.
func (n *node) control() *controltest.Client {
	fallback := pidfile.ControlSocketPath(n.Path("weir.pid"))
	if _, err := os.Stat(fallback); err == nil {
		return controltest.NewClient(fallback)
	}
	return n.Client()
}

// query calls the node's control socket.
func query[T any](n *node, call func(*controltest.Client, context.Context) (T, error)) (response T, err error) {
	if n.Frozen.Load() {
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
	if n.Frozen.Load() {
		return errFrozen.Error()
	}
	body, _ := n.c.get(n.Addr, path)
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
	if n.Frozen.Load() {
		return nil, errFrozen
	}
	ctx, cancel := context.WithTimeout(n.c.t.Context(), requestTimeout)
	defer cancel()
	conn, err := n.Cluster.Clients.Dial(ctx, "tcp", net.JoinHostPort(n.Host.Addr.String(), port))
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
