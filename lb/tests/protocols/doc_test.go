// Package protocols tests how the balancer serves clients over HTTP/1, HTTP/2 and HTTP/3: framing, limits, timeouts and idle connections.
// The files stream_* test TCP and UDP sessions, and tls_* certificates, TLS sessions and OCSP, toward clients and upstreams.
package protocols
