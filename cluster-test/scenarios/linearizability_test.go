package scenarios

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

// serverOp is an operator's read or change of a server in the upstream "many".
type serverOp struct {
	server string
	kind   string // add, edit, remove, read
	weight int
}

// The result of a read is the server's weight, or 0 if it does not exist. The result of a change is one of these.
const (
	opSucceeded = -1
	opRejected  = -2 // the server to add existed, or the one to change did not
	opUnknown   = -3 // no definite response
)

// opHistory records the operations on all nodes and their results, for a linearizability check.
type opHistory struct {
	cluster *harness.Cluster
	subnet  int          // gives each history its own server addresses
	clock   atomic.Int64 // logical clock; ticks at each call and return

	mu      sync.Mutex
	ops     []porcupine.Operation
	longest time.Duration // latency of the slowest change
	failed  []error       // errors that an operator should never see
}

// record adds a finished operation to the history, with the last error that it got, if any.
func (b *opHistory) record(operator int, what serverOp, from int64, result int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := porcupine.Operation{ClientId: operator, Input: what, Call: from, Output: result, Return: b.clock.Add(1), Metadata: err}
	if result == opUnknown {
		o.Return = math.MaxInt64 // it may still commit at any time
	}
	b.ops = append(b.ops, o)
}

// runOperator performs random operations in sequence on one node, or on another if that node is down.
func (b *opHistory) runOperator(ctx context.Context, operator, servers int) {
	rng := rand.New(rand.NewPCG(uint64(operator), 0))
	for weight := 1; ctx.Err() == nil; weight++ {
		server := b.server(rng.IntN(servers))
		switch kind := []string{"add", "edit", "remove", "edit", "read"}[rng.IntN(5)]; kind {
		case "read":
			b.read(ctx, b.node(operator), operator, servers)
		default:
			b.change(ctx, operator, serverOp{server, kind, 1 + weight%100})
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (b *opHistory) server(i int) string { return fmt.Sprintf("10.0.%d.%d:80", b.subnet, i) }

// node returns the node that an operator uses.
func (b *opHistory) node(operator int) *harness.Node {
	nodes := b.cluster.Running()
	if len(nodes) == 0 {
		return b.cluster.Nodes[0]
	}
	return nodes[operator%len(nodes)]
}

// read lists all servers with a linearizable read on n.
func (b *opHistory) read(ctx context.Context, n *harness.Node, operator, servers int) {
	from := b.clock.Add(1)
	client := n.Client()
	client.LinearizableReads = true
	u, err := client.Upstream(ctx, "many")
	if err != nil {
		return // a failed read adds nothing to the history
	}
	weights := map[string]int{}
	for _, s := range u.Servers {
		weights[s.Server] = 1
		if s.Weight != nil {
			weights[s.Server] = *s.Weight
		}
	}
	for i := range servers {
		server := b.server(i)
		b.record(operator, serverOp{server: server, kind: "read"}, from, weights[server], nil)
	}
}

// change changes a server. It retries while there is no leader, and retries with the same request ID if the outcome is
// unknown, as the API specifies.
func (b *opHistory) change(ctx context.Context, operator int, what serverOp) {
	from := b.clock.Add(1)
	startedAt := time.Now()
	open := false
	request := admin.NewRequestID()
	for {
		err := what.send(ctx, b.node(operator), request)
		var apiErr *admin.Error
		var unreachable *control.UnreachableError
		errors.As(err, &apiErr)
		switch {
		case err == nil:
			b.recordLatency(time.Since(startedAt), nil)
			b.record(operator, what, from, opSucceeded, nil)
			return
		case apiErr != nil && (apiErr.Code == admin.Conflict || apiErr.Code == admin.ServerNotFound):
			result := opRejected
			if open { // an earlier attempt may still commit
				result = opUnknown
			}
			b.record(operator, what, from, result, err)
			return
		case apiErr != nil && apiErr.Code == admin.OutcomeUnknown:
			open = true
		case apiErr != nil && apiErr.Code != admin.NoQuorum, apiErr == nil && !errors.As(err, &unreachable):
			b.recordLatency(0, fmt.Errorf("%+v: %w", what, err))
		}
		select {
		case <-ctx.Done():
			if open {
				b.record(operator, what, from, opUnknown, err)
			}
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (b *opHistory) recordLatency(took time.Duration, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.longest = max(b.longest, took)
	if err != nil {
		b.failed = append(b.failed, err)
	}
}

// send sends the operation to a node.
func (d serverOp) send(ctx context.Context, n *harness.Node, request string) error {
	client := n.Client()
	client.RequestID = request
	weight := servers.Parameters{Weight: &d.weight}
	var err error
	switch d.kind {
	case "add":
		_, err = client.AddServer(ctx, "many", servers.AddServerRequest{Server: d.server, Parameters: weight})
	case "edit":
		_, err = client.EditServer(ctx, "many", d.server, servers.ServerEdit{Parameters: weight})
	default:
		_, err = client.RemoveServer(ctx, "many", d.server)
	}
	return err
}

// serverModel is the sequential specification of one server. Its state is the weight, or 0 while it does not exist.
func serverModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(all []porcupine.Operation) (list [][]porcupine.Operation) {
			parts := map[string][]porcupine.Operation{}
			for _, o := range all {
				server := o.Input.(serverOp).server
				parts[server] = append(parts[server], o)
			}
			for _, p := range parts {
				list = append(list, p)
			}
			return list
		},
		Init: func() any { return 0 },
		Step: func(state, input, output any) (bool, any) {
			weight := state.(int)
			in := input.(serverOp)
			result := output.(int)
			if in.kind == "read" {
				return result == weight, weight
			}
			switch in.kind {
			case "add":
				if result == opRejected {
					return weight != 0, weight
				}
				return true, in.weight // of two concurrent adds, the later one wins
			case "remove":
				in.weight = 0
			}
			if weight == 0 {
				return result != opSucceeded, 0
			}
			return result != opRejected, in.weight
		},
	}
}

// check fails the test if the history is not linearizable per server, as when an acknowledged write is lost, or if an
// operator got an unexpected error.
func (b *opHistory) check(t *testing.T) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failed) > 0 {
		t.Errorf("admin operations returned %d errors; the first: %v", len(b.failed), b.failed[0])
	}
	for _, ops := range serverModel().Partition(b.ops) {
		if got := porcupine.CheckOperationsTimeout(serverModel(), ops, harness.Timeout); got != porcupine.Ok {
			t.Errorf("admin operations are not linearizable: %v\n%s", got, describeViolation(ops))
		}
	}
}

// historyAt returns what was known of a history at a given time. Changes still in progress have an unknown outcome.
func historyAt(ops []porcupine.Operation, now int64) (known []porcupine.Operation) {
	for _, o := range ops {
		if o.Return > now {
			if o.Call > now || o.Input.(serverOp).kind == "read" {
				continue
			}
			o.Output = opUnknown
			o.Return = math.MaxInt64
		}
		known = append(known, o)
	}
	return known
}

// describeViolation formats the first result that makes a history not linearizable, after the operations that led up to it.
func describeViolation(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	first := sort.Search(len(ops)-1, func(i int) bool {
		return porcupine.CheckOperationsTimeout(serverModel(), historyAt(ops, ops[i].Return), harness.Timeout) != porcupine.Ok
	})
	var text strings.Builder
	for i, o := range ops {
		if i >= first-15 && o.Call < ops[first].Return {
			fmt.Fprintf(&text, "%d from %d to %d: %+v: %d", o.ClientId, o.Call, o.Return, o.Input, o.Output)
			if o.Metadata != nil {
				fmt.Fprintf(&text, " (%v)", o.Metadata)
			}
			if i == first {
				text.WriteString(" <- violation")
			}
			text.WriteByte('\n')
		}
	}
	return text.String()
}

// TestDescribeViolation checks that a read of a concurrent change's value is not reported in place of the real violation.
func TestDescribeViolation(t *testing.T) {
	t.Parallel()
	got := describeViolation([]porcupine.Operation{
		{Call: 1, Return: 3, Input: serverOp{"a", "read", 0}, Output: 3},
		{Call: 2, Return: 4, Input: serverOp{"a", "add", 3}, Output: opSucceeded},
		{Call: 5, Return: 6, Input: serverOp{"a", "edit", 5}, Output: opRejected, Metadata: "no such server"},
		{Call: 7, Return: 8, Input: serverOp{"a", "read", 0}, Output: 3},
	})
	if want := "kind:edit weight:5}: -2 (no such server) <- violation\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant the suffix %q", got, want)
	}
}

