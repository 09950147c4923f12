package failover

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

// This file passes failover's state to the other process of an upgrade.

const readinessHandoverKind = admin.FirstHandoverKind + 21

// savedReadiness holds this node's failures and the use of its upstreams, as JSON.
type savedReadiness struct {
	Withdrawal withdrawal `json:"withdrawal"`
	reach.Handover
}

// withdrawal is the form in which an upgrade passes on a readiness.History.
type withdrawal struct {
	Faults      capability.Faults `json:"faults"`     // why the node takes no traffic, or 0
	LastFaultAt time.Time         `json:"last_fault"` // when it last had a fault other than capability.Flapping
	Failures    int               `json:"failures,omitempty"`
}

// Handover implements admin.HandoverSource.
func (s *Service) Handover() admin.Handover {
	return admin.Handover{Kind: readinessHandoverKind, Save: s.saveReadiness, Load: s.loadReadiness}
}

func (s *Service) saveReadiness(w io.Writer) error {
	if s.cluster.Config() == nil {
		return nil
	}
	h := s.readiness.History()
	return json.NewEncoder(w).Encode(savedReadiness{
		Withdrawal: withdrawal{Faults: h.WithdrawnFor, LastFaultAt: h.LastFaultAt, Failures: h.Failures},
		Handover:   s.reach.Save(),
	})
}

func (s *Service) loadReadiness(state []byte) error {
	var saved savedReadiness
	if err := json.Unmarshal(state, &saved); err != nil {
		return fmt.Errorf("cannot read why the old process gave up its traffic, so this one reports ready: %w", err)
	}
	if w := saved.Withdrawal; s.cluster.Config() != nil && !w.LastFaultAt.IsZero() {
		s.readiness.Restore(func(h *readiness.History) {
			h.Failures = max(w.Failures, 1)
			h.LastFaultAt = w.LastFaultAt
			h.Withdrawn = w.Faults != 0
			h.WithdrawnFor = w.Faults
			h.IsFaulty = h.Withdrawn && w.Faults != capability.Flapping
		})
	}
	s.reach.Load(saved.Handover)
	return nil
}

// PrepareRejoin is called before the cluster is reopened after a failed upgrade.
func (s *Service) PrepareRejoin() {
	s.readiness.Update(func(f *readiness.Facts) { f.RejoinsUntil = s.rejoinDeadline() })
}

// HandOverVIPs keeps the virtual IPs on this machine for up to limit, until a new process adopts them.
func (s *Service) HandOverVIPs(limit time.Duration) error {
	state, err := s.agent.Load().HandOver(limit)
	if state != nil {
		s.vipHandover = state
	}
	return err
}

// RetainVIPs keeps the virtual IPs of an upgrade's failed process on this machine for up to limit, until Prepare adopts them. s may be nil.
func (s *Service) RetainVIPs(limit time.Duration) error {
	if s == nil || s.agent.Load() == nil {
		return nil
	}
	holder, err := s.opts.OpenVIPHolder(s.cluster.Config().Addresses)
	if err != nil {
		return err
	}
	return vip.Retain(holder, limit, s.env.Tasks)
}

// VIPHandover returns what HandOverVIPs has left for the Options of a new process. s may be nil.
func (s *Service) VIPHandover() vip.Handover {
	if s == nil {
		return nil
	}
	return s.vipHandover
}
