package api

import (
	"strings"

	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
)

// limitQueryParam parses the query parameter "limit", which may not exceed maximum. It returns fallback if the
// parameter is absent.
func (c *apiCall) limitQueryParam(fallback, maximum int) (int, error) {
	return c.intQueryParam("limit", fallback, 1, maximum)
}

func getRouteStats(c *apiCall) (any, error) {
	if err := c.checkEnumParam("idle", "true", "false"); err != nil {
		return nil, err
	}
	query := c.r.URL.Query()
	q := admin.RouteQuery{Kind: stats.SeriesKind(query.Get("kind")), Node: query.Get("node"), Idle: query.Get("idle") == "true"}
	r, err := c.admin.Routes(c.r.Context(), q)
	return r, nodeQueryErrorToAPIError(err)
}

func getTopClientsAndPaths(c *apiCall) (any, error) {
	if err := c.checkDetailsAccess(); err != nil {
		return nil, err
	}
	limit, err := c.limitQueryParam(10, admin.MaxTopListLen)
	if err != nil {
		return nil, err
	}
	return c.admin.Top(c.r.Context(), limit), nil
}

func (c *apiCall) parseRequestTraceQuery() (admin.TraceQuery, error) {
	q, err := admin.ParseTraceQuery(c.r.URL.Query())
	q.Details = c.checkDetailsAccess() == nil
	if len(c.pathParams) > 0 {
		q.ID = c.pathParams[0]
	}
	if err == nil && q.Client.IsValid() {
		return q, c.checkDetailsAccess()
	}
	return q, nodeQueryErrorToAPIError(err)
}

// listLocalRequestTraces responds with this node's request traces. Nodes that run an older weir use this endpoint.
func listLocalRequestTraces(c *apiCall) (any, error) {
	q, err := c.parseRequestTraceQuery()
	if err != nil {
		return nil, err
	}
	return admin.LocalTraces(c.Balancer, q), nil
}

// listRequestTraces responds with the request traces of all nodes, or the one named in the path.
func listRequestTraces(c *apiCall) (any, error) {
	q, err := c.parseRequestTraceQuery()
	if err != nil {
		return nil, err
	}
	r, err := c.admin.Requests(c.r.Context(), q)
	if err != nil {
		return nil, nodeQueryErrorToAPIError(err)
	}
	var missing []string
	for _, n := range r.Missing {
		missing = append(missing, n.Node)
	}
	if missing != nil { // list the unresponsive nodes in a response header, because existing clients expect the body to be a JSON array
		c.responseHeader.Set("Weir-Missing-Nodes", strings.Join(missing, ", "))
	}
	switch {
	case len(c.pathParams) == 0:
		return r.Requests, nil
	case len(r.Requests) == 0:
		return nil, notFound("RequestNotFound", "request")
	}
	return r.Requests[0], nil
}