// TestLinearizabilityModel checks that the model detects a lost change and a change to a removed server.
func TestLinearizabilityModel(t *testing.T) {
	t.Parallel()
	checkOps := func(ops ...any) porcupine.CheckResult {
		b := opHistory{}
		for i := 0; i < len(ops); i += 2 {
			b.record(i, ops[i].(serverOp), b.clock.Add(1), ops[i+1].(int), nil)
		}
		return porcupine.CheckOperationsTimeout(serverModel(), b.ops, harness.Timeout)
	}
	add := serverOp{"a", "add", 3}
	edit := serverOp{"a", "edit", 5}
	remove := serverOp{"a", "remove", 0}
	read := serverOp{"a", "read", 0}
	for name, c := range map[string]struct {
		want porcupine.CheckResult
		got  porcupine.CheckResult
	}{
		"no failure": {
			porcupine.Ok,
			checkOps(edit, opRejected, add, opSucceeded, read, 3, edit, opSucceeded, read, 5, remove, opSucceeded, read, 0),
		},
		"a change with unknown outcome commits": {porcupine.Ok, checkOps(add, opSucceeded, edit, opUnknown, read, 3, read, 5, remove, opSucceeded)},
		"a change is lost":                      {porcupine.Illegal, checkOps(add, opSucceeded, edit, opSucceeded, read, 3)},
		"a removed server is changed":           {porcupine.Illegal, checkOps(add, opSucceeded, remove, opSucceeded, edit, opSucceeded)},
		"a read is stale":                       {porcupine.Illegal, checkOps(add, opSucceeded, edit, opUnknown, read, 5, read, 3)},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", name, c.got, c.want)
		}
	}
}
