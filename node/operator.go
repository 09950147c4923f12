package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// operator does what the control socket is asked for: it is the hand of who
// operates the node.
type operator struct {
	cluster    *cluster
	balancer   *lb.Balancer
	succession *succession
	version    string
	began      time.Time
	editions   editions
	restoring  sync.Mutex
	get        func(ctx context.Context, path string) (status int, answer any) // that of api.Server
}

var _ control.Node = (*operator)(nil)

// agreement is what changes are proposed to; nil as long as it is not open.
func (o *operator) agreement() *consensus.Consensus { return o.cluster.consensus.Load() }

// answerTime is after how long an operator knows that there is no quorum. It is
// time for looking who is missing, too.
const answerTime = 5*time.Second - callPatience - 100*time.Millisecond

// CatchUp implements control.Node.
func (o *operator) CatchUp(ctx context.Context) error {
	return o.failure(ctx, o.catchUp(ctx, answerTime), "this node may not know the newest state")
}

func (o *operator) catchUp(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := o.agreement().Read(ctx)
	return err
}

// Outcome implements control.Node.
func (o *operator) Outcome(request string) (control.Outcome, bool) {
	var id consensus.RequestID
	if id.UnmarshalText([]byte(request)) != nil {
		return control.Outcome{}, false
	}
	r, known := o.cluster.state().Result(id)
	return control.Outcome{Index: r.Index, Request: request}, known && r.Code == consensus.Accepted
}

// AddServer implements control.Node.
func (o *operator) AddServer(ctx context.Context, w control.Write, name string, s control.NewServer) (control.Outcome, error) {
	var id consensus.ServerID
	outcome, err := o.edit(ctx, w, name, func(e *edited) (consensus.Change, error) {
		c, err := e.add(append([]string{s.Server}, s.Words()...))
		id = e.fresh
		return c, err
	})
	if f, ok := errors.AsType[*control.Failure](err); ok && f.Code == control.Conflict && outcome.Index != 0 {
		e, _ := o.cluster.state().Upstream(config.UpstreamKey(name))
		if _, added := e.Added.Get(id); added { // somebody was faster
			f.Text = (&serverExistsError{name, s.Server}).Error()
		}
	}
	return outcome, err
}

// EditServer implements control.Node.
func (o *operator) EditServer(ctx context.Context, w control.Write, name, server string, c control.ServerEdit) (control.Outcome, error) {
	w.Why = cmp.Or(w.Why, c.Why)
	plan := func(e *edited) (consensus.Change, error) {
		var both consensus.Batch
		if words := c.Words(); c.Server != nil {
			return e.move(server, *c.Server, words, c.Order == nil)
		} else if len(words) > 0 {
			change, err := e.set(server, words)
			if err != nil {
				return nil, err
			}
			both = append(both, change)
		}
		if c.Order != nil {
			kind := consensus.OrderKind(*c.Order)
			if kind == "none" {
				kind = consensus.OrderNone
			}
			change, err := e.order(server, kind, c.Why)
			if err != nil {
				return nil, err
			}
			both = slices.Insert(both, 0, change) // before an edit that gives the server another id
		}
		return joinChanges(both), nil
	}
	if c.Server == nil || len(w.If) > 0 {
		return o.edit(ctx, w, name, plan)
	}
	// A new address makes a copy of the server, which must not miss a concurrent change of its parameters.
	return retryOutdated(ctx, func() (control.Outcome, error) {
		etag, _ := o.etag(name, o.cluster.state())
		w.If = []string{etag}
		return o.edit(ctx, w, name, plan)
	})
}

// joinChanges returns one change that makes all of a list. Batches cannot be nested.
func joinChanges(list consensus.Batch) consensus.Change {
	if len(list) == 1 {
		return list[0]
	}
	var flat consensus.Batch
	for _, c := range list {
		if inner, ok := c.(*consensus.Batch); ok {
			flat = append(flat, *inner...)
		} else {
			flat = append(flat, c)
		}
	}
	return &flat
}

// RemoveServer implements control.Node.
func (o *operator) RemoveServer(ctx context.Context, w control.Write, name, server string) (control.Outcome, error) {
	return o.edit(ctx, w, name, func(e *edited) (consensus.Change, error) { return e.remove(server) })
}

