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

// adminService implements the operations of the control socket and the API.
type adminService struct {
	cluster   *cluster
	balancer  *lb.Balancer
	upgrader  *upgrader
	version   string
	started   time.Time
	etags     etagCache
	restoring sync.Mutex
	apiGet    func(ctx context.Context, path string) (status int, answer any) // api.Server's Get
}

var _ control.Node = (*adminService)(nil)

// raft returns the Raft runtime, or nil if it is not open yet.
func (o *adminService) raft() *consensus.Consensus { return o.cluster.consensus.Load() }

// quorumTimeout bounds the wait for a quorum. It leaves time to find the unreachable voters and still respond within 5
// seconds.
const quorumTimeout = 5*time.Second - rpcTimeout - 100*time.Millisecond

// CatchUp implements control.Node.
func (o *adminService) CatchUp(ctx context.Context) error {
	return o.toFailure(ctx, o.catchUp(ctx, quorumTimeout), "this node may not know the newest state")
}

func (o *adminService) catchUp(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := o.raft().Read(ctx)
	return err
}

// Outcome implements control.Node.
func (o *adminService) Outcome(request string) (control.Outcome, bool) {
	var id consensus.RequestID
	if id.UnmarshalText([]byte(request)) != nil {
		return control.Outcome{}, false
	}
	r, known := o.cluster.state().Result(id)
	return control.Outcome{Index: r.Index, Request: request}, known && r.Code == consensus.Accepted
}

// AddServer implements control.Node.
func (o *adminService) AddServer(ctx context.Context, w control.WriteOptions, name string, s control.NewServer) (control.Outcome, error) {
	var id consensus.ServerID
	outcome, err := o.editUpstream(ctx, w, name, func(e *upstreamEditor) (consensus.Change, error) {
		c, err := e.addServer(append([]string{s.Server}, s.Args()...))
		id = e.addedID
		return c, err
	})
	if f, ok := errors.AsType[*control.Failure](err); ok && f.Code == control.Conflict && outcome.Index != 0 {
		e, _ := o.cluster.state().Upstream(config.UpstreamKey(name))
		if _, added := e.Added.Get(id); added { // lost a race with another add
			f.Text = (&serverExistsError{name, s.Server}).Error()
		}
	}
	return outcome, err
}

// EditServer implements control.Node.
func (o *adminService) EditServer(ctx context.Context, w control.WriteOptions, name, server string, c control.ServerEdit) (control.Outcome, error) {
	w.Reason = cmp.Or(w.Reason, c.Why)
	plan := func(e *upstreamEditor) (consensus.Change, error) {
		var changes consensus.Batch
		if words := c.Args(); c.Server != nil {
			return e.changeAddress(server, *c.Server, words, c.Order == nil)
		} else if len(words) > 0 {
			change, err := e.setParams(server, words)
			if err != nil {
				return nil, err
			}
			changes = append(changes, change)
		}
		if c.Order != nil {
			kind := consensus.AdminState(*c.Order)
			if kind == "none" {
				kind = consensus.AdminStateNone
			}
			change, err := e.setAdminState(server, kind, c.Why)
			if err != nil {
				return nil, err
			}
			changes = slices.Insert(changes, 0, change) // before an edit that changes the server's ID
		}
		return joinChanges(changes), nil
	}
	if c.Server == nil || len(w.IfMatch) > 0 {
		return o.editUpstream(ctx, w, name, plan)
	}
	// A new address makes a copy of the server, which must not miss a concurrent change of its parameters.
	return retryOutdated(ctx, func() (control.Outcome, error) {
		etag, _ := o.etag(name, o.cluster.state())
		w.IfMatch = []string{etag}
		return o.editUpstream(ctx, w, name, plan)
	})
}

// joinChanges combines a list into one change. Batches cannot be nested.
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
func (o *adminService) RemoveServer(ctx context.Context, w control.WriteOptions, name, server string) (control.Outcome, error) {
	return o.editUpstream(ctx, w, name, func(e *upstreamEditor) (consensus.Change, error) { return e.removeServer(server) })
}

