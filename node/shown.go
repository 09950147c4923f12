package node

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/link"
)

// What one node shows of all: each is asked for what only it knows, at once, and those that do not answer in time, or run an
// older program, are shown without it.

// Verbs of the calls by which a node is asked for what another one shows.
const (
	verbFacts = "facts" // control.NodeFacts
	verbViews = "views" // control.View
	verbShow  = "show"  // control.Told
	verbPast  = "past"  // []consensus.Past
)

// asked answers a call with what the operator's hand says.
func (c *cluster) asked(answer func(ctx context.Context, o *operator, body string) (any, error)) link.Handler {
	return func(ctx context.Context, from link.Node, body []byte) ([]byte, error) {
		return c.amongMembers(func(body []byte) ([]byte, error) {
			o := c.operator.Load()
			if o == nil {
				return nil, errors.New("the node has just been started")
			}
			told, err := answer(ctx, o, string(body))
			if err != nil {
				return nil, err
			}
			return pack(told)
		})(ctx, from, body)
	}
}

// packFrom is the size from which on answers are compressed: of thousands of servers they would not fit into a call.
const packFrom = 256 << 10

// pack writes an answer as JSON.
func pack(answer any) ([]byte, error) {
	text, err := json.Marshal(answer)
	if err != nil || len(text) < packFrom {
		return text, err
	}
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if err == nil {
		_, err = w.Write(text)
	}
	if err == nil {
		err = w.Close()
	}
	return packed.Bytes(), err
}

// unpackLimit bounds what an answer may become.
const unpackLimit = 64 << 20

// unpack reads what pack writes.
func unpack(text []byte, into any) error {
	if bytes.HasPrefix(text, []byte{0x1f, 0x8b}) { // gzip
		r, err := gzip.NewReader(bytes.NewReader(text))
		if err != nil {
			return err
		}
		if text, err = io.ReadAll(io.LimitReader(r, unpackLimit)); err != nil {
			return err
		}
	}
	return json.Unmarshal(text, into)
}

// gather has all other nodes that are alive answer a call, and calls f with what comes of it, one after the other.
func (c *cluster) gather(ctx context.Context, verb string, f func(id string, answer []byte, err error)) {
	if c.link.Load() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, id := range c.aliveNodes()[1:] {
		calls.Go(func() {
			answer, err := c.callNode(ctx, id, verb, nil)
			mu.Lock()
			defer mu.Unlock()
			f(id, answer, err)
		})
	}
	calls.Wait()
}

// recall asks the others for changes that this node has not followed, and reports whether any has responded.
func (c *cluster) recall() (fetched bool) {
	c.gather(c.life(), verbPast, func(_ string, answer []byte, err error) {
		var list []consensus.Past
		if err == nil && unpack(answer, &list) == nil {
			c.consensus.Load().Remember(list)
			fetched = true
		}
	})
	return fetched
}

// syncHistory repeats recall until it succeeds or the cluster is closed. A snapshot has no history, and a node that has
// just joined or reconnected may not see the others in gossip yet.
func (c *cluster) syncHistory() {
	ctx := c.life()
	for backoff := arrivalPause; !c.recall() && pause(ctx, backoff); {
		backoff = min(2*backoff, arrivalLimit)
	}
}

// facts are what this node says of itself.
func (o *operator) facts() control.NodeFacts {
	agreed := o.agreement().Status()
	f := control.NodeFacts{Version: o.version, Term: agreed.Term, Index: agreed.Last, Applied: agreed.Applied, Uptime: time.Since(o.began).Milliseconds()}
	if o.cluster.resources.conf != nil {
		f.Configuration = o.cluster.feed.hash()
	}
	if o.balancer.Serves() {
		f.Loaded = o.balancer.Activity().Loaded.UTC().Truncate(time.Millisecond)
	}
	return f
}

// Nodes implements control.Node.
func (o *operator) Nodes(ctx context.Context) []control.NodeState {
	told := map[string]control.NodeFacts{string(o.cluster.self()): o.facts()}
	dead := map[string]bool{} // whose port is closed, which gossip notices seconds later
	o.cluster.gather(ctx, verbFacts, func(id string, answer []byte, err error) {
		var f control.NodeFacts
		if dead[id] = errors.Is(err, syscall.ECONNREFUSED); err == nil && unpack(answer, &f) == nil {
			told[id] = f
		}
	})
	list, differing := []control.NodeState{}, o.cluster.feed.drifts()
	for _, m := range o.members() {
		if m.Alive && dead[m.ID] {
			m.Alive, m.Since = false, time.Now()
		}
		n := control.NodeState{Name: cmp.Or(m.Name, control.Alone), ID: m.ID, Address: m.Addr, State: stateOf(&m), Since: m.Since, Role: m.Part, Self: m.Self, Differs: differing[m.ID], NodeFacts: told[m.ID]}
		n.Applied = max(n.Applied, m.Applied)
		switch {
		case o.cluster.resources.conf == nil:
			n.Role = "alone"
		case m.Part == "non-voter":
			n.Role = "learner"
		}
		if m.Self {
			n.Since = o.began
		}
		n.Since = n.Since.UTC().Truncate(time.Millisecond)
		list = append(list, n)
	}
	return list
}

