package roll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/idle"
	"github.com/weir-lb/weir/internal/tick"
)

// Options describes a roll.
type Options struct {
	WaitOptions
	ContinueOnTimeout bool          // restart a server that is not idle at the timeout
	ReadyTimeout      time.Duration // how long a server may take to become ready after its command
	Parallel          int           // the most servers in progress
	// Restart runs the command for a server. It returns when that has ended, and ends it when ctx is done.
	Restart func(ctx context.Context, address string) error
	// CheckAddress, if set, is called for all servers before the first is drained. An error refuses the roll.
	CheckAddress func(ctx context.Context, address string) error
}

// Result says what a roll has done, whether or not it has succeeded.
type Result struct {
	Restarted []string `json:"restarted"`
	Skipped   []string `json:"skipped"`   // they were down, or have left the upstream
	Remaining []string `json:"remaining"` // all others
	// AdminStates holds the admin state in which the roll has left servers that it has not restored, by address.
	AdminStates map[string]string `json:"admin_states"`
}

const (
	// maxOutage is how long a roll repeats requests that fail with a TemporaryError.
	maxOutage = 30 * time.Second
	// availabilityTimeout is how long a roll waits for another server to be available on all nodes, such as the one just restored.
	availabilityTimeout = 15 * time.Second
	// cleanupTimeout limits the writes after a failure or an interruption.
	cleanupTimeout = 5 * time.Second
)

// roller is the state of one roll.
type roller struct {
	Options
	upstream Upstream
	id       string
	commands sync.WaitGroup

	pending []string // the servers that have had no job, in order
	jobs    []*job
	result  Result
	failure error // the first one; only the restarts that have begun are completed then

	// Discovery may list only some of the servers at a time. One that has returned is restarted even while it is withdrawn again.
	wasWithdrawn, hasReturned map[string]bool

	hasBegun         bool // no other roll was running, and this one now tells the nodes its ID
	rivalFoundAt     map[string]time.Time
	rivalWaits       progressLimiter
	lastJobEndedAt   time.Time
	usageRequestedAt time.Time
	hasAdvanced      bool // something has changed since then, so the next step need not wait
}

// Run restarts the servers that the upstream has now.
func Run(ctx context.Context, upstream Upstream, o Options) (Result, error) {
	r := &roller{
		Options:      o,
		upstream:     upstream,
		id:           fmt.Sprintf("%08x", rand.Uint32()),
		result:       Result{Restarted: []string{}, Skipped: []string{}, Remaining: []string{}, AdminStates: map[string]string{}},
		wasWithdrawn: map[string]bool{},
		hasReturned:  map[string]bool{},
		rivalFoundAt: map[string]time.Time{},
		rivalWaits:   progressLimiter{print: o.Progress},
	}
	u, err := upstream.Usage(ctx, "", "")
	if err != nil {
		return r.result, err
	}
	all := restartOrder(&u)
	if len(all) == 0 {
		return r.result, fmt.Errorf("upstream %q has no servers", u.Name)
	}
	if err := r.checkAddresses(ctx, all); err != nil {
		return r.result, fmt.Errorf("nothing was changed: %w", err)
	}
	r.pending = slices.Clone(all)
	err = r.loop(ctx)
	r.commands.Wait()
	err = cmp.Or(r.failure, err)
	if !r.hasBegun {
		return r.result, err
	}
	if err != nil {
		r.releaseServers(context.WithoutCancel(ctx))
	}
	r.result.Remaining = slices.DeleteFunc(all, func(address string) bool {
		return slices.Contains(r.result.Restarted, address) || slices.Contains(r.result.Skipped, address)
	})
	return r.result, err
}

func (r *roller) checkAddresses(ctx context.Context, addresses []string) error {
	if r.CheckAddress == nil {
		return nil
	}
	for _, address := range addresses {
		if err := r.CheckAddress(ctx, address); err != nil {
			return err
		}
	}
	return nil
}

