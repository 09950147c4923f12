// Package api implements versions 4 to 9 of the NGINX Plus REST API, so that its dashboard, Go client and Prometheus
// exporter work with weir. It serves locations that have the api directive.
//
// The routes are listed in endpoint.go. They return the types in object.go, whose JSON names follow NGINX Plus.
// Counters are local to the queried node, while changes are replicated to all nodes (edit.go). weir's own cluster-wide
// endpoints are in cluster.go.
package api
