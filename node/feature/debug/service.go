// Package debug collects each node's part of the archive of "weir debug". A node redacts its data before it sends it. Nothing here uses
// Raft, the main loop or the disk, because one of them may be what is broken.
package debug

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/transport"
)

// CollectEndpoint returns the parts of all nodes, or of one.
var CollectEndpoint = admin.Endpoint[admin.None, Report]{
	Method:  "GET",
	Path:    "/debug",
	Role:    admin.RoleAdmin,
	Right:   admin.RightManage,
	Summary: "Collect the redacted configuration, recent errors and Go profiles of each node",
	Query:   []string{"node", "cpu_profile"},
}

const (
	// MaxCPUProfile is the longest time for which a CPU profile is recorded.
	MaxCPUProfile = 30 * time.Second
	// Timeout is how long CollectEndpoint takes at most, besides the time of the CPU profile.
	Timeout = 2 * partTimeout

	partTimeout = 10 * time.Second
	// maxReportBytes keeps the response, in base64, within what a client reads.
	maxReportBytes = 40 << 20

	rpcPart = "debug" // takes partRequest, returns Part
)

// Report is the response of CollectEndpoint.
type Report struct {
	Parts []Part `json:"parts"`
}

// partRequest is a node-to-node format.
type partRequest struct {
	Name     string        `json:"name"`
	Duration time.Duration `json:"duration,omitempty"` // of the CPU profile
}

// Sources is what the feature needs besides admin.Env.
type Sources struct {
	Log              *errorlog.Recent
	GlobalDirectives string
	Status           func() any
	Generated        func() *config.Generated // the blocks of the Ingress controller; called only if the configuration is generated
}

// Service implements admin.Feature.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	balancer balancer
	sources  Sources
}

// New returns the feature. The cluster must not be open yet.
func New(env *admin.Env, balancer balancer, sources Sources) *Service {
	svc := &Service{env: env, balancer: balancer, sources: sources}
	env.Cluster.HandleJSON(rpcPart, func(ctx context.Context, body string) (any, error) {
		var request partRequest
		if err := json.Unmarshal([]byte(body), &request); err != nil {
			return nil, err
		}
		return svc.localPart(ctx, request), nil
	})
	return svc
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{CollectEndpoint.Handle(svc.handleCollect)}
}

func (svc *Service) handleCollect(r *admin.Request, _ admin.None) (Report, error) {
	cpuTime, err := time.ParseDuration(cmp.Or(r.Params["cpu_profile"], "0"))
	if err != nil || cpuTime < 0 || cpuTime > MaxCPUProfile {
		return Report{}, admin.Errorf(admin.BadParameter, `query parameter "cpu_profile" must be a duration from 0 to %s`, MaxCPUProfile)
	}
	nodes, err := svc.env.SelectNodes(r.Params["node"])
	if err != nil {
		return Report{}, err
	}
	var report Report
	size := 0
	for _, response := range transport.QueryAll(nodes, func(n admin.Node) ([]Part, error) { return svc.fetchParts(r.Context(), n, cpuTime), nil }) {
		for _, part := range response.Value {
			size += len(part.Data)
			if size > maxReportBytes {
				part.Data = nil
				part.Error = cmp.Or(part.Error, "the response is too large; select this node with --node")
			}
			report.Parts = append(report.Parts, part)
		}
	}
	return report, nil
}

// fetchParts asks a node for each part separately, so that one in a deadlock still returns its goroutines.
func (svc *Service) fetchParts(ctx context.Context, n admin.Node, cpuTime time.Duration) (parts []Part) {
	fetch := func(name string) (Part, error) { return svc.fetchPart(ctx, n, partRequest{Name: name}), nil }
	for _, response := range transport.QueryAll([]string{partProcess, partGoroutines, partHeap, partState}, fetch) {
		parts = append(parts, response.Value)
	}
	if !slices.ContainsFunc(parts, func(p Part) bool { return p.Error == "" }) {
		return []Part{{Node: n.DisplayName(), Error: parts[0].Error}}
	}
	if cpuTime > 0 { // last, so that it does not show the work for the other parts
		parts = append(parts, svc.fetchPart(ctx, n, partRequest{Name: partCPU, Duration: cpuTime}))
	}
	return parts
}

func (svc *Service) fetchPart(ctx context.Context, n admin.Node, request partRequest) Part {
	part, err := within(ctx, svc, partTimeout+request.Duration, func(ctx context.Context) (part Part, err error) {
		if n.Self {
			return svc.localPart(ctx, request), nil
		}
		body, err := json.Marshal(request)
		if err == nil {
			err = svc.env.CallNode(ctx, n, rpcPart, body, &part)
		}
		return part, err
	})
	switch {
	case admin.CodeOf(err) == admin.NodeUnreachable, errors.Is(err, errTimeout) && !n.Self:
		part = Part{Error: admin.ReasonUnreachable}
	case err != nil:
		part = Part{Error: err.Error()}
	}
	part.Node = n.DisplayName()
	part.Name = request.Name
	return part
}

var errTimeout = errors.New("timed out")

// within returns the result of f, or errTimeout even if f is blocked on a lock.
func within[T any](ctx context.Context, svc *Service, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := make(chan transport.Response[T], 1)
	go func() {
		defer svc.env.Tasks.Recover("weir debug")
		value, err := f(ctx)
		done <- transport.Response[T]{Value: value, Err: err}
	}()
	select {
	case response := <-done:
		return response.Value, response.Err
	case <-ctx.Done():
		var zero T
		return zero, errTimeout
	}
}
