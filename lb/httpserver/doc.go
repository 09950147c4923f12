// Package httpserver is the client-facing HTTP server. It reads requests, runs each through the request phases using the
// current configuration generation (package site), and writes responses and logs. The package comment of lb traces a
// request through these files.
package httpserver
