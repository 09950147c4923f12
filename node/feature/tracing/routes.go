package tracing

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
)

// The operations of this feature.
var (
	StatusEndpoint = admin.Endpoint[admin.None, Status]{
		Method:  "GET",
		Path:    "/trace",
		Role:    admin.RoleOperator,
		Right:   admin.RightDetails,
		Mode:    admin.ReadReplicated,
		Summary: "Get the rule that selects requests to trace",
	}
	StartEndpoint = admin.Endpoint[StartRequest, Result]{
		Method:  "POST",
		Path:    "/trace",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Action:  "trace.start",
		Mode:    admin.Write,
		Summary: "Trace chosen requests on all nodes for a limited time",
	}
	StopEndpoint = admin.Endpoint[admin.None, Result]{
		Method:  "DELETE",
		Path:    "/trace",
		Role:    admin.RoleOperator,
		Right:   admin.RightManage,
		Action:  "trace.stop",
		Mode:    admin.Write,
		Summary: "Stop tracing chosen requests",
	}
)

// The default and the maximum lifetime of a rule.
const defaultDuration, maxDuration = 10 * time.Minute, 24 * time.Hour

// StartRequest replaces the rule.
type StartRequest struct {
	Filter     Filter `json:"filter,omitzero"`
	DurationMS *int64 `json:"duration_ms,omitempty"`
}

func (q StartRequest) durationMS() int64 {
	return *cmp.Or(q.DurationMS, new(defaultDuration.Milliseconds()))
}

// Validate returns an error if no node would accept q.
func (q StartRequest) Validate() error {
	if ms := q.durationMS(); ms < time.Second.Milliseconds() || ms > maxDuration.Milliseconds() {
		return admin.Errorf(admin.BadRequest, "invalid duration of the trace: want 1s to 24h")
	}
	_, err := q.Filter.compile()
	return err
}

// Status holds the active rule, if there is one.
type Status struct {
	Rule *Rule `json:"rule,omitempty"`
}

// Result is the result of starting or stopping. Its Coverage lists the nodes on which the change is in effect.
type Result struct {
	admin.Result
	admin.Coverage
	Rule     *Rule `json:"rule,omitempty"`
	Previous *Rule `json:"previous,omitempty"` // the rule that the change has ended
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		StatusEndpoint.Handle(func(*admin.Request, admin.None) (Status, error) {
			rule, err := svc.activeRule()
			return Status{Rule: rule}, err
		}),
		StartEndpoint.Handle(svc.handleStart),
		StopEndpoint.Handle(func(r *admin.Request, _ admin.None) (Result, error) { return svc.replaceRule(r, &Rule{}) }),
	}
}

func (svc *Service) handleStart(r *admin.Request, q StartRequest) (Result, error) {
	if err := q.Validate(); err != nil {
		return Result{}, err
	}
	if svc.isTracingOff() {
		return Result{}, admin.Errorf(admin.Conflict, `the configuration forbids traces with "trace_requests off"`)
	}
	name := q.Filter.Upstream
	if name != "" && !slices.ContainsFunc(svc.balancer.UpstreamConfigs(), func(u *config.Upstream) bool { return u.Name == name }) {
		return Result{}, svc.env.NotConfiguredError(admin.Errorf(admin.UpstreamNotFound, "upstream %q not found", name), "upstream", name)
	}
	duration := time.Duration(q.durationMS()) * time.Millisecond
	r.Details = "for " + duration.String() // viewers read the audit log, and may not see the filter's clients and paths
	expires := time.Now().Add(duration).UTC().Truncate(time.Millisecond)
	return svc.replaceRule(r, &Rule{Filter: q.Filter, Expires: expires, Actor: cmp.Or(r.Caller.Name, r.Actor)})
}

// replaceRule commits rule, and waits until the reachable nodes use it.
func (svc *Service) replaceRule(r *admin.Request, rule *Rule) (result Result, err error) {
	ctx := r.Context()
	if err := svc.writer.CatchUpForWrite(ctx); err != nil {
		return Result{}, err
	}
	if _, isRetry := svc.writer.WriteResult(r.Write.RequestID); !isRetry {
		result.Previous, _ = svc.activeRule() // an unreadable rule selects nothing
	}
	result.Index, err = svc.store.WriteOnce(ctx, r.Write.RequestID, storedRule.Put(rule))
	if err != nil {
		return Result{}, svc.writer.WriteError(ctx, err)
	}
	result.Rule, err = svc.activeRule()
	problems, responded := svc.confirmQuery.All(ctx, svc.env.ServingNodes(), result.Index)
	result.Coverage = admin.Coverage{Nodes: []string{}, Missing: responded.Missing}
	for i, node := range responded.Nodes {
		if problems[i] == "" {
			result.Nodes = append(result.Nodes, node)
		} else {
			result.Missing = append(result.Missing, admin.MissingNode{Node: node, Reason: problems[i]})
		}
	}
	return result, err
}