// edit proposes a change of an upstream.
func (o *operator) edit(ctx context.Context, w control.Write, name string, change func(*edited) (consensus.Change, error)) (control.Outcome, error) {
	conf, err := o.find(name)
	if err != nil {
		return control.Outcome{}, err
	}
	if err := o.checkStateFile(conf); err != nil {
		return control.Outcome{}, err
	}
	command, note := consensus.Command{}, ""
	outcome, err := o.decide(ctx, w, &command, func() (consensus.Change, error) {
		e, err := edit(conf, o.cluster.state())
		if err != nil {
			return nil, &control.Failure{Code: control.UpstreamStatic, Text: err.Error()}
		}
		e.peers = func() []*upstream.Peer { return o.balancer.PeersOf(conf.Key()) }
		if len(w.If) > 0 {
			if !slices.Contains(w.If, o.editions.of(e)) {
				return nil, &control.Failure{Code: control.Outdated, Text: fmt.Sprintf("upstream %q has changed since", conf.Name)}
			}
			command.If = &consensus.Edition{Upstream: conf.Key(), Modified: e.edits.Modified}
		}
		c, err := change(e)
		if err != nil {
			return nil, editFailure(e, err)
		}
		command.Note, note = consensus.Note{Why: w.Why, Server: e.called, Action: e.action}, e.note
		return c, nil
	})
	outcome.Note = cmp.Or(outcome.Note, note)
	return outcome, err
}

// decide proposes what is planned by what was acknowledged, which may have been on
// another node a moment ago: it catches up first. Where that takes long, it does not
// hold up what makes sense by what this node knows. What has been done already under
// the name of the request is answered as it was then. The plan may say more of the command.
func (o *operator) decide(ctx context.Context, w control.Write, command *consensus.Command, plan func() (consensus.Change, error)) (control.Outcome, error) {
	var err error
	command.Change, err = plan()
	if f, ok := errors.AsType[*control.Failure](err); ok && (f.Code == control.BadParameter || f.Code == control.UpstreamStatic) {
		return control.Outcome{}, err
	}
	if outcome, done := o.Outcome(w.Request); done {
		return outcome, nil
	}
	if err == nil && o.agreement().Status().Stopped != "" {
		return o.propose(ctx, w, *command)
	}
	limit := answerTime
	if w.Patience >= 0 {
		limit = min(limit, max(w.Patience, callPatience)) // who leads answers sooner
	}
	if err == nil {
		limit = callPatience
	}
	behind := o.catchUp(ctx, limit)
	if outcome, done := o.Outcome(w.Request); done {
		return outcome, nil
	}
	if command.Change, err = plan(); err == nil {
		if behind != nil && w.Patience < 0 {
			w.Patience = answerTime - callPatience // the rest
		}
		return o.propose(ctx, w, *command)
	}
	if f, ok := errors.AsType[*control.Failure](err); ok && behind != nil {
		err = o.failure(ctx, behind, f.Text+", as far as this node knows")
	}
	return control.Outcome{}, err
}

// find returns an upstream of the configuration in force.
func (o *operator) find(name string) (*config.Upstream, error) {
	var known []string
	for _, u := range o.balancer.UpstreamConfigs() {
		if u.Key() == config.UpstreamKey(name) {
			return u, nil
		}
		known = append(known, string(u.Key()))
	}
	return nil, control.MissingUpstream(name, known)
}

// editFailure words why an operator's words are no change.
func editFailure(e *edited, err error) *control.Failure {
	f := &control.Failure{Code: control.BadParameter, Text: err.Error()}
	var missing *noServerError
	var exists *serverExistsError
	switch {
	case errors.As(err, &exists):
		f.Code = control.Conflict
	case errors.As(err, &missing):
		f.Code, f.Known = control.ServerNotFound, append(e.names(), e.addresses()...)
	}
	return f
}

// propose has a change agreed on.
func (o *operator) propose(ctx context.Context, w control.Write, command consensus.Command) (control.Outcome, error) {
	command.Actor = w.Actor
	if err := command.Request.UnmarshalText([]byte(w.Request)); err != nil {
		return control.Outcome{}, err
	}
	if o.cluster.resources.conf != nil {
		command.Actor += " on " + o.cluster.resources.conf.Node
	}
	patience := w.Patience
	if patience < 0 {
		patience = answerTime
	}
	limit, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	r, err := o.agreement().ProposeWithin(limit, command, patience)
	if err != nil {
		return control.Outcome{}, o.failure(ctx, err, unchanged)
	}
	return control.Outcome{Index: r.Index, Note: o.lag()}, refusal(r)
}

