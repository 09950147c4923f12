package admin

import (
	"context"

	"github.com/weir-lb/weir/config"
)

// Feature is a part of the control plane. Package node lists the features of a node.
type Feature interface {
	// Routes returns the feature's admin operations.
	Routes() []Route
	// Problems returns the health problems that this node observes now. It is called once a second and must not block.
	Problems() []Problem
	// Controllers returns the feature's background loops.
	Controllers() []Controller
}

// BaseFeature is a Feature without routes, problems or controllers. A feature embeds it for the parts that it lacks.
type BaseFeature struct{}

// Routes implements Feature.
func (BaseFeature) Routes() []Route { return nil }

// Problems implements Feature.
func (BaseFeature) Problems() []Problem { return nil }

// Controllers implements Feature.
func (BaseFeature) Controllers() []Controller { return nil }

// Controller is a background loop. The node starts it once a configuration is active and, in an upgrade, this process has
// taken over the clients. It is started again after a panic.
type Controller struct {
	Name string // for the error log and the health summary
	Run  func(ctx context.Context)
	// PrimaryOnly stops the loop when this process hands the cluster's state to a new one in an upgrade, and starts it again
	// after a rollback. Other loops run until the process exits.
	PrimaryOnly bool
}

// StateListener is a Feature that passes replicated state to the balancer before the first client arrives.
type StateListener interface {
	// StateLoaded is called once, when the cluster has opened and has the last known state.
	StateLoaded()
}

// ConfigListener is a Feature that acts on each newly activated configuration.
type ConfigListener interface {
	ConfigChanged(cfg *config.Config)
}

// RecoveryWarner is a Feature for which a lost change is a risk that the operator must check after a recovery.
type RecoveryWarner interface {
	// RecoveryWarning returns what to check, or "".
	RecoveryWarning() string
}

// NoticeSource is a Feature with health notices that follow from the replicated state. All nodes would report the same ones,
// so only the queried node does.
type NoticeSource interface {
	ReplicatedNotices() []Problem
}

// UpdateSource is a Feature that contributes to the stream of server-sent events.
type UpdateSource interface {
	// NewUpdatePoller returns a function that reports what has changed since its previous call.
	NewUpdatePoller() func(ctx context.Context) []Update
}

// FeaturesOf returns the features of env that implement T.
func FeaturesOf[T any](env *Env) (list []T) {
	for _, feature := range env.Features {
		if t, ok := feature.(T); ok {
			list = append(list, t)
		}
	}
	return list
}
