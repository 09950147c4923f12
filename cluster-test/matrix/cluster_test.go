package matrix

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/keyvals"
)

const (
	// awaitTimeout bounds the wait for an outcome. It covers a busy machine, and the 30 s between attempts to restart Raft.
	awaitTimeout = 90 * time.Second
	// Polls become less frequent, so that they do not take the CPU from the nodes that they wait for.
	pollInterval    = 500 * time.Millisecond
	maxPollInterval = 3 * time.Second
)

// cluster is weir's nodes with virtual IPs, a shared configuration and the services that it uses, in a network of their own.
type cluster struct {
	t        *testing.T
	machines backend
	clients  computer
	nodes    []*node // the members
	spare    *node   // a machine for the operations that change the membership
	services *services
	site     site
	client   *http.Client
	record   *record // of the current cell
	started  bool
	serial   int // for unique
}

// newCluster starts the services, and prepares the nodes for a cell.
func newCluster(t *testing.T, machines backend, first *record) *cluster {
	c := &cluster{t: t, machines: machines, clients: machines.clients(), record: first}
	c.services = startServices(t, machines.addComputer("services"), c.clients)
	c.client = &http.Client{Timeout: requestTimeout, Transport: &http.Transport{DialContext: c.clients.dial, DisableKeepAlives: true}}
	all := machines.machines(c.services.host.ip)
	for _, m := range all[:len(all)-1] {
		c.nodes = append(c.nodes, c.newNode(m))
	}
	c.spare = c.newNode(all[len(all)-1])
	c.setUpRouting()
	return c
}

// runCell runs the cell of a record.
func (c *cluster) runCell(r *record) {
	c.record = r
	defer c.finishCell()
	c.start()
	runTrial(c, r.cell)
}

// start forms the cluster and applies the site, unless an earlier cell has.
func (c *cluster) start() {
	if c.started {
		return
	}
	c.started = true
	for _, n := range c.nodes {
		n.writeConf()
		n.launch()
	}
	c.machines.awaitFormed()
	c.mustApply(func(*site) {})
	c.awaitConvergence(nil, func() error { return nil })
}

// finishCell prepares the cleanup, and keeps the logs if the cell has failed.
func (c *cluster) finishCell() {
	for _, n := range c.allMachines() {
		n.trackUpgrade()
		if !c.t.Failed() {
			continue
		}
		for _, name := range []string{"error.log", "output", "weir.conf"} {
			if err := c.record.keep(n.Name+"."+name, n.Path(name)); err != nil {
				c.t.Error(err)
			}
		}
	}
}

func (c *cluster) allMachines() []*node { return append(slices.Clone(c.nodes), c.spare) }

// unique returns a name that the cluster has not used yet.
func (c *cluster) unique(prefix string) string {
	c.serial++
	return fmt.Sprint(prefix, c.serial)
}

// fatalf fails the cell.
func (c *cluster) fatalf(format string, args ...any) {
	c.t.Helper()
	c.record.logf("FAILED: "+format, args...)
	c.t.Fatalf("%s: %s", c.record.cell.name(), fmt.Sprintf(format, args...))
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.fatalf("%v", err)
	}
}

// await polls until check succeeds, and fails the cell on timeout.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	deadline := time.Now().Add(awaitTimeout)
	for pause := pollInterval; ; pause = min(pause+pollInterval/2, maxPollInterval) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.fatalf("timed out waiting for %s: %v", what, err)
		}
		<-time.After(pause)
	}
}

// requestIDOption matches the option with which a command says that it can be repeated safely.
var requestIDOption = regexp.MustCompile(`--request \w+`)

// mustRun runs a command that prepares an operation, and returns its output.
func (c *cluster) mustRun(via *node, args ...string) string {
	c.t.Helper()
	run := func(options ...string) result {
		return repeatWithoutQuorum(func(via *node) result { return via.runUnrecorded(slices.Concat(args, options)...) }, via)
	}
	r := run()
	if id := requestIDOption.FindString(r.output); r.exitCode == exitOutcomeUnknown && id != "" { // an election has interrupted it
		r = run(strings.Fields(id)...)
		if strings.Contains(r.output, "nothing was changed") {
			r = run()
		}
	}
	if r.exitCode != 0 {
		c.fatalf("%v: exit code %d\n%s", r, r.exitCode, r.output)
	}
	c.record.logf("%v", r)
	return r.output
}

// repeatWithoutQuorum runs a command on a working node, and repeats it for a while if it fails for lack of a leader. On a busy
// machine, even a healthy cluster has elections.
func repeatWithoutQuorum(run func(via *node) result, via *node) result {
	deadline := time.Now().Add(awaitTimeout / 2)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	r := run(via)
	for r.lackedLeader() && time.Now().Before(deadline) {
		<-tick.C
		r = run(via)
	}
	return r
}

// setKey writes a key-value entry through a node, without a line in the transcript.
func (c *cluster) setKey(via *node, key, value string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	defer cancel()
	_, err := via.control().EditKeyval(ctx, "flags", keyvals.Edit{Key: key, Value: &value})
	return err
}

// withRole returns the members that have a role in Raft, according to via.
func (c *cluster) withRole(via *node, role string) (list []*node) {
	members, _ := via.members() // an error leaves the list empty
	for _, n := range c.allMachines() {
		if members[n.Name].Role == role {
			list = append(list, n)
		}
	}
	return list
}

func (c *cluster) awaitLeader() (leader *node) {
	c.await("a leader", func() error {
		leaders := c.withRole(c.nodes[0], admin.RoleLeader)
		if len(leaders) != 1 {
			return fmt.Errorf("%s knows %d", c.nodes[0], len(leaders))
		}
		leader = leaders[0]
		return nil
	})
	return leader
}

// arrangeLeader transfers the leadership until n has it, or does not.
func (c *cluster) arrangeLeader(n *node, leads bool) {
	c.await("the transfer of the leadership", func() error {
		leader := c.awaitLeader()
		if (leader == n) == leads {
			return nil
		}
		return errors.New(leader.weir("cluster", "transfer").output)
	})
}

// nodeAfter returns the member that follows n in a circle.
func (c *cluster) nodeAfter(n *node) *node { return c.nodes[(slices.Index(c.nodes, n)+1)%len(c.nodes)] }
