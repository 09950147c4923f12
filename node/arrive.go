package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/link"
)

// A node that starts in a cluster asks the others for what it has to know of
// clients, the learned sessions and the keys of cookies, before its ports open.
// If a leader is reachable it also waits for the replicated state, see awaitState.
// Who reaches nobody serves with what it has, and goes on asking. Who is refused by
// those it reaches serves nobody: it would tie clients to other servers than the rest does.

const (
	// arrivalTime is how long the ports stay closed while nothing is heard of the
	// others, and arrivalLimit how long at most while they tell or are about to.
	arrivalTime  = 2 * time.Second
	arrivalLimit = 10 * time.Second
	// arrivalPause is the time between two questions to a node that is not ready
	// to answer, and refusedPause that between two tries of one that is refused or untold.
	arrivalPause = 50 * time.Millisecond
	refusedPause = time.Second
	// stateTimeout bounds the wait for the replicated state at a start. stateTimeoutUpgrade bounds it in an upgrade,
	// where the old process waits meanwhile.
	stateTimeout        = 30 * time.Second
	stateTimeoutUpgrade = 3 * time.Second
)

// Verbs of the calls by which a node arrives.
const (
	verbArrive = "arrive"   // tell me what I have to know of clients
	verbTell   = "sessions" // these are sessions that you have to know
)

// arrival is the question of a node that arrives.
type arrival struct {
	Boot uint64 `json:"boot"` // the number of its run
}

// arrivalAnswer is the answer, when all sessions have been told. It has no ring of
// sticky keys if the node knows nothing itself.
type arrivalAnswer struct {
	// Later says that the node is about to be let in, and is to ask again.
	Later bool `json:"later,omitempty"`
	// Leader reports that the responding node knows a leader.
	Leader bool `json:"leader,omitempty"`
	keyAnswer
}

// arrive opens the ports for clients as soon as the node may have them. The
// channel is closed when they are open, and when it is clear, and logged, that
// they stay closed for now.
func (c *cluster) arrive() <-chan struct{} {
	settled := make(chan struct{})
	if c == nil || c.resources.conf == nil {
		close(settled)
		return settled
	}
	c.busy.Go(func() {
		if c.arrived.Load() { // in the place of a process that served
			close(settled)
			c.syncHistory()
			return
		}
		settle := sync.OnceFunc(func() { close(settled) })
		defer settle()
		for c.life().Err() == nil {
			found, why := c.askAround(arrivalLimit)
			if why == "" {
				untold := c.misses(found)
				if untold {
					c.warnUntold(found)
				}
				c.awaitState(found, stateTimeout)
				c.openPorts()
				settle()
				c.busy.Go(c.syncHistory)
				if untold {
					c.catchUp()
				}
				return
			}
			if before := c.closed.Swap(&why); before == nil || *before != why {
				c.log.Logf(errorlog.Emerg, 0, "the ports for clients stay closed: %s", why)
			}
			c.feed.balancer.SetReadiness(lb.Refused)
			settle()
			pause(c.life(), refusedPause)
		}
	})
	return settled
}

// knock asks the others what this node has to know before it takes the clients of another process. It returns why they refuse it, or nothing.
func (c *cluster) knock() (refused string) {
	if c == nil || c.resources.conf == nil {
		return ""
	}
	found, refused := c.askAround(arrivalTime) // that process tells the sessions, too
	if refused == "" {
		c.awaitState(found, stateTimeoutUpgrade)
	}
	return refused
}

// awaitState waits until this node has applied every change that the cluster has acknowledged, so that it routes no
// request by old state. It returns at once unless there is a leader, or enough nodes have responded to elect one.
func (c *cluster) awaitState(found answers, timeout time.Duration) {
	agreement := c.consensus.Load()
	s := agreement.Status()
	electable := len(s.Voters) > 0 && 2*(1+found.members) > len(s.Voters)
	if !found.leader && s.Leader == "" && !electable {
		return
	}
	ctx, cancel := context.WithTimeout(c.life(), timeout)
	defer cancel()
	if _, err := agreement.Read(ctx); err != nil && c.life().Err() == nil {
		if noQuorum, ok := errors.AsType[*consensus.NoQuorumError](err); ok {
			err = noQuorum.Why // the rest of its text is about a change
		}
		c.log.Logf(errorlog.Warn, 0, "cluster: cannot catch up with the leader (%v); serving the last known state until that succeeds", err)
	}
}

// misses reports whether this node has not been told, though there are others that
// may know something.
func (c *cluster) misses(found answers) bool {
	return !found.told && !found.old && (found.late || c.knownNodes() > 1) && c.life().Err() == nil
}

// warnUntold says that clients are taken without what the others know of them.
func (c *cluster) warnUntold(found answers) {
	cause := "none of them runs, or they have just started themselves"
	if found.late {
		cause = "they have not answered in time, or have not let it in yet"
	}
	c.log.Logf(errorlog.Warn, 0, "cluster: no other node has told this one the learned sessions and the keys of cookies: %s. "+
		`It takes clients all the same, and may send some to other servers than before until it is told; "weir cluster status" shows which nodes it reaches`, cause)
}

