package api

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/release"
)

func listCanaryReleases(c *apiCall) (any, error) {
	c.catchUpWithLeader()
	list, err := c.admin.Releases(c.r.Context())
	return list, releaseErrorToAPIError(err)
}

// startCanaryRelease starts a canary release for the upstream named in the path. As for other API changes, the upstream must
// have a zone directive.
func startCanaryRelease(c *apiCall) (any, error) {
	text, err := c.readJSONBody()
	if err != nil {
		return nil, err
	}
	var spec release.Spec
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&spec); err != nil {
		return nil, errorf(http.StatusBadRequest, "BadParameter", "invalid release: %v", err)
	}
	if spec.Upstream != "" && spec.Upstream != c.pathParams[0] {
		return nil, errorf(http.StatusBadRequest, "BadParameter", "the request body names upstream %q, but the URL path names %q", spec.Upstream, c.pathParams[0])
	}
	spec.Upstream = c.pathParams[0]
	return c.commitReleaseChange(func(w admin.WriteOptions) (release.Status, error) {
		return c.admin.StartRelease(c.r.Context(), w, spec)
	})
}

func runCanaryReleaseAction(c *apiCall) (any, error) {
	if !slices.Contains(release.Actions(), c.pathParams[1]) {
		return nil, pathNotFound()
	}
	return c.commitReleaseChange(func(w admin.WriteOptions) (release.Status, error) {
		return c.admin.ChangeRelease(c.r.Context(), w, c.pathParams[0], c.pathParams[1])
	})
}

func (c *apiCall) commitReleaseChange(do func(admin.WriteOptions) (release.Status, error)) (any, error) {
	if u, found := c.Balancer.UpstreamServers(config.UpstreamKey(c.pathParams[0])); found && u.Config.Zone == "" {
		return nil, errorf(http.StatusBadRequest, "UpstreamStatic", `upstream %q has no "zone" directive, so the API cannot change it; add one, or use "weir release"`, u.Config.Name)
	}
	w, err := c.writeOptions()
	if err != nil {
		return nil, err
	}
	s, err := do(w)
	return s, releaseErrorToAPIError(err)
}

// releaseErrorToAPIError converts the error of a canary release command to an API error. Unlike adminErrorToAPIError, it
// avoids the NGINX Plus error codes that refer to upstream servers.
func releaseErrorToAPIError(err error) error {
	switch code := admin.CodeOf(err); code {
	case admin.BadParameter:
		return errorf(http.StatusBadRequest, string(code), "%v", err)
	case admin.Conflict:
		return errorf(http.StatusConflict, string(code), "%v", err)
	}
	return adminErrorToAPIError(err)
}
