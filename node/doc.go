// Package node is one weir from start to end: it loads a configuration, sets up
// the process, starts the balancer, reloads it, and stops it again.
//
// The life of a node, with the file of each step:
//
//	load     load.go      files → config.Config; warnings and notes are told
//	set up   setup.go     log → data folder → user → balancer → sockets → serving → pid file
//	run      follow.go    one order after the other: reload, reopen, quit, stop
//	reload   reload.go    the new configuration is built whole beside the old one
//	upgrade  upgrade.go   a new program, the successor, takes the place of this one; succeed.go is its side
//	stop     node.go      what was started is stopped, in reverse
//
// What a node shares with others hangs on its cluster: resources.go opens what takes
// the rights of the start, cluster.go starts link, agreement and gossip and stops
// them, and feed.go with the files named after it is the bridge to the balancer:
// feed_state.go for what was agreed on, feed_health.go for reports, feed_drift.go
// for configurations, sharing.go for sessions, dnscoordinator.go for names. In a cluster the
// configuration is in force before the ports for clients open: arrive.go tells when.
//
// # Two processes
//
// During an upgrade, and for as long as an old process has clients, several processes serve one node. The one that holds the data
// directory is the primary and owns all state. The others are replicas: they receive each change before it is acknowledged, and use
// the primary's session tables, rate limits and API. Package replica implements this and replication.go connects it. The role moves
// with the data directory: vacate and takeBack in seat.go. standby.go watches the new process until a rollback is no longer possible.
//
// # The life of a change
//
// What an operator says to one node, such as "weir upstream add" to a follower, all
// nodes agree on by Raft, and each puts it in force:
//
//	1  ask        cmd/weir/upstream.go asks the control socket by control/client.go
//	2  read       control/server.go, control/decode.go; errors are those of control/failure.go
//	3  plan       operator.go catches up with what was acknowledged on any node, and
//	              change.go makes a command of what is asked, or refuses it
//	4  propose    consensus/propose.go passes the command on to the leader, whose
//	              consensus/answering.go takes it; while none is known it waits
//	5  log        consensus/instance.go gives it to Raft, which has it written by a
//	              majority of the voters, each by consensus/files.go
//	6  commit     consensus/commit.go tells the followers at once what is agreed on
//	7  apply      on each node consensus/fsm.go reads the log, and the change, one of
//	              consensus/kind.go, makes the next consensus/state.go of the one before
//	8  put in     feed_state.go takes the newest state; overlay.go translates what is new
//	   force      in it, and lb/upstream/table.go lays it over the servers of the file:
//	              from then on requests are balanced by it
//	9  answer     when this node has it in force, too, consensus/propose.go returns the
//	              result, which goes back the way the question came
//
// A change has the id of its request, so that one whose outcome is unknown can be
// asked for again, on any node, and is made once (consensus/result.go).
//
// A node owns nothing global, so that several can run in one test process. What
// belongs to the process as a whole (user, environment, limits, number of CPUs)
// is only touched by a node with Options.OwnProcess; see process.go.
//
// A process that serves as another user than root has a second one beside it that
// stays root, the keeper. It opens what the configuration names, and nothing else:
// keeper.go is the node's end of it, keeperrequest.go what goes between them, keep.go its
// own life, and confine.go what it does where that user could lead it astray.
//
// Check (-t) and Signal (-s) are the two uses that start nothing.
//
// Errors are told once, by the node: on stderr as "weir: [emerg] …" as long as
// it is starting, and in the error log. Who calls only has to choose an exit code.
package node
