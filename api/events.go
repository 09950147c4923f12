package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// All subscribers receive the same bytes once a second. Polling runs only while there is a subscriber.

const (
	eventInterval = time.Second
	// eventBacklog is how many intervals a subscriber may lag behind before it is disconnected.
	eventBacklog   = 8
	maxSubscribers = 100
)

// eventHub fans server-sent events out to subscribers.
type eventHub struct {
	mu          sync.Mutex
	subscribers map[chan []byte]bool
	stopPolling context.CancelFunc // nil while not polling
}

// subscribe adds a subscriber, and starts poll for the first one. It returns nil if there are too many.
func (e *eventHub) subscribe(poll func(context.Context)) chan []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.subscribers) >= maxSubscribers {
		return nil
	}
	if e.stopPolling == nil {
		var ctx context.Context
		ctx, e.stopPolling = context.WithCancel(context.Background())
		e.subscribers = map[chan []byte]bool{}
		go poll(ctx)
	}
	ch := make(chan []byte, eventBacklog)
	e.subscribers[ch] = true
	return ch
}

// unsubscribe removes a subscriber, and stops polling after the last one.
func (e *eventHub) unsubscribe(ch chan []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.drop(ch)
}

func (e *eventHub) drop(ch chan []byte) {
	if !e.subscribers[ch] {
		return
	}
	delete(e.subscribers, ch)
	close(ch)
	if len(e.subscribers) == 0 {
		e.stopPolling()
		e.stopPolling = nil
	}
}

// broadcast sends text to all subscribers. It disconnects slow ones, which reconnect and fetch the full state again.
func (e *eventHub) broadcast(text []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for ch := range e.subscribers {
		select {
		case ch <- text:
		default:
			e.drop(ch)
		}
	}
}

// close disconnects all subscribers.
func (e *eventHub) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for ch := range e.subscribers {
		e.drop(ch)
	}
}

// streamEvents responds with a stream of server-sent events.
func streamEvents(c *call) (int, any, error) {
	node, err := c.requireNode()
	if err != nil {
		return 0, nil, err
	}
	ch := c.events.subscribe(func(ctx context.Context) { c.Server.pollEvents(ctx, node) })
	if ch == nil {
		return 0, nil, fail(http.StatusServiceUnavailable, "TooManyReaders", "%d clients read events already", maxSubscribers)
	}
	return http.StatusOK, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer c.events.unsubscribe(ch)
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		out := http.NewResponseController(w)
		_, err := fmt.Fprintf(w, "retry: %d\n\n", eventInterval.Milliseconds())
		for err == nil && out.Flush() == nil {
			select {
			case text, more := <-ch:
				if !more {
					return
				}
				_, err = w.Write(text)
			case <-r.Context().Done():
				return
			}
		}
	}), nil
}

// pollEvents broadcasts changes once a second until ctx ends. It disconnects all subscribers when this node drains or
// reloads, because a request pins the configuration that it started with.
func (s *Server) pollEvents(ctx context.Context, node control.Node) {
	tick := time.NewTicker(eventInterval)
	defer tick.Stop()
	generation, poller := s.Balancer.Activity().Generation, &eventPoller{s: s, node: node}
	for {
		if text := poller.poll(ctx); ctx.Err() == nil {
			s.events.broadcast(text)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if s.Balancer.Readiness() == lb.Draining || s.Balancer.Activity().Generation != generation {
			s.events.close()
			return
		}
	}
}

// eventPoller generates events by comparing the current state with that of the last poll.
type eventPoller struct {
	s           *Server
	node        control.Node
	initialized bool
	nodes       []control.NodeState
	views       []control.View
	revision    lb.PeersRevision
	upstreams   []clusterUpstream
	lastChange  uint64
	stats       map[string]*nodeStats // by node name
	out         bytes.Buffer
}

// poll returns the changes since the last call, as server-sent events.
func (t *eventPoller) poll(ctx context.Context) []byte {
	t.out = bytes.Buffer{}
	t.pollNodes(t.node.Nodes(ctx))
	t.pollServers(ctx)
	t.pollChanges()
	t.pollStats(ctx)
	t.initialized = true
	return t.out.Bytes()
}

// emit appends an event to the output.
func (t *eventPoller) emit(kind string, object any) {
	text, err := json.Marshal(object)
	if err == nil && t.initialized { // clients fetch the initial state from the list endpoints
		fmt.Fprintf(&t.out, "event: %s\nid: %d\ndata: %s\n\n", kind, time.Now().UnixMilli(), text)
	}
}

func (t *eventPoller) pollNodes(nodes []control.NodeState) {
	for i := range nodes {
		n, before := &nodes[i], control.NodeState{}
		if at := slices.IndexFunc(t.nodes, func(o control.NodeState) bool { return o.ID == n.ID }); at >= 0 {
			before = t.nodes[at]
		}
		if n.State != before.State || n.Role != before.Role || n.Version != before.Version {
			t.emit("node", n)
		}
		if n.Role == "leader" && before.Role != "leader" {
			t.emit("leader", n)
		}
		if n.Configuration != before.Configuration || n.Differs != before.Differs {
			t.emit("configuration", configurationOf(n, nodes))
		}
	}
	t.nodes = nodes
}

// changedServer is the payload of a "server" event.
type changedServer struct {
	Upstream string `json:"upstream"`
	Protocol string `json:"protocol"`
	Gone     bool   `json:"gone,omitempty"`
	*clusterServer
}

func (t *eventPoller) pollServers(ctx context.Context) {
	views, revision := sortedViews(ctx, t.node), t.s.Balancer.PeersRevision()
	if t.initialized && revision == t.revision && reflect.DeepEqual(views, t.views) {
		return
	}
	was := map[string]*clusterServer{}
	key := func(u *clusterUpstream, s *clusterServer) string { return fmt.Sprint(u.Protocol, u.Name, " ", s.ID) }
	for i := range t.upstreams {
		for j := range t.upstreams[i].Servers {
			was[key(&t.upstreams[i], &t.upstreams[i].Servers[j])] = &t.upstreams[i].Servers[j]
		}
	}
	now := t.s.clusterUpstreams("", views)
	for i := range now {
		u := &now[i]
		for j := range u.Servers {
			s := &u.Servers[j]
			if !reflect.DeepEqual(s, was[key(u, s)]) {
				t.emit("server", changedServer{u.Name, u.Protocol, false, s})
			}
			delete(was, key(u, s))
		}
	}
	for i := range t.upstreams {
		u := &t.upstreams[i]
		for j := range u.Servers {
			if s := &u.Servers[j]; was[key(u, s)] != nil {
				t.emit("server", changedServer{u.Name, u.Protocol, true, s})
			}
		}
	}
	t.views, t.revision, t.upstreams = views, revision, now
}

func (t *eventPoller) pollChanges() {
	list := t.node.Changes(defaultListLimit)
	for _, c := range slices.Backward(list) {
		if c.Index > t.lastChange {
			t.emit("change", c)
		}
	}
	if len(list) > 0 {
		t.lastChange = list[0].Index
	}
}

func (t *eventPoller) pollStats(ctx context.Context) {
	now := map[string]*nodeStats{}
	queryAllNodes(ctx, t.node, "figures", func(node string, text []byte) {
		f := &nodeStats{}
		if json.Unmarshal(text, f) == nil {
			f.Node, now[node] = node, f
		}
	})
	for node, f := range now {
		if before := t.stats[node]; before != nil {
			t.emit("figures", f.since(before))
		}
	}
	t.stats = now
}
