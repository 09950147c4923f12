package control

import (
	"context"
	"net/http"
	"net/url"
)

// ProcessStatus describes the process of a node.
type ProcessStatus struct {
	Program
	// Upgrading is set while an upgrade is in progress. Failed is the reason why the last upgrade failed.
	Upgrading bool   `json:"upgrading,omitempty"`
	Failed    string `json:"failed,omitempty"`
}

// UpgradeRequest asks a node to start an upgrade.
type UpgradeRequest struct {
	Upgrade
	Check bool   `json:"check,omitempty"` // dry run: only check that it is possible
	Actor string `json:"actor,omitempty"` // the caller, for the log
}

func (s *Socket) processStatus(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareRead(w, r); err != nil {
		return 0, nil, err
	}
	status, err := s.o.Node.ProcessStatus(r.Context(), r.PathValue("node"), nil)
	return http.StatusOK, status, err
}

func (s *Socket) upgradeNode(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	var req UpgradeRequest
	if _, err := parseQuery(r); err != nil {
		return 0, nil, err
	}
	if err := decode(r.Body, &req); err != nil {
		return 0, nil, err
	}
	if _, _, err := req.Durations(); err != nil {
		return 0, nil, err
	}
	req.Actor, _ = r.Context().Value(userKey{}).(string)
	status, err := s.o.Node.ProcessStatus(r.Context(), r.PathValue("node"), &req)
	return http.StatusOK, status, err
}

// ProcessStatus describes the process of the node with the given name or ID.
func (c *Client) ProcessStatus(ctx context.Context, node string) (status ProcessStatus, err error) {
	return status, c.get(ctx, "/v1/members/"+url.PathEscape(node)+"/process", &status)
}

// UpgradeNode starts an upgrade on a node, and returns the status of its process before the upgrade.
func (c *Client) UpgradeNode(ctx context.Context, node string, req UpgradeRequest) (status ProcessStatus, err error) {
	_, err = c.do(ctx, http.MethodPost, "/v1/members/"+url.PathEscape(node)+"/upgrade", req, &status)
	return status, err
}
