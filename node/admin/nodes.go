package admin

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// Node is a node of the cluster, as the reporting node sees it.
type Node struct {
	NodeName
	Addr     string    `json:"address,omitempty"` // gossip address
	Role     string    `json:"role"`              // Raft role: one of the Role constants
	Alive    bool      `json:"alive"`
	Since    time.Time `json:"since,omitzero"` // when Alive last changed
	Ready    bool      `json:"ready"`
	Draining bool      `json:"draining,omitempty"`
	Stopped  bool      `json:"stopped,omitempty"` // the node announced its shutdown and is no longer alive
	Applied  uint64    `json:"applied_index"`     // last Raft log index that the node reported as applied
	Boot     uint64    `json:"boot,omitempty"`    // how many times the node has started
	Self     bool      `json:"self,omitempty"`    // this is the node that produced the list
	// Replaced is set if the node is gone and a newer one has taken its place.
	Replaced bool `json:"replaced,omitempty"`
	// Witness is set if the node only votes.
	Witness bool `json:"witness,omitempty"`
	// Capabilities lists what the node can do. It is empty if the node is not alive.
	Capabilities capability.Set `json:"capabilities"`
	// NotReadyReason is set if the node has given up its traffic because others serve clients better, as in "is unable to reach an upstream".
	NotReadyReason string `json:"not_ready_reason,omitempty"`
	// VirtualIPs lists the virtual IPs that the node holds.
	VirtualIPs []string `json:"virtual_ips,omitempty"`
	// Problem is the reason why a live node is out of sync with the rest of the cluster. Env.Nodes leaves it empty.
	Problem string `json:"problem,omitempty"`
}

// The Raft roles of a node.
const (
	RoleLeader   = "leader"
	RoleVoter    = "voter"
	RoleNonVoter = "non-voter"
	RoleNone     = "none"
	RoleUnknown  = "unknown" // Raft is stopped on the reporting node
)

// State returns the node's state as one word: up, starting, impaired, draining, unreachable or left.
func (n *Node) State() string {
	switch {
	case n.Stopped:
		return "left"
	case !n.Alive:
		return "unreachable"
	case n.Draining:
		return "draining"
	case n.IsImpaired():
		return "impaired"
	case n.IsStarting() && !n.Self:
		return "starting"
	}
	return "up"
}

// IsStarting reports whether a live node that is neither draining nor impaired has yet to become ready.
func (n *Node) IsStarting() bool {
	if n.Witness {
		return !n.Capabilities.Has(capability.Member)
	}
	return !n.Ready
}

// RequiredCapabilities returns what the node needs to act for the cluster.
func (n *Node) RequiredCapabilities() capability.Set {
	if n.Witness {
		return capability.Member | capability.FollowsLog
	}
	return capability.Current
}

// IsImpaired reports whether the node is a member that takes no traffic because it cannot serve or follow the cluster's decisions.
func (n *Node) IsImpaired() bool {
	if n.NotReadyReason != "" {
		return true
	}
	if n.Witness { // one that does not follow the log is out of sync, but has no traffic to lose
		return false
	}
	return n.Alive && !n.Ready && n.Capabilities.Has(capability.Member) && !n.Capabilities.Has(capability.Current)
}

// DescribeVotersWithoutStorage returns a phrase that names the live voters that cannot store the Raft log, or "" if there are none.
func DescribeVotersWithoutStorage(nodes []Node) string {
	var names []NodeName
	for _, n := range nodes {
		if n.Role == RoleVoter && n.Capabilities.Has(capability.Member) && !n.Capabilities.Has(capability.CanStore) {
			names = append(names, n.NodeName)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "the Raft log cannot be stored on " + JoinNames(names)
}

// StandaloneNodeName is the display name of a node without a cluster, which has no configured name.
const StandaloneNodeName = "weir"

// DisplayName returns the node's name, or "weir" for a node without a cluster.
func (n *Node) DisplayName() string { return cmp.Or(n.Name, StandaloneNodeName) }

// NodeName identifies a node.
type NodeName struct {
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
}

// String returns the node's name, or its ID if it has no name.
func (n NodeName) String() string { return cmp.Or(n.Name, n.ID) }

// JoinNames returns a comma-separated list of node names.
func JoinNames(list []NodeName) string {
	var names []string
	for _, n := range list {
		names = append(names, n.String())
	}
	return strings.Join(names, ", ")
}

// Nodes is AllNodes without the replaced nodes, which nothing queries or waits for.
func (env *Env) Nodes() []Node {
	return slices.DeleteFunc(env.AllNodes(), func(n Node) bool { return n.Replaced })
}

// ServingNodes is Nodes without the witnesses, which have no configuration and no clients.
func (env *Env) ServingNodes() []Node {
	return slices.DeleteFunc(env.Nodes(), func(n Node) bool { return n.Witness })
}

// AliveNodes returns the nodes that gossip reports as alive, including this one.
func (env *Env) AliveNodes() []Node {
	return slices.DeleteFunc(env.Nodes(), func(n Node) bool { return !n.Alive })
}

// Neighbors returns the nodes of Cluster.Neighbors.
func (env *Env) Neighbors() []Node {
	ids := env.Cluster.Neighbors()
	return slices.DeleteFunc(env.Nodes(), func(n Node) bool { return !slices.Contains(ids, n.ID) })
}

// NodesWith returns the live nodes that have need, and the others.
func (env *Env) NodesWith(need capability.Set) (capable, others []Node) {
	for _, n := range env.Nodes() {
		if n.Alive && n.Capabilities.Has(need) {
			capable = append(capable, n)
		} else {
			others = append(others, n)
		}
	}
	return capable, others
}

// FindNode returns the node with the given name or ID.
func (env *Env) FindNode(node string) (Node, error) {
	list := env.AllNodes()
	i := slices.IndexFunc(list, func(m Node) bool { return m.DisplayName() == node || m.ID == node })
	if i < 0 {
		return Node{}, Errorf(NodeNotFound, "node %q not found", node)
	}
	return list[i], nil
}

// SelectServingNodes is like SelectNodes, but returns ServingNodes if node is empty.
func (env *Env) SelectServingNodes(node string) ([]Node, error) {
	if node == "" {
		return env.ServingNodes(), nil
	}
	return env.SelectNodes(node)
}

// SelectNodes returns the node with the given name or ID, or all nodes if node is empty.
func (env *Env) SelectNodes(node string) ([]Node, error) {
	if node == "" {
		return env.Nodes(), nil
	}
	n, err := env.FindNode(node)
	return []Node{n}, err
}

// NodeNames returns the names of nodes, sorted.
func NodeNames[ID ~string](ids []ID, nameOf func(id string) string) (list []NodeName) {
	for _, id := range ids {
		list = append(list, NodeName{ID: string(id), Name: nameOf(string(id))})
	}
	slices.SortFunc(list, func(a, b NodeName) int { return cmp.Compare(a.String(), b.String()) })
	return list
}