// restartOrder returns the upstream's addresses: first those that an earlier roll has left, then those that are not available anyway.
func restartOrder(u *idle.UpstreamUsage) []string {
	var left, unavailable, others []string
	for i := range u.Servers {
		switch s := &u.Servers[i]; {
		case s.Removed && len(s.Nodes) == 0:
		case markerOf(s).rollID != "":
			left = append(left, s.Address)
		case !isAvailable(s):
			unavailable = append(unavailable, s.Address)
		default:
			others = append(others, s.Address)
		}
	}
	return slices.Concat(left, unavailable, others)
}

func (r *roller) loop(ctx context.Context) error {
	succeededAt := time.Now()
	for len(r.jobs) > 0 || (len(r.pending) > 0 && r.failure == nil) {
		err := r.step(ctx)
		switch {
		case ctx.Err() != nil:
			r.failure = nil // the signal has also ended the commands
			return errInterrupted
		case err == nil || errors.Is(err, errUsageOutdated):
			succeededAt = time.Now()
		case !isTemporary(err) || time.Since(succeededAt) > maxOutage:
			return err
		}
		if !r.hasAdvanced {
			tick.Sleep(ctx, pollInterval)
		}
	}
	return nil
}

// step reads the usage and acts on it. It never assumes that a write has taken effect; the next step finds that out.
func (r *roller) step(ctx context.Context) error {
	r.hasAdvanced = false
	r.usageRequestedAt = time.Now()
	id := ""
	if r.hasBegun {
		id = r.id
	}
	u, err := r.upstream.Usage(ctx, "", id)
	if err != nil {
		return err
	}
	if hasNoNodeViews(&u) {
		return &TemporaryError{Err: errNoServingNode}
	}
	r.noteAdminStates(&u)
	r.noteWithdrawals(&u)
	r.startJobs(&u)
	for _, j := range slices.Clone(r.jobs) {
		if r.failure != nil && j.phase < restarting {
			j.cancel()
		}
		if err := r.advanceJob(ctx, j, &u); err != nil {
			return err
		}
	}
	if r.failure != nil || len(r.pending) == 0 || len(r.jobs) >= r.Parallel {
		return nil
	}
	return r.failIfPermanent(r.claimNext(ctx, &u))
}

func (r *roller) advanceJob(ctx context.Context, j *job, u *idle.UpstreamUsage) error {
	var jobErr error
	if j.phase != ended {
		jobErr = j.advance(ctx, u)
	}
	if err := r.failIfPermanent(jobErr); err != nil {
		return err
	}
	if jobErr != nil || j.phase == ended {
		r.jobs = slices.DeleteFunc(r.jobs, func(other *job) bool { return other == j })
		r.lastJobEndedAt = time.Now()
	}
	return nil
}

// failIfPermanent returns err if the step should be repeated. Any other error fails the roll.
func (r *roller) failIfPermanent(err error) error {
	if isTemporary(err) || errors.Is(err, errUsageOutdated) {
		return err
	}
	r.fail(err)
	return nil
}

func (r *roller) fail(err error) { r.failure = cmp.Or(r.failure, err) }

func (r *roller) skip(address, reason string) {
	r.Progress(address + ": skipped, because " + reason)
	r.result.Skipped = append(r.result.Skipped, address)
	r.hasAdvanced = true
}

// noteAdminStates records the servers that this roll has not restored.
func (r *roller) noteAdminStates(u *idle.UpstreamUsage) {
	for i := range u.Servers {
		s := &u.Servers[i]
		if id := markerOf(s).rollID; id == r.id || id == stoppedRollID {
			r.result.AdminStates[s.Address] = s.AdminState
		} else {
			delete(r.result.AdminStates, s.Address)
		}
	}
}

// noteWithdrawals records which servers discovery has withdrawn and listed again. A withdrawn one goes last, which gives it time to return.
func (r *roller) noteWithdrawals(u *idle.UpstreamUsage) {
	for i := range u.Servers {
		switch s := &u.Servers[i]; {
		case !s.Removed && r.wasWithdrawn[s.Address]:
			r.hasReturned[s.Address] = true
		case s.Removed && !r.wasWithdrawn[s.Address]:
			r.wasWithdrawn[s.Address] = true
			if at := slices.Index(r.pending, s.Address); at >= 0 && markerOf(s).rollID == "" {
				r.pending = append(slices.Delete(r.pending, at, at+1), s.Address)
			}
		}
	}
}

