package monitor

import "github.com/weir-lb/weir/node/admin"

// The kinds of problems and notices.
const (
	KindHighErrorRate      = "client_errors"
	KindClientPortsClosed  = "ports_closed"
	KindNodeDraining       = "node_draining"
	KindRaftStopped        = "raft_stopped"
	KindLowDiskSpace       = "low_disk_space"
	KindStatisticsNotSaved = "statistics_not_saved"
	kindRaftLogLost        = "raft_log_lost"
	KindFileNotSaved       = "file_not_saved"
	KindTaskPanic          = "task_panic"
	KindShortOfCPU         = "short_of_cpu"
	KindClockSkew          = "clock_skew"
	KindClusterNotFormed   = "not_formed"
	KindNoQuorum           = "no_quorum"
	kindEpochMismatch      = "epoch_mismatch"
	KindNodeUnreachable    = "node_unreachable"
	kindNodeReplaced       = "node_replaced"
	kindLocalityQuorum     = "locality_quorum"
	KindNodeOutOfSync      = "out_of_sync"
	KindNodeImpaired       = "node_impaired"
	KindConfigDrift        = "configuration_drift"
	KindNodeOutdated       = "older_version"
	KindPacketLoss         = "packet_loss"
	kindMixedBuilds        = "mixed_builds"
	kindServerErrors       = "server_errors"
	kindRecentServerErrors = "recent_server_errors"
	kindServerSlow         = "server_slow"
	kindServerStalled      = "server_stalled"
	kindRequestsWaiting    = "requests_waiting"
	kindFailedAttempts     = "failed_attempts"
	kindUpstreamFull       = "upstream_full"
	kindUpstreamRejecting  = "upstream_rejecting"
)

var problemKinds = admin.ProblemKinds{
	KindHighErrorRate: {
		Severity:  admin.Warning,
		Component: "traffic",
		Action:    `run "weir requests" to see the failed requests, and check the error log`,
	},
	KindClientPortsClosed: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "check the node's error log",
	},
	KindNodeDraining: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `"weir node up" on the draining node returns it to service`,
	},
	KindRaftStopped: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "check the node's disk, unless the cluster rejects the node; its error log says what to do",
	},
	KindLowDiskSpace: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "free up disk space on the node",
	},
	KindStatisticsNotSaved: {
		Severity:  admin.Notice,
		Component: "node",
		Action:    "check the node's disk; if a newer version wrote statistics.log, upgrade the node, or delete the file and restart",
	},
	KindFileNotSaved: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "repair the disk of the data directory; if a newer version wrote the file, upgrade the node or delete the file",
	},
	kindRaftLogLost: {
		Severity:  admin.Notice,
		Component: "node",
		Action:    `check the disk, and repeat the latest changes in "weir audit" if they are missing`,
	},
	KindShortOfCPU: {
		Severity:  admin.Notice,
		Component: "node",
		Action:    "check the node's CPU limit and load, and query another node",
	},
	KindTaskPanic: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    "report this bug with the stack from the node's error log; restart the node if the task keeps crashing",
	},
	KindClockSkew: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    `enable time synchronization on all nodes; "timedatectl" shows its state`,
	},
	KindClusterNotFormed: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    "start the remaining nodes, and check the cluster ports and the secret",
	},
	KindNoQuorum: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    `start or reconnect the unreachable nodes; if they are lost, see "weir cluster recover --help"`,
	},
	kindEpochMismatch: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    "if a node does not rejoin, check its error log and the cluster ports",
	},
	KindNodeUnreachable: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    `start weir on the node or check its network; if it is lost, run "weir cluster remove NODE"`,
	},
	kindNodeReplaced: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    `none is needed; "weir cluster remove NODE" removes the node now`,
	},
	kindLocalityQuorum: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    "spread the nodes evenly over at least three localities",
	},
	KindNodeOutOfSync: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    "check that weir runs on the node, its error log, and the cluster ports between the nodes",
	},
	KindNodeImpaired: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    "check the node's disk, network and error log; it takes traffic again once it has recovered",
	},
	KindConfigDrift: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    `copy the same configuration to all nodes and run "weir -s reload" on them`,
	},
	KindNodeOutdated: {
		Severity:  admin.Warning,
		Component: "cluster",
		Action:    `install the new version on the node and run "weir upgrade"`,
	},
	kindMixedBuilds: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    `finish the upgrade; "weir cluster members" shows the build of each node`,
	},
	// The actions of these four name the upstream.
	kindServerErrors:       {Severity: admin.Warning, Component: "upstream"},
	kindRecentServerErrors: {Severity: admin.Notice, Component: "upstream"},
	kindServerSlow:         {Severity: admin.Notice, Component: "upstream"},
	kindFailedAttempts:     {Severity: admin.Notice, Component: "upstream"},
	kindServerStalled: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `check whether the server hangs; "weir requests --waiting" lists the requests; "health_check timeout=" takes such a server out of use`,
	},
	kindRequestsWaiting: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `unless they are long polls, run "weir requests --waiting" or "weir requests --abandoned" to see their paths and servers`,
	},
	kindUpstreamFull: {
		Severity:  admin.Notice,
		Component: "upstream",
		Action:    `add servers or raise "max_conns"; "weir top" shows whether the servers have become slow`,
	},
	kindUpstreamRejecting: {
		Severity:  admin.Warning,
		Component: "upstream",
		Action:    `add or restore servers, or raise "max_conns" or "queue"; "weir top" shows whether the servers have become slow`,
	},
	KindPacketLoss: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    "check that the cluster port is open for UDP, and that no node is overloaded",
	},
}