// catchUp goes on asking while there are others to ask, until one has told all.
// Gossip hands sessions over only once, which may be before the balancer takes them.
func (c *cluster) catchUp() {
	for pause(c.life(), refusedPause) {
		if len(c.aliveNodes()) == 1 || c.knownNodes() == 0 || c.consensus.Load().Refusal() != nil {
			continue
		}
		found, _ := c.askAround(arrivalLimit)
		if found.told {
			c.log.Logf(errorlog.Notice, 0, "cluster: this node has now been told the learned sessions and the keys of cookies")
		}
		if found.told || found.old {
			return
		}
	}
}

// openPorts lets clients come.
func (c *cluster) openPorts() {
	if c.life().Err() != nil {
		return
	}
	if err := c.feed.balancer.Listen(); err != nil {
		c.log.Logf(errorlog.Emerg, 0, "%v", err)
	}
	if c.closed.Swap(nil) != nil {
		c.log.Logf(errorlog.Notice, 0, "the cluster has let this node in: the ports for clients are open")
	}
	c.arrived.Store(true)
	c.changeMeta(tellTime, func(m *gossip.Meta) { m.Ready = !m.Draining })
}

// keptClosed tells why the ports for clients are closed; "": they are not.
func (c *cluster) keptClosed() string {
	if why := c.closed.Load(); why != nil {
		return *why
	}
	if c.resources.conf != nil && !c.arrived.Load() {
		return "the node has just started, and asks the others for sessions and keys"
	}
	return ""
}

// askAround asks all other nodes at once for what this one has to know, for so long at
// most. It returns what came of it, and why the cluster refuses this node, with what is
// to be done, or nothing.
func (c *cluster) askAround(limit time.Duration) (found answers, refused string) {
	ctx, cancel := context.WithTimeout(c.life(), limit)
	defer cancel()
	agreement := c.consensus.Load()
	met := make(chan struct{})
	go func() {
		defer close(met)
		select {
		case <-agreement.Met():
		case <-time.After(arrivalTime):
		case <-ctx.Done():
		}
		if agreement.Refusal() != nil {
			cancel() // nobody tells it anything
		}
	}()
	found = c.hearOthers(ctx)
	<-met
	if err := agreement.Refusal(); err != nil {
		return found, err.Error()
	}
	// Of two nodes with different secrets either may have the wrong one. A member is
	// not kept from its clients by a single node.
	if found.members > 0 || found.strangers == 0 || found.strangers == 1 && c.state().Cluster().ID != "" {
		return found, ""
	}
	return found, found.refused + `. The "cluster" blocks of all nodes need the same "name", and copies of the same "secret" file; if that was rotated, it is "cluster.secret" in the data folder of a node that is let in. Correct it and start this node again`
}

// answer is what came of asking the node at an address; without an error it has
// told all that there is to know.
type answer struct {
	addr   string
	leader bool // the node knows a leader
	err    error
}

// answers sums up what came of asking.
type answers struct {
	told      bool   // somebody has told all
	old       bool   // somebody tells unasked, and does not say when that is done
	late      bool   // the time was over before all had answered
	leader    bool   // somebody knows a leader
	members   int    // how many are of this cluster
	strangers int    // how many are of another
	refused   string // what one of them says, in each turn the same
}

func (s *answers) add(a answer) {
	err := a.err
	s.leader = s.leader || a.leader
	s.told = s.told || err == nil
	s.old = s.old || errors.Is(err, errOld)
	if err == nil || errors.Is(err, errUntold) {
		s.members++
	}
	if _, stranger := errors.AsType[*link.StrangerError](err); stranger {
		if s.strangers++; s.refused == "" || err.Error() < s.refused {
			s.refused = err.Error()
		}
	}
}

// hearOthers asks the nodes that this one remembers, and those to which `join`
// leads as soon as that is known, until all have answered, nothing has been heard
// for arrivalTime, or ctx ends.
func (c *cluster) hearOthers(ctx context.Context) (sum answers) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(arrivalTime, cancel)
	defer silence.Stop()
	heard, enough := make(chan answer), make(chan struct{})
	defer close(enough)
	asked := map[string]bool{config.PeerAddr(c.resources.conf.Listen).String(): true}
	var waiting []string
	ask := func() {
		for _, addr := range c.peers() {
			if asked[addr] {
				continue
			}
			asked[addr], waiting = true, append(waiting, addr)
			go func() {
				leader, err := c.askToArrive(ctx, addr)
				select {
				case heard <- answer{addr, leader, err}:
				case <-enough:
				}
			}()
		}
	}
	ask()
	sought, expired := (<-chan struct{})(c.sought), ctx.Done()
	for (len(waiting) > 0 || sought != nil) && !(sum.told && c.noneAlive(waiting)) {
		select {
		case a := <-heard:
			waiting = slices.DeleteFunc(waiting, func(addr string) bool { return addr == a.addr })
			sum.add(a)
		case <-c.attended:
			silence.Reset(arrivalTime)
		case <-sought:
			sought = nil
			ask()
		case <-expired: // and with it what is asked
			sought, expired = nil, nil
		}
	}
	sum.late = ctx.Err() != nil
	return sum
}

