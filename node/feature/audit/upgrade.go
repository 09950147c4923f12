package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// forwardPath is the call by which an old process passes a record to the primary. It still ends the commands that it has begun, among
// them the upgrade itself.
const forwardPath = "/audit"

// forwardTimeout is how long a command's response waits for its record to reach the primary. It is shorter than the time that a
// stopping process gives the command.
const forwardTimeout = 500 * time.Millisecond

// NewFeature is like New, and forwards to env.Primary.
func NewFeature(env *admin.Env, writer writerAPI, openLog func(string) (*os.File, error)) *Service {
	return New(env, writer, openLog, func(record json.RawMessage) bool {
		return env.Primary.NotifyPrimary(forwardPath, record, forwardTimeout)
	})
}

// ReplicaCalls implements admin.ReplicaServer.
func (s *Service) ReplicaCalls() []admin.ReplicaCall {
	add := func(_ context.Context, record json.RawMessage) (struct{}, error) {
		s.AddForwarded(record)
		return struct{}{}, nil
	}
	return []admin.ReplicaCall{admin.NewReplicaCall(forwardPath, add)}
}

// Handover implements admin.HandoverSource.
func (s *Service) Handover() admin.Handover {
	load := func(state []byte) error {
		if err := s.LoadHandover(state); err != nil {
			return fmt.Errorf("failed to read the old process's unsaved entries of the audit log, which are lost: %w", err)
		}
		return nil
	}
	return admin.Handover{Kind: admin.AuditHandoverKind, Save: s.WriteHandover, Load: load}
}
