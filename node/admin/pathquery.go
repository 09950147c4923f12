package admin

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/weir-lb/weir/node/jsonrename"
)

// COMPAT(0.3.0): It sends and answers three queries only as paths below pathQueryPrefix, through rpcAPIGet. Delete this file with its
// callers and Env.pathQueries.

const pathQueryPrefix = "weir/1/here/"

// AddPath makes this node also answer q under a path, and use that path for a node that lacks the RPC method of q. Request must be None
// or url.Values, which is sent as the query string. The cluster must not be open yet.
func (q *Query[Request, Response]) AddPath(env *Env, name string) {
	if env.pathQueries == nil {
		env.pathQueries = map[string]func(url.Values) any{}
	}
	env.pathQueries[name] = func(values url.Values) any {
		request, _ := any(values).(Request)
		return q.local(request)
	}
	callMethod := q.remote
	q.remote = func(ctx context.Context, n Node, request Request, into *Response) error {
		methodErr := callMethod(ctx, n, request, into)
		if CodeOf(methodErr) != NodeVersionsTooOld {
			return methodErr
		}
		values, _ := any(request).(url.Values)
		response, err := env.CallAPI(ctx, n, strings.TrimSuffix(pathQueryPrefix+name+"?"+values.Encode(), "?"))
		if err != nil {
			return err
		}
		if response.Status != http.StatusOK {
			return methodErr
		}
		return jsonrename.Wire.Unmarshal(response.Body, into)
	}
}

// answerPathQuery returns this node's response if target is the path of a query.
func (env *Env) answerPathQuery(target string) (body any, ok bool) {
	rest, hasPrefix := strings.CutPrefix(target, pathQueryPrefix)
	name, query, _ := strings.Cut(rest, "?")
	local := env.pathQueries[name]
	if !hasPrefix || local == nil {
		return nil, false
	}
	values, _ := url.ParseQuery(query) // as in package http, malformed parameters are ignored
	return jsonrename.Wire.Value(local(values)), true
}
