package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/outlier"
	"github.com/weir-lb/weir/node/feature/purge"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/statesync"
)

// Options holds what a Service operates on.
type Options struct {
	Cluster       *cluster.Cluster
	Syncer        *statesync.Syncer
	Balancer      *lb.Balancer
	Process       Process
	CertInstaller *certs.Installer
	Log           *errorlog.Logger
	Tasks         *task.Supervisor
	Version       string
	Started       time.Time
	// ServeLocalAPIGet serves a GET request to this node's HTTP API, for QueryAPI.
	ServeLocalAPIGet func(ctx context.Context, path string) (status int, body any)
	// PurgeCache purges the cache in all processes of this node. The Purges service propagates a purge to the other
	// nodes; it is nil if there is no cluster.
	PurgeCache   func(lb.Purge) (found bool, err error)
	PurgeService *purge.Service
}

// Service implements the operations of the control socket and the API. Its methods are safe for concurrent use.
type Service struct {
	opts             Options
	cluster          *cluster.Cluster
	balancer         *lb.Balancer
	etags            etagCache
	restoreMu        sync.Mutex
	monitor          monitor
	canaryController *release.Controller
	outlierDetector  *outlier.Detector

	processMu     sync.Mutex
	processStatus ProcessStatus
}

// New returns a Service and registers its RPC methods with the cluster, which must not be open yet.
func New(o Options) *Service {
	svc := &Service{opts: o, cluster: o.Cluster, balancer: o.Balancer}
	svc.processStatus.ProcessInfo = ProcessInfo{Version: o.Version, PID: os.Getpid()}
	svc.monitor.svc = svc
	svc.registerRPCs()
	svc.registerMonitorRPCs()
	svc.setUpCanaryReleases()
	svc.setUpOutlierDetection()
	return svc
}

// raft returns the Raft runtime, or nil if it is not open yet.
func (svc *Service) raft() *consensus.Consensus { return svc.cluster.Raft() }

// quorumTimeout bounds the wait for a quorum. It leaves time to find the unreachable voters and still respond within 5
// seconds.
const quorumTimeout = 5*time.Second - cluster.RPCTimeout - 100*time.Millisecond

// CatchUp waits until this node has applied every write that any node acknowledged before the call.
func (svc *Service) CatchUp(ctx context.Context) error {
	return svc.toError(ctx, svc.catchUp(ctx, quorumTimeout), "this node's state may be stale")
}

func (svc *Service) catchUp(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := svc.raft().Read(ctx)
	return err
}

// WriteResult returns the result of an earlier write, if this node knows it.
func (svc *Service) WriteResult(requestID string) (Result, bool) {
	var id state.RequestID
	if id.UnmarshalText([]byte(requestID)) != nil {
		return Result{}, false
	}
	r, known := svc.cluster.State().CachedResult(id)
	return Result{Index: r.Index, RequestID: requestID}, known && r.Code == state.Accepted
}

// planAndPropose waits until this node has applied all acknowledged writes, then proposes the change that plan returns.
// If that wait times out, it still proposes the change, provided that plan succeeds on the possibly stale local state.
// A request ID that was already applied returns its original result. plan may set other fields of command.
func (svc *Service) planAndPropose(ctx context.Context, w WriteOptions, command *state.Command, plan func() (state.Change, error)) (Result, error) {
	var err error
	command.Change, err = plan()
	if code := CodeOf(err); code == BadParameter || code == UpstreamHasNoZone {
		return Result{}, err
	}
	if result, done := svc.WriteResult(w.RequestID); done {
		return result, nil
	}
	if err == nil && svc.raft().Status().StopReason != "" {
		return svc.propose(ctx, w, *command)
	}
	limit := quorumTimeout
	if w.LeaderWaitTimeout >= 0 {
		limit = min(limit, max(w.LeaderWaitTimeout, cluster.RPCTimeout)) // wait at least RPCTimeout, which a healthy leader may need to respond
	}
	if err == nil {
		limit = cluster.RPCTimeout
	}
	catchUpErr := svc.catchUp(ctx, limit)
	if result, done := svc.WriteResult(w.RequestID); done {
		return result, nil
	}
	if command.Change, err = plan(); err == nil {
		if catchUpErr != nil && w.LeaderWaitTimeout < 0 {
			w.LeaderWaitTimeout = quorumTimeout - cluster.RPCTimeout // subtract the time already spent waiting to catch up with the Raft leader
		}
		return svc.propose(ctx, w, *command)
	}
	if e, ok := errors.AsType[*Error](err); ok && catchUpErr != nil {
		err = svc.toError(ctx, catchUpErr, e.Text+" in this node's possibly stale state")
	}
	return Result{}, err
}

// propose commits a change through Raft.
func (svc *Service) propose(ctx context.Context, w WriteOptions, command state.Command) (Result, error) {
	command.Actor = w.Actor
	if err := command.RequestID.UnmarshalText([]byte(w.RequestID)); err != nil {
		return Result{}, err
	}
	if svc.cluster.Config() != nil {
		command.Actor += " on " + svc.cluster.Config().Node
	}
	timeout := w.LeaderWaitTimeout
	if timeout < 0 {
		timeout = quorumTimeout
	}
	limit, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	r, err := svc.raft().ProposeWithLeaderTimeout(limit, command, timeout)
	if err != nil {
		return Result{}, svc.toError(ctx, err, msgNotAccepted)
	}
	return Result{Index: r.Index, Note: svc.whyChangesNotAppliedYet()}, resultError(r)
}