// editUpstream proposes a change to an upstream.
func (o *adminService) editUpstream(ctx context.Context, w control.WriteOptions, name string, change func(*upstreamEditor) (consensus.Change, error)) (control.Outcome, error) {
	conf, err := o.findUpstream(name)
	if err != nil {
		return control.Outcome{}, err
	}
	if err := o.checkStateFile(conf); err != nil {
		return control.Outcome{}, err
	}
	command, note := consensus.Command{}, ""
	outcome, err := o.planAndPropose(ctx, w, &command, func() (consensus.Change, error) {
		e, err := newUpstreamEditor(conf, o.cluster.state())
		if err != nil {
			return nil, &control.Failure{Code: control.UpstreamStatic, Text: err.Error()}
		}
		e.peers = func() []*upstream.Peer { return o.balancer.PeersOf(conf.Key()) }
		if len(w.IfMatch) > 0 {
			if !slices.Contains(w.IfMatch, o.etags.etag(e)) {
				return nil, &control.Failure{Code: control.PreconditionFailed, Text: fmt.Sprintf("upstream %q has changed since", conf.Name)}
			}
			command.IfRevision = &consensus.Revision{Upstream: conf.Key(), Modified: e.edits.Modified}
		}
		c, err := change(e)
		if err != nil {
			return nil, editFailure(e, err)
		}
		command.Note, note = consensus.Note{Why: w.Reason, Server: e.lastAddress, Action: e.action}, e.note
		return c, nil
	})
	outcome.Note = cmp.Or(outcome.Note, note)
	return outcome, err
}

// planAndPropose catches up with the acknowledged changes, which may have been made on another node just now, and
// proposes the change that plan returns. If catching up is slow, a plan that is valid against the local state is
// proposed anyway. A request ID that was already applied returns its original outcome. plan may set other fields of
// command.
func (o *adminService) planAndPropose(ctx context.Context, w control.WriteOptions, command *consensus.Command, plan func() (consensus.Change, error)) (control.Outcome, error) {
	var err error
	command.Change, err = plan()
	if f, ok := errors.AsType[*control.Failure](err); ok && (f.Code == control.BadParameter || f.Code == control.UpstreamStatic) {
		return control.Outcome{}, err
	}
	if outcome, done := o.Outcome(w.RequestID); done {
		return outcome, nil
	}
	if err == nil && o.raft().Status().Stopped != "" {
		return o.propose(ctx, w, *command)
	}
	limit := quorumTimeout
	if w.LeaderTimeout >= 0 {
		limit = min(limit, max(w.LeaderTimeout, rpcTimeout)) // a working leader responds sooner
	}
	if err == nil {
		limit = rpcTimeout
	}
	catchUpErr := o.catchUp(ctx, limit)
	if outcome, done := o.Outcome(w.RequestID); done {
		return outcome, nil
	}
	if command.Change, err = plan(); err == nil {
		if catchUpErr != nil && w.LeaderTimeout < 0 {
			w.LeaderTimeout = quorumTimeout - rpcTimeout // the remaining time
		}
		return o.propose(ctx, w, *command)
	}
	if f, ok := errors.AsType[*control.Failure](err); ok && catchUpErr != nil {
		err = o.toFailure(ctx, catchUpErr, f.Text+", as far as this node knows")
	}
	return control.Outcome{}, err
}

// findUpstream returns an upstream of the active configuration.
func (o *adminService) findUpstream(name string) (*config.Upstream, error) {
	var known []string
	for _, u := range o.balancer.UpstreamConfigs() {
		if u.Key() == config.UpstreamKey(name) {
			return u, nil
		}
		known = append(known, string(u.Key()))
	}
	return nil, control.MissingUpstream(name, known)
}

// editFailure converts an upstreamEditor error to a control.Failure.
func editFailure(e *upstreamEditor, err error) *control.Failure {
	f := &control.Failure{Code: control.BadParameter, Text: err.Error()}
	var missing *noServerError
	var exists *serverExistsError
	switch {
	case errors.As(err, &exists):
		f.Code = control.Conflict
	case errors.As(err, &missing):
		f.Code, f.Known = control.ServerNotFound, append(e.names(), e.resolvedAddresses()...)
	}
	return f
}

// propose commits a change through Raft.
func (o *adminService) propose(ctx context.Context, w control.WriteOptions, command consensus.Command) (control.Outcome, error) {
	command.Actor = w.Actor
	if err := command.Request.UnmarshalText([]byte(w.RequestID)); err != nil {
		return control.Outcome{}, err
	}
	if o.cluster.resources.conf != nil {
		command.Actor += " on " + o.cluster.resources.conf.Node
	}
	timeout := w.LeaderTimeout
	if timeout < 0 {
		timeout = quorumTimeout
	}
	limit, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	r, err := o.raft().ProposeWithin(limit, command, timeout)
	if err != nil {
		return control.Outcome{}, o.toFailure(ctx, err, msgNotAccepted)
	}
	return control.Outcome{Index: r.Index, Note: o.lagNote()}, resultError(r)
}

// lagNote returns why this node does not apply committed changes yet, or "".
func (o *adminService) lagNote() string {
	if why := o.raft().Status().Stopped; why != "" {
		return "this node does not apply it yet, since it takes no part in Raft: " + why
	}
	return ""
}

