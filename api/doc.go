// Package api serves locations that have the api, metrics or dashboard directive.
//
// It implements versions 4 to 9 of the NGINX Plus REST API, so that its dashboard, Go client and Prometheus exporter work with
// weir. Those routes are listed in endpoint.go. They return the types in object.go, whose JSON names follow NGINX Plus.
// Counters are local to the queried node, while changes are replicated to all nodes (edit.go).
//
// weir's own API has no handlers here: admin.go mounts the admin.Table at weir/2, and rights.go decides what a client may do.
// The balancer's Prometheus metrics are in metrics.go; each feature has its own.
package api
