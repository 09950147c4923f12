// Package portcheck reports the TCP ports of a virtual IP that a firewall on its holder has begun to block. Up to two other nodes probe
// them, without completing the handshake. A finding moves nothing.
//
//	targets.go  which ports this node probes, and on which holder
//	probe.go    the probes, and what the holder confirms
package portcheck

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

// KindPortBlocked is the kind of the feature's problems.
const KindPortBlocked = "virtual_ip_port_blocked"

var problemKinds = admin.ProblemKinds{
	KindPortBlocked: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "check the firewall of the node that holds the virtual IP, or drain that node",
	},
}

const (
	controllerName = "virtual IP port check"
	// viewInterval is how often the holders are looked up.
	viewInterval = time.Second
	// memoryPeriod is how long a port counts as one that this node used to reach.
	memoryPeriod = 24 * time.Hour
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env         *admin.Env
	failover    failoverAPI
	holderQuery *admin.Query[holderRequest, holderResponse]

	mu      sync.Mutex
	ports   map[netip.Addr][]uint16 // of the active configuration, by virtual IP
	targets map[target]*history
}

// target is a port of a virtual IP on one holder.
type target struct {
	addr     netip.AddrPort
	holderID string
}

// history is what this node knows about a target.
type history struct {
	holderName  string
	isProbed    bool // the target is this node's to probe now
	isRunning   bool
	dueAt       time.Time
	reachedAt   time.Time // zero if never
	closedSince time.Time // zero if the last probe has succeeded
	finding     error     // why it is reported as blocked, or nil
}

func (h *history) usedToBeReached() bool { return time.Since(h.reachedAt) < memoryPeriod }

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, failover failoverAPI) *Service {
	s := &Service{env: env, failover: failover, targets: map[target]*history{}}
	s.holderQuery = admin.NewQuery(env, "virtual-ip-port", s.answerAsHolder)
	return s
}

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(cfg *config.Config) {
	ports := map[netip.Addr][]uint16{}
	for _, addr := range s.addresses() {
		ports[addr] = portsOf(cfg, addr)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports = ports
}

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	if s.env.Cluster.Config() == nil {
		return nil
	}
	return []admin.Controller{{Name: controllerName, Run: s.run, PrimaryOnly: true}}
}

func (s *Service) run(ctx context.Context) {
	if len(s.addresses()) == 0 {
		<-ctx.Done()
		return
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	for {
		due, wait := s.updateTargets()
		for _, t := range due {
			probes.Go(func() { s.env.Tasks.Do(controllerName, func() { s.check(ctx, t) }) })
		}
		if !tick.Sleep(ctx, wait) {
			return
		}
	}
}

// Problems implements admin.Feature.
func (s *Service) Problems() (list []admin.Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t, h := range s.targets {
		if h.finding == nil || !h.usedToBeReached() {
			continue
		}
		text := fmt.Sprintf("other nodes no longer reach port %d of virtual IP %s on node %s", t.addr.Port(), t.addr.Addr(), h.holderName)
		list = append(list, problemKinds.New(KindPortBlocked, h.holderName, text, describe(h.finding), t.addr.String()))
	}
	slices.SortFunc(list, func(a, b admin.Problem) int { return cmp.Compare(a.ID, b.ID) })
	return list
}