// stateOf tells in a word how a node is.
func stateOf(m *control.Member) string {
	switch {
	case m.Stopped:
		return "left"
	case !m.Alive:
		return "unreachable"
	case m.Draining:
		return "draining"
	case !m.Ready && !m.Self:
		return "starting"
	}
	return "up"
}

// view is what this node sees of servers.
func (o *operator) view() control.View {
	v := control.View{Node: control.Alone, Down: map[string]control.PeerView{}}
	if conf := o.cluster.resources.conf; conf != nil {
		v.Node = conf.Node
	}
	for _, u := range o.balancer.UpstreamConfigs() {
		shut := o.balancer.Shut(u.Key())
		if len(shut) == 0 {
			continue
		}
		edits, _ := o.cluster.state().Upstream(u.Key())
		checks := map[string]health.PeerStatus{}
		for _, c := range o.balancer.Checked(u.Key()) {
			checks[c.Peer.Addr] = c
		}
		for _, p := range shut {
			seen := control.PeerView{State: p.State.String()}
			order, ordered := edits.Orders.Get(consensus.ServerID(p.AdminID))
			if !ordered {
				order, ordered = edits.Orders.Get(consensus.ServerID(p.Line))
			}
			switch c := checks[p.Text]; {
			case p.State == upstream.StateUnavail:
				seen.Reason, seen.Since = shutReason, time.Now().Add(-p.For)
			case p.State == upstream.StateUnhealthy:
				seen.Reason, seen.Since = c.Why, c.Since
			case ordered:
				seen.Reason, seen.Since = cmp.Or(order.Why, fmt.Sprintf("ordered by %s", order.Who)), time.UnixMilli(order.Since)
			}
			seen.Since = seen.Since.UTC().Round(time.Second) // of some it is worked out each time, and has to come to the same
			v.Down[control.HexID(p.ID)] = seen
		}
	}
	return v
}

// Views implements control.Node.
func (o *operator) Views(ctx context.Context) []control.View {
	list := []control.View{o.view()}
	o.cluster.gather(ctx, verbViews, func(_ string, answer []byte, err error) {
		var v control.View
		if err == nil && unpack(answer, &v) == nil {
			list = append(list, v)
		}
	})
	return list
}

// read answers a request to read something of the contract.
func (o *operator) read(ctx context.Context, path string) (t control.Told, err error) {
	status, answer := o.get(ctx, path)
	text, err := json.Marshal(answer)
	return control.Told{Status: status, Body: text}, err
}

// Ask implements control.Node.
func (o *operator) Ask(ctx context.Context, node, path string) (t control.Told, err error) {
	at, err := o.memberOf(node)
	if err != nil {
		return t, err
	}
	if at.Self {
		return o.read(ctx, path)
	}
	return t, o.askMember(ctx, at, verbShow, []byte(path), &t)
}

// memberOf finds a node by its name or id.
func (o *operator) memberOf(node string) (control.Member, error) {
	list := o.members()
	i := slices.IndexFunc(list, func(m control.Member) bool { return cmp.Or(m.Name, control.Alone) == node || m.ID == node })
	if i < 0 {
		return control.Member{}, &control.Failure{Code: control.NodeNotFound, Text: fmt.Sprintf("there is no node %q", node)}
	}
	return list[i], nil
}

// askMember has another node answer a call, whose answer is read into into.
func (o *operator) askMember(ctx context.Context, m control.Member, verb string, body []byte, into any) error {
	answer, err := o.cluster.callNode(ctx, m.ID, verb, body)
	refused, told := errors.AsType[*link.CallError](err)
	said, spoke := errors.AsType[*link.HandlerError](err)
	switch {
	case err == nil:
		err = unpack(answer, into)
	case told && refused.Undone && spoke:
		return &control.Failure{Code: control.NodesOlder, Text: fmt.Sprintf("node %q runs an older version, which does not know what it is asked", m)}
	case spoke:
		return &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q refuses: %s", m, said)}
	}
	if err != nil {
		return &control.Failure{Code: control.NodeSilent, Text: fmt.Sprintf("node %q does not answer: %v", m, err)}
	}
	return nil
}
