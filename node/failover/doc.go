// Package failover keeps clients on nodes that work. Its Service owns the state of a node's failover: whether it takes traffic, the agent
// of its virtual IPs, the probes of its upstreams, and the steering of its connections. It reads the members through an interface, and
// gives package cluster its part of the gossip metadata. It needs no quorum.
//
//	service.go       the Service, and the order of its start and stop
//	view.go          the nodes as failover sees them, built from gossip
//	readiness.go     reports facts to package readiness, and publishes its decision
//	reachability.go  reports what package reach has found
//	virtualip.go     the agent of the virtual IPs, and their holders
//	dnszone.go       the DNS server that answers with the addresses of ready nodes
//	upgrade.go       the state for an upgrade
//	status.go        the virtual IPs and BGP sessions for the API; routes.go, problems.go and metrics.go show them
//
// The packages below it:
//
//	placement   the description of a node, and the rules that choose among nodes
//	readiness   decides whether this node takes traffic
//	reach       finds out which upstreams the nodes reach
//	localcheck  runs the programs of local_check
//	vip         holds virtual IPs, and the addresses on the loopback interface
//	bgp         announces addresses to routers
//	steering    keeps connections alive while an address moves, through the kernel rules of steerer
//	handover    decides whether a node may drain, and predicts a failover
//	portcheck   tests whether clients reach the ports of a virtual IP
//	netif       the interface to the kernel, which a simulation replaces; nft and arptable serve the real one
package failover
