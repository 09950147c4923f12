package rolls

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// signOfLife is what a node knows about a roll that has not ended. Its times are those of the node's own clock.
type signOfLife struct {
	lastAt      time.Time // of a poll or a report, or when the node learned of the roll
	reportedAt  time.Time // the document's UpdatedAt, to notice a new report
	isAbandoned bool
}

// unfinishedRoll is a roll whose end the cluster has not been told.
type unfinishedRoll struct {
	upstreams  []config.UpstreamKey
	reportedAt time.Time
}

// unfinishedRolls returns, by ID, the rolls that are stored as running, and those of which only markers are known.
func (svc *Service) unfinishedRolls(docs map[config.UpstreamKey]*document) map[string]unfinishedRoll {
	rolls := map[string]unfinishedRoll{}
	for key, markers := range svc.markers.of(svc.cluster.State()) {
		for _, m := range markers {
			if r := rolls[m.rollID]; m.rollID != rollreport.StoppedID && !slices.Contains(r.upstreams, key) {
				rolls[m.rollID] = unfinishedRoll{upstreams: append(r.upstreams, key)}
			}
		}
	}
	for _, d := range docs {
		if d.State != rollreport.Running {
			delete(rolls, d.ID)
			continue
		}
		r := unfinishedRoll{reportedAt: d.UpdatedAt}
		for _, name := range d.Upstreams {
			r.upstreams = append(r.upstreams, config.UpstreamKey(name))
		}
		rolls[d.ID] = r
	}
	return rolls
}

// checkLiveness decides which rolls are abandoned.
func (svc *Service) checkLiveness(ctx context.Context, docs map[config.UpstreamKey]*document) {
	svc.mu.Lock()
	before := svc.signs
	svc.mu.Unlock()
	signs := map[string]signOfLife{}
	hasChanged := false
	for id, r := range svc.unfinishedRolls(docs) {
		signs[id] = svc.nextSign(ctx, id, r, before[id])
		hasChanged = hasChanged || signs[id].isAbandoned != before[id].isAbandoned
	}
	svc.mu.Lock()
	svc.signs = signs
	svc.mu.Unlock()
	if hasChanged {
		svc.wake()
	}
}

func (svc *Service) nextSign(ctx context.Context, id string, r unfinishedRoll, sign signOfLife) signOfLife {
	isNew := sign.lastAt.IsZero() && !sign.isAbandoned
	hasReported := !r.reportedAt.IsZero() && !r.reportedAt.Equal(sign.reportedAt)
	if isNew || hasReported {
		return signOfLife{lastAt: time.Now(), reportedAt: r.reportedAt}
	}
	sign.notePoll(svc.localAges(r.upstreams), id)
	if sign.isAbandoned {
		return sign
	}
	if status := svc.cluster.Raft().Status(); svc.cluster.Config() != nil && !status.HasQuorum() { // the roll may go on among the others
		sign.lastAt = time.Now()
	}
	if time.Since(sign.lastAt) < rollreport.AbandonedAfter {
		return sign
	}
	responses, _ := svc.agesQuery.All(ctx, svc.env.AliveNodes(), r.upstreams) // its polls may only fail to reach this node
	for _, ages := range responses {
		sign.notePoll(ages, id)
	}
	sign.isAbandoned = time.Since(sign.lastAt) >= rollreport.AbandonedAfter && ctx.Err() == nil
	return sign
}

// notePoll records the last poll of the roll with an ID, if that is recent.
func (s *signOfLife) notePoll(ages map[string]time.Duration, id string) {
	age, isKnown := ages[id]
	if at := time.Now().Add(-age); isKnown && age < rollreport.AbandonedAfter && at.After(s.lastAt) {
		s.lastAt = at
		s.isAbandoned = false
	}
}

// localAges returns, by ID, the time since each roll last asked this node for the usage of one of some upstreams.
func (svc *Service) localAges(keys []config.UpstreamKey) map[string]time.Duration {
	ages := map[string]time.Duration{}
	for _, key := range keys {
		for id, age := range svc.rollAges(key) {
			if known, found := ages[id]; !found || age < known {
				ages[id] = age
			}
		}
	}
	return ages
}

func (svc *Service) isAbandoned(id string) bool {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return svc.signs[id].isAbandoned
}

const handoverKind = admin.FirstHandoverKind + 10

// Handover implements admin.HandoverSource, so that an upgrade does not interrupt the warning of an abandoned roll. The state is a JSON
// object with the time of the last report of each such roll, by ID.
func (svc *Service) Handover() admin.Handover {
	return admin.Handover{Kind: handoverKind, Save: svc.saveAbandoned, Load: svc.loadAbandoned}
}

func (svc *Service) saveAbandoned(w io.Writer) error {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	abandoned := map[string]time.Time{}
	for id, sign := range svc.signs {
		if sign.isAbandoned {
			abandoned[id] = sign.reportedAt
		}
	}
	if len(abandoned) == 0 {
		return nil
	}
	return json.NewEncoder(w).Encode(abandoned)
}

func (svc *Service) loadAbandoned(state []byte) error {
	var abandoned map[string]time.Time
	if err := json.Unmarshal(state, &abandoned); err != nil {
		return fmt.Errorf("abandoned rolls are reported again after %v: %w", rollreport.AbandonedAfter, err)
	}
	signs := map[string]signOfLife{}
	for id, reportedAt := range abandoned {
		signs[id] = signOfLife{reportedAt: reportedAt, isAbandoned: true}
	}
	svc.mu.Lock()
	defer svc.mu.Unlock()
	svc.signs = signs
	return nil
}
