package logins

import (
	"context"
	"errors"
	"time"

	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// LogoutEndpoint is the operation of this feature.
var LogoutEndpoint = admin.Endpoint[LogoutRequest, LogoutResult]{
	Method:  "POST",
	Path:    "/oidc/logout",
	Role:    admin.RoleAdmin,
	Right:   admin.RightManage,
	Action:  "oidc.logout",
	Summary: "End all OpenID Connect sessions of a user",
}

// LogoutRequest is the body of LogoutEndpoint.
type LogoutRequest struct {
	User string `json:"user"` // the claim "sub", or the user's name
}

// LogoutResult is the response of LogoutEndpoint.
type LogoutResult struct {
	Ended int `json:"ended"`
	// Pending means that the cluster has not committed the logout, so unreachable nodes still accept the sessions.
	Pending bool `json:"pending,omitempty"`
}

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route {
	describe := func(a *admin.Action, _ admin.Params, q LogoutRequest) { a.Target = q.User }
	return []admin.Route{LogoutEndpoint.HandleDescribed(describe, s.handleLogout)}
}

func (s *Service) handleLogout(r *admin.Request, q LogoutRequest) (LogoutResult, error) {
	switch {
	case q.User == "":
		return LogoutResult{}, admin.Errorf(admin.BadRequest, `"user" is required`)
	case len(s.opts.OIDC.Status()) == 0 && !s.opts.Cluster.SelfCapabilities().Has(capability.RunsCurrentVersion):
		return LogoutResult{}, admin.Errorf(admin.NotReady, "this node does not run the current version of the shared configuration; use another node")
	case len(s.opts.OIDC.Status()) == 0:
		return LogoutResult{}, admin.Errorf(admin.NotFound, `the configuration has no "auth_oidc"`)
	}
	count, err := s.opts.OIDC.EndSessionsOf(r.Context(), q.User)
	result := LogoutResult{Ended: count, Pending: errors.Is(err, oidc.ErrEndPending)}
	if err != nil && !result.Pending {
		return result, admin.Errorf(admin.NoQuorum, "cannot end the sessions: %v", err)
	}
	return result, nil
}

// HasSession implements admin.SessionConfirmer.
func (s *Service) HasSession(key string) bool {
	e, err := s.Get(key, 0)
	return err == nil && e.Revision != 0 && time.Now().Unix() < e.Expires
}

// ConfirmSession implements admin.SessionConfirmer.
func (s *Service) ConfirmSession(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	e, err := s.GetLatest(ctx, key)
	switch {
	case err != nil:
		return admin.Errorf(admin.NoQuorum,
			`the login may have ended, so it has only the role viewer; use another node, or "sudo weir" on this one (%v)`, err)
	case e.Revision == 0:
		return admin.Errorf(admin.Unauthorized, "the login has ended")
	}
	return nil
}

// RecoveryWarning implements admin.RecoveryWarner.
func (s *Service) RecoveryWarning() string {
	if s.opts.Store.Count(oidc.KeyPrefix) == 0 {
		return ""
	}
	return `an OIDC session is valid again if this node had not received its logout; end it with "weir oidc logout USER"`
}
