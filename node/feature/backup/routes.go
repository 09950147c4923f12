package backup

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/audit"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// The operations of this feature.
var (
	SaveEndpoint = admin.Endpoint[admin.None, admin.File]{
		Method:  "GET",
		Path:    "/backup",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "backup.export",
		Summary: "Get a backup of the runtime state; with force=true, even without a quorum",
		Query:   []string{"force"},
	}
	RestoreEndpoint = admin.Endpoint[admin.File, RestoreResult]{
		Method:       "POST",
		Path:         "/restore",
		Role:         admin.RoleAdmin,
		Right:        admin.RightLocal,
		Action:       "backup.restore",
		Mode:         admin.Write,
		Summary:      "Replace the runtime state with a backup; with force=true, even another cluster's",
		Query:        []string{"force"},
		MaxBodyBytes: admin.MaxFileBytes,
	}
)

// RestoreResult is the result of RestoreEndpoint.
type RestoreResult struct {
	admin.Result
	Warnings []string `json:"warnings,omitempty"`
	Previous string   `json:"previous_state,omitempty"` // path of a backup of the state that the restore replaced
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	writer   writerAPI
	cluster  clusterAPI
	balancer balancerAPI
	rollouts *rollout.Service // nil on a standalone node
	audit    *audit.Service

	restoreMu  task.SlowMutex
	restoring  atomic.Value // the request ID of the latest restore
	unfinished time.Time    // when the backup was created whose restore has failed partway, or zero
}

// Options holds the dependencies of a Service.
type Options struct {
	Cluster  clusterAPI
	Balancer balancerAPI
	Writer   writerAPI
	Rollouts *rollout.Service // nil without a cluster
	Audit    *audit.Service
}

// New returns the Service of a node.
func New(env *admin.Env, o Options) *Service {
	return &Service{env: env, writer: o.Writer, cluster: o.Cluster, balancer: o.Balancer, rollouts: o.Rollouts, audit: o.Audit}
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{SaveEndpoint.Handle(svc.handleSave), RestoreEndpoint.Handle(svc.handleRestore)}
}

func (svc *Service) handleSave(r *admin.Request, _ admin.None) (admin.File, error) {
	force, err := r.Params.Bool("force")
	if err != nil {
		return nil, err
	}
	return svc.save(r.Context(), force)
}

func (svc *Service) handleRestore(r *admin.Request, file admin.File) (RestoreResult, error) {
	force, err := r.Params.Bool("force")
	if err != nil {
		return RestoreResult{}, err
	}
	b, err := Decode(file)
	if err != nil {
		return RestoreResult{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	r.Target = "backup of " + admin.FormatUTC(b.Created)
	return svc.restore(r.Context(), r.Write, b, force)
}
