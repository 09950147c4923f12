package consensus

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// The input and output of a client operation on one server.
type (
	call struct {
		server state.ServerID
		kind   string // add, edit, remove, read
		weight int
	}
	outcome struct {
		code    state.ResultCode
		weight  int // the weight read, or 0 if the server does not exist
		unknown bool
	}
)

// serverModel returns the sequential specification of one server. Its state is the weight, or 0 while the server does
// not exist.
func serverModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(all []porcupine.Operation) [][]porcupine.Operation {
			parts := map[state.ServerID][]porcupine.Operation{}
			for _, o := range all {
				id := o.Input.(call).server
				parts[id] = append(parts[id], o)
			}
			var list [][]porcupine.Operation
			for _, p := range parts {
				list = append(list, p)
			}
			return list
		},
		Init: func() any { return 0 },
		Step: func(st, input, output any) (bool, any) {
			was := st.(int)
			in := input.(call)
			out := output.(outcome)
			next := was
			code := state.Accepted
			switch {
			case in.kind == "read":
				return out.weight == was, was
			case in.kind == "add":
				next = in.weight
			case was == 0:
				code = state.NotFound
			case in.kind == "edit":
				next = in.weight
			default:
				next = 0
			}
			return out.unknown || out.code == code, next
		},
	}
}

// history records client operations for the linearizability check.
type history struct {
	clock atomic.Int64 // logical clock, incremented on each call and return
	mu    sync.Mutex
	ops   []porcupine.Operation
}

func (h *history) add(client int, in call, from int64, out outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := porcupine.Operation{ClientId: client, Input: in, Call: from, Output: out, Return: h.clock.Add(1)}
	if out.unknown {
		o.Return = math.MaxInt64 // it may take effect at any later time
	}
	h.ops = append(h.ops, o)
}

func (in call) change() state.Change {
	at := state.Target{Upstream: "app", ID: in.server}
	switch in.kind {
	case "add":
		return &state.AddServer{Target: at, Server: config.ServerLine{Address: "a:80", ServerParams: config.ServerParams{Weight: in.weight}}}
	case "edit":
		return &state.EditServer{Target: at, Edit: config.ServerEdit{Weight: &in.weight}}
	}
	return &state.RemoveServer{Target: at}
}

// do performs and records one client operation on a running node.
func (h *history) do(t *testing.T, client int, node *testNode, in call) {
	from := h.clock.Add(1)
	c := node.up()
	if in.kind == "read" {
		s, err := c.Read(t.Context())
		if err != nil {
			t.Errorf("read: %v", err)
			return
		}
		e, _ := s.Upstream("app")
		a, _ := e.Added.Get(in.server)
		h.add(client, in, from, outcome{weight: a.Server.Weight})
		return
	}
	r, err := c.Propose(t.Context(), state.Command{Actor: "test", Change: in.change()})
	var unknown *OutcomeUnknownError
	if err != nil && !errors.As(err, &unknown) {
		t.Errorf("%s: %v", in.kind, err)
		return
	}
	h.add(client, in, from, outcome{code: r.Code, unknown: err != nil})
}

// numClients is the number of concurrent clients.
const numClients = 200

// The leader is killed while 200 clients change an upstream's servers and others read. No client sees an error, and
// each server's history is linearizable.
func TestNothingIsLostWhenTheLeaderDies(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for _, nodes := range []int{3, 5} {
			w := startCluster(t, nodes, inMemory)
			leader, others := w.leader()
			h := &history{}
			var running, amid sync.WaitGroup
			amid.Add(numClients)
			for client := range numClients {
				running.Go(func() {
					kinds := []string{"add", "edit", "remove", "read", "edit"}
					for step := range 3 {
						in := call{state.ServerID(1 + client%20), kinds[(client/20+step)%len(kinds)], 1 + client*10 + step}
						h.do(t, client, others[client%len(others)], in)
						if step == 0 {
							amid.Done()
						}
					}
				})
			}
			amid.Wait()
			leader.kill()
			running.Wait()
			if got := porcupine.CheckOperationsTimeout(serverModel(), h.ops, 30*time.Second); got != porcupine.Ok {
				t.Errorf("%d nodes: the history of %d operations is %v", nodes, len(h.ops), got)
			}
			h.checkModelDetectsLoss(t, others)
			leader.start() // it rejoins as a follower
			w.eventually("the same state everywhere", func() bool { return w.statesEqual() })
		}
	})
}

// checkModelDetectsLoss checks that the model rejects a history in which an acknowledged write is lost.
func (h *history) checkModelDetectsLoss(t *testing.T, nodes []*testNode) {
	t.Helper()
	lost := append([]porcupine.Operation(nil), h.ops...)
	now := h.clock.Add(1)
	add := call{server: 99, kind: "add", weight: 1}
	read := call{server: 99, kind: "read"}
	lost = append(lost, porcupine.Operation{Input: add, Output: outcome{}, Call: now, Return: now + 1},
		porcupine.Operation{Input: read, Output: outcome{}, Call: now + 2, Return: now + 3})
	if got := porcupine.CheckOperationsTimeout(serverModel(), lost, 30*time.Second); got != porcupine.Illegal {
		t.Errorf("linearizability of a lost write = %v", got)
	}
	for _, n := range nodes {
		if n.up() == nil {
			t.Errorf("%s is down", n.o.Name)
		}
	}
}

// statesEqual reports whether all running nodes have byte-identical states.
func (n *network) statesEqual() bool {
	var first []byte
	for _, node := range n.all() {
		c := node.up()
		if c == nil {
			continue
		}
		b := snapshot(n.t, c.State())
		if first == nil {
			first = b
		}
		if string(b) != string(first) {
			return false
		}
	}
	return true
}