// resultError returns the error for a rejected result, or nil.
func resultError(r consensus.Result) error {
	switch r.Code {
	case consensus.Accepted:
		return nil
	case consensus.Invalid:
		return &control.Failure{Code: control.BadParameter, Text: r.Reason}
	case consensus.Missing:
		return &control.Failure{Code: control.ServerNotFound, Text: r.Reason}
	case consensus.Outdated:
		return &control.Failure{Code: control.PreconditionFailed, Text: r.Reason}
	}
	return &control.Failure{Code: control.Conflict, Text: r.Reason}
}

// msgNotAccepted describes what a missing quorum means for a change.
const msgNotAccepted = "the change was not accepted"

// toFailure converts a consensus error to a control.Failure. Without a quorum it names the unreachable voters and the
// consequence.
func (o *adminService) toFailure(ctx context.Context, err error, consequence string) error {
	var quorumErr *consensus.NoQuorumError
	var refused *consensus.RefusedError
	var unknown *consensus.OutcomeUnknownError
	var older *consensus.LevelError
	switch {
	case errors.As(err, &quorumErr):
		return o.noQuorumFailure(ctx, quorumErr, consequence)
	case errors.As(err, &refused):
		return &control.Failure{Code: control.NodeRefused, Text: o.rejectionText(refused) + "; " + consequence}
	case errors.As(err, &unknown):
		return &control.Failure{Code: control.OutcomeUnknown, Text: unknown.Error(), Request: unknown.Request.String()}
	case errors.As(err, &older):
		return &control.Failure{Code: control.NodesOutdated, Text: older.Error()}
	case errors.Is(err, context.DeadlineExceeded): // waiting for a committed entry
		return &control.Failure{Code: control.NoQuorum, Text: "this node lags behind the others, or cannot reach them: try again, or ask another one; " + consequence}
	}
	return err
}

// noQuorumFailure names the unreachable voters, or explains why this node is not running Raft.
func (o *adminService) noQuorumFailure(ctx context.Context, quorumErr *consensus.NoQuorumError, consequence string) *control.Failure {
	missing := o.unreachableVoters(ctx, quorumErr.Missing)
	f := &control.Failure{Code: control.NoQuorum, Missing: o.nodeNames(missing)}
	what := fmt.Sprintf("no quorum: %v", quorumErr.Why)
	switch {
	case quorumErr.Interrupted:
		what = fmt.Sprintf("this node takes no part in Raft: %v", quorumErr.Why)
	case len(missing) > 0:
		what = consensus.DescribeMissingVoters(len(missing), quorumErr.Voters, control.JoinNames(f.Missing))
	}
	f.Text = what + "; " + consequence + ", requests go on to be served"
	return f
}

// rejectionText returns why the cluster rejects this node, and the fix.
func (o *adminService) rejectionText(e *consensus.RefusedError) string {
	res := o.cluster.resources
	switch {
	case res.conf == nil:
		return e.Error()
	case e.Removed():
		return fmt.Sprintf("node %q was removed from the cluster, ask another one; to have it join again, as a new node, stop it, empty its data folder %q and start it", res.conf.Node, res.dir)
	}
	return fmt.Sprintf("node %q takes no part in Raft, ask another one: %v", res.conf.Node, e.Why)
}

// rpcTimeout is how long a node may take to respond to a status RPC.
const rpcTimeout = 500 * time.Millisecond

// unreachableVoters returns the voters that gossip has lost, plus those that fail a probe now, which gossip may not
// have detected yet.
func (o *adminService) unreachableVoters(ctx context.Context, lost []consensus.NodeID) []consensus.NodeID {
	status := o.raft().Status()
	if o.cluster.link.Load() == nil || status.Stopped != "" {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	out := slices.Clone(lost)
	for _, id := range status.Voters {
		if id == o.cluster.selfID() || slices.Contains(lost, id) {
			continue
		}
		calls.Go(func() {
			if _, err := o.cluster.callNode(ctx, string(id), rpcConfig, nil); err != nil {
				mu.Lock()
				defer mu.Unlock()
				out = append(out, id)
			}
		})
	}
	calls.Wait()
	return out
}

func (o *adminService) nodeNames(ids []consensus.NodeID) (list []control.NodeName) {
	for _, id := range ids {
		list = append(list, control.NodeName{ID: string(id), Name: o.cluster.nodeName(string(id))})
	}
	slices.SortFunc(list, func(a, b control.NodeName) int { return cmp.Compare(a.String(), b.String()) })
	return list
}
