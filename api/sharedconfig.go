package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// SetRolloutService sets the service that rolls out the cluster's shared configuration. A standalone node has none.
func (s *Server) SetRolloutService(r *rollout.Service) { s.rolloutService.Store(r) }

func sharedConfigEndpoints() []endpoint {
	return []endpoint{
		{path: "config", get: withAdminService(getConfigStatus), endpointDoc: endpointDoc{"Get the versions of the shared configuration, the latest rollout and each node's state", nil, rollout.Status{}}},
		{path: "config/versions", post: withRolloutService(applyConfig), endpointDoc: endpointDoc{"Store a version and start its rollout", []string{"reason"}, rollout.Result{}}},
		{path: "config/versions/{version}", get: withRolloutService(showConfig), endpointDoc: endpointDoc{"Get the files of a version; needs write=on", nil, rollout.VersionContents{}}},
		{path: "config/versions/{version}/diff", get: withRolloutService(diffConfig), endpointDoc: endpointDoc{"Compare a version with an earlier one; needs write=on", []string{"from"}, rollout.Diff{}}},
		{path: "config/rollback", post: withRolloutService(rollbackConfig), endpointDoc: endpointDoc{"Activate a stored version, or abort the rollout", []string{"reason"}, rollout.Result{}}},
	}
}

// withRolloutService returns a handler that calls do with the rollout service. It requires write=on, even for reading the
// shared configuration.
func withRolloutService(do func(*apiCall, *rollout.Service) (any, error)) endpointHandler {
	return withAdminService(func(c *apiCall) (any, error) {
		if err := c.checkConfigAccess(); err != nil {
			return nil, err
		}
		service := c.rolloutService.Load()
		if service == nil {
			return nil, configErrorToAPIError(rollout.NoClusterError())
		}
		c.catchUpWithLeader()
		response, err := do(c, service)
		return response, configErrorToAPIError(err)
	})
}

func configErrorToAPIError(err error) error {
	e, ok := errors.AsType[*admin.Error](err)
	if !ok {
		return err
	}
	status := map[admin.ErrorCode]int{
		admin.BadRequest: http.StatusBadRequest, admin.NotFound: http.StatusNotFound, admin.Conflict: http.StatusConflict, admin.NoCluster: http.StatusConflict,
	}[e.Code]
	return errorf(cmp.Or(status, http.StatusServiceUnavailable), string(e.Code), "%s", e.Error())
}

func getConfigStatus(c *apiCall) (any, error) {
	service := c.rolloutService.Load()
	if service == nil {
		return rollout.Status{Nodes: []rollout.NodeStatus{}, Versions: []rollout.Version{}}, nil
	}
	c.catchUpWithLeader()
	status, err := service.Status(c.r.Context())
	if c.checkConfigAccess() != nil {
		status.Redact()
	}
	return status, err
}

func showConfig(c *apiCall, service *rollout.Service) (any, error) {
	number, err := rollout.ParseVersion(c.pathParams[0])
	if err != nil {
		return nil, err
	}
	return service.ShowVersion(number)
}

func diffConfig(c *apiCall, service *rollout.Service) (any, error) {
	to, err := rollout.ParseVersion(c.pathParams[0])
	if err != nil {
		return nil, err
	}
	from, err := rollout.ParseVersion(cmp.Or(c.r.URL.Query().Get("from"), "0"))
	if err != nil {
		return nil, err
	}
	return service.Diff(from, to)
}

func applyConfig(c *apiCall, service *rollout.Service) (any, error) {
	var body rollout.ApplyRequest
	w, err := c.decodeConfigChangeRequest(&body, rollout.MaxRequestBytes)
	if err != nil {
		return nil, err
	}
	if err := body.AddStandardIncludes(); err != nil {
		return nil, admin.Errorf(admin.BadRequest, "%v", err)
	}
	return service.Apply(c.r.Context(), w, &body)
}

func rollbackConfig(c *apiCall, service *rollout.Service) (any, error) {
	var body rollout.RollbackRequest
	w, err := c.decodeConfigChangeRequest(&body, admin.MaxRequestBodyBytes)
	if err != nil {
		return nil, err
	}
	return service.Rollback(c.r.Context(), w, body)
}

func (c *apiCall) decodeConfigChangeRequest(body any, maxBytes int64) (admin.WriteOptions, error) {
	d := json.NewDecoder(http.MaxBytesReader(nil, c.r.Body, maxBytes))
	d.DisallowUnknownFields()
	err := d.Decode(body)
	if errors.As(err, new(*http.MaxBytesError)) {
		return admin.WriteOptions{}, bodyTooLarge(maxBytes)
	}
	if err != nil {
		return admin.WriteOptions{}, admin.Errorf(admin.BadRequest, "invalid JSON in request body: %v", err)
	}
	return c.writeOptions()
}
