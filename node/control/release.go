package control

import (
	"context"
	"net/http"
	"net/url"

	"github.com/weir-lb/weir/node/feature/release"
)

func (s *Socket) handleStartCanaryRelease(r *request) (any, error) {
	w, err := r.writeOptions()
	if err != nil {
		return nil, err
	}
	var spec release.Spec
	if err := decodeJSON(r.Body, &spec); err != nil {
		return nil, err
	}
	return s.service.StartRelease(r.Context(), w, spec)
}

func (s *Socket) handleCanaryAction(r *request) (any, error) {
	w, err := r.writeOptions()
	if err != nil {
		return nil, err
	}
	return s.service.ChangeRelease(r.Context(), w, r.PathValue("upstream"), r.PathValue("action"))
}

// CanaryReleases returns the active and the recent canary releases, newest first.
func (c *Client) CanaryReleases(ctx context.Context) ([]release.Status, error) {
	return doRead[[]release.Status](ctx, c, "/v1/releases")
}

// StartCanaryRelease starts a canary release.
func (c *Client) StartCanaryRelease(ctx context.Context, spec release.Spec) (release.Status, error) {
	return doWrite[release.Status](ctx, c, http.MethodPost, "/v1/releases", spec)
}

// ApplyCanaryAction pauses, resumes, promotes or aborts the latest canary release of an upstream, as action specifies.
func (c *Client) ApplyCanaryAction(ctx context.Context, upstream, action string) (release.Status, error) {
	return doWrite[release.Status](ctx, c, http.MethodPost, "/v1/releases/"+url.PathEscape(upstream)+"/"+action, nil)
}