// noteAttended tells hearOthers that another node is at work on its answer. For a
// node that is refused nothing will come of that.
func (c *cluster) noteAttended() {
	if agreement := c.consensus.Load(); agreement != nil && agreement.Refusal() == nil {
		select {
		case c.attended <- struct{}{}:
		default:
		}
	}
}

// noneAlive reports whether gossip sees none of the nodes at some addresses: those
// that were told of by the others, and do not answer, are not waited for.
func (c *cluster) noneAlive(addrs []string) bool {
	return !slices.ContainsFunc(c.members(), func(m gossip.Member) bool { return m.Alive && slices.Contains(addrs, m.Link) })
}

// errUntold says that a node of the cluster has nothing to tell, or not in time.
var errUntold = errors.New("it has told nothing")

// errOld says so of a program that does not know the question.
var errOld = fmt.Errorf("%w when asked", errUntold)

// askToArrive has the node at an address tell this one all that there is to know,
// as soon as it can, and reports whether that node knows a leader. The error says why it does not.
func (c *cluster) askToArrive(ctx context.Context, addr string) (leader bool, err error) {
	body, err := json.Marshal(arrival{c.resources.identity.Boot})
	if err != nil {
		return false, err
	}
	for {
		text, err := c.link.Load().Call(ctx, addr, verbArrive, body)
		if _, old := errors.AsType[*link.HandlerError](err); old {
			<-ctx.Done() // a program that does not know the question tells sessions unasked
			return false, errOld
		}
		var a arrivalAnswer
		if stranger, ok := errors.AsType[*link.StrangerError](err); ok {
			return false, fmt.Errorf("the node at %s is of another cluster: %w", addr, stranger)
		}
		if err == nil {
			err = json.Unmarshal(text, &a)
		}
		if a.Later {
			c.noteAttended()
		}
		switch {
		case err != nil && !isDown(err) && pause(ctx, arrivalPause):
			continue
		case err != nil:
			return false, err
		case a.Later && c.meetAgain(ctx, addr) && pause(ctx, arrivalPause):
			continue
		case a.Later, a.Index == 0:
			return a.Leader, errUntold
		}
		c.feed.sharing.takeRing(&a.keyAnswer)
		return a.Leader, nil
	}
}

// isDown reports whether a call has failed since nothing listens at its address, or
// no way leads there.
func isDown(err error) bool {
	failed, ok := errors.AsType[*net.OpError](err)
	return ok && failed.Op == "dial"
}

// meetAgain has the gossip of the node at an address see this one, which it may
// have refused until now, or have known in its former run. It reports whether ctx
// goes on.
func (c *cluster) meetAgain(ctx context.Context, addr string) bool {
	if at := gossipAddr(addr); at != "" {
		_, _ = c.gossip.Load().Join(ctx, []string{at}) // it is tried again
	}
	return ctx.Err() == nil
}

// receive answers a node that arrives.
func (c *cluster) receive(ctx context.Context, from link.Node, body []byte) ([]byte, error) {
	var q arrival
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("no question of a node that arrives: %w", err)
	}
	var a arrivalAnswer
	if agreement := c.consensus.Load(); agreement != nil {
		leader, _ := agreement.Leader()
		a.Leader = leader != ""
	}
	switch s := c.state(); {
	case !c.arrived.Load() || s.Cluster().ID == "" || c.consensus.Load().Refusal() != nil: // it has heard nothing itself
	case !s.Admits(consensus.NodeID(from.ID), from.Key) || !c.sees(from.ID, q.Boot) || c.feed.sharing.tellAll(ctx, from.ID) != nil:
		a.Later = true
	default:
		a.keyAnswer = keyAnswer{Index: s.Index(), Ring: s.Ring(consensus.StickyRing)}
	}
	return json.Marshal(a)
}

// sees reports whether gossip sees a run of a node: from then on the node is told
// what is learned.
func (c *cluster) sees(id string, boot uint64) bool {
	return slices.ContainsFunc(c.members(), func(m gossip.Member) bool { return m.ID == id && m.Alive && m.Boot == boot })
}

// hearAll takes over sessions that this node is told since it arrives.
func (c *cluster) hearAll(_ context.Context, from link.Node, body []byte) ([]byte, error) {
	if c.arrived.Load() && !c.state().Admits(consensus.NodeID(from.ID), from.Key) {
		return nil, errors.New("the node has not joined")
	}
	zone, list, err := gossip.DecodeSessions(body, time.Now())
	if err != nil {
		return nil, err
	}
	c.feed.sharing.hear(zone, list)
	c.noteAttended()
	return nil, nil
}
