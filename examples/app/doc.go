// Package app is a Go port of the example backend in server.js. Every response names the server that produced it, and
// login sessions are local to the process. It is used on machines without Node.js and by tests that need an in-process
// backend. README.md lists the paths; the same test table checks both implementations.
package app
