// Package node runs one weir instance: it loads the configuration, sets up the process, starts the balancer, joins the
// cluster, and handles reloads, binary upgrades and shutdown.
//
// File names are grouped by prefix:
//
//	lifecycle   startup, main loop, reload, signals, logging, process settings
//	privsep     privilege separation: the worker user and the privileged process
//	upgrade     zero-downtime handover to a new binary
//	admin       the service behind the control socket and the API
//	membership  starting Raft and gossip, finding and admitting nodes, secrets, virtual IPs
//	statesync   moving state between the balancer and Raft, gossip and DNS
//
// # Lifecycle
//
//	load     lifecycle_load.go    parse the files into a config.Config; log warnings
//	start    lifecycle_start.go   log → data directory → user → balancer → sockets → serve → pid file
//	run      lifecycle_loop.go    handle one command at a time: reload, reopen, quit, stop
//	reload   lifecycle_reload.go  build the new configuration beside the old one, then swap
//	upgrade  upgrade.go           hand over to a new process; upgrade_newprocess.go is that process's side
//	stop     node.go              stop the components in reverse order
//
// membership_resources.go opens the cluster resources that need the initial privileges. membership.go starts and stops
// the node-to-node link, Raft and gossip. statesync.go connects them to the balancer, together with statesync_apply.go
// (committed state), statesync_health.go (health reports), statesync_drift.go (configuration drift),
// statesync_sessions.go (sticky sessions) and statesync_dnscoordinator.go (DNS discovery). In a cluster the
// configuration is applied before the client ports open; see statesync_startup.go.
//
// # Primary and replica processes
//
// During an upgrade, and for as long as an old process has clients, several processes serve one node. The one that
// holds the data directory is the primary and owns all state. The others are replicas: they receive each change before
// it is acknowledged, and use the primary's session tables, rate limits and API. Package replica implements this and
// upgrade_replication.go connects it. The role moves with the data directory; see upgrade_exclusive.go.
// upgrade_standby.go watches the new process until a rollback is no longer possible.
//
// # The path of a runtime change
//
// A change sent to any node, such as "weir upstream add" on a follower, is committed through Raft and applied on every
// node:
//
//	1  request  cmd/weir/upstream.go calls the control socket through control/client.go
//	2  decode   control/server.go, control/decode.go; errors are in control/failure.go
//	3  plan     admin.go catches up with all acknowledged changes, and
//	            admin_edit.go turns the request into a Raft command or rejects it
//	4  propose  consensus/propose.go waits for a leader and forwards the command;
//	            consensus/rpchandler.go receives it there
//	5  log      consensus/instance.go submits it to Raft, and a majority of the
//	            voters write it to disk in consensus/store.go
//	6  commit   consensus/commit.go notifies the followers immediately
//	7  apply    on each node consensus/fsm.go applies the change (consensus/kind.go)
//	            to produce the next state (consensus/state.go)
//	8  sync     statesync_apply.go receives the latest state, statesync_overlay.go converts
//	            what changed, and lb/upstream/table.go merges it with the configured
//	            servers; requests are now balanced accordingly
//	9  respond  once this node has applied the change, consensus/propose.go returns
//	            the result to the client
//
// A change carries a request ID, so one with an unknown outcome can be retried on any node and is applied only once
// (consensus/result.go).
//
// # Privilege separation
//
// When weir serves as a non-root user, a second, privileged process stays root. It opens only what the configuration
// names. privsep_client.go is the client, privsep_server.go the server and privsep_protocol.go the protocol.
// privsep_paths.go guards against paths that the worker user could redirect.
//
// # Conventions
//
// A node has no global state, so several can run in one test process. Only a node with Options.OwnProcess changes
// process-wide settings (user, environment, limits, CPU count); see lifecycle_process.go.
//
// Check (-t) and Signal (-s) do not start a node.
//
// The node reports each error once: in the error log and, during startup, on stderr as "weir: [emerg] …". The caller
// only chooses an exit code.
package node
