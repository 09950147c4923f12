// Package privsep implements privilege separation.
//
// A weir started as root switches to a [WorkerAccount], by default nobody, before it serves clients. A second, privileged
// process ("weir: keeper" in ps) stays root, as nginx's master does, and performs what the serving process no longer
// can: it reads keys, opens logs, binds low ports, writes the pid file, configures virtual IPs and starts a new binary.
//
// The privileged process does not trust the serving process. It reads the configuration itself, and a request can only
// select, by index, an item that this configuration names.
//
//	account.go, nss.go, drop.go  look up the user and switch to it
//	access.go, pathuse.go        what a configuration names and that user could not use
//	owner.go                     gives that user the files that root has written
//	usernames.go                 the names of the control socket's users
//	client.go                    [Client], the serving process's side
//	server.go                    [Run], the privileged process
//	protocol.go, snapshot.go     requests and responses; the configuration files as they were read
//	inventory.go                 the files and sockets that a configuration names
//	paths.go                     guards against paths that the worker user could redirect
//	shared.go                    the ports and logs that the node's own file allows a shared configuration
//	vip.go, upgrade.go           both sides of virtual IPs and of binary upgrades
//	program.go                   both sides of the programs of local_check and notify
//	routing.go                   both sides of the loopback addresses and of the sockets of BGP
package privsep
