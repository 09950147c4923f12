// Package lbtest runs a balancer inside a test. Start takes the text of a configuration, Backend is a scripted upstream
// server, and Client sends raw bytes to the balancer.
//
// Write `listen` addresses as usual, such as 127.0.0.1:8080; each is mapped to a free local port, which Addr returns.
// The package uses no fixed sleeps: every wait is for a condition, with a deadline.
package lbtest
