package admin

import (
	"context"
	"encoding/json"
	"net/http"
)

// rpcAPIGet takes a path relative to the API location, and returns APIResponse.
const rpcAPIGet = "show"

// APIResponse is a node's response to an API request that another node forwarded.
type APIResponse struct {
	Status int             `json:"status"`
	Body   json.RawMessage `json:"body"`
}

// CallAPI sends a GET request to the HTTP API of a node, which may be this one. target is relative to the API location.
func (env *Env) CallAPI(ctx context.Context, n Node, target string) (APIResponse, error) {
	if n.Self {
		return env.serveAPIGet(ctx, target)
	}
	var response APIResponse
	err := env.CallNode(ctx, n, rpcAPIGet, []byte(target), &response)
	return response, err
}

// ServeAPIRequests makes this node answer CallAPI. get serves a GET request to its HTTP API. The cluster must not be
// open yet.
func (env *Env) ServeAPIRequests(get func(ctx context.Context, target string) (status int, body any)) {
	env.apiGet = get
	env.Cluster.HandleJSON(rpcAPIGet, func(ctx context.Context, target string) (any, error) { return env.serveAPIGet(ctx, target) })
}

func (env *Env) serveAPIGet(ctx context.Context, target string) (APIResponse, error) {
	status := http.StatusOK
	body, isPathQuery := env.answerPathQuery(target)
	if !isPathQuery {
		status, body = env.apiGet(ctx, target)
	}
	text, err := json.Marshal(body)
	return APIResponse{Status: status, Body: text}, err
}
