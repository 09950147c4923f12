package config

// clusterDirectives returns the cluster directives, which are specific to weir.
func clusterDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "cluster", contexts: InMain, args: args0 | argsBlock, set: setCluster},
		{name: "data", contexts: InMain | InCluster, args: args1, set: setData},
		{name: "name", contexts: InCluster, args: args1, set: setNodeName(func(c *Cluster) *string { return &c.Name })},
		{name: "node", contexts: InCluster, args: args1, set: setNodeName(func(c *Cluster) *string { return &c.Node })},
		{name: "listen", contexts: InCluster, args: args1, set: setClusterListen},
		{name: "join", contexts: InCluster, args: argsMore1, repeatable: true, set: setJoin},
		{name: "allow", contexts: InCluster, args: argsMore1, repeatable: true, set: setClusterAllow},
		{name: "expect", contexts: InCluster, args: args1, set: setExpect},
		{name: "address", contexts: InCluster, args: argsMore1, repeatable: true, set: setVirtualIP},
		{name: "dns", contexts: InCluster, args: argsMore1, set: setDNS},
		{name: "secret", contexts: InCluster, args: args1, set: setSecret},
	}
}