// whyChangesNotAppliedYet returns a caveat for Result.Note if Raft is not running on this node, so that a committed change is
// not applied here yet. Otherwise it returns "".
func (svc *Service) whyChangesNotAppliedYet() string {
	if reason := svc.raft().Status().StopReason; reason != "" {
		return "the change was committed, but this node has not applied it because Raft is not running on it: " + reason
	}
	return ""
}

// resultError returns an error if the state machine rejected the command that produced r, and otherwise nil.
func resultError(r state.Result) error {
	switch r.Code {
	case state.Accepted:
		return nil
	case state.Invalid:
		return Errorf(BadParameter, "%s", r.Reason)
	case state.NotFound:
		return Errorf(ServerNotFound, "%s", r.Reason)
	case state.PreconditionFailed:
		return Errorf(PreconditionFailed, "%s", r.Reason)
	}
	return Errorf(Conflict, "%s", r.Reason)
}

// msgNotAccepted is part of the error message for a write that fails for lack of a quorum.
const msgNotAccepted = "the change was not accepted"

// toError converts a Raft error to an Error. If there is no quorum, the message names the unreachable voters and
// includes consequence, a phrase such as "the change was not accepted".
func (svc *Service) toError(ctx context.Context, err error, consequence string) error {
	var quorumErr *consensus.NoQuorumError
	var refused *consensus.NodeRejectedError
	var unknown *consensus.OutcomeUnknownError
	var older *consensus.FeatureLevelError
	switch {
	case errors.As(err, &quorumErr):
		return svc.noQuorumError(ctx, quorumErr, consequence)
	case errors.As(err, &refused):
		return &Error{Code: RejectedByCluster, Text: svc.rejectionText(refused) + "; " + consequence}
	case errors.As(err, &unknown):
		return &Error{Code: OutcomeUnknown, Text: unknown.Error(), RequestID: unknown.Request.String()}
	case errors.As(err, &older):
		return Errorf(NodeVersionsTooOld, "%v", older)
	case errors.Is(err, context.DeadlineExceeded): // timed out waiting to apply a committed entry
		return &Error{Code: NoQuorum, Text: "timed out catching up with the Raft leader: this node lags behind or cannot reach it; retry, or use another node; " + consequence}
	}
	return err
}

// noQuorumError names the unreachable voters, or explains why this node is not running Raft.
func (svc *Service) noQuorumError(ctx context.Context, quorumErr *consensus.NoQuorumError, consequence string) *Error {
	missing := svc.unreachableVoters(ctx, quorumErr.Unreachable)
	e := &Error{Code: NoQuorum, Unreachable: svc.nodeNames(missing)}
	cause := fmt.Sprintf("no quorum: %v", quorumErr.Err)
	switch {
	case quorumErr.LocalRaftStopped:
		cause = fmt.Sprintf("Raft is not running on this node: %v", quorumErr.Err)
	case len(missing) > 0:
		cause = consensus.DescribeMissingVoters(len(missing), quorumErr.VoterCount, JoinNames(e.Unreachable))
	}
	e.Text = cause + "; " + consequence + "; client traffic is still served"
	return e
}

// rejectionText returns why the cluster rejects this node, and the fix.
func (svc *Service) rejectionText(e *consensus.NodeRejectedError) string {
	conf := svc.cluster.Config()
	switch {
	case conf == nil:
		return e.Error()
	case e.Removed():
		return fmt.Sprintf("node %q was removed from the cluster, use another node; to rejoin it as a new node, stop it, empty its data directory %q and start it", conf.Node, svc.cluster.DataDir())
	}
	return fmt.Sprintf("Raft is not running on node %q, use another node: %v", conf.Node, e.Err)
}

// unreachableVoters returns the voters that gossip reports as unreachable, plus those that fail a probe now, which
// gossip may not have detected yet.
func (svc *Service) unreachableVoters(ctx context.Context, lost []state.NodeID) []state.NodeID {
	status := svc.raft().Status()
	if svc.cluster.Link() == nil || status.StopReason != "" {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.RPCTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls task.Group
	out := slices.Clone(lost)
	for _, id := range status.Voters {
		if id == svc.cluster.SelfID() || slices.Contains(lost, id) {
			continue
		}
		calls.Go(func() {
			if _, err := svc.cluster.Call(ctx, string(id), statesync.RPCConfigFingerprint, nil); err != nil {
				mu.Lock()
				defer mu.Unlock()
				out = append(out, id)
			}
		})
	}
	calls.Wait()
	return out
}

func (svc *Service) nodeNames(ids []state.NodeID) (list []NodeName) {
	for _, id := range ids {
		list = append(list, NodeName{ID: string(id), Name: svc.cluster.NodeName(string(id))})
	}
	slices.SortFunc(list, func(a, b NodeName) int { return cmp.Compare(a.String(), b.String()) })
	return list
}
