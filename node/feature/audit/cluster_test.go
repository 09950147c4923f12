package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// testCluster connects Services in memory. It is for floods and for made-up actions; cluster-test/simulation has whole nodes.
type testCluster struct {
	t         *testing.T
	nodes     []*testNode
	committed sync.Map // request IDs
	results   sync.Map // admin.ActionResult by request ID
}

type testNode struct {
	*Service
	cluster *testCluster
	name    string
	dataDir string
	stop    func()

	isCutOff, isRemoved atomic.Bool
	pushes              atomic.Int64
}

// newTestCluster starts nodes. With withDisk they have data directories.
func newTestCluster(t *testing.T, size int, withDisk bool) *testCluster {
	c := &testCluster{t: t}
	for i := range size {
		n := &testNode{cluster: c, name: fmt.Sprint("n", i+1)}
		if withDisk {
			n.dataDir = t.TempDir()
		}
		c.nodes = append(c.nodes, n)
	}
	c.start()
	return c
}

// start gives every node a new process. The nodes fetch only when they are read, so that a test sees what was pushed.
func (c *testCluster) start() {
	for _, n := range c.nodes {
		s := newService(Options{
			Cluster: n,
			DataDir: n.dataDir,
			Log:     errorlog.NewFuncLogger(errorlog.Emerg, nil),
			LookUpOutcome: func(_, requestID string) (admin.ActionResult, bool) {
				value, _ := c.results.Load(requestID)
				result, ended := value.(admin.ActionResult)
				return result, ended
			},
		})
		n.Service = s
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		if n.dataDir != "" {
			running.Go(func() { s.runJournal(ctx) })
		}
		<-s.journal.loaded
		n.stop = func() {
			cancel()
			running.Wait()
			_ = s.Close()
		}
		c.t.Cleanup(n.stop)
	}
}

func (n *testNode) SelfName() string { return n.name }

func (n *testNode) Nodes() (list []admin.Node) {
	for _, other := range n.cluster.nodes {
		if !other.isRemoved.Load() {
			isAlive := other == n || (!other.isCutOff.Load() && !n.isCutOff.Load())
			name := admin.NodeName{ID: other.name, Name: other.name}
			list = append(list, admin.Node{NodeName: name, Self: other == n, Alive: isAlive, Capabilities: capability.All})
		}
	}
	return list
}

func (n *testNode) Neighbors() []admin.Node {
	return slices.DeleteFunc(n.Nodes(), func(other admin.Node) bool { return other.Self })
}

func (n *testNode) CallNode(ctx context.Context, to admin.Node, method string, body []byte, into any) error {
	other := n.cluster.nodes[to.ID[1]-'1']
	if method == rpcPush {
		other.pushes.Add(1)
	}
	response, err := other.rpcHandlers()[method](ctx, string(body))
	if err != nil {
		return err
	}
	text := jsonLine(response)
	if max(len(body), len(text)) > transport.MaxBodySize {
		return fmt.Errorf("a message of %s is too large", method)
	}
	return json.Unmarshal(text, into)
}

func (n *testNode) WriteResult(requestID string) (admin.Result, bool) {
	_, known := n.cluster.committed.Load(requestID)
	return admin.Result{}, known
}

// entries returns the log as root sees it on the node, newest first.
func (n *testNode) entries(action string) []Entry {
	n.catchUp(n.cluster.t.Context())
	list, _ := n.find(&Filter{Action: action, Limit: maxLimit}, admin.RoleLocal)
	return list
}

// check compares the node's log, oldest first, with lines of "person action target outcome".
func (n *testNode) check(want ...string) {
	n.cluster.t.Helper()
	var got []string
	for _, e := range n.entries("") {
		got = append([]string{strings.Join(strings.Fields(fmt.Sprint(e.Person, " ", e.Action, " ", e.Target, " ", e.Outcome)), " ")}, got...)
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		n.cluster.t.Errorf("%s has\n%s\nwant\n%s", n.name, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func action(name, target string) admin.Action {
	return admin.Action{Caller: admin.Caller{Name: "ci", Role: admin.RoleAdmin}, Name: name, Role: admin.RoleOperator, Target: target}
}

func await(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for deadline := time.Now().Add(time.Minute); !isDone(); <-poll.C {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for " + what)
		}
	}
}
