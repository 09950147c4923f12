// Package preflight decides whether a node can activate a version of the shared configuration without harm to itself or
// its clients.
//
//	trial.go       loads the version in a subprocess, within limits on memory and time
//	subprocess.go  that subprocess
//	results.go     the results of recent trials
//	memory.go      compares the memory that the version needs, with full zones, with what the node can spare
//	crash.go       remembers the versions during whose load the node crashed
//	listeners.go   finds the ports and host names that have traffic and that the version drops
//	traffic.go     the recent traffic of each virtual server
//	tls.go         finds the servers whose TLS handshakes would all fail
//	release.go     finds the upstreams that a canary release needs and that the version drops
package preflight
