package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// The paths of the requests that upload a shared configuration bundle.
const (
	applyConfigPath   = "/v1/config/versions"
	compareConfigPath = "/v1/config/diff"
)

func (s *Socket) sharedConfigRoutes() []route {
	routes := []route{
		{"GET", "/v1/config", s.withRaftCatchUp(func(r *request) (any, error) { return s.rollouts.Status(r.Context()) })},
		{"GET", "/v1/config/versions/{version}", s.withRaftCatchUp(s.handleShowConfig)},
		{"GET", "/v1/config/versions/{version}/diff/{from}", s.withRaftCatchUp(s.handleDiffConfigVersions)},
		{"GET", "/v1/config/rollouts/{id}/after/{phase}", s.handleAwaitRollout},
		{"POST", applyConfigPath, s.handleApplyConfig},
		{"POST", compareConfigPath, s.withRaftCatchUp(s.handleDiffWithCurrentConfig)},
		{"POST", "/v1/config/rollback", s.handleRollbackConfig},
	}
	for i := range routes {
		if s.rollouts == nil {
			routes[i].handle = func(*request) (any, error) { return nil, rollout.NoClusterError() }
		}
	}
	return routes
}

func (s *Socket) handleShowConfig(r *request) (any, error) {
	number, err := rollout.ParseVersion(r.PathValue("version"))
	if err != nil {
		return nil, err
	}
	return s.rollouts.ShowVersion(number)
}

func (s *Socket) handleDiffConfigVersions(r *request) (any, error) {
	to, err := rollout.ParseVersion(r.PathValue("version"))
	if err != nil {
		return nil, err
	}
	from, err := rollout.ParseVersion(r.PathValue("from"))
	if err != nil {
		return nil, err
	}
	return s.rollouts.Diff(from, to)
}

func (s *Socket) handleAwaitRollout(r *request) (any, error) {
	return s.rollouts.AwaitRollout(r.Context(), r.PathValue("id"), rollout.Phase(r.PathValue("phase")))
}

func (s *Socket) handleDiffWithCurrentConfig(r *request) (any, error) {
	var b bundle.Bundle
	if err := decodeJSON(r.Body, &b); err != nil {
		return nil, err
	}
	return s.rollouts.DiffWithCurrent(&b)
}

func (s *Socket) handleApplyConfig(r *request) (any, error) {
	var body rollout.ApplyRequest
	w, err := r.decodeWriteRequest(&body)
	if err != nil {
		return nil, err
	}
	return s.rollouts.Apply(r.Context(), w, &body)
}

func (s *Socket) handleRollbackConfig(r *request) (any, error) {
	var body rollout.RollbackRequest
	w, err := r.decodeWriteRequest(&body)
	if err != nil {
		return nil, err
	}
	return s.rollouts.Rollback(r.Context(), w, body)
}

// decodeWriteRequest reads the options and the body of a write.
func (r *request) decodeWriteRequest(body any) (admin.WriteOptions, error) {
	w, err := r.writeOptions()
	if err == nil {
		err = decodeJSON(r.Body, body)
	}
	return w, err
}

// ConfigStatus returns the state of the shared configuration.
func (c *Client) ConfigStatus(ctx context.Context) (rollout.Status, error) {
	return doRead[rollout.Status](ctx, c, "/v1/config")
}

// ShowConfig returns the files of a shared configuration version, or of the current one if version is 0.
func (c *Client) ShowConfig(ctx context.Context, version int) (rollout.VersionContents, error) {
	return doRead[rollout.VersionContents](ctx, c, "/v1/config/versions/"+strconv.Itoa(version))
}

// DiffConfigVersions compares two versions of the shared configuration; see rollout.Service.Diff.
func (c *Client) DiffConfigVersions(ctx context.Context, from, to int) (rollout.Diff, error) {
	return doRead[rollout.Diff](ctx, c, fmt.Sprintf("/v1/config/versions/%d/diff/%d", to, from))
}

// DiffWithCurrentConfig compares the current shared configuration with the files in b.
func (c *Client) DiffWithCurrentConfig(ctx context.Context, b *bundle.Bundle) (rollout.Diff, error) {
	return doJSON[rollout.Diff](ctx, c, http.MethodPost, compareConfigPath, b)
}

// ApplyConfig stores a new version of the shared configuration and starts its rollout.
func (c *Client) ApplyConfig(ctx context.Context, r *rollout.ApplyRequest) (rollout.Result, error) {
	return doWrite[rollout.Result](ctx, c, http.MethodPost, applyConfigPath, r)
}

// RollbackConfig starts the rollout of a stored version, or aborts the one in progress.
func (c *Client) RollbackConfig(ctx context.Context, r rollout.RollbackRequest) (rollout.Result, error) {
	return doWrite[rollout.Result](ctx, c, http.MethodPost, "/v1/config/rollback", r)
}

// AwaitRollout returns the current state of rollout r once its phase has changed, or after a few seconds.
func (c *Client) AwaitRollout(ctx context.Context, r *rollout.Rollout) (rollout.Rollout, error) {
	return doJSON[rollout.Rollout](ctx, c, http.MethodGet, "/v1/config/rollouts/"+url.PathEscape(r.ID)+"/after/"+url.PathEscape(string(r.Phase)), nil)
}