// lag tells that this node does not obey what was agreed on yet, and why.
func (o *operator) lag() string {
	if why := o.agreement().Status().Stopped; why != "" {
		return "this node does not apply it yet, since it takes no part in Raft: " + why
	}
	return ""
}

// refusal makes an error of a result that is one.
func refusal(r consensus.Result) error {
	switch r.Code {
	case consensus.Accepted:
		return nil
	case consensus.Invalid:
		return &control.Failure{Code: control.BadParameter, Text: r.Reason}
	case consensus.Missing:
		return &control.Failure{Code: control.ServerNotFound, Text: r.Reason}
	case consensus.Outdated:
		return &control.Failure{Code: control.Outdated, Text: r.Reason}
	}
	return &control.Failure{Code: control.Conflict, Text: r.Reason}
}

// unchanged is what it means for a change that there is no quorum.
const unchanged = "the change was not accepted"

// failure makes one of an error of agreement. Where there is no quorum it says
// who is missing, and what that means.
func (o *operator) failure(ctx context.Context, err error, meaning string) error {
	var none *consensus.NoQuorumError
	var refused *consensus.RefusedError
	var unknown *consensus.OutcomeUnknownError
	var older *consensus.LevelError
	switch {
	case errors.As(err, &none):
		return o.noQuorum(ctx, none, meaning)
	case errors.As(err, &refused):
		return &control.Failure{Code: control.NodeRefused, Text: o.refused(refused) + "; " + meaning}
	case errors.As(err, &unknown):
		return &control.Failure{Code: control.OutcomeUnknown, Text: unknown.Error(), Request: unknown.Request.String()}
	case errors.As(err, &older):
		return &control.Failure{Code: control.NodesOlder, Text: older.Error()}
	case errors.Is(err, context.DeadlineExceeded): // waiting for what was agreed on
		return &control.Failure{Code: control.NoQuorum, Text: "this node lags behind the others, or cannot reach them: try again, or ask another one; " + meaning}
	}
	return err
}

// noQuorum tells who is missing, or why this node takes no part in Raft.
func (o *operator) noQuorum(ctx context.Context, none *consensus.NoQuorumError, meaning string) *control.Failure {
	missing := o.missing(ctx, none.Missing)
	f := &control.Failure{Code: control.NoQuorum, Missing: o.nodeNames(missing)}
	what := fmt.Sprintf("no quorum: %v", none.Why)
	switch {
	case none.Interrupted:
		what = fmt.Sprintf("this node takes no part in Raft: %v", none.Why)
	case len(missing) > 0:
		what = consensus.Lack(len(missing), none.Voters, control.JoinNames(f.Missing))
	}
	f.Text = what + "; " + meaning + ", requests go on to be served"
	return f
}

// refused tells why the cluster refuses this node, and what is to be done.
func (o *operator) refused(e *consensus.RefusedError) string {
	g := o.cluster.resources
	switch {
	case g.conf == nil:
		return e.Error()
	case e.Removed():
		return fmt.Sprintf("node %q was removed from the cluster, ask another one; to have it join again, as a new node, stop it, empty its data folder %q and start it", g.conf.Node, g.dir)
	}
	return fmt.Sprintf("node %q takes no part in Raft, ask another one: %v", g.conf.Node, e.Why)
}

// callPatience is how long a voter may take to give a sign of life.
const callPatience = 500 * time.Millisecond

// missing returns the voters that cannot be reached: those that gossip has lost,
// and those that do not answer now, which it may not have noticed yet.
func (o *operator) missing(ctx context.Context, lost []consensus.NodeID) []consensus.NodeID {
	status := o.agreement().Status()
	if o.cluster.link.Load() == nil || status.Stopped != "" {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	out := slices.Clone(lost)
	for _, id := range status.Voters {
		if id == o.cluster.self() || slices.Contains(lost, id) {
			continue
		}
		calls.Go(func() {
			if _, err := o.cluster.callNode(ctx, string(id), verbConfig, nil); err != nil {
				mu.Lock()
				defer mu.Unlock()
				out = append(out, id)
			}
		})
	}
	calls.Wait()
	return out
}

func (o *operator) nodeNames(ids []consensus.NodeID) (list []control.NodeName) {
	for _, id := range ids {
		list = append(list, control.NodeName{ID: string(id), Name: o.cluster.nameOf(string(id))})
	}
	slices.SortFunc(list, func(a, b control.NodeName) int { return cmp.Compare(a.String(), b.String()) })
	return list
}
