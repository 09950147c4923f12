package reach

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// probeTimeout allows for one lost SYN.
	probeTimeout = 1500 * time.Millisecond
	// probeHeadStart is how long a probe waits for its first server before it tries the others, up to maxProbedPeers in all.
	probeHeadStart = 100 * time.Millisecond
	maxProbedPeers = 16
)

// probeOutcome says whether this node could pass a request to an upstream. If a backup server is the last resort, it describes the
// primary servers.
type probeOutcome int

const (
	probeUnknown     probeOutcome = iota // not probed yet, or an operator has taken all servers out
	probeReached                         // a usable server accepts connections
	probeUnreachable                     // no server does, or none has an address
	probeUnhealthy                       // a server does, but all fail their health checks
	probeNoResources                     // this node cannot open a socket
)

var errProbeTimeout = errors.New("timed out")

type probeResult struct {
	outcome           probeOutcome
	cause             string
	hasUnhealthyPeers bool
	timedOut          bool // packets are lost, so requests stall
	needsAddress      bool // the outcome is unknown, because proxy_bind names a virtual IP that this node does not hold
	hasOnlyBackups    bool // the outcome has failed, but a backup server accepts connections
	startedAt         time.Time
}

// reachesAny reports whether some server accepts connections and is usable.
func (r probeResult) reachesAny() bool { return r.outcome == probeReached || r.hasOnlyBackups }

func (r probeResult) hasFailed() bool {
	return r.outcome == probeUnreachable || r.outcome == probeUnhealthy
}

// serverGroup holds the primary or the backup servers of an upstream, without those that an operator has taken out.
type serverGroup struct {
	usable, unhealthy []*upstream.Peer
	unresolved        []upstream.Server
}

func (g *serverGroup) isEmpty() bool { return len(g.usable)+len(g.unhealthy)+len(g.unresolved) == 0 }

// groupsOf returns the servers of an upstream. If an operator has taken all primary servers out, the backups take their place.
func groupsOf(u *upstream.Upstream) (primary, backup serverGroup) {
	groups := map[bool]*serverGroup{false: &primary, true: &backup}
	for _, p := range u.Pool().Peers() {
		g := groups[p.Backup]
		switch state := p.StateIgnoringFailures(); {
		case !p.IsAdminUp():
		case state == upstream.StateUnhealthy || state == upstream.StateChecking:
			g.unhealthy = append(g.unhealthy, p)
		default:
			g.usable = append(g.usable, p)
		}
	}
	for _, s := range u.UnresolvedServers() {
		groups[s.Backup].unresolved = append(groups[s.Backup].unresolved, s)
	}
	if primary.isEmpty() {
		return backup, serverGroup{}
	}
	return primary, backup
}

// probeUpstream connects to the servers of an upstream until one accepts. It does not need t.mu.
func (t *Tracker) probeUpstream(ctx context.Context, u *upstream.Upstream, previous probeResult) probeResult {
	b := t.balancer
	if source, _ := b.ProbeSource(u.Key()); t.cluster.Config().IsVirtualIP(source) && !slices.Contains(t.failover.HeldVIPs(), source.String()) {
		cause := fmt.Sprintf(`"proxy_bind" needs virtual IP %s`, source)
		return probeResult{outcome: probeUnknown, cause: cause, needsAddress: true, startedAt: time.Now()}
	}
	primary, backup := groupsOf(u)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reachesBackup bool
	var probeOfBackups task.Group
	if len(backup.usable) > 0 {
		probeOfBackups.Go(func() {
			reachesBackup = tick.Sleep(ctx, probeHeadStart) && connectToAny(ctx, b, samplePeers(backup.usable)) == nil
		})
	}
	r := probeGroup(ctx, b, primary, previous)
	if !r.hasFailed() {
		cancel()
	}
	probeOfBackups.Wait()
	r.hasUnhealthyPeers = len(primary.unhealthy)+len(backup.unhealthy) > 0
	if r.hasFailed() && reachesBackup {
		r.hasOnlyBackups = true
		r.cause = "only backup servers are left: " + r.cause
		r.timedOut = false // the primary servers return after their fail_timeout, as without probes
	}
	return r
}

func probeGroup(ctx context.Context, b Balancer, g serverGroup, previous probeResult) probeResult {
	r := probeResult{outcome: probeReached, startedAt: time.Now()}
	var err error
	switch {
	case len(g.usable) > 0:
		err = connectToAny(ctx, b, samplePeers(g.usable))
	case len(g.unhealthy) > 0:
		r.outcome = probeUnhealthy
		r.cause = "health checks fail"
		if previous.outcome != probeUnhealthy { // a successful connection is not repeated
			err = connectToAny(ctx, b, samplePeers(g.unhealthy))
		}
	case len(g.unresolved) > 0:
		err = errors.New(upstream.UnresolvedCause(g.unresolved))
	default:
		r.outcome = probeUnknown
	}
	if err != nil {
		r.outcome = probeUnreachable
		r.cause = err.Error()
		r.timedOut = errors.Is(err, errProbeTimeout)
	}
	if connpool.IsResourceError(err) {
		r.outcome = probeNoResources
	}
	return r
}

// samplePeers returns up to maxProbedPeers random peers. It prefers those that max_fails has not disabled.
func samplePeers(peers []*upstream.Peer) []*upstream.Peer {
	var enabled, disabled []*upstream.Peer
	for _, i := range rand.Perm(len(peers)) {
		if len(enabled) == maxProbedPeers {
			break
		}
		if peers[i].IsDisabledByMaxFails() {
			disabled = append(disabled, peers[i])
		} else {
			enabled = append(enabled, peers[i])
		}
	}
	return append(enabled, disabled...)[:min(len(peers), maxProbedPeers)]
}

// connectToAny returns nil if one of the peers accepts a connection, and otherwise the error of the first one.
func connectToAny(ctx context.Context, b Balancer, peers []*upstream.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	errs := make([]error, len(peers))
	var attempts task.Group
	for i, p := range peers {
		attempts.Go(func() {
			if i > 0 && !tick.Sleep(ctx, probeHeadStart) {
				errs[i] = ctx.Err()
				return
			}
			errs[i] = b.ProbePeer(ctx, p)
			if errs[i] == nil {
				cancel()
			}
		})
	}
	attempts.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	if num, ok := errors.AsType[syscall.Errno](errs[0]); ok {
		return fmt.Errorf("connect() to %s failed (%w)", peers[0].AddrText, errno.Of(num))
	}
	return fmt.Errorf("connect() to %s %w", peers[0].AddrText, errProbeTimeout)
}
