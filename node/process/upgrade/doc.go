// Package upgrade replaces a running weir with a new binary without refusing a connection.
//
// While it keeps serving, the old process starts the new binary, which takes over the listening sockets, the data
// directory and the cluster membership. Both hold the sockets, so clients wait only for the few milliseconds in which
// neither accepts. The old process then stands by for a watch period. If the new one exits or hangs in that time, the
// old one rolls back: it resumes accepting and reacquires the resources. Otherwise it drains its clients and exits.
//
// Each process has a handle to the other, which its main loop drives:
//
//	newprocess.go  [NewProcess], used by the old process; watch.go is the watch period
//	oldprocess.go  [OldProcess], used by the new process
//	protocol.go    the messages between them; docs/internals/formats.md has the compatibility rules
//	binary.go      verifying, testing and starting a binary; launcher.go does it under systemd
//
// While both have clients, package replica keeps their state consistent.
package upgrade