// startJobs starts the jobs of the servers that claimNext has marked.
func (r *roller) startJobs(u *idle.UpstreamUsage) {
	for i := range u.Servers {
		s := &u.Servers[i]
		if markerOf(s).rollID != r.id {
			continue
		}
		if at := slices.Index(r.pending, s.Address); at >= 0 {
			r.pending = slices.Delete(r.pending, at, at+1)
			r.jobs = append(r.jobs, r.newJob(s))
		}
	}
}

// claimNext drains the next server, if the upstream can spare it.
func (r *roller) claimNext(ctx context.Context, u *idle.UpstreamUsage) error {
	waiting, err := r.checkRivals(u)
	if err != nil {
		return err
	}
	if waiting != "" {
		r.rivalWaits.waiting(u.Name, waiting)
		return nil
	}
	if !r.hasBegun { // the next poll shows whether the caller may run a roll
		r.hasBegun = true
		r.hasAdvanced = true
		return nil
	}
	address := r.pending[0]
	s := u.Server(address)
	switch reason := r.whySkip(s); {
	case reason != "":
		r.pending = r.pending[1:]
		r.skip(address, reason)
	case len(s.Nodes) == 0:
		return errNoServingNode
	case canSpare(u, s):
		claim := AdminState{State: "drain", Reason: marker{rollID: r.id, former: markerOf(s).former}.String()}
		if s.AdminState == "down" {
			claim.State = "down"
		}
		return r.setAdminState(ctx, u, address, claim)
	case len(r.jobs) == 0 && time.Since(r.lastJobEndedAt) > availabilityTimeout:
		return fmt.Errorf("%s is the last available server of upstream %q; add or restore another one first", address, u.Name)
	}
	return nil
}

// whySkip returns why a server, which is nil if it no longer exists, is not restarted, or "".
func (r *roller) whySkip(s *idle.ServerUsage) string {
	switch {
	case s == nil || (s.Removed && len(s.Nodes) == 0):
		return "it has left the upstream"
	case markerOf(s).rollID != "": // an earlier roll may be the cause of its state
	case s.Removed && !r.hasReturned[s.Address]:
		return "discovery has withdrawn it"
	case len(s.Nodes) > 0 && len(nodesWithout(s, stateDown)) == 0:
		return "it is down"
	}
	return ""
}

// errUsageOutdated ends a step that wants to write a second time.
var errUsageOutdated = errors.New("the usage is outdated")

// setAdminState changes a server unless the upstream has changed since u was read.
func (r *roller) setAdminState(ctx context.Context, u *idle.UpstreamUsage, address string, state AdminState) error {
	etag := u.ETag
	if etag == "" {
		return errUsageOutdated
	}
	u.ETag = ""
	if err := r.upstream.SetAdminState(ctx, address, state, etag); err != nil {
		return fmt.Errorf("cannot change the admin state of %s: %w", address, err)
	}
	r.result.AdminStates[address] = state.State
	if !markerPattern.MatchString(state.Reason) {
		delete(r.result.AdminStates, address)
	}
	r.hasAdvanced = true
	return nil
}

func (r *roller) startCommand(ctx context.Context, address string) <-chan error {
	result := make(chan error, 1)
	r.commands.Go(func() { result <- r.Restart(ctx, address) })
	return result
}

// releaseServers marks the servers that this roll leaves, so that the next one takes them over at once. If that fails, the next one
// waits for abandonedAfter instead.
func (r *roller) releaseServers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	for {
		u, err := r.upstream.Usage(ctx, "", "")
		if err != nil {
			return
		}
		r.noteAdminStates(&u)
		i := slices.IndexFunc(u.Servers, func(s idle.ServerUsage) bool { return markerOf(&s).rollID == r.id })
		if i < 0 {
			return
		}
		s := &u.Servers[i]
		stopped := marker{rollID: stoppedRollID, former: markerOf(s).former}
		if r.setAdminState(ctx, &u, s.Address, AdminState{State: s.AdminState, Reason: stopped.String()}) != nil {
			return
		}
	}
}
