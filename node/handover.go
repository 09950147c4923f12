package node

import (
	"io"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

// handovers returns the states that the features pass on in an upgrade.
func (n *Node) handovers() []admin.Handover {
	if n.admin == nil {
		return nil
	}
	return n.admin.Env.Handovers()
}

// WriteHistory implements upgrade.Node.
func (l *mainLoop) WriteHistory(w io.Writer) error {
	return l.saveFeatureState(admin.HistoryHandoverKind, w)
}

// WriteAuditLog implements upgrade.Node.
func (l *mainLoop) WriteAuditLog(w io.Writer) error {
	return l.saveFeatureState(admin.AuditHandoverKind, w)
}

func (n *Node) saveFeatureState(kind admin.HandoverKind, w io.Writer) error {
	for _, h := range n.handovers() {
		if h.Kind == kind {
			return h.Save(w)
		}
	}
	return nil
}

// loadFeatureStates gives each feature what the old process of an upgrade has sent for it, and drops the rest.
func (n *Node) loadFeatureStates() {
	for _, h := range n.handovers() {
		state := n.oldProcessFeatureStates[h.Kind]
		if len(state) == 0 {
			continue
		}
		if err := h.Load(state); err != nil {
			n.logger.logf(errorlog.Warn, "upgrade: %s", err)
		}
	}
	n.oldProcessFeatureStates = nil
}

// commitFeatureStates tells the features that the upgrade can no longer be rolled back.
func (n *Node) commitFeatureStates() {
	for _, h := range n.handovers() {
		if h.Committed != nil {
			h.Committed()
		}
	}
}
