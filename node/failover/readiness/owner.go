package readiness

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// Owner holds the facts and the history of a node, and is the only one to write its decision. It is safe for concurrent use.
type Owner struct {
	onChange func()
	log      func(level, format string, args ...any)
	decision atomic.Pointer[Decision]

	mu      sync.Mutex
	facts   Facts
	history History
}

// NewOwner returns the Owner of a node that is starting. onChange is called after a new decision has been stored, and must not block.
func NewOwner(onChange func(), log func(level, format string, args ...any)) *Owner {
	o := &Owner{onChange: onChange, log: log}
	o.facts.Cluster.Self.Capabilities = capability.All
	d, _ := Decide(o.facts, o.history, time.Now())
	o.decision.Store(&d)
	return o
}

// Decision returns the current decision. It takes no lock.
func (o *Owner) Decision() Decision { return *o.decision.Load() }

// Facts returns the current facts. The caller must not modify their maps and slices.
func (o *Owner) Facts() Facts {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.facts
}

// History returns the current history.
func (o *Owner) History() History {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.history
}

// Update changes facts, and stores the new decision before it returns. As time is an input too, one component must call it regularly.
func (o *Owner) Update(change func(*Facts)) { o.decideAfter(func() { change(&o.facts) }) }

// Restore changes the history to what an earlier process has left.
func (o *Owner) Restore(change func(*History)) { o.decideAfter(func() { change(&o.history) }) }

func (o *Owner) decideAfter(change func()) {
	hasChanged, messages := o.decide(change)
	if hasChanged {
		o.onChange()
	}
	for _, m := range messages {
		o.log(m.level, "cluster: this node %s", m.text)
	}
}

func (o *Owner) decide(change func()) (hasChanged bool, messages []message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
	before := o.Decision()
	var after Decision
	after, o.history = Decide(o.facts, o.history, time.Now())
	if after == before {
		return false, nil
	}
	o.decision.Store(&after)
	if o.facts.PortsListen {
		messages = o.describeChange(&before, &after)
	}
	return true, messages
}

// message is a line for the error log, whose subject is the node.
type message struct{ level, text string }

func (o *Owner) describeChange(before, after *Decision) (list []message) {
	add := func(level, format string, args ...any) {
		list = append(list, message{level: level, text: fmt.Sprintf(format, args...)})
	}
	switch {
	case after.Withdrawn == before.Withdrawn:
	case after.Withdrawn:
		add("warn", "%s; it reports not ready and leaves its traffic to the other nodes", after.Problem)
	case after.Problem != "":
		add("warn", "%s, but no other node can take its traffic; it reports ready again", after.Problem)
	case before.Faults.Reason() != "":
		add("notice", "can serve clients; it reports ready again")
	default:
		add("notice", "has caught up with the cluster; it reports ready again")
	}
	h := &o.history
	hasRecovered := after.ReturnsAt.After(before.ReturnsAt) && !h.LastFaultAt.Equal(o.facts.Addresses.FailedAt)
	switch {
	case !hasRecovered:
	case after.Withdrawn:
		add("warn", "has recovered, but has failed repeatedly; it takes traffic in %v; recent failures: %d", h.Delay(), h.Failures)
	case len(o.facts.Cluster.Self.VirtualIPs()) > 0:
		add("notice", "waits %v before virtual IPs move back to it; recent failures: %d", h.Delay(), h.Failures)
	}
	return list
}
