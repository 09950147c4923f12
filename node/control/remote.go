package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

// RemoteOptions configures a Remote.
type RemoteOptions struct {
	// URLs are the parts in front of /weir/2, in the order of preference. They must belong to one cluster.
	URLs      []string
	Token     string // optional
	Trust     Trust
	UserAgent string
	Host      host.Host
}

// Remote reaches a cluster over the network, through TLS ports or api locations. It stays with one server for as long as that
// works. It is not safe for concurrent use.
type Remote struct {
	// OnFailover, if not nil, receives a message whenever a server is skipped.
	OnFailover func(text string)
	// SingleAttempt prevents a request from being repeated. It is for operations on whichever node receives them: behind a virtual
	// IP, even the same URL may lead to another node.
	SingleAttempt bool

	opts      RemoteOptions
	transport *http.Transport
	servers   []*server // those that have failed come last
	current   *server   // nil until a server is selected, and after it has failed to respond
	// cluster is the first healthy server, with the IDs of its nodes.
	cluster struct {
		server  *server
		nodeIDs []string
	}
	noHealthyServerAt time.Time // when a search for a healthy server last failed
}

const (
	// probeHeadStart is how long a server may take before the next one is probed too.
	probeHeadStart = time.Second
	// failoverTimeout is how long a server may stay silent if there is an alternative, and lastServerTimeout if there is none.
	failoverTimeout   = 3 * time.Second
	lastServerTimeout = 10 * time.Second
	// livenessInterval is the time between the checks that the server of a pending request still responds.
	livenessInterval = time.Second
	// After a failure that may pass, a request is repeated every retryInterval, for retryPeriod.
	retryInterval = time.Second
	retryPeriod   = 15 * time.Second
)

// server is one URL of a Remote.
type server struct {
	url     string
	problem error // why it was last skipped
}

// NewRemote validates the options. It does not connect.
func NewRemote(o RemoteOptions) (*Remote, error) {
	r := &Remote{opts: o, transport: newTransport(&o)}
	seen := map[string]bool{}
	for _, text := range o.URLs {
		u, err := parseServerURL(text)
		if err == nil {
			err = o.checkPlainHTTP(u)
		}
		if err != nil {
			return nil, err
		}
		if !seen[u.String()] {
			seen[u.String()] = true
			r.servers = append(r.servers, &server{url: u.String()})
		}
	}
	if len(r.servers) == 0 {
		return nil, errors.New("the server URL is empty")
	}
	return r, nil
}

// apiPrefix is the path of the current version of the API, below a server's URL.
const apiPrefix = "/weir/" + admin.Version

// parseServerURL parses the URL of a server. Its errors do not quote text that may hold a credential.
func parseServerURL(text string) (*url.URL, error) {
	if strings.ContainsAny(text, "@?#") || strings.HasPrefix(text, admin.TokenPrefix) {
		return nil, errors.New("a server URL cannot hold credentials, a query or a fragment; pass the token with --token-file or WEIR_TOKEN")
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || (u.Scheme != "https" && u.Scheme != "http") {
		return nil, fmt.Errorf("invalid server URL %q; use one such as https://lb1:7948 or https://lb.example.com/api", text)
	}
	u.Path = strings.TrimSuffix(strings.TrimRight(u.Path, "/"), apiPrefix)
	return u, nil
}

// ServerCount returns the number of different URLs.
func (r *Remote) ServerCount() int { return len(r.servers) }

// Close closes the idle connections.
func (r *Remote) Close() { r.transport.CloseIdleConnections() }

// attempts is the state of one call across its attempts.
type attempts struct {
	*call
	tried     map[*server]bool // in this round
	transient bool             // this round has had a failure that may pass by itself
	answer    *reply           // the best answer of a node that could not serve the call
	unknown   error            // why an attempt may have taken effect, or nil
	lastErr   error
}

// do sends a call to one server after another, until one serves it.
func (r *Remote) do(ctx context.Context, c *call) error {
	if c.spec.Role == admin.RoleLocal {
		return admin.Errorf(admin.Forbidden, `this operation is not available over the network; use "sudo weir" on the node`)
	}
	a := &attempts{call: c}
	var deadline time.Time
	for {
		if done, err := r.tryServers(ctx, a); done {
			return err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(retryPeriod)
		}
		mayPass := a.transient || a.unknown != nil
		if !mayPass || time.Now().After(deadline) || !tick.Sleep(ctx, retryInterval) {
			return a.result()
		}
	}
}

// tryServers makes one round of attempts, with each server at most once. If done is set, err is the result of the call.
func (r *Remote) tryServers(ctx context.Context, a *attempts) (done bool, err error) {
	a.tried = map[*server]bool{}
	a.transient = false
	needsHealthy := false // once a node has answered, an impaired one can do no better
	for len(a.tried) < len(r.servers) && ctx.Err() == nil {
		s, err := r.selectServer(ctx, a.tried, needsHealthy)
		if err != nil {
			a.lastErr = err
			break
		}
		a.tried[s] = true
		if r.SingleAttempt {
			r.Close() // net/http repeats a request that fails on a reused connection
		}
		answer, err := r.sendWatching(ctx, s, a.call)
		if err != nil {
			r.current = nil
			r.demote(s, err)
			a.recordFailure(s, err)
		} else if problem := answer.nodeProblem(); problem != nil {
			r.demote(s, problem)
			a.recordAnswer(answer)
			needsHealthy = true
		} else {
			return true, a.finish(answer)
		}
		isRepeatable := !r.SingleAttempt && (a.spec.Mode != admin.Command || a.unknown == nil)
		hasJustSearched := time.Since(r.noHealthyServerAt) < retryPeriod
		if !isRepeatable || (err == nil && answer.stale && hasJustSearched) {
			return true, a.result()
		}
	}
	return false, nil
}

// recordFailure records an attempt that got no response from weir.
func (a *attempts) recordFailure(s *server, err error) {
	a.lastErr = &UnreachableError{Err: fmt.Errorf("%s: %w", s.url, err)}
	if lost, ok := errors.AsType[*noResponseError](err); ok {
		a.transient = a.transient || lost.isTransient
		if a.isChange() {
			a.unknown = a.lastErr
		}
	}
}

// recordAnswer records the answer of a node that could not serve the call.
func (a *attempts) recordAnswer(answer *reply) {
	switch admin.CodeOf(answer.err()) {
	case admin.OutcomeUnknown:
		a.unknown = answer.failure
	case admin.NotReady:
		a.transient = true
	}
	if a.answer == nil || !a.answer.saysMoreThanRefusal() {
		a.answer = answer
	}
}

// finish returns the result of a call that a node has served.
func (a *attempts) finish(answer *reply) error {
	if a.unknown != nil && answer.refusesCaller() { // it says nothing about the earlier attempt
		return a.result()
	}
	err := answer.decodeInto(a.response)
	if err != nil && answer.failure == nil && a.isChange() {
		return a.outcomeUnknown(err)
	}
	return err
}

// result returns the result of a call that no node has served.
func (a *attempts) result() error {
	switch {
	case a.unknown != nil:
		return a.outcomeUnknown(a.unknown)
	case a.answer != nil:
		return a.answer.decodeInto(a.response)
	}
	return cmp.Or(a.lastErr, error(&UnreachableError{Err: errSilent}))
}
