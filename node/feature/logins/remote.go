package logins

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/node/capability"
)

// rpcSession runs a request on a helper: a node that follows the log, for one that does not.
const rpcSession = "oidc-session"

// The operations of a request, named after the methods of oidc.Store.
const (
	opGet       = "get"
	opGetLatest = "get-latest"
	opPut       = "put"
	opEnd       = "end"
)

const (
	followCheckInterval = 100 * time.Millisecond
	// helperReadTimeout is how long a client's request waits for a helper, if this node's own copy can replace the answer.
	helperReadTimeout   = 500 * time.Millisecond
	helperProbeInterval = time.Second
	// attemptTimeout bounds one attempt of an operation. It is below the timeout of a replica's call to the primary.
	attemptTimeout = 2500 * time.Millisecond
	retryInterval  = 50 * time.Millisecond
)

// request and response are the JSON bodies of rpcSession, and of a replica's call to the primary.
type (
	request struct {
		Op       string        `json:"op"`
		Key      string        `json:"key,omitempty"`
		Entry    oidc.Entry    `json:"entry,omitzero"`
		Capacity int64         `json:"capacity,omitempty"`
		Selector oidc.Selector `json:"selector,omitzero"`
	}
	response struct {
		Entry     oidc.Entry `json:"entry,omitzero"`
		NumEnded  int        `json:"ended,omitempty"`
		IsPending bool       `json:"pending,omitempty"`
		Error     string     `json:"error,omitempty"`
	}
)

// followsLog reports whether this process has the current sessions. It is cheap enough for every request.
func (s *Service) followsLog() bool {
	now := int64(time.Since(s.started))
	if now < s.followsUntil.Load() {
		return true
	}
	if s.opts.Primary.IsReplica() || !s.opts.Cluster.SelfCapabilities().Has(capability.FollowsLog) {
		return false
	}
	s.followsUntil.Store(now + int64(followCheckInterval))
	s.helperFailed.Store(false)
	return true
}

// do repeats an operation until it succeeds or ctx is done, and so outlasts an election or the handover of an upgrade.
func (s *Service) do(ctx context.Context, q request) (response, error) {
	var firstErr error
	for {
		resp, err := s.doOnce(ctx, q)
		if err == nil {
			return resp, nil
		}
		if firstErr == nil { // the last error is often only the deadline
			firstErr = err
		}
		if !tick.Sleep(ctx, retryInterval) {
			return resp, firstErr
		}
	}
}

// doOnce runs an operation here, or on a helper if this process needs one and can reach it.
func (s *Service) doOnce(ctx context.Context, q request) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	switch {
	case s.opts.Primary.IsReplica():
		return s.callHelper(ctx, q)
	case s.followsLog() || s.helperFailed.Load() || len(s.helperNodes()) == 0:
		s.probeHelpers()
		return s.runLocally(ctx, q)
	}
	resp, err := s.callHelper(ctx, q)
	if err != nil && resp.Error == "" {
		s.helperFailed.Store(true)
	}
	return resp, err
}

// readFromHelper runs opGet on a helper. After a failure it returns false at once, until a helper responds to a probe.
func (s *Service) readFromHelper(q request) (response, bool) {
	if !s.opts.Primary.IsReplica() && len(s.helperNodes()) == 0 {
		return response{}, false
	}
	if s.helperFailed.Load() {
		s.probeHelpers()
		return response{}, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), helperReadTimeout)
	defer cancel()
	resp, err := s.callHelper(ctx, q)
	s.helperFailed.Store(err != nil && resp.Error == "")
	return resp, err == nil
}

// probeHelpers finds out in the background whether a failure of the helpers has ended.
func (s *Service) probeHelpers() {
	if !s.helperFailed.Load() || !s.isProbing.CompareAndSwap(false, true) {
		return
	}
	go s.opts.Tasks.Do("OIDC session lookup", func() {
		defer s.isProbing.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), helperProbeInterval)
		defer cancel()
		if _, err := s.callHelper(ctx, request{Op: opGet, Key: oidc.KeyPrefix}); err == nil {
			s.helperFailed.Store(false)
			return
		}
		<-ctx.Done()
	})
}

func (s *Service) helperNodes() []string {
	return s.helpers.Get(followCheckInterval, func() []string {
		lacksLog := func(id string) bool {
			return !s.opts.Cluster.Capabilities(id).Has(capability.Member | capability.FollowsLog)
		}
		return slices.DeleteFunc(s.opts.Cluster.OtherAliveNodes(), lacksLog)
	})
}

// callHelper sends a request to the primary process, or from there to a helper node. If that has run it and failed, the response
// has an Error.
func (s *Service) callHelper(ctx context.Context, q request) (resp response, err error) {
	body, err := json.Marshal(q)
	if err != nil {
		return resp, err
	}
	switch nodes := s.helperNodes(); {
	case s.opts.Primary.IsReplica():
		body, err = s.opts.Primary.ForwardLoginRequest(ctx, body)
	case len(nodes) > 0:
		body, err = s.opts.Cluster.Call(ctx, nodes[rand.IntN(len(nodes))], rpcSession, body)
	default:
		err = errors.New("no other node follows the Raft log")
	}
	if err == nil {
		err = json.Unmarshal(body, &resp)
	}
	if err == nil && resp.Error != "" {
		err = errors.New(resp.Error)
	}
	return resp, err
}

func (s *Service) handleSessionRPC(ctx context.Context, body []byte) ([]byte, error) {
	return serveRequest(ctx, body, s.runLocally)
}

// HandleReplicaRequest serves an old process of this node.
func (s *Service) HandleReplicaRequest(ctx context.Context, body []byte) ([]byte, error) {
	return serveRequest(ctx, body, func(ctx context.Context, q request) (resp response, err error) {
		if q.Op == opGet {
			resp.Entry, err = s.Get(q.Key, q.Entry.Revision)
			return resp, err
		}
		return s.doOnce(ctx, q)
	})
}

func serveRequest(ctx context.Context, body []byte, run func(context.Context, request) (response, error)) ([]byte, error) {
	var q request
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("decode OIDC session request: %w", err)
	}
	if !strings.HasPrefix(q.Key+q.Selector.Key+q.Selector.Provider, oidc.KeyPrefix) {
		return nil, errors.New("the OIDC session request names no session")
	}
	resp, err := run(ctx, q)
	if err != nil {
		resp.Error = err.Error()
	}
	return json.Marshal(resp)
}

func (s *Service) runLocally(ctx context.Context, q request) (resp response, err error) {
	switch q.Op {
	case opGet:
		resp.Entry, err = s.getLocal(q.Key, q.Entry.Revision)
	case opGetLatest:
		err = s.catchUp(ctx)
		if err == nil {
			resp.Entry, err = s.getLocal(q.Key, 0)
		}
	case opPut:
		resp.Entry.Revision, err = s.putLocal(ctx, q.Key, q.Entry, q.Capacity)
	case opEnd:
		return s.endLocally(ctx, &q.Selector)
	default:
		err = fmt.Errorf("the operation %q on OIDC sessions is not supported by this version of weir", q.Op)
	}
	return resp, err
}
