// Package admin is the frame of the admin API. It has no operations of its own: each feature in node/feature, and package
// monitor, implements [Feature] and so adds its routes, health problems and controllers. The control socket, the TLS port and
// api locations mount the same [Table].
//
//	feature.go   Feature, and the optional interfaces of a feature; registration.go collects and checks what they register
//	metric.go    a feature's Prometheus metrics
//	upgrade.go   a feature's state in an upgrade, and its calls from an old process
//	endpoint.go  Endpoint: one operation, as the server and the client see it; right.go has the rights
//	role.go      roles and callers; token.go authenticates those with a token
//	table.go     finds the route of a request, checks the role and the right, and calls the handler
//	audit.go     what the table and the features report to the audit log
//	request.go   parameters and bodies; response.go writes the result, and stream.go server-sent events
//	errors.go    Error, its codes and their HTTP statuses
//	openapi.go   the OpenAPI document of the table
//	env.go       Env, which gives features the log, the host, the nodes and RPC
//	write.go     the options and the result of a write; package raftwriter commits it
//	nodes.go     the nodes of the cluster; query.go queries all of them, and forward.go the HTTP API of one
//	problem.go   health problems
//
// It knows neither the cluster, nor the balancer, nor Raft, so that a feature compiles only what it uses.
//
// # Names
//
// The json tags of all documents are the standard names of API version 2. Where a stored or node-to-node format has another
// name, a wire tag holds it (package jsonrename).
package admin
